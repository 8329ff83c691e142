package proxy

import (
	"context"
	"net"
	nethttp "net/http"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/http/fastconn"
)

const (
	// stopGrace is how long a stopping proxy lets its requests continue, and then how long they have to respond.
	stopGrace = time.Second
	// idleTimeout limits the wait for the next request of a connection, and for a program to take the response to one for keys.
	idleTimeout = 2 * time.Minute
)

var errStopping = &client.Error{Code: command.ErrStopping.Code, Message: "the proxy is stopping", Hint: "send the request again when it has started"}

// Serve serves requests on l, which must be on a loopback address or a Unix socket, until ctx is done. It then ends
// all streams, and returns when their locks are released.
func Serve(ctx context.Context, l net.Listener, cfg Config) error {
	p := &proxy{log: cfg.Log, onLoopback: l.Addr().Network() != "unix"}
	p.callers.base, p.access.Names, p.warnings.Interval = cfg.Client, cfg.Names, warningInterval
	defer p.callers.close()
	requests, end := context.WithCancelCause(context.WithoutCancel(ctx))
	defer end(nil)

	// As on a node, net/http gets only the connections that need it. Many clients open one for nearly every request.
	handoff := fastconn.NewHandoff()
	fast := p.fastServer(requests, handoff)
	s := &nethttp.Server{
		Handler: p, ReadHeaderTimeout: idleTimeout, IdleTimeout: idleTimeout,
		BaseContext: func(net.Listener) context.Context { return requests },
		ErrorLog:    cfg.Log.StandardLogger(&hclog.StandardLoggerOptions{ForceLevel: hclog.Error}),
	}
	var serving sync.WaitGroup
	defer serving.Wait()
	serving.Go(func() { _ = s.Serve(handoff) }) // It ends with the handoff.
	defer context.AfterFunc(ctx, func() { _ = l.Close() })()
	err := s.Serve(divertingListener{l, fast})
	if ctx.Err() != nil {
		err = nil
	}

	defer time.AfterFunc(stopGrace, func() { end(errStopping) }).Stop()
	bounded, cancel := context.WithTimeout(context.WithoutCancel(ctx), 2*stopGrace)
	defer cancel()
	handoff.End()
	_, _ = s.Shutdown(bounded), fast.Shutdown(bounded) // Close ends the responses that their callers do not read.
	_ = s.Close()
	p.locks.Wait()
	return err
}

// fastServer returns the server for simple requests for keys. One with any other field of the header goes to net/http.
func (p *proxy) fastServer(requests context.Context, handoff fastconn.Handoff) *fastconn.Server {
	handle := func(w *fastconn.Response, r *nethttp.Request) (whole bool) {
		p.ServeHTTP(w, r)
		return true
	}
	return fastconn.New(fastconn.Config{
		Handlers: map[string]fastconn.Handler{nethttp.MethodGet: handle, nethttp.MethodPut: handle, nethttp.MethodDelete: handle},
		Prefix:   "/v1/kv/",
		Fields:   []string{"Accept", "Authorization", "Content-Type", "Idempotency-Key", "Traceparent", "Tracestate", "X-Consul-Token", "X-Request-Id"},

		ReadHeaderTimeout: idleTimeout, WriteTimeout: idleTimeout, IdleTimeout: idleTimeout,
		BaseContext: requests, Foreign: func([]byte) bool { return false }, HandOff: handoff.Pass, Log: p.log,
	})
}

// divertingListener passes its connections to fastconn. Accept returns only errors, so that net/http decides which to retry.
type divertingListener struct {
	net.Listener
	to *fastconn.Server
}

func (l divertingListener) Accept() (net.Conn, error) {
	for {
		conn, err := l.Listener.Accept()
		if err != nil {
			return nil, err
		}
		l.to.Serve(conn)
	}
}
