package client

import (
	"io"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/holdfast-db/holdfast/command"
)

func TestClient_ProbesWithoutItsToken(t *testing.T) {
	node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("X-Consul-Token") != "" {
			t.Errorf("%s has received the token", r.URL)
		}
		_, _ = io.WriteString(w, "ready\n")
	}))
	defer node.Close()
	c, err := New(Config{Addresses: []string{node.URL}, Token: "secret"})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	found := c.sortByLatency(t.Context(), []command.Site{{Servers: []command.Server{{HTTP: node.URL}}}})
	if _, err := c.ping(t.Context(), found[0], pingTimeout); err != nil {
		t.Error(err)
	}
}
