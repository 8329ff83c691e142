package http

import (
	"bytes"
	"context"
	"io"
	"log"
	"net"
	nethttp "net/http"
	"net/netip"
	"sync"
	"sync/atomic"
	"time"

	"github.com/gin-gonic/gin"
	"github.com/hashicorp/go-hclog"
	"go.opentelemetry.io/otel/trace"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/http/fastconn"
	"github.com/holdfast-db/holdfast/http/internal/batchconn"
	"github.com/holdfast-db/holdfast/http/internal/connlimit"
	"github.com/holdfast-db/holdfast/http/internal/feed"
	"github.com/holdfast-db/holdfast/http/internal/guard"
	"github.com/holdfast-db/holdfast/internal/acl"
	"github.com/holdfast-db/holdfast/internal/fair"
	"github.com/holdfast-db/holdfast/internal/httpwire/heartbeat"
	"github.com/holdfast-db/holdfast/internal/httpwire/relay"
	"github.com/holdfast-db/holdfast/internal/util/retry"
)

// Default values for the fields of Config.
const (
	DefaultSessionTTLMin = 10 * time.Second
	DefaultOnceRetention = 15 * time.Minute
	DefaultOnceBytes     = command.DefaultOnceBytes
)

// Config configures a Server. The zero value of each field selects a sensible default.
type Config struct {
	// Datacenter is the only name that clients may pass in the dc parameter. The default is "dc1".
	// It must be the same on all nodes of a cluster.
	Datacenter string
	// Version is the Holdfast version that is shown to users.
	Version string

	// MaxValue is the maximum size of a value in bytes. Terraform needs at least the default,
	// command.DefaultMaxValue. Larger values make larger log entries, which delay all other writes
	// for longer.
	MaxValue int64
	// MaxRecord limits the JSON size of one record of a bulk upload, in bytes. An upload may hold
	// several records of this size in memory. The default is twice MaxValue plus 64 KiB, which
	// leaves room for base64 and the key.
	MaxRecord int64
	// MaxReply is the maximum size in bytes of a buffered response, and of the response to a read-only transaction.
	// The default is 256 MiB. Listings of keys and changes are streamed, and have no limit.
	MaxReply int64
	// MaxHeaderBytes limits the request line and headers, and therefore also the escaped length of
	// a key. The default is 64 KiB.
	MaxHeaderBytes int

	// HTTP2 makes the server speak HTTP/2 with the clients that ask for it.
	HTTP2 bool

	// ReadHeaderTimeout is how long a client may take to send its headers;
	// 10 s by default.
	ReadHeaderTimeout time.Duration
	// BodyTimeout is how long the sender of a body may pause; 30 s by default.
	// A single value must also arrive at 64 KiB per BodyTimeout at least.
	BodyTimeout time.Duration
	// WriteTimeout is how long a client may take to accept each piece of a response, of up to 256
	// KiB. The default is 30 s.
	WriteTimeout time.Duration
	// IdleTimeout is how long a connection may be kept without a request;
	// 2 min by default.
	IdleTimeout time.Duration

	// Linger is how long a stopping node still accepts requests on existing connections, responding
	// with "Connection: close". Without it, a request that was already in transit would find its
	// connection closed. The default is 100 ms.
	Linger time.Duration

	// SessionTTLMin is the shortest nonzero TTL of a session. The default is 10 s. A session
	// expires after twice its TTL without a renewal, and that time must be longer than a client may
	// have to wait for a new leader.
	SessionTTLMin time.Duration
	// OnceRetention is how long the result of a write with an idempotency key is stored. The
	// default is 15 min. OnceBytes limits the total size of the stored results on each node, and
	// defaults to 64 MiB. When that limit is reached, writes with an idempotency key are rejected.
	OnceRetention time.Duration
	OnceBytes     int64

	// Access returns the current restrictions on clients. It is called for every connection and
	// request, and the value that it returns must not be modified afterwards. The default allows
	// all addresses, with generous connection limits.
	Access func() *Access

	// ACL configures token-based authorization. If it is nil, every request is allowed.
	ACL *ACL

	// Conditions lists the cluster's problems. By default, the list is empty and partial.
	Conditions ConditionSource

	// Audit, if set, receives one line of JSON for each request that is denied or that changes the
	// cluster's configuration or ACLs. Each line is a single call of Write.
	Audit io.Writer

	// Edges lists the edges. If it is nil, the cluster has no edges.
	Edges EdgeSurvey
	// HoldBack, which may be nil, keeps waiting clients from seeing the middle of a backlog.
	HoldBack HoldBackFunc
	// Edge is set if the node is an edge, and is nil on members.
	Edge EdgeNode

	// OpenAPI is the description served at /v1/openapi.json.
	OpenAPI []byte
	// Log receives internal errors and, at trace level, every request. The caller sets its name.
	Log hclog.Logger
	// Tracer, if set, records a span for each API request.
	Tracer trace.Tracer
}

const (
	defaultMaxReply       = 256 << 20
	defaultMaxHeaderBytes = 64 << 10
	defaultBodyTimeout    = 30 * time.Second
	defaultIdleTimeout    = 2 * time.Minute
	// recordAllowance is the room in an imported record or a transaction for everything but its largest value.
	recordAllowance = 64 << 10
)

func (c *Config) fill() {
	fill(&c.Datacenter, "dc1")
	fill(&c.Version, "dev")
	fill(&c.MaxValue, command.DefaultMaxValue)
	fill(&c.MaxRecord, 2*c.MaxValue+recordAllowance)
	fill(&c.MaxReply, defaultMaxReply)
	fill(&c.MaxHeaderBytes, defaultMaxHeaderBytes)
	fill(&c.ReadHeaderTimeout, 10*time.Second)
	fill(&c.BodyTimeout, defaultBodyTimeout)
	fill(&c.WriteTimeout, 30*time.Second)
	fill(&c.IdleTimeout, defaultIdleTimeout)
	fill(&c.Linger, 100*time.Millisecond)
	fill(&c.SessionTTLMin, DefaultSessionTTLMin)
	fill(&c.OnceRetention, DefaultOnceRetention)
	fill(&c.OnceBytes, DefaultOnceBytes)
	if c.Log == nil {
		c.Log = hclog.NewNullLogger()
	}
	if c.Edges == nil {
		c.Edges = noEdges{}
	}
	if c.Access == nil {
		all := &Access{Connections: DefaultConnections, PerAddress: DefaultPerAddress}
		c.Access = func() *Access { return all }
	}
}

func fill[T comparable](field *T, value T) {
	var zero T
	if *field == zero {
		*field = value
	}
}

// Server is the HTTP API of one node.
type Server struct {
	cfg Config
	// unguarded is the store without ACL checks. Handlers use exchange.store instead.
	unguarded guard.Store
	status    StatusSource
	operator  Operator
	log       hclog.Logger
	metrics   *metrics
	traffic   traffic
	engine    *gin.Engine
	routes    []route
	tasks     []func(context.Context) // see Go
	server    *nethttp.Server
	fast      *fastconn.Server // serves each connection until it needs net/http
	// keyResponders holds the responders for /v1/kv by method. multiplexed counts the open
	// multiplexed connections.
	keyResponders map[string]responder
	multiplexed   sync.WaitGroup

	barriers       barriers
	feeds          *feed.Hub
	pageSlots      *fair.Semaphore // see newPageSlots
	validator      Validator
	responseMemory *fair.Semaphore // bytes of large transaction results not yet sent
	copies         *fair.Semaphore // steps of copies and moves in progress
	admission      admission
	limiter        *connlimit.Limiter
	clients        clients
	openConns      connectionPool
	teams          Teams         // nil unless SetTeams was called
	tokens         *acl.Resolver // nil if Config.ACL is nil
	enforcement    enforcement
	// storeInitialToken is nil unless ExpectInitialToken was called.
	storeInitialToken func(context.Context) error
	// scopesByToken is set once all members run a version that gives each token its own namespace
	// of idempotency keys.
	scopesByToken atomic.Bool

	backup  Backup  // nil without that feature
	mirrors Mirrors // nil without the copying feature, and on an edge

	// stopping is canceled when Shutdown begins. Uploads then stop, and /readyz fails.
	stopping context.Context
	stop     context.CancelFunc

	readiness         readiness
	stalenessMonitors stalenessMonitors
	// outdated is the revision below which a query for something missing does not wait; see trackOutdated.
	outdated atomic.Uint64
	// mayBeStale is set when a blocking query or a lock notices staleness, until a consistent read succeeds. Only then does readTarget look for locks.
	mayBeStale atomic.Bool
	// unappliedLocks maps the keys of Consul locks that were just written through this node to their revisions, if it was behind.
	unappliedLocks sync.Map
	// queued maps the key and the session of a waiting lock request to its pending.left. The replica of an edge
	// does not show that a session has left a queue.
	queued sync.Map
	// sessionIDs generates the IDs of sessions that have no idempotency key.
	sessionIDs command.SessionIDs
	// nodeName returns the name of this node without the cost of its whole status.
	nodeName func() string
	// toNetHTTP passes to net/http the connections that fast hands off.
	toNetHTTP fastconn.Handoff
	// handoffEnded is closed when net/http has stopped accepting from toNetHTTP.
	handoffEnded chan struct{}
	listener     atomic.Pointer[net.Listener] // set by Serve
	closing      atomic.Bool                  // Shutdown has begun
	// requests is the parent of all request contexts. It is canceled when the context of Shutdown
	// is done.
	requests context.Context
	abandon  context.CancelFunc
	// connections is the context whose cancellation closes the connections. Shutdown cancels the
	// requests first and this context cancelGrace later, which gives the canceled requests time to
	// respond.
	connections context.Context
	disconnect  context.CancelFunc
	cancelGrace time.Duration
}

// New returns a Server for the node n.
func New(cfg Config, n Node) *Server {
	cfg.fill()
	s := &Server{
		cfg:       cfg,
		unguarded: n,
		status:    n,
		operator:  n,
		log:       cfg.Log,
		limiter:   connlimit.New(nethttp.Header{headerError: {codeTooManyConns}}),
		clients:   clients{of: map[netip.Addr]*client{}},
	}

	s.stopping, s.stop = context.WithCancel(context.Background())
	s.requests, s.abandon = context.WithCancel(context.Background())
	s.connections, s.disconnect = context.WithCancel(context.Background())
	s.barriers.timeout, s.cancelGrace = barrierTimeout, cancelGrace
	s.toNetHTTP, s.handoffEnded = fastconn.NewHandoff(), make(chan struct{})
	s.feeds, s.pageSlots, s.responseMemory = feed.NewHub(s.stopping, n), newPageSlots(), fair.NewSemaphore(maxResponseMemory, 0)
	s.copies = fair.NewSemaphore(maxCopies, maxCopies)
	s.nodeName = sync.OnceValue(func() string { return n.Status().Name })
	s.admission = newAdmission(cfg.MaxValue)
	s.openConns.capacity = s.connectionCapacity
	fill[ConditionSource](&s.cfg.Conditions, noConditions{})

	if cfg.ACL != nil {
		s.tokens = &acl.Resolver{
			Read:    s.lookUpTokens,
			Changed: n.SettingsChanged,
			Records: cfg.ACL.Records,
			Default: s.defaultAccess,
			Now:     cfg.ACL.Now,
			Expired: cfg.ACL.Expired,
			Site:    n.Status().Site,
		}
	}

	s.metrics = newMetrics()
	AddMetrics(s, func() *metrics { return s.metrics }, serverMetrics)
	AddMetrics(s, s.scrapeNode, nodeMetrics)

	s.fast = fastconn.New(s.fastConfig(s.registerCore()))
	s.server = &nethttp.Server{
		Handler:           s,
		ReadHeaderTimeout: cfg.ReadHeaderTimeout,
		WriteTimeout:      cfg.WriteTimeout,
		IdleTimeout:       cfg.IdleTimeout,
		MaxHeaderBytes:    cfg.MaxHeaderBytes,
		ErrorLog:          log.New(s.log.StandardWriter(&hclog.StandardLoggerOptions{ForceLevel: hclog.Debug}), "", 0),
		BaseContext:       func(net.Listener) context.Context { return s.requests },
		ConnContext:       withConn,
	}
	if cfg.HTTP2 {
		s.enableHTTP2()
	}
	return s
}

// headKey is the context key that marks a HEAD request.
type headKey struct{}

// ServeHTTP implements http.Handler. A HEAD request is served like GET, without the body.
func (s *Server) ServeHTTP(w nethttp.ResponseWriter, r *nethttp.Request) {
	if r.Method == nethttp.MethodHead {
		r = r.WithContext(context.WithValue(r.Context(), headKey{}, true))
		r.Method = nethttp.MethodGet
	}
	s.engine.ServeHTTP(w, r)
}

// Serve accepts and serves connections on l until Shutdown is called, and then returns nil. It
// closes l.
func (s *Server) Serve(l net.Listener) error {
	go s.watchReadiness()
	go s.watchAccess()
	go s.sampleTraffic()
	go s.trackOutdated()
	for _, task := range s.tasks {
		go task(s.stopping)
	}
	s.listener.Store(&l)
	go func() {
		defer close(s.handoffEnded)
		_ = s.server.Serve(s.toNetHTTP) // ends with Shutdown
	}()
	err := s.server.Serve(fastListener{l, s})
	if !s.closing.Load() {
		return err
	}
	return nil
}

// fastConfig configures fastconn to serve the requests under /v1/kv.
func (s *Server) fastConfig(handlers map[string]fastconn.Handler) fastconn.Config {
	cfg := fastconn.Config{
		Handlers: handlers,
		Prepare:  s.joinBarrier,
		Prefix:   keyPath,
		Fields: []string{
			"Accept", "Authorization", ifMatch, ifNoneMatch, ifUnmodifiedSince, headerIdempotencyKey, "X-Consul-Namespace", "X-Consul-Partition",
			"X-Consul-Token", "X-Forwarded-For", HeaderReason, command.HeaderPurpose, headerRequestID, headerMinIndex, headerRootSite, "Forwarded", "Via",
			"Accept-Language", "Referer",
		},

		ReadHeaderTimeout: s.cfg.ReadHeaderTimeout, WriteTimeout: s.cfg.WriteTimeout, IdleTimeout: s.cfg.IdleTimeout,
		BaseContext: s.requests, ConnContext: withConn, Foreign: otherProtocol,
		HandOff: func(c net.Conn, read []byte) {
			if otherProtocol(read) {
				s.limiter.Reject(c, connlimit.Rejection{
					Status: nethttp.StatusBadRequest,
					Text:   "this is the client port, which serves plain HTTP: nodes must connect to the peer port (--raft), and TLS clients to --https",
				})
				return
			}
			if s.cfg.HTTP2 && bytes.HasPrefix(read, []byte(http2Preface)) {
				c = batchconn.New(c, s.cfg.WriteTimeout)
			}
			s.toNetHTTP.Pass(c, read)
		},
		Log: s.log,
	}
	cfg.Fields = append(cfg.Fields, heartbeat.HeaderIfStranded, heartbeat.HeaderInterim, relay.HeaderRetention)
	if s.cfg.Tracer != nil {
		cfg.Fields = append(cfg.Fields, "Traceparent", "Tracestate")
	}
	for _, p := range []Param{ParamAwait, ParamJournaled} {
		cfg.UnsupportedParams = append(cfg.UnsupportedParams, paramNames[p])
	}
	return cfg
}

// otherProtocol reports whether the first bytes of a connection are a TLS handshake or the
// handshake between nodes. Such a peer would wait for a response without ever completing an HTTP
// request line.
func otherProtocol(read []byte) bool {
	const handshake = 0x16
	return (len(read) > 0 && read[0] == handshake) || bytes.HasPrefix(read, []byte("HFDT"))
}

// fastListener accepts connections, applies the connection limits, and passes the connections to
// Server.fast. Its Accept method returns only errors, so that net/http handles retries and
// shutdown. net/http gets its connections from Server.toNetHTTP instead.
type fastListener struct {
	net.Listener
	s *Server
}

// Close implements net.Listener. Shutdown may have closed it already.
func (l fastListener) Close() error {
	_ = l.Listener.Close()
	return nil
}

func (l fastListener) Accept() (net.Conn, error) {
	for {
		conn, err := l.Listener.Accept()
		if err != nil {
			return nil, err
		}
		var admitted *countedConn
		why := l.s.limiter.Check(conn)
		if why == nil {
			admitted, why = l.s.admit(conn)
		}
		if why != nil {
			l.s.metrics.refused.Add(1)
			l.s.limiter.Reject(conn, *why)
			continue
		}
		if c, ok := conn.(HTTP2Conn); ok && l.s.cfg.HTTP2 {
			c.OfferHTTP2()
		}
		l.s.fast.Serve(admitted)
	}
}

// Shutdown stops the server gracefully. It closes the listener, adds "Connection: close" to
// responses, stops accepting requests after Config.Linger, and waits for the active requests.
// Blocking queries return the current state, and uploads stop and report the records committed so
// far.
//
// If ctx is done first, Shutdown cancels the remaining requests, closes their connections shortly
// afterwards, and returns the context's error.
func (s *Server) Shutdown(ctx context.Context) error {
	// Close the listener first. Otherwise a client that is told to disconnect could reconnect, and
	// then lose its next request.
	s.closing.Store(true)
	if l := s.listener.Load(); l != nil {
		_ = (*l).Close() // net/http closes it again
	}
	s.stop()
	defer s.disconnect()
	defer s.abandon()
	inTime := context.AfterFunc(ctx, func() {
		s.abandon()
		time.AfterFunc(s.cancelGrace, s.disconnect)
	})
	// After this wait, idle connections are closed.
	retry.Sleep(ctx, s.cfg.Linger)
	_ = s.fast.Shutdown(s.connections) // fails only after ctx has ended
	multiplexed := make(chan struct{})
	go func() { s.multiplexed.Wait(); close(multiplexed) }()
	s.toNetHTTP.End()
	if s.listener.Load() != nil {
		<-s.handoffEnded
	}
	err := s.server.Shutdown(s.connections)
	select {
	case <-multiplexed:
	case <-s.connections.Done():
	}
	if !inTime() {
		err = ctx.Err()
	}
	if err != nil {
		_ = s.server.Close() // the first error is more informative
	}
	return err
}

// cancelGrace is the time that requests get to respond after Shutdown has canceled them.
const cancelGrace = 250 * time.Millisecond
