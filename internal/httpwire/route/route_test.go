package route

import (
	"net/http"
	"net/url"
	"strings"
	"testing"
)

func TestGiven_UsesPlainTextOnlyIfAsked(t *testing.T) {
	for _, c := range []struct {
		addresses     string
		tls           bool
		first, usable string
	}{
		{"a:1", false, "http://a:1", "http://a:1 http://m:1 https://m:2"},
		{"a:1", true, "https://a:1", "https://m:2"},
		{"a:1 HTTPS://b:1", false, "https://a:1", "https://m:2"},
		{"a:1 https+unix://s", false, "https://a:1", "https://m:2"},
		{"http://a:1", true, "http://a:1", "http://a:1 http://m:1 https://m:2"},
		{"http://a:1 https://b:1", false, "http://a:1", "http://a:1 https://m:2"},
		{"unix://s", true, "unix://s", "https://m:2"},
		{"https-proxy:1", false, "http://https-proxy:1", "http://a:1 http://m:1 https://m:2"},
	} {
		g := Given{Addresses: strings.Fields(c.addresses), TLS: c.tls}
		first, usable := g.Complete(g.Addresses[0]), g.Usable([]string{"a:1", "m:1", "https://m:2"})
		if first != c.first || strings.Join(usable, " ") != c.usable {
			t.Errorf("%+v: got %s and %v", c, first, usable)
		}
	}
}

func TestProxy_SkipsUnixSockets(t *testing.T) {
	proxy := Proxy(http.ProxyURL(&url.URL{Host: "proxy"}))
	for address, want := range map[string]bool{"a:1": true, "https://a:1": true, "unix:///s": false, "https+unix:///s": false} {
		u, err := Given{}.URL(address)
		if got, _ := proxy(&http.Request{URL: &u}); err != nil || (got != nil) != want {
			t.Errorf("%s: %v, %v", address, got, err)
		}
	}
}
