package client

import (
	"cmp"
	"context"
	"io"
	"net/http"
	"net/http/httptrace"
	"net/textproto"
	"sync/atomic"
	"time"

	"github.com/holdfast-db/holdfast/internal/httpwire/heartbeat"
)

// doMonitored sends a request over plain HTTP, and monitors it until the body of the response is closed.
func (c *Client) doMonitored(s server, req *http.Request) (*http.Response, error) {
	e := c.endpoint(s)
	pool := &e.pool
	if isRenewal(req.URL.Path) {
		pool = &e.renewals
	}
	conns := cmp.Or(s.conns, pool.Load())
	if s.policy.limit == 0 {
		return conns.Do(req)
	}

	m := c.startMonitor(req.Context(), s, heartbeat.NewPulse())
	var connected atomic.Bool
	res, err := conns.Do(req.WithContext(httptrace.WithClientTrace(m.ctx, &httptrace.ClientTrace{
		TLSHandshakeStart: m.pulse.Restart,
		GotConn: func(info httptrace.GotConnInfo) {
			m.pulse.Attach(info.Conn)
			connected.Store(true)
			m.pulse.Restart()
		},
		Got1xxResponse: func(_ int, h textproto.MIMEHeader) error {
			m.heard.Store(true)
			m.pulse.Restart()
			m.pulse.SetNode(h.Get(heartbeat.HeaderNode))
			m.pulse.Stranded.Store(h.Get(heartbeat.HeaderStranded) != "")
			return nil
		},
	})))
	if err != nil {
		defer m.stop()
		if m.ctx.Err() != nil {
			return nil, context.Cause(m.ctx)
		}
		if m.heard.Load() || (m.reachable.Load() && !connected.Load()) {
			return nil, connectionError{withoutURL(err)}
		}
		return nil, err
	}

	e.responded.Store(new(time.Now()))
	m.pulse.Pause()
	m.pulse.SetNode(res.Header.Get(heartbeat.HeaderNode))
	m.inBody.Store(res.Header.Get(heartbeat.Header) == heartbeat.InBody)
	m.responded.Store(true)
	res.Body = monitoredBody{m.pulse.Reader(res.Body), res.Body, m}
	return res, nil
}

type monitoredBody struct {
	r    io.Reader
	body io.Closer
	m    *monitor
}

func (b monitoredBody) Read(p []byte) (int, error) {
	n, err := b.r.Read(p)
	if err != nil && b.m.ctx.Err() != nil && err != io.EOF {
		err = context.Cause(b.m.ctx)
	}
	return n, err
}

func (b monitoredBody) Close() error {
	defer b.m.stop()
	return b.body.Close()
}
