package agent

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/holdfast-db/holdfast/http"
	"github.com/holdfast-db/holdfast/internal/util/retry"
	"github.com/holdfast-db/holdfast/transport"
)

// Access restricts which clients and nodes can connect to a node. It can change while the node
// runs; see Host.Access.
type Access struct {
	Clients http.Access
	// Nodes lists the address ranges that other nodes may have. An empty list allows all addresses.
	Nodes []netip.Prefix
}

// safeguards returns command.ReplicaStatus.Safeguards.
func (r *nodeRun) safeguards() map[string]bool {
	a := r.access()
	return map[string]bool{
		"https": r.cfg.HTTPS != "", "client-ca": r.cfg.TLS.ClientCAFile != "",
		"allow-clients": len(a.Clients.Allow) > 0, "allow-nodes": len(a.Nodes) > 0,
	}
}

// clientAccess returns the function through which the HTTP API gets the current access rules. The
// rules list the host names from which web pages may send writes, and the function adds this host's
// own names to that list.
func (r *nodeRun) clientAccess() func() *http.Access {
	type made struct {
		of      *Access
		clients *http.Access
	}
	var last atomic.Pointer[made]
	own := r.cfg
	own.Access = Access{} // a reload can remove the configured names
	names, host := hostNames(own), hostAddresses()
	return func() *http.Access {
		now := r.access()
		m := last.Load()
		if m == nil || m.of != now {
			clients := now.Clients
			clients.OwnNames, clients.Host = names, host
			m = &made{now, &clients}
			last.Store(m)
		}
		return m.clients
	}
}

// nodeRanges restricts peer connections, in both directions, to the allowed address ranges. The
// addresses of the node's own host are always allowed.
type nodeRanges struct {
	allowed func() []netip.Prefix
	host    []netip.Addr
	log     hclog.Logger

	mu       sync.Mutex
	loggedAt map[netip.Addr]time.Time // guarded by mu: when each rejected address was last logged
}

// rejectionLogPeriod is the minimum time between two log lines about the same rejected address.
const rejectionLogPeriod = time.Minute

// errRange reports that a peer's address is not allowed.
var errRange = errors.New("the address is not allowed by --allow-nodes")

// admits reports whether a peer may have the address remote. It logs rejections.
func (n *nodeRanges) admits(remote net.Addr) bool {
	at, err := netip.ParseAddrPort(remote.String())
	ranges := n.allowed()
	if err != nil || len(ranges) == 0 {
		return true
	}
	address := at.Addr().Unmap().WithZone("")
	if address.IsLoopback() || slices.Contains(n.host, address) || slices.ContainsFunc(ranges, func(p netip.Prefix) bool { return p.Contains(address) }) {
		return true
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	if len(n.loggedAt) > 1000 {
		clear(n.loggedAt)
	}
	if time.Since(n.loggedAt[address]) > rejectionLogPeriod {
		n.loggedAt[address] = time.Now()
		n.log.Warn("rejected a connection: "+errRange.Error(), "address", address)
	}
	return false
}

// dialer wraps dial so that it closes connections to addresses that are not allowed.
func (n *nodeRanges) dialer(dial func(context.Context, string) (net.Conn, error)) func(context.Context, string) (net.Conn, error) {
	return func(ctx context.Context, address string) (net.Conn, error) {
		conn, err := dial(ctx, address)
		if err == nil && !n.admits(conn.RemoteAddr()) {
			_ = conn.Close()
			return nil, errRange
		}
		return conn, err
	}
}

// nodeListener accepts only connections from allowed addresses.
type nodeListener struct {
	net.Listener
	ranges *nodeRanges
}

// Accept implements net.Listener.
func (l *nodeListener) Accept() (net.Conn, error) {
	for {
		conn, err := l.Listener.Accept()
		if err != nil || l.ranges.admits(conn.RemoteAddr()) {
			return conn, err
		}
		_ = conn.Close()
	}
}

// hostAddresses returns the addresses of this host's network interfaces.
func hostAddresses() (all []netip.Addr) {
	list, err := net.InterfaceAddrs()
	if err != nil {
		return nil // then only loopback addresses count as local
	}
	for _, a := range list {
		if p, err := netip.ParsePrefix(a.String()); err == nil {
			all = append(all, p.Addr().Unmap())
		}
	}
	return all
}

// accessPeriod is how often the node checks whether its access rules have changed.
const accessPeriod = time.Second

// enforceNodeRanges closes the connections to peers whose addresses are no longer allowed. It
// returns when the run ends.
func (r *nodeRun) enforceNodeRanges() {
	last := r.access()
	for retry.Sleep(r.ctx, accessPeriod) {
		if now := r.access(); now != last {
			last = now
			r.transport.Drop(func(end transport.Endpoint) bool { return !r.ranges.admits(end.Address) })
		}
	}
}
