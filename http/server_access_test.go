package http

import (
	"io"
	"net"
	"net/http/httptest"
	"net/netip"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

func prefixes(list ...string) (p []netip.Prefix) {
	for _, s := range list {
		p = append(p, netip.MustParsePrefix(s))
	}
	return p
}

// from is a connection with a given remote address.
type from struct {
	net.Conn
	address string
}

func (f from) RemoteAddr() net.Addr {
	return net.TCPAddrFromAddrPort(netip.MustParseAddrPort(f.address))
}
func (f from) Close() error { return nil }

func TestAccess_LimitsConnectionsInTotalAndPerAddress(t *testing.T) {
	access := &Access{Allow: prefixes("10.0.0.0/8", "fd00::/8"), Connections: 5, PerAddress: 3}
	s := newTestServer(t, newFakeNode(), func(c *Config) { c.Access = func() *Access { return access } })
	var open []net.Conn
	admit := func(address, rejection string) {
		t.Helper()
		c, why := s.admit(from{nil, address})
		switch {
		case rejection == "" && why != nil, rejection != "" && (why == nil || !strings.Contains(why.Text, rejection)):
			t.Errorf("%s: %+v, want %q", address, why, rejection)
		case why == nil:
			open = append(open, c)
		}
	}
	admit("192.0.2.1:1", "not in --allow-clients")
	for range 3 {
		admit("10.0.0.1:1", "")
	}
	admit("10.0.0.1:2", "--max-connections-per-address")
	admit("[::ffff:10.0.0.1]:2", "--max-connections-per-address")
	admit("10.0.0.2:1", "")
	admit("[fd00::1]:1", "")
	admit("10.0.0.3:1", "the limit (--max-connections)")
	for range 10 { // local clients are exempt from the limits
		admit("127.0.0.1:1", "")
		admit("[::1]:1", "")
	}
	for _, c := range open {
		c.Close()
		c.Close()
	}
	for range 3 {
		admit("10.0.0.3:1", "")
	}
	access = &Access{} // simulates a configuration reload
	admit("192.0.2.1:1", "")
	// Removing a range closes its open connections, but not those from the node's own host.
	host := netip.MustParseAddr("192.0.2.9")
	access = &Access{Allow: prefixes("10.0.0.0/8"), Host: []netip.Addr{host}}
	admit("192.0.2.9:1", "")
	before := s.clients.open
	s.clients.drop(access)
	if left := s.clients.open; left != before-1 || s.clients.of[netip.MustParseAddr("192.0.2.1")] != nil {
		t.Errorf("%d connections are left of %d, and one is not allowed any more", left, before)
	}
}

func TestAccess_LimitsRatePerAddress(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		access := &Access{Rate: 10, Proxies: prefixes("10.0.0.0/24")}
		s := newTestServer(t, newFakeNode(), func(c *Config) { c.Access = func() *Access { return access } })
		ask := func(remote, forwarded string) int {
			r := httptest.NewRequest("GET", "/v1/status/leader", nil)
			r.RemoteAddr = remote
			if forwarded != "" {
				r.Header.Set("X-Forwarded-For", forwarded)
			}
			w := httptest.NewRecorder()
			s.ServeHTTP(w, r)
			if w.Code == 429 && w.Header().Get("Retry-After") != "1" {
				t.Errorf("Retry-After %q", w.Header().Get("Retry-After"))
			}
			return w.Code
		}
		count := func(remote, forwarded string) (ok int) {
			for range 50 {
				if ask(remote, forwarded) == 200 {
					ok++
				}
			}
			return ok
		}
		for _, c := range []struct {
			remote, forwarded string
			ok                int
		}{
			{"192.0.2.1:1", "", 10},
			{"192.0.2.1:2", "192.0.2.9", 0}, // the header is ignored unless a trusted proxy sends it
			{"10.0.0.1:1", "192.0.2.2", 10}, // each client of a proxy has its own limit
			{"10.0.0.1:1", "192.0.2.3", 10},
			{"10.0.0.2:1", "8.8.8.8, 192.0.2.3", 0},   // an address that the client has prepended is ignored
			{"10.0.0.2:1", "192.0.2.4, 10.0.0.1", 10}, // through two proxies
			{"127.0.0.1:1", "", 50},
		} {
			if ok := count(c.remote, c.forwarded); ok != c.ok {
				t.Errorf("%s for %q: %d of 50 are answered, want %d", c.remote, c.forwarded, ok, c.ok)
			}
		}
		time.Sleep(500 * time.Millisecond)
		if ok := count("192.0.2.1:1", ""); ok != 5 {
			t.Errorf("after half a second %d are answered", ok)
		}
	})
}

// Any web page can make a browser send a write, but the browser names the page in the Origin
// header.
func TestAccess_RejectsCrossOriginWrites(t *testing.T) {
	access := &Access{Names: []string{"kv.example.org"}}
	s := newTestServer(t, newFakeNode(), func(c *Config) { c.Access = func() *Access { return access } })
	for _, c := range []struct {
		host, origin string
		code         int
	}{
		{"127.0.0.1:8500", "", 200}, // not a browser
		{"evil.example:8500", "", 200},
		{"127.0.0.1:8500", "http://127.0.0.1:8500", 200},
		{"[::1]:8500", "http://[::1]:8500", 200},
		{"localhost:8500", "http://localhost:8500", 200},
		{"kv.example.org", "https://kv.example.org", 200},
		{"KV.example.org", "https://kv.example.org", 200},
		{"127.0.0.1:8500", "http://evil.example", 403},
		{"127.0.0.1:8500", "http://127.0.0.1:3000", 403},
		{"127.0.0.1:8500", "null", 403},
		{"evil.example:8500", "http://evil.example:8500", 403}, // DNS rebinding
	} {
		for _, method := range []string{"PUT", "DELETE", "GET"} {
			r := httptest.NewRequest(method, "/v1/kv/a?raw", strings.NewReader("v"))
			r.Host, r.RemoteAddr = c.host, "127.0.0.1:1"
			if c.origin != "" {
				r.Header.Set("Origin", c.origin)
			}
			w := httptest.NewRecorder()
			s.ServeHTTP(w, r)
			refused := c.code == 403 && (method != "GET" || strings.HasPrefix(c.host, "evil"))
			if (w.Code == 403) != refused {
				t.Errorf("%s at %s of a page of %q: %d %s", method, c.host, c.origin, w.Code, w.Body)
			}
		}
	}
}

func TestAccess_ChecksOriginBehindProxy(t *testing.T) {
	access := &Access{Names: []string{"kv.test"}, OwnNames: []string{"n1"}, Proxies: prefixes("10.0.0.9/32")}
	s := newTestServer(t, newFakeNode(), func(c *Config) { c.Access = func() *Access { return access } })
	const proxy, other, upstream = "10.0.0.9:1", "10.0.0.8:1", "10.0.0.1:8500"
	for _, c := range []struct {
		from, host, origin, site string
		code                     int
	}{
		{proxy, upstream, "https://kv.test", "same-origin", 200},
		{proxy, "kv.test", "https://kv.test:8443", "same-origin", 200},
		{other, upstream, "https://10.0.0.8", "same-origin", 200},
		{proxy, upstream, "https://kv.test", "same-site", 403},
		{proxy, upstream, "https://evil.test", "cross-site", 403},
		{proxy, upstream, "https://evil.test", "same-origin", 403}, // DNS rebinding
		{proxy, upstream, "null", "same-origin", 403},

		// Over plain HTTP, browsers send no Sec-Fetch-Site.
		{proxy, upstream, "http://kv.test", "", 200},
		{proxy, "n1:8080", "http://n1:8080", "", 200},
		{other, upstream, "http://kv.test", "", 403},
		{proxy, upstream, "http://kv.test:3000", "", 403},
		{proxy, "kv.test:8080", "http://kv.test", "", 403},
		{proxy, upstream, "http://n1", "", 403},
		{proxy, upstream, "http://localhost", "", 403},
		{proxy, upstream, "http://192.0.2.1", "", 403},
		{proxy, upstream, "http://evil.test", "", 403},
	} {
		r := httptest.NewRequest("PUT", "/v1/kv/a", strings.NewReader("v"))
		r.Host, r.RemoteAddr = c.host, c.from
		r.Header.Set("Origin", c.origin)
		if c.site != "" {
			r.Header.Set("Sec-Fetch-Site", c.site)
		}
		w := httptest.NewRecorder()
		s.ServeHTTP(w, r)
		if w.Code != c.code {
			t.Errorf("%+v: got %d %s", c, w.Code, w.Body)
		}
	}
}

// Another node or a TLS client that connects to this port gets an error at once, instead of a
// timeout.
func TestServer_ExplainsWrongProtocol(t *testing.T) {
	s := newTestServer(t, newFakeNode(), longTimeouts)
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	go s.Serve(l)
	t.Cleanup(func() { s.Shutdown(t.Context()) })
	for what, first := range map[string]string{"a node": "HFDT\x01\x02\x00\x00\x00\x02{}", "TLS": "\x16\x03\x01\x02\x00\x01\x00"} {
		c, err := net.Dial("tcp", l.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		c.SetDeadline(time.Now().Add(time.Minute)) // well below ReadHeaderTimeout
		c.Write([]byte(first))
		answer, err := io.ReadAll(c)
		if err != nil || !strings.HasPrefix(string(answer), "HTTP/1.1 400") || !strings.Contains(string(answer), "--raft") {
			t.Errorf("%s is told %q, %v", what, answer, err)
		}
	}
}

// A client does not inherit the access of a proxy that is local or in an allowed range.
func TestAccess_ChecksClientAddressBehindProxy(t *testing.T) {
	access := &Access{Allow: prefixes("10.0.0.0/8", "fd00::/8"), Proxies: prefixes("127.0.0.1/32", "10.0.0.1/32")}
	s := newTestServer(t, newFakeNode(), func(c *Config) { c.Access = func() *Access { return access } })
	for forwarded, status := range map[string]int{
		"": 200, "10.1.1.1": 200, "10.1.1.1:4711": 200, "[fd00::1]:4711": 200, "[fd00::1]": 200,
		"192.0.2.1": 403, "192.0.2.1:4711": 403, "[2001:db8::1]:4711": 403, "unknown": 403, "10.1.1.1, unknown": 403,
	} {
		for _, proxy := range []string{"127.0.0.1:1", "10.0.0.1:1"} {
			r, w := httptest.NewRequest("GET", "/v1/status/leader", nil), httptest.NewRecorder()
			r.RemoteAddr = proxy
			r.Header.Set("X-Forwarded-For", forwarded)
			s.ServeHTTP(w, r)
			if w.Code != status {
				t.Errorf("%s for %q: %d, want %d", proxy, forwarded, w.Code, status)
			}
		}
	}
}

// The connection belongs to the proxy, which remains allowed, so the stream itself must check the
// client's address.
func TestAccess_EndsProxiedStreamWhenClientIsDisallowed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, s := liveNode(t)
		access := &Access{Proxies: prefixes("192.0.2.1/32")}
		s.cfg.Access = func() *Access { return access }
		p := follow(t, s, "", "X-Forwarded-For", "10.1.1.1")
		defer p.close()
		p.take()
		access = &Access{Proxies: access.Proxies, Allow: prefixes("10.2.0.0/16")}
		put(n, "after", "v")
		if got := p.take(); len(got) > 0 || !p.ended() {
			t.Errorf("it goes on: %v", got)
		}
	})
}
