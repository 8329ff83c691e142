package http

import (
	"context"
	nethttp "net/http"
	"strings"
	"time"

	"github.com/holdfast-db/holdfast/internal/httpwire/multiplex"
)

// getMultiplex serves GET /v1/multiplex. It upgrades the connection to a protocol that carries many
// concurrent requests.
func (s *Server) getMultiplex(x *Exchange) error {
	h := x.Writer.Header()
	if headerValue(x.Request.Header, "Upgrade") != multiplex.Protocol || proxied(x.Request.Header) || s.stopping.Err() != nil {
		h["Upgrade"] = []string{multiplex.Protocol}
		return &Problem{
			Status: nethttp.StatusUpgradeRequired, Code: codeBadRequest,
			Text: "This endpoint requires a connection upgrade", Hint: "it is meant for Holdfast's Go client; other clients use the ordinary endpoints",
		}
	}
	taker, ok := x.Writer.(nethttp.Hijacker)
	if !ok {
		return BadRequest("This connection cannot be upgraded")
	}

	ctx := s.requests
	for _, key := range []any{tlsConnKey{}, connectionKey{}} {
		ctx = context.WithValue(ctx, key, x.Context().Value(key))
	}
	base := x.Request.Clone(ctx)
	for _, name := range []string{"Connection", "Upgrade"} {
		base.Header.Del(name)
	}

	x.Writer.WriteHeader(nethttp.StatusSwitchingProtocols) // only recorded, for the log and the metrics
	conn, in, err := taker.Hijack()
	if err != nil {
		return err
	}
	_ = conn.SetDeadline(time.Time{})
	if _, err := conn.Write([]byte(multiplex.Granted(s.nodeName()))); err != nil {
		_ = conn.Close()
		return nil
	}

	reads := &consistentReads{s: s}
	line := &multiplex.Server{
		Base: base, Answer: reads.serve, Batcher: reads,
		WriteTimeout: s.cfg.WriteTimeout, IdleTimeout: s.cfg.IdleTimeout, Stopping: s.stopping.Done(),
	}
	if x.ifStranded != "" {
		line.Beat = s.beat
	}
	s.multiplexed.Go(func() {
		defer context.AfterFunc(s.connections, func() { _ = conn.Close() })()
		line.Serve(conn, in.Reader)
	})
	return nil
}

// proxied reports whether a request came through a proxy. Such a connection is not upgraded,
// because the proxy must see each request.
func proxied(h nethttp.Header) bool {
	return h["X-Forwarded-For"] != nil || h["Forwarded"] != nil || h["Via"] != nil
}

// maxInFlight is the number of active requests, from all clients, at which multiplexed requests are
// declined. Each further request then needs its own connection, so the connection limits apply to
// it.
const maxInFlight = 1 << 15

// serveFrame serves one request of a multiplexed connection, and reports whether the response is
// complete.
func (s *Server) serveFrame(w *multiplex.Response, r *nethttp.Request) (whole bool) {
	if !multiplex.CanShare(r.RequestURI) || s.metrics.inFlight.Load() >= maxInFlight {
		w.Decline()
		return true
	}
	if respond := s.keyResponders[r.Method]; respond != nil && strings.HasPrefix(r.URL.Path, keyPath) {
		return respond(w, r)
	}
	defer func() {
		if p := recover(); p != nil && p != nethttp.ErrAbortHandler {
			panic(p)
		} else if p != nil {
			whole = false
		}
	}()
	// Later requests reuse the context of r, so this request gets its own.
	ctx, end := context.WithCancel(r.Context())
	defer end()
	s.ServeHTTP(w, r.WithContext(ctx))
	return true
}
