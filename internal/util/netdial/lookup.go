package netdial

import (
	"context"
	"errors"
	"net"
	"slices"
	"sync"
	"time"
)

const (
	// previousAfter is how long a lookup may take before the previous result is used.
	previousAfter = 50 * time.Millisecond
	// askAllAfter is how long the system's resolver may take before each name server is also asked directly.
	askAllAfter = 500 * time.Millisecond
	// maxWait is how long a caller waits for a lookup. It outlasts the 5 s that a caching resolver may spend on one
	// name server, and leaves a request time to try another address.
	maxWait = 8 * time.Second
	// maxNameServers is the limit of resolv.conf.
	maxNameServers = 3
	// maxHosts limits the number of results that are kept.
	maxHosts = 4096
)

var system = resolver{ask: askNameServers}

// resolver shares lookups among callers, and keeps their results. A lookup continues when its callers give up, so that
// their next attempt can use the result.
type resolver struct {
	ask func(host string) ([]net.IPAddr, error)

	mu    sync.Mutex
	hosts map[string]*lookup // the latest for each host; guarded by mu
}

// lookup is one lookup of a host. It starts with the result of the previous one.
type lookup struct {
	began time.Time
	done  chan struct{}

	// The remaining fields are guarded by resolver.mu.
	running bool
	ips     []net.IPAddr
	found   time.Time // when a name server returned ips
	err     error
}

// lookUp returns the IP addresses of host. If the name servers are slow or fail, it returns a previous result that is
// younger than maxAge.
func (r *resolver) lookUp(ctx context.Context, host string, maxAge time.Duration) ([]net.IPAddr, error) {
	r.mu.Lock()
	l, wait, asked := r.start(host), maxWait, time.Now()
	usable := func() bool { return len(l.ips) > 0 && asked.Sub(l.found) < maxAge }
	if usable() {
		wait = previousAfter - time.Since(l.began)
	}
	r.mu.Unlock()

	ctx, cancel := context.WithTimeout(ctx, wait)
	defer cancel()
	select {
	case <-l.done:
	case <-ctx.Done():
	}

	r.mu.Lock()
	defer r.mu.Unlock()
	switch {
	case usable():
		return l.ips, nil
	case l.err != nil:
		return nil, l.err
	}
	return nil, &net.DNSError{Name: host, Err: "no name server has responded", UnwrapErr: ctx.Err(), IsTimeout: errors.Is(ctx.Err(), context.DeadlineExceeded)}
}

// start returns the running lookup of host, and starts one if there is none. The caller must hold r.mu.
func (r *resolver) start(host string) *lookup {
	l := &lookup{began: time.Now(), done: make(chan struct{}), running: true}
	switch previous := r.hosts[host]; {
	case previous != nil && previous.running:
		return previous
	case previous != nil:
		l.ips, l.found = previous.ips, previous.found
	case r.hosts == nil || len(r.hosts) == maxHosts:
		r.hosts = map[string]*lookup{}
	}
	r.hosts[host] = l
	go func() { // limited by the timeouts of the system's resolver
		defer close(l.done)
		ips, err := r.ask(host)
		r.mu.Lock()
		defer r.mu.Unlock()
		if dns, ok := errors.AsType[*net.DNSError](err); err == nil || (ok && dns.IsNotFound) {
			l.ips, l.found = ips, time.Now()
		}
		l.running, l.err = false, err
	}()
	return l
}

// askNameServers asks the system's resolver and, if that is slow, each of its name servers. Only the system's resolver
// can fail the lookup, because a secondary name server may not know private names.
func askNameServers(host string) ([]net.IPAddr, error) {
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	found := make(chan []net.IPAddr, maxNameServers)
	if net.DefaultResolver.Dial == nil { // otherwise the program has chosen its own name servers
		defer time.AfterFunc(askAllAfter, func() {
			for _, r := range resolverPerNameServer() {
				go func() {
					if ips, err := r.LookupIPAddr(ctx, host); err == nil {
						found <- ips
						cancel()
					}
				}()
			}
		}).Stop()
	}
	ips, err := net.DefaultResolver.LookupIPAddr(ctx, host)
	if err != nil && len(found) > 0 {
		return <-found, nil
	}
	return ips, err
}

// resolverPerNameServer returns resolvers that each skip all of the system's name servers but one. Package net does not
// list the name servers, so they are numbered as it dials them.
func resolverPerNameServer() (all [maxNameServers]*net.Resolver) {
	var mu sync.Mutex
	var servers []string
	number := func(server string) int {
		mu.Lock()
		defer mu.Unlock()
		if !slices.Contains(servers, server) {
			servers = append(servers, server)
		}
		return slices.Index(servers, server)
	}
	for i := range all {
		all[i] = &net.Resolver{PreferGo: true, Dial: func(ctx context.Context, network, server string) (net.Conn, error) {
			if number(server) != i {
				return nil, errors.New("skipped")
			}
			return new(net.Dialer).DialContext(ctx, network, server)
		}}
	}
	return all
}
