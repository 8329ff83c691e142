package client

import (
	"crypto/tls"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/holdfast-db/holdfast/command"
)

func TestClient_WithTLSSettingsAvoidsPlainPorts(t *testing.T) {
	s := httptest.NewServer(http.NotFoundHandler())
	defer s.Close()
	address := s.Listener.Addr().String()
	blank, _ := TLS{}.Config()
	named, _ := TLS{ServerName: "n"}.Config()
	changed, _ := TLS{}.Config()
	changed.ServerName = "n"
	for conf, scheme := range map[*tls.Config]string{nil: "http", blank: "http", named: "https", changed: "https", {MinVersion: tls.VersionTLS12}: "https"} {
		c, err := New(Config{Addresses: []string{address}, TLS: conf})
		if err != nil {
			t.Fatal(err)
		}
		found := c.sortByLatency(t.Context(), []command.Site{{Servers: []command.Server{{HTTP: address}}}})
		if c.seeds[0].base.Scheme != scheme || (len(found) > 0) != (scheme == "http") {
			t.Errorf("want %s, but the client has %v and discovers %v", scheme, c.seeds, found)
		}
		c.Close()
	}
}
