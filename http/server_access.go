package http

import (
	"fmt"
	"maps"
	"math"
	"net"
	nethttp "net/http"
	"net/netip"
	"net/url"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/holdfast-db/holdfast/http/internal/connlimit"
	"github.com/holdfast-db/holdfast/internal/util/retry"
)

// Access says who may talk to the API, and how much of it one client may take. Clients on the node's own host, and
// at a socket, are bound by none of it: they are how an operator gets in when all else is full.
type Access struct {
	// Allow has the ranges of addresses that clients may come from; empty is all.
	Allow []netip.Prefix
	// Proxies have the ranges of those who are believed when they say for whom they ask, in X-Forwarded-For.
	Proxies []netip.Prefix
	// Host has the addresses of the node's own host, beside loopback.
	Host []netip.Addr
	// Names are those of the node's host in the addresses of web pages that may write here.
	Names []string
	// Connections bounds how many are open, and PerAddress how many of them are of one address; 0 is no bound. Each
	// stream and each blocking query takes one.
	Connections, PerAddress int
	// Rate bounds the requests per second of one address; 0 is no bound.
	Rate float64
}

// Defaults of Access, far above what clients bring.
const (
	DefaultConnections = 100_000
	DefaultPerAddress  = 20_000
)

// ParseRange reads a range of addresses. An address alone is a range of one.
func ParseRange(text string) (netip.Prefix, error) {
	if a, err := netip.ParseAddr(text); err == nil {
		return netip.PrefixFrom(a, a.BitLen()), nil
	}
	p, err := netip.ParsePrefix(text)
	return p.Masked(), err
}

// within reports whether an address is in one of some ranges.
func within(ranges []netip.Prefix, a netip.Addr) bool {
	return slices.ContainsFunc(ranges, func(p netip.Prefix) bool { return p.Contains(a) })
}

// addressOf is where a connection comes from; local: from this host.
func (access *Access) addressOf(remote string) (a netip.Addr, local bool) {
	at, err := netip.ParseAddrPort(remote)
	if err != nil {
		return netip.Addr{}, true // a socket
	}
	a = at.Addr().Unmap().WithZone("")
	return a, a.IsLoopback() || slices.Contains(access.Host, a)
}

// clients counts what each address has open, and asks for.
type clients struct {
	mu    sync.Mutex
	open  int                    // guarded by mu
	of    map[netip.Addr]*client // guarded by mu
	swept time.Time              // guarded by mu
}

type client struct {
	open int
	// tokens are the requests that it may make at once, at the moment of last.
	tokens float64
	last   time.Time
	conns  map[*counted]struct{} // the open ones
}

// admit takes charge of a connection, or says why not. The one that it gives tells when it is closed.
func (s *Server) admit(conn net.Conn) (net.Conn, *connlimit.Rejection) {
	access := s.cfg.Access()
	address, local := access.addressOf(conn.RemoteAddr().String())
	if local {
		return conn, nil
	}
	if !access.admits(address) {
		return nil, &connlimit.Rejection{Status: nethttp.StatusForbidden, Text: fmt.Sprintf("%s may not use this node: it is in no range of --allow-clients", address)}
	}
	c := &s.clients
	c.mu.Lock()
	defer c.mu.Unlock()
	one := c.of[address]
	switch {
	case access.Connections > 0 && c.open >= access.Connections:
		return nil, &connlimit.Rejection{Status: nethttp.StatusServiceUnavailable, Text: fmt.Sprintf("too many connections: %d are open, and --max-connections allows no more; ask another node", c.open)}
	case access.PerAddress > 0 && one != nil && one.open >= access.PerAddress:
		return nil, &connlimit.Rejection{Status: nethttp.StatusTooManyRequests, Text: fmt.Sprintf("too many connections of %s: %d are open, and --max-connections-per-address allows no more; close some, or use them again", address, one.open)}
	}
	if one == nil {
		one = &client{}
		c.of[address] = one
	}
	c.open++
	one.open++
	if one.conns == nil {
		one.conns = map[*counted]struct{}{}
	}
	counted := &counted{Conn: conn}
	counted.closed = func() { c.closed(address, counted) }
	one.conns[counted] = struct{}{}
	return counted, nil
}

func (c *clients) closed(address netip.Addr, conn *counted) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.open--
	if one := c.of[address]; one != nil {
		delete(one.conns, conn)
		if one.open--; one.open <= 0 && one.last.IsZero() {
			delete(c.of, address)
		}
	}
}

// accessPeriod is how often a server looks whether its clients still may talk to it.
const accessPeriod = time.Second

// followAccess ends the connections, streams among them, of clients that are not allowed any more, until the server
// stops.
func (s *Server) followAccess() {
	last := s.cfg.Access()
	for retry.Sleep(s.stopping, accessPeriod) {
		if now := s.cfg.Access(); now != last {
			last = now
			s.clients.drop(now)
		}
	}
}

func (c *clients) drop(access *Access) {
	var unwelcome []*counted
	c.mu.Lock()
	for address, one := range c.of {
		if !access.admits(address) {
			unwelcome = slices.AppendSeq(unwelcome, maps.Keys(one.conns))
		}
	}
	c.mu.Unlock()
	for _, conn := range unwelcome {
		_ = conn.Close()
	}
}

// admits reports whether who connects from an address may.
func (access *Access) admits(address netip.Addr) bool {
	return len(access.Allow) == 0 || within(access.Allow, address) || within(access.Proxies, address)
}

// counted is a connection that tells when it is closed.
type counted struct {
	net.Conn
	once   sync.Once
	closed func()
}

// Close implements net.Conn.
func (c *counted) Close() error {
	c.once.Do(c.closed)
	return c.Conn.Close()
}

// NetConn is the connection beneath.
func (c *counted) NetConn() net.Conn { return c.Conn }

// Transparent implements lockstep.Transparent.
func (c *counted) Transparent() net.Conn { return c.Conn }

// CloseWrite ends what is written, and leaves the rest open.
func (c *counted) CloseWrite() error {
	if half, ok := c.Conn.(interface{ CloseWrite() error }); ok {
		return half.CloseWrite()
	}
	return net.ErrClosed
}

// burst is for how long a client may save up requests.
const burst = time.Second

// take reports whether a request of an address is within the rate, and in how many seconds one will be.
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
	most := max(rate*burst.Seconds(), 1)
	if one.last.IsZero() {
		one.tokens = most
	} else {
		one.tokens = min(most, one.tokens+now.Sub(one.last).Seconds()*rate)
	}
	one.last = now
	c.sweep(now)
	if one.tokens < 1 {
		return int(math.Ceil((1 - one.tokens) / rate))
	}
	one.tokens--
	return 0
}

// maxRated limits the addresses that are kept only for their request rate. Behind a proxy there can
// be any number of them.
const maxRated = 1 << 16

// evict forgets an arbitrary address without connections, which gives it a new burst. Called with mu held.
func (c *clients) evict() {
	for a, one := range c.of {
		if one.open == 0 {
			delete(c.of, a)
			return
		}
	}
}

// sweep forgets addresses that have asked for nothing lately. Called with mu held.
func (c *clients) sweep(now time.Time) {
	if now.Sub(c.swept) < time.Minute {
		return
	}
	c.swept = now
	for a, one := range c.of {
		if one.open == 0 && now.Sub(one.last) > time.Minute {
			delete(c.of, a)
		}
	}
}

// clientAddress is whom a request is for: who has connected, or whom a proxy names that is believed.
func (access *Access) clientAddress(r *nethttp.Request) (a netip.Addr, local bool) {
	proxies := access.Proxies
	a, local = access.addressOf(r.RemoteAddr)
	if len(proxies) == 0 || !within(proxies, a) {
		return a, local
	}
	// Each proxy adds who has asked it at the end. The last one that is no proxy of ours is the client.
	named := strings.Split(strings.Join(r.Header["X-Forwarded-For"], ","), ",")
	for i := len(named) - 1; i >= 0; i-- {
		next := strings.TrimSpace(named[i])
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

// forwardedAddress reads an address as proxies write it, some with a port. Anything else gives the zero address, which
// is in no range.
func forwardedAddress(text string) netip.Addr {
	if host, _, err := net.SplitHostPort(text); err == nil {
		text = host
	}
	a, _ := netip.ParseAddr(strings.Trim(text, "[]"))
	return a.Unmap().WithZone("")
}

// checkAccess refuses a request that its client may not make.
func (x *exchange) checkAccess() *problem {
	access := x.s.cfg.Access()
	if p := x.checkAddress(access); p != nil {
		return p
	}
	if access.Rate > 0 {
		if address, local := access.clientAddress(x.r); !local {
			if wait := x.s.clients.take(address, access.Rate, x.start); wait > 0 {
				x.setHeader("Retry-After", fmt.Sprint(wait))
				return &problem{status: nethttp.StatusTooManyRequests, code: codeTooMany, text: fmt.Sprintf("%s asks too often", address), hint: fmt.Sprintf("--rate-per-address allows %g requests per second", access.Rate)}
			}
		}
	}
	return x.checkOrigin(access)
}

// checkAddress refuses a client that is in no allowed range.
func (x *exchange) checkAddress(access *Access) *problem {
	if len(access.Allow) == 0 {
		return nil
	}
	address, local := access.clientAddress(x.r)
	if local || within(access.Allow, address) {
		return nil
	}
	return &problem{status: nethttp.StatusForbidden, code: codeForbidden, text: fmt.Sprintf("%s may not use this node", address), hint: "--allow-clients has the ranges that may"}
}

// checkOrigin refuses writes of web pages that are not this node's own. A browser runs pages of anybody, and reaches
// what its user does. It says of which page a write is; a page at a name that was made to lead here says a name that
// is not this host's.
func (x *exchange) checkOrigin(access *Access) *problem {
	origin := x.r.Header["Origin"]
	if len(origin) == 0 || x.r.Method == nethttp.MethodGet || x.r.Method == nethttp.MethodOptions {
		return nil
	}
	page, err := url.Parse(origin[0])
	if err != nil || page.Host == "" || !strings.EqualFold(page.Host, x.r.Host) {
		return &problem{status: nethttp.StatusForbidden, code: codeForbidden, text: fmt.Sprintf("a page of %s may not write here", origin[0]), hint: "use the node's own page, or a client that is no browser"}
	}
	host := strings.ToLower(strings.TrimSuffix(page.Hostname(), "."))
	if _, err := netip.ParseAddr(host); err == nil || host == "localhost" || strings.HasSuffix(host, ".localhost") || slices.Contains(access.Names, host) {
		return nil
	}
	return &problem{status: nethttp.StatusForbidden, code: codeForbidden, text: fmt.Sprintf("%s is not known as a name of this node", host), hint: "open the page at the node's address, or start the node with --http-names " + host}
}
