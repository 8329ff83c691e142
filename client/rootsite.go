package client

import (
	"net/netip"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
)

// headerRootSite names the site that {site} stands for in the root prefix of the client's token.
const headerRootSite = "X-Holdfast-Root-Site"

// headerSiteNodes holds a node's site, its advertised address, and those of the site's other nodes.
const headerSiteNodes = "X-Holdfast-Site-Nodes"

// The values of headerRootSite from a client that has not yet learned its site.
const (
	// firstRootSite is sent to the first address, whose node then names its own site.
	firstRootSite = "*"
	// unknownRootSite is sent to the others, which refuse a request whose meaning depends on the site.
	unknownRootSite = "?"
)

// rootSite keeps a client whose token uses {site} at one site: Config.RootSite, or else the site of
// its first address. The token has other keys or other rights at any other site, whose nodes
// refuse a request whose result would differ. The zero value is ready to use.
type rootSite struct {
	name atomic.Pointer[string]
	// earlier is the site of the token in Login.FallbackTokenFile. It does not overrule the first address,
	// because the file may have been copied from another site.
	earlier atomic.Pointer[string]
	// warn is Config.OnRootSiteNeeded, or nil if Config.RootSite is set.
	warn   func(site string)
	warned sync.Once
}

// note records the site that a response names, unless one is recorded already.
func (r *rootSite) note(site string) {
	if site != "" && r.name.Load() == nil {
		r.name.CompareAndSwap(nil, new(site))
	}
}

// RootSite returns the site to which the client is bound: [Config].RootSite, or else the site that a
// node has named because the client's token uses {site}. It returns "" if there is none.
func (c *Client) RootSite() string {
	if name := c.rootSite.name.Load(); name != nil {
		return *name
	}
	return ""
}

// expectedRootSite returns the value of headerRootSite for a request to s.
func (c *Client) expectedRootSite(s *server) string {
	if site := c.RootSite(); site != "" {
		return site
	}
	if s.base.Host == c.seeds[0].base.Host {
		return firstRootSite
	}
	if site := c.rootSite.earlier.Load(); site != nil {
		return *site
	}
	return unknownRootSite
}

// learnSite records what a response says about the client's site.
func (c *Client) learnSite(m Meta) {
	c.rootSite.note(m.rootSite)
	fields := strings.Fields(m.siteNodes)
	at := slices.IndexFunc(c.seeds, func(s server) bool { return s.address == m.Address })
	if len(fields) < 2 || at < 0 {
		return
	}
	site, nodes, first := fields[0], fields[1:], c.seeds[0].base.Host
	// Many sites may use the same private addresses. The node's list has the same meaning for the client
	// only within a subnet in which the client has reached the node at its advertised address.
	standsIn := func(s server) bool {
		return nodes[0] == c.seeds[at].base.Host && slices.Contains(nodes, first) && slices.Contains(nodes, s.base.Host) && sameSubnet(first, s.base.Host)
	}
	switch {
	case at > 0 && standsIn(c.seeds[at]):
		c.rootSite.note(site)
	case at == 0 && len(c.seeds) > 1 && c.rootSite.warn != nil && !slices.ContainsFunc(c.seeds[1:], standsIn):
		c.rootSite.warned.Do(func() { c.rootSite.warn(site) })
	}
}

// sameSubnet reports whether both host:port pairs are IP addresses in one /24, or one /64 for IPv6.
func sameSubnet(a, b string) bool {
	x, _ := netip.ParseAddrPort(a) // an invalid address is in no subnet
	y, _ := netip.ParseAddrPort(b)
	bits := 64
	if x.Addr().Unmap().Is4() {
		bits = 24
	}
	return netip.PrefixFrom(x.Addr().Unmap(), bits).Contains(y.Addr().Unmap())
}

// tryLearningSite makes an attempt at s, and repeats it if the refusal has told the client its site.
func (c *Client) tryLearningSite(s server, try func(server) (sent bool, err error)) (sent bool, err error) {
	unknown := c.expectedRootSite(&s) == unknownRootSite
	if sent, err = try(s); unknown && isLocalRefusal(err) && c.RootSite() != "" {
		return try(s)
	}
	return sent, err
}
