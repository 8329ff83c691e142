package client

import (
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/holdfast-db/holdfast/command"
)

func TestOnce_IsNotRetriedInARebuiltCluster(t *testing.T) {
	for revision, want := range map[uint64]error{8: nil, 1 << 40: command.ErrOutcomeUnknown} {
		var writes atomic.Int32
		s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if !strings.HasPrefix(r.URL.Path, "/v1/kv/") {
				http.NotFound(w, r)
				return
			}
			if r.Method == http.MethodPut && writes.Add(1) == 1 {
				panic(http.ErrAbortHandler)
			}
			w.Header().Set("Connection", "close")
			w.Header().Set("X-Consul-Index", fmt.Sprint(revision))
			w.Header().Set("X-Holdfast-Applied", fmt.Sprint(revision))
			fmt.Fprint(w, "true")
		}))
		t.Cleanup(s.Close)
		c, err := New(Config{Addresses: []string{s.URL}, HTTP: s.Client()})
		if err != nil {
			t.Fatal(err)
		}
		c.seen.note(7)
		if _, _, err := c.Put(t.Context(), "k", nil, Once()); !errors.Is(err, want) || (want != nil && writes.Load() != 1) {
			t.Errorf("at revision %d: %v after %d attempts", revision, err, writes.Load())
		}
		c.Close()
	}
}
