package proxy

import (
	"cmp"
	nethttp "net/http"
	"strings"
	"sync"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/http"
)

// maxCallers limits the number of cached clients. Evicting a client does not interrupt its requests.
const maxCallers = 1024

// caller holds the token of a request, and the site that {site} stands for in it.
type caller struct{ token, rootSite string }

// callers keeps a client for each caller, so that no connection, cache or watch serves two of them.
type callers struct {
	base *client.Client

	mu      sync.Mutex
	clients map[caller]*client.Client // guarded by mu
}

func callerOf(r *nethttp.Request) caller {
	who := caller{token: http.SecretInHeader(r.Header), rootSite: r.Header.Get("X-Holdfast-Root-Site")}
	if r.URL.RawQuery != "" {
		who.token = cmp.Or(who.token, r.URL.Query().Get("token"))
	}
	// With these values, the Go client leaves the choice to its first address.
	if who.rootSite == "*" || who.rootSite == "?" {
		who.rootSite = ""
	}
	return who
}

// clientFor returns the client of the request's caller.
func (cs *callers) clientFor(r *nethttp.Request) (*client.Client, error) {
	who := callerOf(r)
	if who == (caller{}) {
		return cs.base, nil
	}
	cs.mu.Lock()
	defer cs.mu.Unlock()
	if c := cs.clients[who]; c != nil {
		return c, nil
	}

	if strings.ContainsFunc(who.token, func(r rune) bool { return r < ' ' || r > '~' }) {
		return nil, badRequest("Invalid token: it has characters other than printable ASCII", "send only the token's secret")
	}
	c, err := cs.base.As(who.token, who.rootSite)
	if err != nil {
		return nil, badRequest(err.Error(), "check the header X-Holdfast-Root-Site")
	}
	if cs.clients == nil {
		cs.clients = map[caller]*client.Client{}
	}
	for other := range cs.clients {
		if len(cs.clients) < maxCallers {
			break
		}
		delete(cs.clients, other) // Its idle connections time out.
	}
	cs.clients[who] = c
	return c, nil
}

func (cs *callers) close() {
	cs.mu.Lock()
	defer cs.mu.Unlock()
	for _, c := range cs.clients {
		c.Close()
	}
}
