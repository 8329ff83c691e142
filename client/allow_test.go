package client

import (
	"context"
	"crypto/x509"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"
)

func TestAllowServer_IsAskedOnlyAboutAServerThatResponds(t *testing.T) {
	var offline atomic.Bool
	var tokens atomic.Int64
	server := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if offline.Load() {
			panic(http.ErrAbortHandler)
		}
		if r.Header.Get("X-Consul-Token") != "" {
			tokens.Add(1)
		}
		w.Header().Set("X-Holdfast-Node", "e1")
		_, _ = io.WriteString(w, `"n1:8300"`)
	}))
	defer server.Close()
	down := httptest.NewTLSServer(nil)
	down.Close()

	asked, verdict := 0, errors.New("withheld")
	c, err := New(Config{
		Addresses: []string{down.URL, server.URL}, Token: "secret", HTTP: server.Client(),
		AllowServer: func(context.Context, *x509.Certificate) error {
			asked++
			return verdict
		},
	})
	if err != nil {
		t.Fatal(err)
	}
	expect := func(when string, wantAsked int, wantTokens int64) {
		t.Helper()
		_, _, err := c.Leader(t.Context())
		if asked != wantAsked || tokens.Load() != wantTokens || (err == nil) != (wantTokens > 0) {
			t.Errorf("%s: asked %d times, sent %d tokens: %v", when, asked, tokens.Load(), err)
		}
	}
	expect("withheld", 1, 0)
	offline.Store(true)
	expect("offline", 1, 0)
	offline.Store(false)
	verdict = nil
	expect("allowed", 2, 1)
}
