package client

import "sync/atomic"

// headerRootSite names the site that {site} stands for in the root prefix of the client's token.
const headerRootSite = "X-Holdfast-Root-Site"

// The values of headerRootSite from a client that has not yet learned its site.
const (
	// firstRootSite is sent to the first address, whose node then names its own site.
	firstRootSite = "*"
	// unknownRootSite is sent to the others, which refuse a token that has other keys at other sites.
	unknownRootSite = "?"
)

// rootSite keeps a client whose token uses {site} at one site: Config.RootSite, or else the site of
// its first address. The token has other keys or other rights at any other site, whose nodes
// refuse a request that has headerRootSite. The zero value is ready to use.
type rootSite struct {
	name atomic.Pointer[string]
	// earlier is the site of the token in Login.FallbackTokenFile. It does not overrule the first address,
	// because the file may have been copied from another site.
	earlier atomic.Pointer[string]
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
