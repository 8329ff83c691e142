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
	"golang.org/x/sync/semaphore"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/http/fastconn"
	"github.com/holdfast-db/holdfast/http/internal/connlimit"
	"github.com/holdfast-db/holdfast/internal/security/acl"
	"github.com/holdfast-db/holdfast/internal/util/retry"
	"github.com/holdfast-db/holdfast/internal/util/wake"
)

// What Config has by default.
const (
	DefaultSessionTTLMin = 10 * time.Second
	DefaultOnceRetention = 15 * time.Minute
	DefaultOnceBytes     = 64 << 20
)

// Config is how the API behaves. The zero value of each field is a sensible
// choice.
type Config struct {
	// Datacenter is the one name a client may give as dc; "dc1" when empty.
	// All nodes of a cluster must have the same.
	Datacenter string
	// Version is Holdfast's own version, shown to people.
	Version string

	// MaxValue is the largest value of a key in bytes. Terraform needs at least
	// the default, command.DefaultMaxValue. Larger values make larger log
	// entries, and so longer pauses for everyone else.
	MaxValue int64
	// MaxRecord bounds the JSON of one record of a bulk upload in bytes, which
	// is what an upload may make this node hold in memory several times over.
	// By default twice MaxValue and 64 KiB, room for base64 and the key.
	MaxRecord int64
	// MaxReply bounds the answer of a transaction that only reads, in bytes, and the
	// changes of one index; 256 MiB by default. Listings have no such bound.
	MaxReply int64
	// MaxHeaderBytes bounds request line and headers, and with them the length
	// of a key as it is escaped; 64 KiB by default.
	MaxHeaderBytes int

	// ReadHeaderTimeout is how long a client may take to send its headers;
	// 10 s by default.
	ReadHeaderTimeout time.Duration
	// BodyTimeout is how long the sender of a body may pause; 30 s by default.
	// A single value must also arrive at 64 KiB per BodyTimeout at least.
	BodyTimeout time.Duration
	// WriteTimeout is how long a client may take to accept a piece of a reply
	// (up to 256 KiB); 30 s by default.
	WriteTimeout time.Duration
	// IdleTimeout is how long a connection may be kept without a request;
	// 2 min by default.
	IdleTimeout time.Duration

	// Linger is how long a node that stops still takes requests on the connections there
	// are, each answered with "Connection: close"; 100 ms by default. A request that the
	// client had sent when the stop began would find its connection closed without.
	Linger time.Duration

	// SessionTTLMin is the shortest TTL of a session other than none; 10 s by default.
	// A session is ended after twice its TTL without a renewal, so a short one must
	// survive what a client may have to wait for a new leader.
	SessionTTLMin time.Duration
	// OnceRetention is how long the result of a write with an idempotency key is
	// remembered; 15 min by default. OnceBytes bounds all that is remembered, on every
	// node; 64 MiB by default. Beyond it writes with keys are refused.
	OnceRetention time.Duration
	OnceBytes     int64

	// Access says who may talk to the API. It is asked again and again, and what it gives is not changed. By default
	// everybody may, within bounds that nobody meets.
	Access func() *Access

	// ACL has each request judged by its token; nil lets everybody do everything.
	ACL *ACL

	// Backups serves journals, the backup and undo; with nil their paths do not exist.
	Backups Backups
	// Changes provides the changes that an undo selects from. It must be set if Backups is.
	Changes ChangeSource

	// Audit gets a line of JSON for each request that is refused, or changes how the cluster works or who may do what.
	// Each is one call of Write.
	Audit io.Writer

	// Jobs are the cluster's sends and mirrors. Dial reaches the owners of mirrors; nil is TCP.
	Jobs Jobs
	// Lockouts serves the routes that change lockouts and join tokens. If it is nil, they fail.
	Lockouts Lockouts
	Dial     func(ctx context.Context, address string) (net.Conn, error)

	// OpenAPI is the description served at /v1/openapi.json.
	OpenAPI []byte
	// Metrics are shown at /metrics beside the API's own and the node's.
	Metrics []Metric
	// Log, already named for this part, receives what goes wrong inside;
	// each request only at the level trace.
	Log hclog.Logger
	// Tracer, when set, records requests.
	Tracer trace.Tracer
}

// Metric is one figure of another part of the process.
type Metric struct {
	// Name is the full Prometheus name, such as holdfast_store_keys.
	Name, Help string
	// Counter tells a figure that only grows from one that goes both ways.
	Counter bool
	// Value is called at each scrape; it must be quick and safe to call at
	// any time.
	Value func() float64
}

func (c *Config) fill() {
	fill(&c.Datacenter, "dc1")
	fill(&c.Version, "dev")
	fill(&c.MaxValue, command.DefaultMaxValue)
	fill(&c.MaxRecord, 2*c.MaxValue+64<<10)
	fill(&c.MaxReply, 256<<20)
	fill(&c.MaxHeaderBytes, 64<<10)
	fill(&c.ReadHeaderTimeout, 10*time.Second)
	fill(&c.BodyTimeout, 30*time.Second)
	fill(&c.WriteTimeout, 30*time.Second)
	fill(&c.IdleTimeout, 2*time.Minute)
	fill(&c.Linger, 100*time.Millisecond)
	fill(&c.SessionTTLMin, DefaultSessionTTLMin)
	fill(&c.OnceRetention, DefaultOnceRetention)
	fill(&c.OnceBytes, DefaultOnceBytes)
	if c.Log == nil {
		c.Log = hclog.NewNullLogger()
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
	unguarded Store
	status    StatusSource
	operator  Operator
	log       hclog.Logger
	metrics   *metrics
	engine    *gin.Engine
	server    *nethttp.Server
	fast      *fastconn.Server // serves each connection until it needs net/http
	// ofKeys answers requests for keys, by method, and multiplexed has the connections that many
	// requests share.
	ofKeys      map[string]answerer
	multiplexed sync.WaitGroup

	barriers  barriers
	feeds     *feedHub
	pageSlots chan struct{}       // holds those who make a page of a long answer
	answers   *semaphore.Weighted // room for large answers that are kept in memory until they are sent
	admission admission
	limiter   *connlimit.Limiter
	clients   clients
	tokens    *acl.Resolver // nil without access control
	// scopesByToken is set once all members keep idempotency keys per token.
	scopesByToken atomic.Bool
	owners        ownerLinks

	// stopping is closed when Shutdown begins: uploads end then, and readyz
	// says no.
	stopping context.Context
	stop     context.CancelFunc
	// leaderless wakes sleepers while there is no leader. To sleep on would be to say that
	// nothing has changed, which a node that is cut off cannot know.
	leaderless wake.Signal
	// toNetHTTP has the connections that fast hands off.
	toNetHTTP handoff
	// handoffEnded is closed when net/http takes no more of them.
	handoffEnded chan struct{}
	listener     atomic.Pointer[net.Listener] // that of Serve, nil before
	closing      atomic.Bool                  // Shutdown has begun
	// requests ends, with the contexts of all requests, when Shutdown's time
	// is up.
	requests context.Context
	abandon  context.CancelFunc
	// connections ends lastAnswers later, in which the requests say that they were abandoned.
	connections context.Context
	disconnect  context.CancelFunc
	lastAnswers time.Duration
}

// New makes the API of n. It panics when two Metrics have one name, which is
// an error of the program.
func New(cfg Config, n Node) *Server {
	cfg.fill()
	s := &Server{cfg: cfg, unguarded: n, status: n, operator: n, log: cfg.Log, limiter: connlimit.New(headerError + ": " + codeTooManyConns), clients: clients{of: map[netip.Addr]*client{}}}
	s.stopping, s.stop = context.WithCancel(context.Background())
	s.requests, s.abandon = context.WithCancel(context.Background())
	s.connections, s.disconnect = context.WithCancel(context.Background())
	s.barriers.patience, s.lastAnswers = barrierPatience, lastAnswers
	s.toNetHTTP, s.handoffEnded = newHandoff(), make(chan struct{})
	s.feeds, s.pageSlots, s.answers = newFeedHub(s), newPageSlots(), semaphore.NewWeighted(answersRoom)
	s.admission = newAdmission(cfg.MaxValue)
	if cfg.ACL != nil {
		s.tokens = &acl.Resolver{Read: s.readTokens, Changed: n.SettingsChanged, Default: cfg.ACL.Default}
	}
	s.metrics = newMetrics(cfg.Metrics, n, cfg.Backups)
	handlers := map[string]fastconn.Handler{}
	s.engine = s.newEngine(handlers)
	s.fast = fastconn.New(s.fastConfig(handlers))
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
	return s
}

// headKey is there in the context of a request that was HEAD.
type headKey struct{}

// ServeHTTP answers one request. HEAD is answered like GET, without the body.
func (s *Server) ServeHTTP(w nethttp.ResponseWriter, r *nethttp.Request) {
	if r.Method == nethttp.MethodHead {
		r = r.WithContext(context.WithValue(r.Context(), headKey{}, true))
		r.Method = nethttp.MethodGet
	}
	s.engine.ServeHTTP(w, r)
}

// Serve answers requests that arrive at l until Shutdown, and returns nil
// then. It closes l.
func (s *Server) Serve(l net.Listener) error {
	go s.watchLeader()
	go s.followAccess()
	if s.tokens != nil {
		go s.followUses()
	}
	s.listener.Store(&l)
	go func() {
		defer close(s.handoffEnded)
		_ = s.server.Serve(s.toNetHTTP) // ends with Shutdown
	}()
	if err := s.server.Serve(fastListener{l, s}); !s.closing.Load() {
		return err
	}
	return nil
}

// fastConfig says which requests need no net/http: those that read or write one key and do not
// wait for others.
func (s *Server) fastConfig(handlers map[string]fastconn.Handler) fastconn.Config {
	cfg := fastconn.Config{
		Handlers: handlers,
		Prepare:  s.joinBarrier,
		Prefix:   keyPath,
		Fields:   []string{"Accept", "Authorization", ifMatch, ifNoneMatch, ifUnmodifiedSince, headerIdempotencyKey, "X-Consul-Namespace", "X-Consul-Partition", "X-Consul-Token", "X-Forwarded-For", headerReason, headerRequestID, headerMinIndex},

		ReadHeaderTimeout: s.cfg.ReadHeaderTimeout, WriteTimeout: s.cfg.WriteTimeout, IdleTimeout: s.cfg.IdleTimeout,
		BaseContext: s.requests, ConnContext: withConn, Foreign: otherProtocol,
		HandOff: func(c net.Conn, read []byte) {
			if otherProtocol(read) {
				s.limiter.Reject(c, connlimit.Rejection{Status: nethttp.StatusBadRequest, Text: "this is a port for clients, and speaks plain HTTP: nodes are reached at --raft, and clients with TLS at --https"})
				return
			}
			select {
			case s.toNetHTTP.conns <- &unreadConn{Conn: c, unread: read}:
			case <-s.toNetHTTP.over.Done():
				_ = c.Close()
			}
		},
		Log: s.log,
	}
	if s.cfg.Tracer != nil {
		cfg.Fields = append(cfg.Fields, "Traceparent", "Tracestate")
	}
	for _, p := range []param{paramIndex, paramRecurse, paramKeys, paramAwait, paramJournaled} {
		cfg.UnsupportedParams = append(cfg.UnsupportedParams, paramNames[p])
	}
	return cfg
}

// otherProtocol reports whether who has connected speaks TLS, or is another node. Neither would send a line that ends,
// and wait for an answer.
func otherProtocol(read []byte) bool {
	const handshake = 0x16
	return len(read) > 0 && read[0] == handshake || bytes.HasPrefix(read, []byte("HFDT"))
}

// fastListener accepts connections for Server.fast. It returns none to net/http, which gets
// those that are for it from Server.toNetHTTP, but the errors, for it to deal with.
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
		admitted, why := conn, l.s.limiter.Check(conn)
		if why == nil {
			admitted, why = l.s.admit(conn)
		}
		if why != nil {
			l.s.metrics.refused.Add(1)
			l.s.limiter.Reject(conn, *why)
			continue
		}
		l.s.fast.Serve(admitted)
	}
}

// Shutdown refuses new connections, tells clients to go elsewhere with their next request, stops accepting requests
// after Config.Linger and waits for those under way. Blocking queries are answered as
// things are, uploads end with what was acknowledged so far. When ctx ends first, the remaining
// requests are cancelled, their connections closed a moment later, and ctx's error returned.
func (s *Server) Shutdown(ctx context.Context) error {
	// First of all: those who are sent away would come back, and be cut off behind their next request.
	s.closing.Store(true)
	if l := s.listener.Load(); l != nil {
		_ = (*l).Close() // net/http closes it again
	}
	s.stop()
	defer s.disconnect()
	defer s.abandon()
	inTime := context.AfterFunc(ctx, func() {
		s.abandon()
		time.AfterFunc(s.lastAnswers, s.disconnect)
	})
	retry.Sleep(ctx, s.cfg.Linger)     // what has sent no request by now is dropped
	_ = s.fast.Shutdown(s.connections) // fails only after ctx has ended
	multiplexed := make(chan struct{})
	go func() { s.multiplexed.Wait(); close(multiplexed) }()
	s.toNetHTTP.end()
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
		_ = s.server.Close() // the first error tells more
	}
	return err
}

// lastAnswers is how long requests have to answer that Shutdown has cancelled.
const lastAnswers = 250 * time.Millisecond
