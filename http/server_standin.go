package http

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"net"
	nethttp "net/http"
	"sync"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/http/fastconn"
	"github.com/holdfast-db/holdfast/internal/condition"
	"github.com/holdfast-db/holdfast/internal/nodestatus"
)

// StandIn responds to clients on behalf of a node that cannot start yet, and gives them the reason.
// Until the first reason is set, it accepts no connections, so clients wait for the node.
type StandIn struct {
	net.Listener // the node's listener
	// Node and Site name the node in its condition. They must be set before SetStatus is called.
	Node, Site string

	mu     sync.Mutex
	disk   nodestatus.Disk // guarded by mu
	why    string          // guarded by mu; "" until a reason is set
	server *nethttp.Server
	conns  fastconn.Handoff // delivers connections to the stand-in, and later to the node
	closed context.Context
	close  context.CancelFunc
}

// NewStandIn returns a StandIn for a node that will serve on l.
func NewStandIn(l net.Listener) *StandIn {
	s := &StandIn{Listener: l, conns: fastconn.NewHandoff()}
	s.closed, s.close = context.WithCancel(context.Background())
	return s
}

// Close implements net.Listener.
func (s *StandIn) Close() error {
	s.close()
	s.conns.End()
	return s.Listener.Close()
}

// SetStatus sets the reason and the disk status that are reported to clients. The first call starts
// serving.
func (s *StandIn) SetStatus(disk nodestatus.Disk, why string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.disk, s.why = disk, why
	if s.server != nil {
		return
	}
	s.server = &nethttp.Server{Handler: s, Protocols: bothProtocols(), ReadHeaderTimeout: time.Second, WriteTimeout: time.Second}
	s.server.SetKeepAlivesEnabled(false)
	go s.accept()
	go func() { _ = s.server.Serve(s.conns) }() // until Leave
}

// accept passes new connections to the stand-in's server, or later to the node, until the listener
// is closed.
func (s *StandIn) accept() {
	defer s.close()
	for {
		conn, err := s.Listener.Accept()
		if ne, ok := err.(interface{ Temporary() bool }); ok && ne.Temporary() {
			time.Sleep(10 * time.Millisecond)
			continue
		}
		if err != nil {
			return
		}
		select {
		case s.conns.Conns <- conn:
		case <-s.closed.Done():
			_ = conn.Close()
			return
		}
	}
}

// Release stops the stand-in from serving new connections, and returns the listener that the node
// must use.
func (s *StandIn) Release() net.Listener {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.server == nil {
		return s.Listener
	}
	s.conns.End()
	return nodeListener{s}
}

// nodeListener gives the node the connections that the stand-in's accept loop still receives.
type nodeListener struct{ *StandIn }

func (l nodeListener) Accept() (net.Conn, error) {
	select {
	case conn := <-l.conns.Conns:
		return conn, nil
	case <-l.closed.Done():
		return nil, net.ErrClosed
	}
}

// ServeHTTP implements http.Handler.
func (s *StandIn) ServeHTTP(w nethttp.ResponseWriter, r *nethttp.Request) {
	s.mu.Lock()
	disk, why := s.disk, s.why
	s.mu.Unlock()
	kind := condition.NotReady
	if disk.State.Down() {
		kind = condition.DiskFailed
	}
	c := kind.At(condition.Node(s.Node, s.Site), "%s", why)
	switch r.URL.Path {
	case "/v1/conditions":
		w.Header()["Content-Type"] = kindJSON
		_ = json.NewEncoder(w).Encode(command.Conditions{Conditions: []command.Condition{c}, Node: s.Node, Partial: true})
	case "/v1/replica/status":
		w.Header()["Content-Type"] = kindJSON
		_ = json.NewEncoder(w).Encode(command.ReplicaStatus{
			Status:                  cmp.Or(string(disk.State), command.ReplicaStarting),
			SecondsSinceLastSuccess: -1, Staleness: -1, Damaged: []command.Corruption{}, Disk: disk.State,
		})
	case "/metrics":
		fmt.Fprintf(w, "holdfast_condition{code=%q,severity=%q,site=%q,subject=%q} 1\n", c.Code, c.Severity, c.Site, c.Subject)
		fmt.Fprintf(w, "holdfast_ready 0\nholdfast_disk_stalled_seconds %g\n", disk.Stalled.Seconds())
		for _, state := range []command.DiskState{command.DiskStalled, command.DiskFailed} {
			fmt.Fprintf(w, "holdfast_disk_%s %g\n", state, OneIf(state == disk.State))
		}
	default:
		w.Header().Set(headerError, command.ErrNotReady.Code)
		nethttp.Error(w, why, nethttp.StatusServiceUnavailable)
	}
}
