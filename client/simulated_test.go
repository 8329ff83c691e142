package client

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/internal/testutil/seed"
	"github.com/holdfast-db/holdfast/internal/testutil/simnet"
)

// simulatedHost runs servers and clients on a simulated network, for tests in virtual time.
type simulatedHost struct {
	t       *testing.T
	process *simnet.Process
	port    int // the last port that was assigned
}

func newSimulatedHost(t *testing.T) *simulatedHost {
	network := simnet.New(seed.Value(), func(_, _ *simnet.Host) simnet.Link { return simnet.Link{} })
	return &simulatedHost{t: t, process: network.AddHost("host", "home").Begin()}
}

// closed returns an address on which nothing listens.
func (h *simulatedHost) closed() string {
	h.port++
	return fmt.Sprint("host:", h.port)
}

// serve starts a server and returns its URL.
func (h *simulatedHost) serve(handler http.HandlerFunc) string {
	l, err := h.process.Listen(h.closed())
	if err != nil {
		h.t.Fatal(err)
	}
	s := &http.Server{Handler: handler}
	go func() { _ = s.Serve(l) }()
	h.t.Cleanup(func() { _ = s.Close() })
	return "http://" + l.Addr().String()
}

func (h *simulatedHost) connect(addresses ...string) *Client {
	transport := &http.Transport{DialContext: func(ctx context.Context, _, address string) (net.Conn, error) {
		return h.process.Dial(ctx, address)
	}}
	h.t.Cleanup(transport.CloseIdleConnections)
	c, err := New(Config{Addresses: addresses, Timeout: 5 * time.Second, HTTP: &http.Client{Transport: transport}})
	if err != nil {
		h.t.Fatal(err)
	}
	h.t.Cleanup(c.Close)
	return c
}
