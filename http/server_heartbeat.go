package http

import (
	"context"
	"io"
	"time"

	"github.com/holdfast-db/holdfast/internal/httpwire/heartbeat"
	"github.com/holdfast-db/holdfast/internal/httpwire/multiplex"
	"github.com/holdfast-db/holdfast/internal/util/retry"
)

// beat calls send for each heartbeat until ctx is done. It does so at once when the node becomes stranded.
func (s *Server) beat(ctx context.Context, send func(stranded bool)) {
	for retry.SleepOr(ctx, heartbeat.Interval, s.readiness.becameStranded.Wait()) {
		send(s.readiness.stranded.Load())
	}
}

// startHeartbeats sends interim responses, if the client has asked for them, until the response begins.
// They bypass the response writer, which belongs to the handler's goroutine. A health check gets one at
// once, which shows the client that its route lets them through.
func (x *Exchange) startHeartbeats() {
	r, s := x.Request, x.s
	conn, ok := x.Context().Value(connectionKey{}).(*countedConn)
	if _, shared := x.Writer.(*multiplex.Response); shared || !ok {
		return
	}
	if r.Proto != "HTTP/1.1" || headerValue(r.Header, heartbeat.HeaderInterim) != heartbeat.Interim || proxied(r.Header) {
		x.SetHeader(heartbeat.Header, heartbeat.Blocked)
		return
	}
	send := func(stranded bool) {
		head := "HTTP/1.1 100 Continue\r\n" + heartbeat.HeaderNode + ": " + s.nodeName() + "\r\n"
		if stranded {
			head += heartbeat.HeaderStranded + ": true\r\n"
		}
		_ = conn.SetWriteDeadline(time.Now().Add(s.cfg.WriteTimeout))
		_, _ = io.WriteString(conn.Conn, head+"\r\n") // if this fails, so does the response
	}
	if r.URL.Path == "/healthz" {
		send(false)
		return
	}
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan struct{})
	timer := time.AfterFunc(heartbeat.Interval, func() {
		defer close(done)
		send(s.readiness.stranded.Load())
		s.beat(ctx, send)
	})
	x.beating = conn
	conn.heartbeats.Store(new(func() {
		cancel()
		if !timer.Stop() {
			<-done
		}
	}))
}

// stopHeartbeats returns when no further interim response can be written.
func (c *countedConn) stopHeartbeats() {
	if stop := c.heartbeats.Swap(nil); stop != nil {
		(*stop)()
	}
}

// Write implements net.Conn.
func (c *countedConn) Write(b []byte) (int, error) {
	c.stopHeartbeats()
	return c.Conn.Write(b)
}
