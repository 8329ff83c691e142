package client

import (
	"cmp"
	"context"
	"crypto/tls"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/holdfast-db/holdfast/internal/httpwire/route"
	"github.com/holdfast-db/holdfast/internal/util/netdial"
)

// server holds a server's address as it was configured, and the base URL derived from it.
type server struct {
	address string
	base    url.URL
	// rivals is set during an attempt, to the servers that the request may go to instead.
	rivals netdial.Rivals
}

func parseServer(given route.Given, address string) (server, error) {
	base, err := given.URL(address)
	return server{address: strings.TrimSpace(address), base: base}, err
}

// proxyFor returns the proxy for a request, or nil if there is none.
var proxyFor = route.Proxy(http.ProxyFromEnvironment)

// isProxied reports whether the client may not connect to s directly.
func isProxied(s server) bool {
	proxy, err := proxyFor(&http.Request{URL: &s.base})
	return err != nil || proxy != nil
}

// checkTunnel reports a proxy that refuses a tunnel in the same way as net/http reports one that is down.
func checkTunnel(_ context.Context, proxy *url.URL, _ *http.Request, res *http.Response) error {
	if res.StatusCode == http.StatusOK {
		return nil
	}
	return &net.OpError{Op: "proxyconnect", Net: "tcp", Err: fmt.Errorf("the proxy %s responded with %s", proxy.Host, res.Status)}
}

// httpClient returns the HTTP client for requests to the given servers.
func (cfg *Config) httpClient(servers *atomic.Pointer[[]server]) *http.Client {
	if cfg.HTTP == nil {
		return &http.Client{
			Transport: &http.Transport{
				Proxy:                  proxyFor,
				OnProxyConnectResponse: checkTunnel,
				DialContext: func(ctx context.Context, _, address string) (net.Conn, error) {
					if slices.ContainsFunc(*servers.Load(), isProxied) {
						return cfg.dial(ctx, address) // a direct connection would say nothing about such a server
					}
					return netdial.Race(ctx, address, cfg.dial)
				},
				TLSClientConfig:     cfg.TLS,
				TLSHandshakeTimeout: cfg.DialTimeout,
				MaxIdleConnsPerHost: 256,
				IdleConnTimeout:     90 * time.Second,
			},
			CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
		}
	}
	isSocket := func(s server) bool { path, _ := route.Socket(s.base.Host); return path != "" }
	t, ok := cmp.Or(cfg.HTTP.Transport, http.DefaultTransport).(*http.Transport)
	if !ok || t.Proxy == nil || !slices.ContainsFunc(*servers.Load(), isSocket) {
		return cfg.HTTP
	}
	own, t := *cfg.HTTP, t.Clone()
	own.Transport, t.Proxy = t, route.Proxy(t.Proxy)
	return &own
}

// dial connects to the host and port of a server's base URL, or of a proxy.
func (cfg *Config) dial(ctx context.Context, address string) (net.Conn, error) {
	host, _, _ := net.SplitHostPort(address) // Dial reports an invalid address.
	path, secure := route.Socket(host)
	if path == "" {
		return netdial.Dial(ctx, address, cfg.DialTimeout)
	}
	d := &net.Dialer{Timeout: cfg.DialTimeout}
	if !secure {
		return d.DialContext(ctx, "unix", path)
	}
	conf := cmp.Or(cfg.TLS, &tls.Config{}).Clone()
	conf.ServerName = cmp.Or(conf.ServerName, "localhost")
	return (&tls.Dialer{NetDialer: d, Config: conf}).DialContext(ctx, "unix", path)
}
