package agent

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
)

// fakeConn is a connection that only has a remote address.
type fakeConn struct {
	net.Conn
	address string
}

func (c fakeConn) RemoteAddr() net.Addr {
	return net.TCPAddrFromAddrPort(netip.MustParseAddrPort(c.address))
}
func (fakeConn) Close() error { return nil }

func TestNodeRanges_AllowOnlyListedAndLocalAddresses(t *testing.T) {
	allowed := []netip.Prefix{netip.MustParsePrefix("10.0.0.0/8")}
	n := &nodeRanges{
		allowed: func() []netip.Prefix { return allowed }, host: []netip.Addr{netip.MustParseAddr("192.0.2.9")},
		log: hclog.NewNullLogger(), loggedAt: map[netip.Addr]time.Time{},
	}
	dial := n.dialer(func(_ context.Context, address string) (net.Conn, error) { return fakeConn{nil, address}, nil })
	for address, may := range map[string]bool{"10.1.2.3:1": true, "[::ffff:10.1.2.3]:1": true, "192.0.2.1:1": false, "192.0.2.9:1": true, "127.0.0.1:1": true, "[fd00::1]:1": false} {
		if _, err := dial(t.Context(), address); (err == nil) != may || (err != nil && !errors.Is(err, errRange)) {
			t.Errorf("%s: %v", address, err)
		}
	}
	allowed = nil
	if _, err := dial(t.Context(), "192.0.2.1:1"); err != nil {
		t.Errorf("without ranges: %v", err)
	}
}
