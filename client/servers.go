package client

import (
	"net"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-db/holdfast/internal/httpwire/route"
	"github.com/holdfast-db/holdfast/internal/util/netdial"
)

// maxPerName limits the number of servers that one DNS name stands for.
const maxPerName = 8

// serverID identifies a server. A DNS name stands for one server for each of its IP addresses, and nth numbers them.
type serverID struct {
	address string // as it was configured
	nth     int
}

// server is a place to which the client sends requests. It may be a node or a load balancer.
type server struct {
	serverID
	base url.URL
	// The remaining fields are set during an attempt. rivals are the servers that the request may go to instead.
	rivals netdial.Rivals
	policy leavePolicy
	stale  bool // a default read accepts a stale result
	// conns, if not nil, is used instead of the server's connections; see endpoint.aside.
	conns *http.Client
}

func parseServer(given route.Given, address string) (server, error) {
	base, err := given.URL(address)
	return server{address: strings.TrimSpace(address), base: base}, err
}

// is reports whether both values stand for the same server.
func (s server) is(other server) bool { return s.serverID == other.serverID }

// addresses returns the configured addresses of the servers.
func addresses(servers []server) []string {
	var as []string
	for _, s := range servers {
		if s.nth == 0 {
			as = append(as, s.address)
		}
	}
	return as
}

// orderFor returns the order in which s dials the IP addresses of its name: its own first, and the others if that accepts
// no connection. The client learns the addresses in this way, so no request waits for the lookup of a name that it does not use.
func (c *Client) orderFor(s server) netdial.Order {
	return func(found []net.IPAddr) []net.IPAddr {
		c.listMu.Lock()
		defer c.listMu.Unlock()
		// A name server may rotate its records, so known addresses keep their place.
		var ips []net.IPAddr
		for _, ip := range slices.Concat(c.resolved[s.address], found) {
			same := func(other net.IPAddr) bool { return other.IP.Equal(ip.IP) }
			if slices.ContainsFunc(found, same) && !slices.ContainsFunc(ips, same) {
				ips = append(ips, ip)
			}
		}
		// The addresses of the other IP version usually belong to the same hosts.
		isIPv4 := ips[0].IP.To4() != nil
		ips = slices.DeleteFunc(ips, func(ip net.IPAddr) bool { return (ip.IP.To4() != nil) != isIPv4 })
		changed := len(ips) != max(len(c.resolved[s.address]), 1)
		c.resolved[s.address] = ips
		if changed {
			servers := *c.servers.Load()
			c.storeServers(servers, servers[int(c.current.Load())%len(servers)])
		}
		own := ips[s.nth%len(ips)]
		at := slices.IndexFunc(found, func(ip net.IPAddr) bool { return ip.IP.Equal(own.IP) })
		return slices.Concat(found[at:], found[:at])
	}
}

// setServers replaces the list of servers. It appends the configured addresses as a last resort.
func (c *Client) setServers(servers []server) {
	for _, g := range c.seeds {
		if !slices.ContainsFunc(servers, func(s server) bool { return s.base == g.base }) {
			servers = append(servers, g)
		}
	}
	c.listMu.Lock()
	defer c.listMu.Unlock()
	c.storeServers(servers, servers[0])
}

// storeServers stores a list with one server for each known IP address, and forgets all other servers. The caller must hold c.listMu.
func (c *Client) storeServers(list []server, current server) {
	var servers []server
	for _, s := range list {
		if s.nth > 0 {
			continue
		}
		for s.nth = range min(max(len(c.resolved[s.address]), 1), maxPerName) {
			servers = append(servers, s)
		}
	}
	c.servers.Store(&servers)
	c.current.Store(int64(max(slices.IndexFunc(servers, current.is), 0)))
	c.shared.keepOnly(servers)
	for id := range c.endpoints.Range {
		if !slices.ContainsFunc(servers, server{serverID: id.(serverID)}.is) {
			c.endpoints.Delete(id) // its idle connections time out
		}
	}
}

// skipServer makes later requests start at the server after s. It does nothing if the client has
// already moved on from s.
func (c *Client) skipServer(s server) {
	servers, at := *c.servers.Load(), c.current.Load()
	if n := int64(len(servers)); n > 1 && servers[at%n].is(s) && c.current.CompareAndSwap(at, (at+1)%n) {
		c.noteMove()
	}
}

// startAt makes later requests start at s.
func (c *Client) startAt(s server) {
	at := int64(slices.IndexFunc(*c.servers.Load(), s.is))
	if at >= 0 && c.current.Swap(at) != at {
		c.noteMove()
	}
}

func (c *Client) noteMove() {
	c.settled.Store(new(time.Now()))
	c.moved.Notify()
}
