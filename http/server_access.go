package http

import (
	"container/list"
	"fmt"
	"maps"
	"net"
	nethttp "net/http"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/http/internal/connlimit"
	"github.com/holdfast-db/holdfast/internal/fair"
	"github.com/holdfast-db/holdfast/internal/util/retry"
)

// Access restricts which clients may use the API, and limits their connections and request rates.
// Clients on the node's own host or on a Unix socket are exempt, so that an operator can still
// connect when the limits are reached.
type Access struct {
	// Allow lists the address ranges that clients may connect from. An empty list allows all
	// addresses.
	Allow []netip.Prefix
	// Proxies lists the address ranges of proxies whose X-Forwarded-For header is trusted.
	Proxies []netip.Prefix
	// Host lists the addresses of the node's own host, in addition to loopback.
	Host []netip.Addr
	// Names lists the host names that the operator has configured, and OwnNames those that the node
	// has anyway. Both are accepted in the Host header, and in the Origin header of a write.
	Names, OwnNames []string
	// Connections limits the total number of open connections, and PerAddress the number from one
	// address. Zero means no limit. Each stream and each blocking query counts as one connection, also with HTTP/2.
	Connections, PerAddress int
	// Rate limits the requests per second from one address. Zero means no limit.
	Rate float64
}

// Default connection limits, which are far above normal use.
const (
	DefaultConnections = 100_000
	DefaultPerAddress  = 20_000
)

// ParseRange parses a CIDR range. A plain address is parsed as a range that contains only that
// address.
func ParseRange(text string) (netip.Prefix, error) {
	if a, err := netip.ParseAddr(text); err == nil {
		return netip.PrefixFrom(a, a.BitLen()), nil
	}
	p, err := netip.ParsePrefix(text)
	return p.Masked(), err
}

// within reports whether any of the ranges contains a.
func within(ranges []netip.Prefix, a netip.Addr) bool {
	return slices.ContainsFunc(ranges, func(p netip.Prefix) bool { return p.Contains(a) })
}

// addressOf parses the remote address of a connection, and reports whether the client is on this
// host.
func (access *Access) addressOf(remote string) (a netip.Addr, local bool) {
	at, err := netip.ParseAddrPort(remote)
	if err != nil {
		return netip.Addr{}, true // a Unix socket
	}
	a = at.Addr().Unmap().WithZone("")
	return a, a.IsLoopback() || slices.Contains(access.Host, a)
}

// clients tracks the open connections and the request rate of each client address.
type clients struct {
	mu    sync.Mutex
	open  int                    // guarded by mu
	of    map[netip.Addr]*client // guarded by mu
	swept time.Time              // guarded by mu
}

type client struct {
	open int
	fair.Bucket
	conns map[*countedConn]struct{} // open connections
}

// admit applies the address and connection limits to a new connection. It returns either a
// rejection or the connection to use, which releases its count when it is closed.
func (s *Server) admit(conn net.Conn) (*countedConn, *connlimit.Rejection) {
	access := s.cfg.Access()
	address, local := access.addressOf(conn.RemoteAddr().String())
	if local {
		return s.openConns.add(conn, nil), nil
	}
	if !access.admits(address) {
		return nil, &connlimit.Rejection{
			Status: nethttp.StatusForbidden,
			Text:   fmt.Sprintf("%s is not allowed to use this node: the address is not in --allow-clients", address),
		}
	}

	c := &s.clients
	c.mu.Lock()
	defer c.mu.Unlock()
	one := c.of[address]
	switch {
	case access.Connections > 0 && c.open >= access.Connections:
		return nil, &connlimit.Rejection{
			Status: nethttp.StatusServiceUnavailable,
			Text:   fmt.Sprintf("too many connections: %d are open, which is the limit (--max-connections); try another node", c.open),
		}
	case access.PerAddress > 0 && one != nil && one.open >= access.PerAddress:
		return nil, &connlimit.Rejection{
			Status: nethttp.StatusTooManyRequests,
			Text: fmt.Sprintf("too many connections from %s: %d are open, which is the limit (--max-connections-per-address); close or reuse connections",
				address, one.open),
		}
	}

	if one == nil {
		one = &client{}
		c.of[address] = one
	}
	c.open++
	one.open++
	if one.conns == nil {
		one.conns = map[*countedConn]struct{}{}
	}
	counted := s.openConns.add(conn, func(conn *countedConn) { c.closed(address, conn) })
	one.conns[counted] = struct{}{}
	return counted, nil
}

func (c *clients) closed(address netip.Addr, conn *countedConn) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.open--
	if one := c.of[address]; one != nil {
		delete(one.conns, conn)
		one.open--
		if one.open <= 0 && one.Last().IsZero() {
			delete(c.of, address)
		}
	}
}

// accessPeriod is how often the server checks whether Config.Access has changed.
const accessPeriod = time.Second

// watchAccess closes the connections, including streams, of clients whose address is no longer
// allowed, and surplus connections without a token. It runs until the server stops.
func (s *Server) watchAccess() {
	last := s.cfg.Access()
	for retry.Sleep(s.stopping, accessPeriod) {
		if s.ChecksTokens() {
			s.openConns.evict()
		}
		if now := s.cfg.Access(); now != last {
			last = now
			s.clients.drop(now)
		}
	}
}

func (c *clients) drop(access *Access) {
	var disallowed []*countedConn
	c.mu.Lock()
	for address, one := range c.of {
		if !access.admits(address) {
			disallowed = slices.AppendSeq(disallowed, maps.Keys(one.conns))
		}
	}
	c.mu.Unlock()
	for _, conn := range disallowed {
		_ = conn.Close()
	}
}

// admits reports whether connections from address are allowed.
func (access *Access) admits(address netip.Addr) bool {
	return len(access.Allow) == 0 || within(access.Allow, address) || within(access.Proxies, address)
}

// countedConn is a connection that runs a callback the first time it is closed.
type countedConn struct {
	net.Conn
	once   sync.Once
	closed func()

	opened  time.Time
	place   *list.Element // in connectionPool.unclaimed
	claimed atomic.Bool   // set once the owner is final
	owner   command.Owner // guarded by connectionPool.mu

	hasStream atomic.Bool // an HTTP/2 request uses the connection's own place; see serveStream

	heartbeats atomic.Pointer[func()] // stops the interim responses; nil if there are none
}

// release stops counting the connection.
func (c *countedConn) release() { c.once.Do(c.closed) }

// Close implements net.Conn.
func (c *countedConn) Close() error {
	c.release()
	return c.Conn.Close()
}

// NetConn returns the underlying connection.
func (c *countedConn) NetConn() net.Conn { return c.Conn }

// Transparent implements lockstep.Transparent.
func (c *countedConn) Transparent() net.Conn { return c.Conn }

// CloseWrite shuts down the writing side of the connection.
func (c *countedConn) CloseWrite() error {
	if half, ok := c.Conn.(interface{ CloseWrite() error }); ok {
		return half.CloseWrite()
	}
	return net.ErrClosed
}

// take charges one request to the token bucket of address. It returns 0 if the request is allowed,
// and otherwise the number of seconds until it would be.
func (c *clients) take(address netip.Addr, rate float64, now time.Time) (wait int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	one := c.of[address]
	if one == nil {
		if len(c.of) >= c.open+maxRated {
			c.evict()
		}
		one = &client{}
		c.of[address] = one
	}
	wait = one.Take(rate, now)
	c.sweep(now)
	return wait
}

// maxRated limits the number of client addresses that have no connection of their own and are
// tracked only for rate limiting. Behind a proxy there can be any number of such addresses.
const maxRated = 1 << 16

// evict forgets an arbitrary client address that has no connections. That client's next request
// starts with a full token bucket. The caller must hold mu.
func (c *clients) evict() {
	for a, one := range c.of {
		if one.open == 0 {
			delete(c.of, a)
			return
		}
	}
}

// sweep removes, at most once a minute, the addresses that have no connections and no recent
// requests. Called with mu held.
func (c *clients) sweep(now time.Time) {
	if now.Sub(c.swept) < time.Minute {
		return
	}
	c.swept = now
	maps.DeleteFunc(c.of, func(_ netip.Addr, one *client) bool {
		return one.open == 0 && now.Sub(one.Last()) > time.Minute
	})
}

// clientAddress returns the address of the client, and reports whether it is on this host. For a
// request from a trusted proxy, the address comes from X-Forwarded-For.
func (access *Access) clientAddress(r *nethttp.Request) (a netip.Addr, local bool) {
	proxies := access.Proxies
	a, local = access.addressOf(r.RemoteAddr)
	if len(proxies) == 0 || !within(proxies, a) {
		return a, local
	}
	// Each proxy appends the address of its own client. The last address that is not a trusted
	// proxy is the real client.
	named := strings.Split(strings.Join(r.Header["X-Forwarded-For"], ","), ",")
	for _, hop := range slices.Backward(named) {
		next := strings.TrimSpace(hop)
		if next == "" {
			break
		}
		a, local = forwardedAddress(next), false
		if !within(proxies, a) {
			break
		}
	}
	return a, local
}

// forwardedAddress parses an address in X-Forwarded-For, with or without a port. For invalid text
// it returns the zero address, which no range contains.
func forwardedAddress(text string) netip.Addr {
	if host, _, err := net.SplitHostPort(text); err == nil {
		text = host
	}
	a, _ := netip.ParseAddr(strings.Trim(text, "[]"))
	return a.Unmap().WithZone("")
}

// checkAccess rejects a request because of its client's address, its request rate, or its Host or
// Origin header.
func (x *Exchange) checkAccess() *Problem {
	access := x.s.cfg.Access()
	if p := x.checkAddress(access); p != nil {
		return p
	}
	if access.Rate > 0 {
		if address, local := access.clientAddress(x.Request); !local {
			if wait := x.s.clients.take(address, access.Rate, x.start); wait > 0 {
				x.SetHeader("Retry-After", fmt.Sprint(wait))
				return &Problem{
					Status: nethttp.StatusTooManyRequests,
					Code:   CodeTooMany,
					Text:   fmt.Sprintf("too many requests from %s", address),
					Hint:   fmt.Sprintf("--rate-per-address allows %g requests per second", access.Rate),
				}
			}
		}
	}
	return x.checkSource(access)
}

// checkAddress rejects a client whose address is not in an allowed range.
func (x *Exchange) checkAddress(access *Access) *Problem {
	if len(access.Allow) == 0 {
		return nil
	}
	address, local := access.clientAddress(x.Request)
	if local || within(access.Allow, address) {
		return nil
	}
	return &Problem{
		Status: nethttp.StatusForbidden,
		Code:   codeForbidden,
		local:  true,
		Text:   fmt.Sprintf("%s is not allowed to use this node", address),
		Hint:   "add the address to the node's --allow-clients",
	}
}
