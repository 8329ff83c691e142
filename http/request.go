package http

import (
	nethttp "net/http"
	"runtime/debug"
	"sync"
	"time"

	"github.com/gin-gonic/gin"
	"go.opentelemetry.io/otel/trace"

	"github.com/holdfast-db/holdfast/http/internal/jsonenc"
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
	indenter *jsonenc.Indenter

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
