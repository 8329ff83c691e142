package client

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/http/httptrace"
	"net/url"
	"os"
	"slices"
	"time"

	"github.com/holdfast-db/holdfast/internal/httpwire/heartbeat"
	"github.com/holdfast-db/holdfast/internal/httpwire/route"
	"github.com/holdfast-db/holdfast/internal/tlsfiles"
	"github.com/holdfast-db/holdfast/internal/util/netdial"
)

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

// httpClient returns an HTTP client for requests to s that has no connections yet, or Config.HTTP if that cannot be copied.
func (c *Client) httpClient(s server) *http.Client {
	if given := c.cfg.HTTP; given != nil {
		t, ok := cmp.Or(given.Transport, http.DefaultTransport).(*http.Transport)
		if !ok {
			return given
		}
		own := *given
		own.Transport = t.Clone()
		return &own
	}
	dial := c.dialer(s)
	t := &http.Transport{
		Proxy:                  proxyFor,
		OnProxyConnectResponse: checkTunnel,
		DialContext: func(ctx context.Context, _, address string) (net.Conn, error) {
			if slices.ContainsFunc(*c.servers.Load(), isProxied) {
				return dial(ctx, address) // a direct connection would say nothing about such a server
			}
			return netdial.Race(ctx, address, dial)
		},
		TLSClientConfig:     c.cfg.TLS,
		TLSHandshakeTimeout: c.cfg.DialTimeout, // in a proxy's tunnel
		MaxIdleConnsPerHost: 256,
		IdleConnTimeout:     90 * time.Second,
	}
	var transport http.RoundTripper = t
	if isProxied(s) {
		transport = tlsfiles.Transport(t) // net/http makes the handshake in a tunnel
	} else {
		t.DialTLSContext = func(ctx context.Context, network, address string) (net.Conn, error) {
			began := time.Now()
			conn, err := t.DialContext(ctx, network, address)
			if err != nil {
				return nil, err
			}
			return c.handshake(ctx, s, conn, time.Since(began))
		}
	}
	return &http.Client{Transport: transport, CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }}
}

// handshake starts TLS on a connection to s. Its timeout grows with the time that the dial took, because it needs up to two round trips.
func (c *Client) handshake(ctx context.Context, s server, conn net.Conn, dialed time.Duration) (net.Conn, error) {
	if trace := httptrace.ContextClientTrace(ctx); trace != nil && trace.TLSHandshakeStart != nil {
		trace.TLSHandshakeStart()
	}
	ctx, cancel := context.WithTimeout(ctx, c.cfg.DialTimeout+3*dialed)
	defer cancel()

	began, secure := time.Now(), c.cfg.secure(s, conn)
	err := secure.HandshakeContext(ctx)
	if errors.Is(err, context.DeadlineExceeded) {
		err = fmt.Errorf("TLS handshake: %w", os.ErrDeadlineExceeded)
	}
	if err != nil {
		_ = conn.Close()
		return nil, err
	}
	c.endpoint(s).noteRoundTrip(time.Since(began))
	return secure, nil
}

// secure returns a TLS connection to s whose handshake has not begun.
func (cfg *Config) secure(s server, conn net.Conn) *tls.Conn {
	conf := tlsfiles.Current(cfg.TLS)
	conf.ServerName, conf.NextProtos = cmp.Or(conf.ServerName, s.base.Hostname()), []string{"http/1.1"}
	return tls.Client(conn, conf)
}

// dialFunc connects to a host and port.
type dialFunc = func(ctx context.Context, address string) (net.Conn, error)

// dialer returns the function that connects to s, its rivals or its proxy.
func (c *Client) dialer(s server) dialFunc {
	return func(ctx context.Context, address string) (net.Conn, error) {
		var order netdial.Order
		if address == netdial.HostPort(&s.base) {
			order = c.orderFor(s)
		}
		conn, err := c.dial(ctx, address, order)
		if err != nil {
			return nil, err
		}
		return &heartbeat.Conn{Conn: conn}, nil
	}
}

// withoutProxyForSockets returns Config.HTTP, or a copy that does not send the requests for Unix sockets to a proxy.
func (cfg *Config) withoutProxyForSockets(servers []server) *http.Client {
	isSocket := func(s server) bool { path, _ := route.Socket(s.base.Host); return path != "" }
	t, ok := cmp.Or(cfg.HTTP.Transport, http.DefaultTransport).(*http.Transport)
	if !ok || t.Proxy == nil || !slices.ContainsFunc(servers, isSocket) {
		return cfg.HTTP
	}
	own, t := *cfg.HTTP, t.Clone()
	own.Transport, t.Proxy = t, route.Proxy(t.Proxy)
	return &own
}

// dial connects to the host and port of a server's base URL, or of a proxy.
func (cfg *Config) dial(ctx context.Context, address string, order netdial.Order) (net.Conn, error) {
	host, _, _ := net.SplitHostPort(address) // Dial reports an invalid address.
	path, secure := route.Socket(host)
	if path == "" {
		return netdial.DialInOrder(ctx, address, cfg.DialTimeout, order)
	}
	d := &net.Dialer{Timeout: cfg.DialTimeout}
	if !secure {
		return d.DialContext(ctx, "unix", path)
	}
	conf := tlsfiles.Current(cfg.TLS)
	conf.ServerName = cmp.Or(conf.ServerName, "localhost")
	return (&tls.Dialer{NetDialer: d, Config: conf}).DialContext(ctx, "unix", path)
}
