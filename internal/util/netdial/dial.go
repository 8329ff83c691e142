// Package netdial opens TCP connections without waiting for a name server that is down.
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
	"time"
)

const (
	// recent is how long the result of a lookup may stand in for a slow one. It is short, because the address may by now
	// belong to another server.
	recent = 30 * time.Second
	// nextAddressAfter is the head start of each of a host's IP addresses over the next, as in package net.
	nextAddressAfter = 300 * time.Millisecond
)

// Dial connects to host:port. The timeout starts after the lookup of the host.
func Dial(ctx context.Context, address string, timeout time.Duration) (net.Conn, error) {
	return dial(ctx, address, timeout, recent)
}

// Peer connects to the peer port of a node. The handshake there identifies the node, so a previous lookup of any age may
// stand in for a slow one.
func Peer(ctx context.Context, address string) (net.Conn, error) {
	return dial(ctx, address, 0, math.MaxInt64)
}

func dial(ctx context.Context, address string, timeout, maxAge time.Duration) (net.Conn, error) {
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
	if timeout > 0 {
		d.Deadline = time.Now().Add(timeout)
	}
	return dialAny(ctx, &d, ips, port)
}

// dialAny returns the first connection to any of the IP addresses, or else the first error.
func dialAny(ctx context.Context, d *net.Dialer, ips []net.IPAddr, port string) (_ net.Conn, err error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	conns, errs := make(chan net.Conn), make(chan error, len(ips))
	attempt := func(ip net.IPAddr) {
		conn, err := d.DialContext(ctx, "tcp", net.JoinHostPort(ip.String(), port))
		if err != nil {
			errs <- err
			return
		}
		select {
		case conns <- conn:
		case <-ctx.Done():
			_ = conn.Close()
			errs <- ctx.Err()
		}
	}
	for next, failed := 0, 0; failed < len(ips); next++ {
		if next < len(ips) {
			go attempt(ips[next])
		}
		select {
		case conn := <-conns:
			return conn, nil
		case failure := <-errs:
			err, failed = cmp.Or(err, failure), failed+1
		case <-time.After(nextAddressAfter):
		}
	}
	return nil, err
}
