// Package netdial opens TCP connections without waiting for a host or a name server that is down.
//
// The system's resolver gives each name server 5 s, which is longer than most timeouts of a failover. When a lookup is
// slow, this package uses the previous result, or else asks all name servers at once.
package netdial

import (
	"cmp"
	"context"
	"math"
	"net"
	"net/netip"
	"net/url"
	"time"
)

// recent is how long the result of a lookup may stand in for a slow one. It is short, because the address may by now
// belong to another server.
const recent = 30 * time.Second

// Dial connects to host:port. The timeout starts after the lookup of the host.
func Dial(ctx context.Context, address string, timeout time.Duration) (net.Conn, error) {
	return DialInOrder(ctx, address, timeout, nil)
}

// An Order returns the IP addresses of a host in the order in which to try them. It must not modify its argument.
type Order func([]net.IPAddr) []net.IPAddr

// DialInOrder is like Dial, but lets the caller order the host's addresses. order may be nil.
func DialInOrder(ctx context.Context, address string, timeout time.Duration, order Order) (net.Conn, error) {
	return dial(ctx, address, timeout, recent, order)
}

// Peer connects to the peer port of a node. The handshake there identifies the node, so a previous lookup of any age may
// stand in for a slow one.
func Peer(ctx context.Context, address string) (net.Conn, error) {
	return dial(ctx, address, 0, math.MaxInt64, nil)
}

func dial(ctx context.Context, address string, timeout, maxAge time.Duration, order Order) (net.Conn, error) {
	var d net.Dialer
	host, port, _ := net.SplitHostPort(address) // DialContext reports an invalid address
	if _, err := netip.ParseAddr(host); err == nil || host == "" {
		d.Timeout = timeout
		return d.DialContext(ctx, "tcp", address)
	}
	ips, err := system.lookUp(ctx, host, maxAge)
	if err != nil {
		return nil, &net.OpError{Op: "dial", Net: "tcp", Err: err}
	}
	if order != nil {
		ips = order(ips)
	}
	if timeout > 0 {
		d.Deadline = time.Now().Add(timeout)
	}
	return dialAny(ctx, &d, ips, port)
}

// dialAny returns the first connection to any of the IP addresses, or else the first error.
func dialAny(ctx context.Context, d *net.Dialer, ips []net.IPAddr, port string) (_ net.Conn, err error) {
	var addresses []string
	for _, ip := range ips {
		addresses = append(addresses, net.JoinHostPort(ip.String(), port))
	}
	connect := func(ctx context.Context, address string) (net.Conn, error) { return d.DialContext(ctx, "tcp", address) }
	for a := range InTurn(ctx, addresses, 0, connect, closeConn) {
		if a.Err == nil {
			return a.Result, nil
		}
		err = cmp.Or(err, a.Err)
	}
	return nil, err
}

// HostPort returns the address to dial for an HTTP or HTTPS URL.
func HostPort(u *url.URL) string {
	switch {
	case u.Port() != "":
		return u.Host
	case u.Scheme == "https":
		return net.JoinHostPort(u.Hostname(), "443")
	}
	return net.JoinHostPort(u.Hostname(), "80")
}
