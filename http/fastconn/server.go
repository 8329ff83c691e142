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

// Handler answers a request, and reports whether the response is whole: the connection of
// one that is not is closed, silently. Of the request it sees the method, the URL, the body
// and its length, the context, and the header fields that Config names.
type Handler func(w *Response, r *nethttp.Request) (whole bool)

// Config says which requests are served here, and how.
type Config struct {
	// Handlers answer the requests, by method. All of GET, PUT and DELETE must be there;
	// other methods are unsupported.
	Handlers map[string]Handler
	// Prepare, when set, is called before the handler, with the status of the connection's last response, 0 before the
	// first. A request that waits here holds no buffers and little stack. Response.Prepared has the result.
	Prepare func(r *nethttp.Request, lastStatus int) any
	// Prefix begins the path of each supported request.
	Prefix string
	// UnsupportedParams are the query parameters that make a request wait for long, or its
	// response long.
	UnsupportedParams []string
	// Fields are the header fields that handlers read, as they spell them.
	Fields []string

	// The limits are as those of net/http's Server.
	ReadHeaderTimeout, WriteTimeout, IdleTimeout time.Duration
	// BaseContext is what the contexts of all requests are made of.
	BaseContext context.Context
	// ConnContext, when set, changes the context of the requests of a connection.
	ConnContext func(ctx context.Context, c net.Conn) context.Context
	// Foreign reports whether what a connection begins with is no HTTP at all, so that no line of a request is to be
	// waited for.
	Foreign func(read []byte) bool
	// HandOff has net/http serve a connection from here on. read is what was read from it
	// for a request that net/http is to serve.
	HandOff func(c net.Conn, read []byte)
	Log     hclog.Logger
}

// Server serves connections.
type Server struct {
	cfg         Config
	unsupported map[string]bool  // Config.UnsupportedParams
	fields      map[string]field // by name in lower case

	mu      sync.Mutex
	conns   map[*conn]struct{} // guarded by mu
	closing atomic.Bool        // set with mu held; no connection is taken from then on
	serving sync.WaitGroup
}

// New makes a server.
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

// Serve serves a connection on a goroutine of its own.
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

// Shutdown closes each connection as soon as there is no request on it, and all of them
// when ctx ends, whose error it then returns.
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
