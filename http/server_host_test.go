package http

import (
	"net"
	nethttp "net/http"
	"testing"

	"github.com/holdfast-db/holdfast/internal/acl"
)

// publishedListener makes its connections seem to arrive at a container's address, as through a port that Docker publishes.
type publishedListener struct{ net.Listener }

type publishedConn struct{ net.Conn }

func (l publishedListener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return publishedConn{conn}, nil
}

func (publishedConn) LocalAddr() net.Addr {
	return &net.TCPAddr{IP: net.IPv4(192, 0, 2, 1), Port: 8500}
}

func TestAccess_RespondsOnlyToOwnHostNames(t *testing.T) {
	access := &Access{Names: []string{"kv.test"}, OwnNames: []string{"Node1"}}
	serve := func(published bool, acls *ACL) string {
		s := newTestServer(t, newFakeNode(), func(c *Config) { c.Access, c.ACL = func() *Access { return access }, acls })
		l, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		if published {
			l = publishedListener{l}
		}
		go s.Serve(l)
		t.Cleanup(func() { s.Shutdown(t.Context()) })
		return l.Addr().String()
	}
	loopback, network := serve(false, nil), serve(true, nil)
	allowing, denying := serve(false, &ACL{Default: acl.Write}), serve(false, &ACL{Default: acl.Deny})
	browser := nethttp.Header{"Accept-Language": {"en"}}
	nodeJS := nethttp.Header{"Accept-Language": {"*"}, "Sec-Fetch-Mode": {"cors"}}

	for _, c := range []struct {
		address, host string
		header        nethttp.Header
		refused       bool
	}{
		{loopback, "page.test:8500", browser, true},
		{loopback, "page.test", nil, true},
		{loopback, "localhost.page.test", nil, true},
		{loopback, "127.0.0.1.page.test", nil, true},
		{allowing, "page.test", browser, true},
		{network, "page.test:8500", browser, true},
		{network, "page.test", nethttp.Header{"Accept-Language": {""}}, true},

		{loopback, "127.0.0.1:8500", browser, false},
		{loopback, "[::1]:8500", browser, false},
		{loopback, "localhost:8500", browser, false},
		{loopback, "app.localhost", browser, false},
		{loopback, "KV.test.:443", browser, false},
		{loopback, "node1", browser, false},
		{denying, "other.test", browser, false},
		{network, "localhost:8500", browser, false},
		{network, "other.test:8500", nil, false},
		{network, "other.test:8500", nodeJS, false},
	} {
		for _, path := range []string{"/v1/kv/?recurse", "/v1/status/leader"} { // fastconn serves only the first
			r, _ := nethttp.NewRequestWithContext(t.Context(), "GET", "http://"+c.address+path, nil)
			r.Host, r.Header = c.host, c.header
			transport := &nethttp.Transport{}
			if r.Header == nil {
				r.Header = nethttp.Header{}
			}
			res, err := transport.RoundTrip(r)
			if err != nil {
				t.Fatal(err)
			}
			res.Body.Close()
			transport.CloseIdleConnections()
			if (res.StatusCode == nethttp.StatusForbidden) != c.refused {
				t.Errorf("%s with %+v: got status %d", path, c, res.StatusCode)
			}
		}
	}
}
