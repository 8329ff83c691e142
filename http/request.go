package http

import (
	nethttp "net/http"
	"runtime/debug"
	"sync"
	"time"

	"github.com/gin-gonic/gin"
	"go.opentelemetry.io/otel/trace"

	"github.com/holdfast-db/holdfast/http/internal/guard"
	"github.com/holdfast-db/holdfast/http/internal/jsonenc"
	"github.com/holdfast-db/holdfast/internal/fair"
	"github.com/holdfast-db/holdfast/internal/httpwire/heartbeat"
	"github.com/holdfast-db/holdfast/internal/httpwire/splice"
)

const (
	// pieceSize is the number of bytes of a large response that are written under one deadline.
	pieceSize = 256 << 10
	// maxPooledBuffer is the largest buffer that is returned to a pool.
	maxPooledBuffer = 1 << 20
	// bufferedByServer is the largest response for which net/http sets Content-Length by itself.
	bufferedByServer = 2 << 10
)

// Exchange holds one request and its response. Exchanges are pooled with their buffers, so no code
// may keep a reference to one after its handler returns.
type Exchange struct {
	s       *Server
	Store   guard.Store  // checks the token of this client
	guard   *guard.Guard // nil without ACLs
	Writer  replier
	Request *nethttp.Request
	start   time.Time
	Query   Query
	base    string // the fixed prefix of the route's path

	effects checking // that of the route
	doubts  *doubts  // set during a dry run

	setter       headerSetter // w, if it implements headerSetter
	headerValues []string     // unused memory for SetHeader

	id   string     // see requestID
	span trace.Span // nil unless the request is traced

	// out is the response body, without the values in shared.
	out    []byte
	shared splice.List

	// compact is set if the response lists its items in the encoding of package compact.
	compact bool
	// indenter indents the response as it is written. It is nil if no indentation is needed.
	indenter *jsonenc.Indenter

	// unconfirmed is set if the wait for sites or journals has timed out. It replaces a response of success.
	unconfirmed error
	// lateStatus is the status of a failure that occurred after the response had started with
	// status 200.
	lateStatus int
	// overQuota is set if the request was rejected because of a quota.
	overQuota bool
	// login, failedLogin, object and changes are for the audit log: see auditEntry.
	login       bool
	failedLogin *failedLogin
	object      *auditObject
	changes     []auditChange

	// token and ownStore are the storage that guard and Store point to. Keeping them in the pooled exchange
	// saves allocations.
	token    requestToken
	ownStore requestStore

	memory bodyMemory

	// ifStranded is the request's heartbeat.HeaderIfStranded. beating is its connection, if that gets interim responses.
	ifStranded string
	beating    *countedConn
	// beganStranded is set if the node was stranded when a request with that header arrived.
	beganStranded bool

	// user and account are zero unless the request has a valid token.
	user    fair.User
	account Account

	read keyRead
	// known is the index that the client of a blocking query has already seen. The query waits for
	// a higher one. It is 0 if the request does not block.
	known   uint64
	pending pending
	// maxStale is the request's max_stale, and staleness is set once the request has waited with that limit.
	maxStale  time.Duration
	staleness *stalenessMonitor
}

// replier is the response writer of gin, fastconn or multiplex. Its status can be changed until the
// response has started.
type replier interface {
	nethttp.ResponseWriter
	// Status returns the status that was set last, or 200 if none was set.
	Status() int
	// Written reports whether the response has started. WriteHeaderNow starts it.
	Written() bool
	WriteHeaderNow()
}

var exchanges = sync.Pool{New: func() any {
	x := &Exchange{out: make([]byte, 0, initialBuffer)}
	x.read.one = x.readOne
	x.read.list = x.readList
	return x
}}

// responder serves a request, and reports whether the response is complete. If it is not, the
// caller must close the connection without sending anything more.
type responder func(w replier, r *nethttp.Request) (whole bool)

// OnResponse is nil except in tests that compare responses with the OpenAPI description. They set it before any server starts.
// isError is set if the body is a Problem.
var OnResponse func(method, route string, status int, isError bool)

// responder returns the responder for a route. It wraps the handler with panic recovery, logging,
// tracing and metrics.
func (s *Server) responder(rt route) responder {
	observe := s.metrics.route(rt.method, rt.path)
	record := s.traffic.recorder(rt)
	base, _ := rt.base()
	return func(w replier, r *nethttp.Request) (whole bool) {
		x := exchanges.Get().(*Exchange)
		x.s, x.Writer, x.Request, x.base, x.start = s, w, r, base, time.Now()
		x.setter, _ = w.(headerSetter)
		s.metrics.inFlight.Add(1)
		defer func() {
			s.metrics.inFlight.Add(-1)
			p := recover()
			whole = p == nil || x.recoverPanic(p)
			if rt.Action != "" && rt.Action != LoggedElsewhere {
				x.logOperation(rt.Action)
			} else if rt.fast && r.Method == nethttp.MethodDelete {
				x.logPrefixDelete()
			}
			if s.cfg.Audit != nil {
				x.audit(&rt)
			}
			if s.log.IsTrace() {
				x.logResponse()
			}
			if x.span != nil {
				x.endSpan()
			}
			took := time.Since(x.start)
			observe(x.finalStatus(), took)
			record(x, took)
			x.release()
		}()

		if x.wantsID(&rt) {
			x.requestID()
		}
		if s.cfg.Tracer != nil {
			x.startSpan(&rt)
		}

		err := x.serve(&rt)
		if err != nil {
			x.fail(err)
		}
		if OnResponse != nil {
			OnResponse(rt.method, rt.path, w.Status(), err != nil)
		}
		if st, ok := r.Body.(*stream); ok && st.unread != 0 {
			x.drain() // net/http would reset the stream, and curl would then drop the response
		}
		return true
	}
}

// handler adapts a responder to gin.
func handler(respond responder) gin.HandlerFunc {
	return func(c *gin.Context) {
		if !respond(c.Writer, c.Request) {
			panic(nethttp.ErrAbortHandler)
		}
	}
}

func (x *Exchange) serve(rt *route) error {
	x.ownStore = requestStore{x: x, next: x.s.unguarded, checks: byCaller}
	x.Store, x.effects = &x.ownStore, rt.Effects
	if x.Request.Method == nethttp.MethodGet {
		x.SetHeader("Cache-Control", "no-store") // A cache can check neither the token nor the staleness.
	}
	// Close the connection if the server is stopping. exchange.begin does the same, but the
	// handlers of streams and metrics do not call it.
	if x.s.stopping.Err() != nil {
		x.closeConnAfter()
	}
	if x.Request.ContentLength != 0 {
		// Limit the time for sending the body, even if the handler never reads it.
		x.extendReadDeadline(x.s.cfg.BodyTimeout)
	}

	if p := x.checkAccess(); p != nil {
		return p
	}
	x.ifStranded = headerValue(x.Request.Header, heartbeat.HeaderIfStranded)
	if x.ifStranded != "" {
		x.beganStranded = x.s.readiness.stranded.Load()
		x.startHeartbeats()
	}

	if err := x.Query.parse(x.Request.Method, x.Request.URL.RawQuery, rt.Params); err != nil {
		return err
	}
	if !rt.unscoped {
		if err := x.Query.checkScope(x.s.cfg.Datacenter, x.Request.Header); err != nil {
			return err
		}
	}

	if err := x.guardRequest(rt); err != nil {
		return err
	}
	if !rt.Edge && x.s.IsEdge() {
		return x.s.NotOnEdge(rt.method + " " + x.base)
	}

	x.attachProof(rt)
	if !rt.unscoped {
		err := x.checkOptions(rt)
		if err == nil && rt.ReadBarrier {
			err = x.readBarrier()
		}
		if err != nil {
			return err
		}
	}
	if rt.NeedsACLs && !x.s.ChecksTokens() {
		return ErrACLDisabled
	}
	return rt.handle(x)
}

// closeConnAfter sets "Connection: close", so that the connection is closed after this response.
// With HTTP/2, the trouble of one request leaves the connection usable, so only a shutdown closes it.
func (x *Exchange) closeConnAfter() {
	if x.Request.ProtoMajor == 1 || x.s.stopping.Err() != nil {
		x.SetHeader("Connection", "close")
	}
}

// recoverPanic sends an error response for a handler that has panicked, and reports whether that
// was possible. A response that has already started must be aborted instead, so that the client
// does not take it as complete.
func (x *Exchange) recoverPanic(p any) bool {
	if p == nethttp.ErrAbortHandler {
		return false
	}
	x.Log().Error("request handler panicked", "method", x.Request.Method, "path", x.Request.URL.Path, "panic", p, "stack", string(debug.Stack()))
	if x.Writer.Written() {
		return false
	}
	clear(x.Writer.Header())
	x.fail(errInternal)
	return true
}

// release resets the exchange and returns it to the pool.
func (x *Exchange) release() {
	if x.beating != nil {
		x.beating.stopHeartbeats()
	}
	x.ifStranded, x.beating, x.beganStranded = "", nil, false
	x.s.stalenessMonitors.leave(x.staleness)
	x.maxStale, x.staleness = 0, nil
	x.ReleaseBody()
	x.resetReply()
	if cap(x.out) > maxPooledBuffer {
		x.out = make([]byte, 0, initialBuffer)
	}
	x.s, x.Store, x.guard, x.Writer, x.setter, x.Request = nil, nil, nil, nil, nil, nil
	x.login, x.failedLogin, x.object, x.id, x.span = false, nil, nil, "", nil
	x.token, x.changes = requestToken{}, nil
	x.user, x.account, x.ownStore = fair.User{}, nil, requestStore{}
	x.read.clear()
	x.compact, x.unconfirmed = false, nil
	x.known, x.pending, x.indenter, x.lateStatus, x.overQuota = 0, pending{}, nil, 0, false
	if x.Query.given != 0 {
		x.Query = Query{}
	}
	exchanges.Put(x)
}
