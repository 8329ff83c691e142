package fastconn

import (
	"context"
	"net"
	nethttp "net/http"
	"net/url"
	"runtime/debug"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/holdfast-db/holdfast/internal/httpwire/lockstep"
)

// Handler serves a request, and reports whether the response is complete. If it is not, the server
// closes the connection without sending anything more. In r, only the method, URL, host, body, content
// length, context and the header fields in Config.Fields are set.
type Handler func(w *Response, r *nethttp.Request) (whole bool)

// Config selects the requests that a Server handles, and says how to handle them.
type Config struct {
	// Handlers maps each method to its handler. GET, PUT and DELETE must all be present. Other
	// methods are unsupported.
	Handlers map[string]Handler
	// Prepare, if set, is called before the handler. It receives the status of the connection's
	// previous response, or 0 for the first request. Waiting in Prepare is cheap, because the
	// request holds no buffers and little stack yet. The handler can get Prepare's result from
	// Response.Prepared.
	Prepare func(r *nethttp.Request, lastStatus int) any
	// Prefix is the path prefix of all supported requests.
	Prefix string
	// UnsupportedParams lists the query parameters that send a request to net/http.
	UnsupportedParams []string
	// Fields lists the header fields that the handlers read, in the spelling that they use.
	Fields []string

	// The timeouts have the same meaning as in http.Server.
	ReadHeaderTimeout, WriteTimeout, IdleTimeout time.Duration
	// BaseContext is the parent of all request contexts.
	BaseContext context.Context
	// ConnContext, if set, derives the context for the requests of a connection.
	ConnContext func(ctx context.Context, c net.Conn) context.Context
	// Foreign reports whether the bytes read so far belong to a protocol other than HTTP. The
	// server then hands the connection off without waiting for a complete line.
	Foreign func(read []byte) bool
	// HandOff passes a connection to net/http, together with the bytes of the next request that
	// have already been read from the connection.
	HandOff func(c net.Conn, read []byte)
	Log     hclog.Logger
}

// Server serves the supported requests on the connections passed to Serve.
type Server struct {
	cfg         Config
	unsupported map[string]bool  // Config.UnsupportedParams
	fields      map[string]field // by lower-case name

	mu      sync.Mutex
	conns   map[*conn]struct{} // guarded by mu
	closing atomic.Bool        // set with mu held; new connections are then closed
	serving sync.WaitGroup
}

// New returns a Server with the given configuration.
func New(cfg Config) *Server {
	s := &Server{cfg: cfg, unsupported: map[string]bool{}, fields: map[string]field{}, conns: map[*conn]struct{}{}}
	for _, name := range cfg.UnsupportedParams {
		s.unsupported[name] = true
	}
	for name, use := range knownFields {
		s.fields[name] = field{use: use}
	}
	for _, name := range cfg.Fields {
		s.fields[strings.ToLower(name)] = field{fieldKept, name}
	}
	return s
}

// Serve starts a goroutine that serves netConn, and returns immediately.
func (s *Server) Serve(netConn net.Conn) {
	c := &conn{s: s, conn: netConn, first: true}
	c.turns.socket = lockstep.Of(netConn, c.sent)
	var ctx context.Context
	ctx, c.cancel = context.WithCancel(s.cfg.BaseContext)
	if s.cfg.ConnContext != nil {
		ctx = s.cfg.ConnContext(ctx, netConn)
	}
	c.r = (&nethttp.Request{
		URL: &url.URL{}, Proto: "HTTP/1.1", ProtoMajor: 1, ProtoMinor: 1, RemoteAddr: netConn.RemoteAddr().String(),
	}).WithContext(ctx)
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closing.Load() {
		c.cancel()
		_ = netConn.Close()
		return
	}
	s.conns[c] = struct{}{}
	s.serving.Go(func() {
		defer func() {
			if p := recover(); p != nil {
				s.cfg.Log.Error("connection failed", "panic", p, "stack", string(debug.Stack()))
				_ = c.conn.Close()
			}
			c.cancel()
			s.mu.Lock()
			delete(s.conns, c)
			s.mu.Unlock()
		}()
		c.serve()
	})
}

// Shutdown closes each connection as soon as it is idle, and waits until all are closed. If ctx is
// done first, Shutdown closes the remaining connections and returns the context's error.
func (s *Server) Shutdown(ctx context.Context) error {
	s.mu.Lock()
	s.closing.Store(true)
	for c := range s.conns {
		if c.busy.CompareAndSwap(false, true) {
			_ = c.conn.Close()
		}
	}
	s.mu.Unlock()
	ended := make(chan struct{})
	go func() { s.serving.Wait(); close(ended) }()
	select {
	case <-ended:
		return nil
	case <-ctx.Done():
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	for c := range s.conns {
		_ = c.conn.Close()
	}
	return ctx.Err()
}
