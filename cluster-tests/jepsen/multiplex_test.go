package jepsen

import (
	"bytes"
	"context"
	"io"
	"net"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/cluster-tests/harness"
	"github.com/holdfast-db/holdfast/cluster-tests/workload"
	"github.com/holdfast-db/holdfast/internal/httpwire/multiplex"
)

// sharingTransport sends a workload's requests to one node over multiplexed connections, as the Go
// client does.
type sharingTransport struct {
	pool   *multiplex.Pool
	shared *atomic.Int64 // number of responses that came over a shared connection
}

func (s sharingTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	ask := multiplex.Request{Method: r.Method, Target: r.URL.RequestURI(), Fields: multiplex.FieldsOf(r.Header)}
	if !multiplex.CanShare(ask.Target) { // may be a stream, which cannot be buffered
		return harness.HTTPClient.Transport.RoundTrip(r)
	}
	if r.ContentLength > 0 {
		var err error
		if ask.Body, err = io.ReadAll(r.Body); err != nil {
			return nil, err
		}
		r = r.Clone(r.Context())
		r.Body = io.NopCloser(bytes.NewReader(ask.Body))
	}
	shared := true
	a, _, err := s.pool.Do(r.Context(), &ask, nil, func() (multiplex.Answer, bool, error) {
		shared = false
		res, err := harness.HTTPClient.Transport.RoundTrip(r)
		if err != nil {
			return multiplex.Answer{}, true, err
		}
		a, err := multiplex.ReadAnswer(res, nil)
		return a, true, err
	})
	if err != nil {
		return nil, err
	}
	if shared {
		s.shared.Add(1)
	}
	return a.Response(), nil
}

// shareConnections makes the clients of each node use multiplexed connections. It fails the test at
// the end if no response came over one.
func shareConnections(t *testing.T, nodes []*workload.Node) {
	var shared atomic.Int64
	for _, n := range nodes {
		host := strings.TrimPrefix(n.URL, "http://")
		pool := &multiplex.Pool{
			Dial: func(ctx context.Context) (net.Conn, error) { return new(net.Dialer).DialContext(ctx, "tcp", host) },
			Host: host, Header: http.Header{}, DialTimeout: 2 * time.Second, WriteTimeout: workload.RequestTimeout,
		}
		t.Cleanup(pool.Close)
		n.Client = &http.Client{Transport: sharingTransport{pool, &shared}}
	}
	t.Cleanup(func() {
		t.Logf("%d answers came over shared connections", shared.Load())
		if shared.Load() == 0 {
			t.Fail()
		}
	})
}
