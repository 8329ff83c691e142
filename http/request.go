package http

import (
	"context"
	"encoding/json"
	"errors"
	nethttp "net/http"
	"runtime/debug"
	"strconv"
	"sync"
	"time"

	"github.com/gin-gonic/gin"
	"go.opentelemetry.io/otel/trace"

	"github.com/holdfast-db/holdfast/command"
)

const (
	// pieceSize is how much of a long reply is written under one deadline, and
	// how much of it is gathered before the next buffer is begun.
	pieceSize = 256 << 10
	// keptBuffer is the largest buffer that goes back to the pool.
	keptBuffer = 1 << 20
	// bufferedByServer is the size up to which net/http computes the length of
	// a reply by itself, when the handler ends with it.
	bufferedByServer = 2 << 10
)

// exchange is one request and its reply. Exchanges are pooled with their
// buffers: nothing may hold on to one after its handler returned.
type exchange struct {
	s     *Server
	store Store  // checks the token of this client
	guard *guard // nil without ACLs
	w     replier
	r     *nethttp.Request
	start time.Time
	q     query
	base  string // of the route: the path before what the request names

	setter       headerSetter // is w, if that is one
	headerValues []string     // unused memory for setHeader

	id   string     // see requestID
	span trace.Span // nil unless the request is traced

	// out is the reply, or its last part when it has grown long; more has the
	// parts before it.
	out  []byte
	more [][]byte
	// gathered counts the bytes in more.
	gathered int64

	// indenter lays the reply out while it is written; nil when it is sent as it is.
	indenter *indenter

	// lateStatus is that of a failure that came after the reply had begun with 200.
	lateStatus int
	// login, object and changes are for the audit log: see auditEntry.
	login   bool
	object  *auditObject
	changes []auditChange

	// ownGuard is what guard points to, so that it is pooled too.
	ownGuard guard

	memory bodyMemory

	read keyRead
	// known is the index that a blocking read waits to see passed; 0 when the reply
	// waits for nothing.
	known   uint64
	pending pending
}

// replier is what a reply goes to. The status of one that was not written yet can be
// changed.
type replier interface {
	nethttp.ResponseWriter
	// Status is the one set last, 200 when none was.
	Status() int
	// Written reports whether the reply has begun; WriteHeaderNow begins it.
	Written() bool
	WriteHeaderNow()
}

var exchanges = sync.Pool{New: func() any {
	x := &exchange{out: make([]byte, 0, usualBuffer)}
	x.read.one = x.readOne
	x.read.list = x.readList
	return x
}}

// answerer answers a request, and reports whether the reply is whole: the connection
// of one that is not must be closed, silently.
type answerer func(w replier, r *nethttp.Request) (whole bool)

// answerer makes the answerer of a route.
func (s *Server) answerer(rt route) answerer {
	observe := s.metrics.route(rt.method, rt.path)
	base, _ := rt.base()
	return func(w replier, r *nethttp.Request) (whole bool) {
		x := exchanges.Get().(*exchange)
		x.s, x.w, x.r, x.base, x.start = s, w, r, base, time.Now()
		x.setter, _ = w.(headerSetter)
		s.metrics.inFlight.Add(1)
		defer func() {
			s.metrics.inFlight.Add(-1)
			p := recover()
			whole = p == nil || x.recoverPanic(p)
			if r.Method == nethttp.MethodDelete {
				x.logDelete(&rt)
			}
			if s.cfg.Audit != nil {
				x.audit(&rt)
			}
			if s.log.IsTrace() {
				x.logAnswer()
			}
			if x.span != nil {
				x.endSpan()
			}
			observe(x.w.Status(), time.Since(x.start))
			x.release()
		}()
		if x.wantsID(&rt) {
			x.requestID()
		}
		if s.cfg.Tracer != nil {
			x.startSpan(&rt)
		}
		if err := x.serve(rt); err != nil {
			x.fail(err)
		}
		return true
	}
}

// handler makes gin's handler of what answers the requests of a route.
func handler(answer answerer) gin.HandlerFunc {
	return func(c *gin.Context) {
		if !answer(c.Writer, c.Request) {
			panic(nethttp.ErrAbortHandler)
		}
	}
}

func (x *exchange) serve(rt route) error {
	x.store = x.s.unguarded
	if x.s.stopping.Err() != nil { // for the streams and metrics, whose replies do not pass begin
		x.closeConnAfter()
	}
	if x.r.ContentLength != 0 {
		// Nobody may keep us waiting for a body, whether it is read or not.
		x.extendReadDeadline(x.s.cfg.BodyTimeout)
	}
	if p := x.checkAccess(); p != nil {
		return p
	}
	if err := x.q.parse(x.r.URL.RawQuery, rt.params); err != nil {
		return err
	}
	if rt.scoped() {
		if err := x.q.scope(x.s.cfg.Datacenter, x.r.Header); err != nil {
			return err
		}
	}
	if x.s.tokens != nil {
		if err := x.authorize(&rt); err != nil {
			return err
		}
	} else if headerValue(x.r.Header, headerReason) != "" {
		x.store = &reasoned{x.s.unguarded, x}
	}
	x.carryProof(&rt)
	if rt.scoped() {
		err := x.checkOptions(&rt)
		if err == nil && rt.readBarrier {
			err = x.readBarrier()
		}
		if err != nil {
			return err
		}
	}
	return rt.handle(x.s, x)
}

// closeConnAfter has the connection closed behind this reply, and the client told.
func (x *exchange) closeConnAfter() { x.setHeader("Connection", "close") }

// recoverPanic answers a request whose handler panicked, and reports whether it
// could. A reply that was begun can only be cut off, so that nobody takes it
// for a whole one.
func (x *exchange) recoverPanic(p any) bool {
	if p == nethttp.ErrAbortHandler {
		return false
	}
	x.log().Error("request handler panicked", "method", x.r.Method, "path", x.r.URL.Path, "panic", p, "stack", string(debug.Stack()))
	if x.w.Written() {
		return false
	}
	clear(x.w.Header())
	x.fail(&problem{
		status: nethttp.StatusInternalServerError, code: codeInternal,
		text: "Internal error", hint: "the cause is in the log of this node",
	})
	return true
}

// release gives the exchange back to the pool.
func (x *exchange) release() {
	x.releaseBody()
	x.resetReply()
	if cap(x.out) > keptBuffer {
		x.out = make([]byte, 0, usualBuffer)
	}
	x.s, x.store, x.guard, x.w, x.setter, x.r = nil, nil, nil, nil, nil, nil
	x.login, x.object, x.id, x.span = false, nil, "", nil
	x.ownGuard, x.changes = guard{}, nil
	x.read.clear()
	x.known, x.pending, x.indenter, x.lateStatus = 0, pending{}, nil, 0
	if x.q.given != 0 {
		x.q = query{}
	}
	exchanges.Put(x)
}

// resetReply forgets what was gathered for the reply.
func (x *exchange) resetReply() {
	x.out, x.more, x.gathered = x.out[:0], nil, 0
}

// extendBuffer begins a new buffer when the current one is full, so that a long reply
// is never copied to grow.
func (x *exchange) extendBuffer() {
	if len(x.out) < pieceSize {
		return
	}
	x.gathered += int64(len(x.out))
	x.more = append(x.more, x.out)
	x.out = make([]byte, 0, pieceSize+pieceSize/8)
}

// Header values that never change. net/http copies them.
var (
	kindJSON   = []string{"application/json"}
	kindText   = []string{"text/plain; charset=utf-8"}
	kindNDJSON = []string{"application/x-ndjson"}
)

// reply sends the buffered body. Like the other reply methods, it is meant to be the result of a handler.
// It returns nil even if the write fails, because the client is gone then and cannot be told.
func (x *exchange) reply(status int, kind []string) error {
	x.setHeader("Content-Type", kind[0])
	size := x.gathered + int64(len(x.out))
	if x.indenter == nil && (size > bufferedByServer || status >= nethttp.StatusBadRequest) {
		x.setHeader("Content-Length", strconv.FormatInt(size, 10))
	}
	x.begin(status)
	for _, b := range x.more {
		if x.write(b) != nil {
			return nil
		}
	}
	_ = x.write(x.out) // the client is gone; there is nobody to tell
	x.endIndented()
	return nil
}

// replyJSON sends what out and more hold, indented when the client asked.
func (x *exchange) replyJSON(status int) error {
	if x.indentReply(); x.indenter != nil && x.gathered == 0 && len(x.out) <= pieceSize {
		x.out = append(append(x.out[:0:0], x.indenter.indent(x.out)...), '\n')
		x.indenter = nil
	}
	return x.reply(status, kindJSON)
}

// indentReply has what is written from now on indented if the client asked.
func (x *exchange) indentReply() {
	if x.q.has(paramPretty) {
		x.indenter = &indenter{}
	}
}

// endIndented ends a reply that was indented as it was written.
func (x *exchange) endIndented() {
	if x.indenter != nil {
		x.indenter = nil
		_ = x.write([]byte{'\n'}) // as above
	}
}

// replyValue sends v as JSON with status 200.
func (x *exchange) replyValue(v any) error { return x.replyStatus(nethttp.StatusOK, v) }

// replyStatus sends v as JSON.
func (x *exchange) replyStatus(status int, v any) error {
	b, err := json.Marshal(v)
	if err != nil {
		return err
	}
	x.out = append(x.out[:0], b...)
	return x.replyJSON(status)
}

// replyEmpty sends a status and headers only.
func (x *exchange) replyEmpty(status int) error {
	x.begin(status)
	x.w.WriteHeaderNow()
	return nil
}

// beginStream sends the status 200 and the headers of a response whose body follows in pieces.
func (x *exchange) beginStream() { _ = x.replyEmpty(nethttp.StatusOK) }

// begin sets the status of a reply. The server's own write deadline, set when
// the request arrived, serves for what is small and soon; a reply that took
// its time needs a new one.
func (x *exchange) begin(status int) {
	if time.Since(x.start) > x.s.cfg.WriteTimeout/4 {
		x.extendWriteDeadline()
	}
	if x.s.stopping.Err() != nil { // also since the request came
		x.closeConnAfter()
	}
	x.w.WriteHeader(status)
}

// write sends b in pieces, each of a long reply under its own deadline: one
// that moves is not cut off, one that the client does not take is.
func (x *exchange) write(b []byte) error {
	long := x.gathered > 0 || len(b) > pieceSize
	for len(b) > 0 {
		n := min(len(b), pieceSize)
		if long {
			x.extendWriteDeadline()
		}
		piece := b[:n]
		if x.indenter != nil {
			piece = x.indenter.indent(piece)
		}
		if _, err := x.w.Write(piece); err != nil {
			return err
		}
		b = b[n:]
	}
	return nil
}

// extendWriteDeadline gives the next write the whole of WriteTimeout.
func (x *exchange) extendWriteDeadline() {
	// Not every ResponseWriter has deadlines; those of connections do.
	_ = nethttp.NewResponseController(x.w).SetWriteDeadline(time.Now().Add(x.s.cfg.WriteTimeout))
}

// fail answers with the status and text of err.
func (x *exchange) fail(err error) {
	x.requestID()
	if x.r.Method == nethttp.MethodGet {
		err = x.s.explainAbandoned(err)
	}
	p, known := explain(err)
	if !known {
		x.log().Error("request failed", "method", x.r.Method, "path", x.failedPath(), "error", err)
	} else if p.status >= 500 && x.s.log.IsDebug() {
		x.log().Debug("request failed", "method", x.r.Method, "path", x.failedPath(), "error", err)
	}
	x.resetReply()
	x.indenter = nil
	if wantsJSON(x.r.Header) {
		x.out = appendProblem(x.out, p, false)
		_ = x.reply(p.status, kindJSON)
		return
	}
	x.out = append(x.out, p.text...)
	if p.hintInText {
		x.out = append(x.out, " ("+p.hint+")"...)
	}
	x.setHeader("X-Content-Type-Options", "nosniff")
	_ = x.reply(p.status, kindText)
}

// failRead sets the headers that describe a failed read, and returns the error for the handler to return.
func (x *exchange) failRead(info *command.ReadInfo, err error) error {
	if info.Node != "" {
		x.readHeaders(info, 0)
	}
	if errors.Is(err, command.ErrCompacted) {
		x.oldestHeader(info)
	}
	return x.s.explainAbandoned(err)
}

// explainAbandoned gives command.ErrStopping for a read that Shutdown has cancelled. It is not for
// writes, which may have happened.
func (s *Server) explainAbandoned(err error) error {
	if s.requests.Err() != nil && errors.Is(err, context.Canceled) {
		return command.ErrStopping
	}
	return err
}
