package client

import (
	"errors"
	"io"
	"net/http"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/holdfast-db/holdfast/command"
)

// fakeReplica is a server that may lag behind the leader. The field own is its revision, and the
// field leader is the leader's revision. Its only key exists at revision 20 and above.
type fakeReplica struct {
	own     uint64
	leader  *atomic.Uint64 // nil if the leader is unreachable
	mu      sync.Mutex
	queries []string // query strings of the reads; guarded by mu
}

func (c *fakeReplica) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	_, _ = io.Copy(io.Discard, r.Body)
	if r.Method == http.MethodPut {
		w.Header().Set("X-Consul-Index", strconv.FormatUint(c.leader.Add(1), 10))
		_, _ = io.WriteString(w, "true")
		return
	}
	c.mu.Lock()
	c.queries = append(c.queries, r.URL.RawQuery)
	c.mu.Unlock()
	revision := c.own
	if r.URL.Query().Has("consistent") {
		if c.leader == nil {
			reject(500, command.ErrNoLeader.Code, "No cluster leader")(w, r)
			return
		}
		revision = c.leader.Load()
	}
	w.Header().Set("X-Consul-Index", "1")
	w.Header().Set("X-Holdfast-Applied", strconv.FormatUint(revision, 10))
	if revision < 20 {
		w.WriteHeader(http.StatusNotFound)
		return
	}
	_, _ = io.WriteString(w, `[{"Key":"k","Value":"eA==","CreateIndex":20,"ModifyIndex":20}]`)
}

// asked returns the queries received since the last call.
func (c *fakeReplica) asked() []string {
	c.mu.Lock()
	defer c.mu.Unlock()
	q := c.queries
	c.queries = nil
	return q
}

func TestDefaultRead_IsMonotonicAcrossServers(t *testing.T) {
	ctx := t.Context()
	leader := new(atomic.Uint64)
	leader.Store(40)
	behind, cutOff := &fakeReplica{own: 30, leader: leader}, &fakeReplica{own: 35}
	at := func(m Meta, err error, want uint64) {
		t.Helper()
		if err != nil || m.Applied != want {
			t.Errorf("answered from revision %d, want %d: %v", m.Applied, want, err)
		}
	}
	get := func(c *Client, opts ...ReadOption) (Meta, error) {
		_, m, err := c.Get(ctx, "k", opts...)
		return m, err
	}
	c := connect(t, serve(t, cutOff.ServeHTTP), serve(t, behind.ServeHTTP))
	m, err := get(c)
	at(m, err, 35)
	c.current.Store(1) // Simulate a failover to the lagging server.
	m, err = get(c)
	at(m, err, 40)
	if _, m, err = c.Put(ctx, "k", nil); err != nil || m.Index != 41 {
		t.Fatal(m, err)
	}
	m, err = get(c)
	at(m, err, 41)
	if list, m, err := c.List(ctx, ""); len(list) != 1 || err != nil || m.Applied != 41 {
		t.Errorf("%v, %+v, %v", list, m, err)
	}
	c.current.Store(0) // This server cannot reach the leader, so the read must fail over.
	m, err = get(c)
	at(m, err, 41)
	// An explicit consistency mode is not upgraded.
	c.current.Store(0)
	m, err = get(c, Stale())
	at(m, err, 35)
	alone := connect(t, serve(t, cutOff.ServeHTTP))
	alone.seen.note(41)
	if m, err := get(alone); !errors.Is(err, command.ErrNoLeader) {
		t.Errorf("an old state was given: %+v, %v", m, err)
	}
}

func TestDefaultRead_SaysWhyItNeededTheLeader(t *testing.T) {
	c := connect(t, serve(t, func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Query().Has("consistent") {
			w.Header().Set("Content-Type", "application/json")
			w.WriteHeader(http.StatusInternalServerError)
			_, _ = io.WriteString(w, `{"error":"no_leader","message":"No cluster leader"}`)
			return
		}
		(&fakeReplica{own: 30}).ServeHTTP(w, r)
	}))
	c.seen.note(40)
	if _, _, err := c.Get(t.Context(), "k"); !errors.Is(err, command.ErrNoLeader) || !strings.Contains(err.Error(), "at revision 30, and this client has seen revision 40") {
		t.Error(err)
	}
}

func TestDefaultRead_AdaptsToARebuiltCluster(t *testing.T) {
	leader := new(atomic.Uint64)
	leader.Store(30)
	s := &fakeReplica{own: 30, leader: leader}
	c := connect(t, serve(t, s.ServeHTTP))
	c.seen.note(1 << 40)
	for i, want := range []int{2, 1, 1} { // Only the first read needs a second, consistent request.
		if _, m, err := c.Get(t.Context(), "k"); err != nil || m.Applied != 30 {
			t.Errorf("read %d: %+v, %v", i, m, err)
		}
		if got := s.asked(); len(got) != want {
			t.Errorf("read %d took the requests %q", i, got)
		}
	}
}

func TestDefaultRead_RetriesNotFoundFromAStaleReplica(t *testing.T) {
	leader := new(atomic.Uint64)
	leader.Store(40)
	c := connect(t, serve(t, (&fakeReplica{own: 10, leader: leader}).ServeHTTP))
	if _, _, err := c.Get(t.Context(), "k"); !errors.Is(err, command.ErrKeyNotFound) {
		t.Error(err) // The client has not seen the key's revision yet.
	}
	c.seen.note(20)
	if rec, _, err := c.Get(t.Context(), "k"); err != nil || string(rec.Value) != "x" {
		t.Errorf("%+v, %v", rec, err)
	}
}
