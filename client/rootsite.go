package client

import "sync/atomic"

// headerRootSite names the site that {site} stands for in the root prefix of the client's token.
const headerRootSite = "X-Holdfast-Root-Site"

// rootSite keeps a client whose token has {site} in its root prefix at the first site that has served
// it. The same names are other keys at any other site, whose nodes refuse a request that has
// headerRootSite. The zero value is ready to use.
type rootSite struct{ name atomic.Pointer[string] }

// note records the site that a response names, unless one is recorded already.
func (r *rootSite) note(site string) {
	if site != "" && r.name.Load() == nil {
		r.name.CompareAndSwap(nil, new(site))
	}
}

// get returns the value of headerRootSite for a request, or "" if it needs none.
func (r *rootSite) get() string {
	if name := r.name.Load(); name != nil {
		return *name
	}
	return ""
}
