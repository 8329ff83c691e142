package client

import (
	"context"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-db/holdfast/command"
)

// alive returns a handler that responds to health checks and passes all other requests to the given
// handler.
func alive(archives http.HandlerFunc) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path != "/healthz" {
			archives(w, r)
		}
	}
}

func TestSnapshot_IsCompleteOrFails(t *testing.T) {
	good := serve(t, alive(func(w http.ResponseWriter, r *http.Request) {
		if _, stale := r.URL.Query()["stale"]; r.URL.Path != "/v1/snapshot" || !stale {
			t.Errorf("asked %s", r.URL)
		}
		w.Header().Set("X-Consul-Index", "9")
		_, _ = io.WriteString(w, "archive")
	}))
	r, meta, err := connect(t, closed(t), good).Snapshot(t.Context(), Stale())
	if err != nil || meta.Index != 9 {
		t.Fatalf("%+v, %v", meta, err)
	}
	if b, err := io.ReadAll(r); err != nil || string(b) != "archive" || r.Close() != nil {
		t.Errorf("%q, %v", b, err)
	}
	cut := serve(t, alive(func(w http.ResponseWriter, r *http.Request) {
		_, _ = io.WriteString(w, "arch")
		_ = http.NewResponseController(w).Flush()
		hangUp(w, r)
	}))
	if r, _, err = connect(t, cut).Snapshot(t.Context()); err != nil {
		t.Fatal(err)
	}
	if _, err := io.ReadAll(r); err == nil {
		t.Error("a snapshot that was cut off ended like a whole one")
	}
	_ = r.Close()
	if _, _, err := connect(t, serve(t, reject(500, command.ErrNoLeader.Code, "none"))).Snapshot(t.Context()); !errors.Is(err, command.ErrNoLeader) {
		t.Error(err)
	}
}

func TestRestore_SendsWholeFileToFirstAcceptingServer(t *testing.T) {
	file := strings.Repeat("archive ", 100_000)
	got := ""
	good := serve(t, alive(func(w http.ResponseWriter, r *http.Request) {
		b, _ := io.ReadAll(r.Body)
		got = string(b)
		w.Header().Set("X-Consul-Index", "12")
	}))
	meta, err := connect(t, closed(t), serve(t, reject(500, command.ErrNoLeader.Code, "none")), good).Restore(t.Context(), strings.NewReader(file))
	if err != nil || meta.Index != 12 || got != file {
		t.Errorf("%d of %d bytes arrived: %+v, %v", len(got), len(file), meta, err)
	}
	got = ""
	bad := serve(t, reject(500, command.ErrSnapshotFile.Code, "no"))
	if _, err := connect(t, bad, good).Restore(t.Context(), strings.NewReader(file)); !errors.Is(err, command.ErrSnapshotFile) || got != "" {
		t.Errorf("after a refusal: %v, %d bytes went to another server", err, len(got))
	}
	if _, err := connect(t, serve(t, alive(hangUp)), good).Restore(t.Context(), strings.NewReader(file)); !errors.Is(err, command.ErrOutcomeUnknown) || got != "" {
		t.Errorf("without an answer: %v, %d bytes went to another server", err, len(got))
	}
}

// A stalled process keeps its connections open, and the kernel still accepts new ones for it.
func TestSnapshotAndRestore_DoNotWaitForAHungServer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		host := newSimulatedHost(t)
		hangs := func(_ http.ResponseWriter, r *http.Request) {
			_, _ = io.Copy(io.Discard, r.Body) // needed to detect that the client disconnects
			<-r.Context().Done()
		}
		good := host.serve(func(w http.ResponseWriter, _ *http.Request) { w.Header().Set("X-Consul-Index", "12") })
		impatient := func(addresses ...string) *Client {
			c := host.connect(addresses...)
			c.timeout = 200 * time.Millisecond
			return c
		}
		c := impatient(host.serve(hangs), good)
		if meta, err := c.Restore(t.Context(), strings.NewReader("archive")); err != nil || meta.Index != 12 {
			t.Errorf("restore: %+v, %v", meta, err)
		}
		r, meta, err := impatient(host.serve(hangs), good).Snapshot(t.Context())
		if err != nil || meta.Index != 12 {
			t.Fatalf("save: %+v, %v", meta, err)
		}
		_ = r.Close()

		var seen atomic.Bool
		later := host.serve(func(w http.ResponseWriter, r *http.Request) {
			if r.URL.Path != "/healthz" || seen.Load() {
				seen.Store(true)
				hangs(w, r)
			}
		})
		if _, err := impatient(later, good).Restore(t.Context(), strings.NewReader("archive")); !errors.Is(err, command.ErrOutcomeUnknown) {
			t.Errorf("one that hangs meanwhile: %v", err)
		}
	})
}

// direct calls a handler without a network, so that a test can run in virtual time.
type direct http.HandlerFunc

func (h direct) RoundTrip(r *http.Request) (*http.Response, error) {
	w := httptest.NewRecorder()
	h(w, r)
	if r.Context().Err() != nil {
		return nil, context.Cause(r.Context())
	}
	return w.Result(), nil
}

func TestRestore_HasNoTimeoutWhileServerResponds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		long := direct(alive(func(w http.ResponseWriter, r *http.Request) {
			_, _ = io.Copy(io.Discard, r.Body)
			time.Sleep(5 * DefaultTimeout)
			w.Header().Set("X-Consul-Index", "12")
		}))
		c, err := New(Config{HTTP: &http.Client{Transport: long}})
		if err != nil {
			t.Fatal(err)
		}
		if meta, err := c.Restore(t.Context(), strings.NewReader("archive")); err != nil || meta.Index != 12 {
			t.Errorf("%+v, %v", meta, err)
		}
	})
}
