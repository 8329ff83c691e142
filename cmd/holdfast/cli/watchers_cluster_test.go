package cli

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"
)

// nodeState is the condition of a node of a followedCluster.
type nodeState int

const (
	healthy       nodeState = iota
	cutOff                  // a learner that has had no contact with the leader for a minute
	justCutOff              // the same, but its staleness is still below the client's limit
	cutOffVoter             // like cutOff, but default reads fail
	down                    // drops all connections
	outsideSubset           // an edge that does not hold the key
	otherSite               // a node at which the token and the session are not valid
)

// followedCluster plays the nodes a and b of a cluster with the key app/version, whose value is
// always its revision. Blocking requests return at any change of a node, so that tests need not wait
// for their timeouts.
type followedCluster struct {
	a, b *followedNode

	mu       sync.Mutex
	revision int
	changed  chan struct{}
	holder   string // the session that has acquired the lock
	lockSaw  int    // the revision of the last read by its holder
}

type followedNode struct {
	address string
	state   nodeState
	applied int
}

func newFollowedCluster(t *testing.T) *followedCluster {
	c := &followedCluster{revision: 1, changed: make(chan struct{})}
	for _, node := range []**followedNode{&c.a, &c.b} {
		n := &followedNode{applied: 1}
		s := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { c.serve(n, w, r) }))
		*node, n.address = n, s.Listener.Addr().String()
		s.Start()
		t.Cleanup(s.Close)
	}
	return c
}

func (c *followedCluster) update(change func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	change()
	for _, n := range []*followedNode{c.a, c.b} {
		if n.state == healthy {
			n.applied = c.revision
		}
	}
	close(c.changed)
	c.changed = make(chan struct{})
}

func (c *followedCluster) set(n *followedNode, s nodeState) { c.update(func() { n.state = s }) }

func (c *followedCluster) write() { c.update(func() { c.revision++ }) }

func (c *followedCluster) look(n *followedNode) (followedNode, <-chan struct{}) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return *n, c.changed
}

func (c *followedCluster) serve(node *followedNode, w http.ResponseWriter, r *http.Request) {
	q, path := r.URL.Query(), r.URL.Path
	number := func(text string) int { n, _ := strconv.ParseFloat(text, 64); return int(n) }
	n, changed := c.look(node)
	if (q.Has("wait") && n.state == healthy && max(number(q.Get("index")), number(q.Get("from"))-1) >= n.applied) ||
		(q.Has("wait") && n.state == cutOff && !q.Has("consistent")) {
		select {
		case <-changed:
		case <-time.After(100 * time.Millisecond):
		case <-r.Context().Done():
		}
		n, changed = c.look(node)
	}
	fail := func(status int, code string, local bool) {
		w.WriteHeader(status)
		fmt.Fprintf(w, `{"error":%q,"message":%[1]q,"local":%v}`, code, local)
	}
	staleness := map[nodeState]int{cutOff: 60_000, justCutOff: 5000, cutOffVoter: 60_000}[n.state]
	switch {
	case n.state == down:
		panic(http.ErrAbortHandler)
	case path == "/v1/multiplex", strings.HasPrefix(path, "/v1/report/"): // not simulated
		fail(http.StatusNotFound, "unknown_path", false)
		return
	case n.state == otherSite:
		fail(http.StatusForbidden, "forbidden", true)
		return
	case n.state == outsideSubset && !strings.HasPrefix(path, "/v1/session/"):
		fail(http.StatusMisdirectedRequest, "outside_subset", false)
		return
	case path == "/v1/internal/acl/authorize":
		fail(http.StatusUnauthorized, "acl_disabled", false)
		return
	case staleness > 0 && (r.Method != http.MethodGet || q.Has("consistent")), n.state == cutOffVoter && !q.Has("stale"):
		fail(http.StatusInternalServerError, "no_leader", false)
		return
	}
	for name, value := range map[string]any{"Node": "n" + n.address, "Applied": n.applied, "Staleness": staleness, "Cluster": "c", "History": 0} {
		w.Header().Set("X-Holdfast-"+name, fmt.Sprint(value))
	}
	w.Header().Set("X-Consul-Index", fmt.Sprint(n.applied))
	record := func(revision int) map[string]any {
		record := map[string]any{"Key": "app/version", "Value": fmt.Append(nil, revision), "ModifyIndex": revision}
		c.mu.Lock()
		defer c.mu.Unlock()
		if c.holder != "" {
			record["Session"], record["LockIndex"] = c.holder, 1
		}
		return record
	}
	change := func(revision int) any { return map[string]any{"Index": revision, "Op": "put", "KV": record(revision)} }
	send := func(v any) { _ = json.NewEncoder(w).Encode(v) }
	switch {
	case strings.HasPrefix(path, "/v1/session/renew/"):
		send([]map[string]string{{"ID": strings.TrimPrefix(path, "/v1/session/renew/")}})
	case path == "/v1/session/create": // after a refusal of the lock's first request
		send(map[string]string{"ID": "s"})
	case r.Method != http.MethodGet:
		if r.Method != http.MethodDelete && strings.HasPrefix(path, "/v1/lock/") {
			c.mu.Lock()
			c.holder = q.Get("session")
			c.mu.Unlock()
		}
		send(true)
	case q.Has("count"):
		send(map[string]int{"Keys": 1})
	case q.Has("keys"):
		send([]string{"app/version"})
	case strings.HasPrefix(path, "/v1/kv/"):
		c.mu.Lock()
		if c.holder != "" {
			c.lockSaw = n.applied
		}
		c.mu.Unlock()
		send([]any{record(n.applied)})
	case q.Has("from"):
		changes, next := []any{}, number(q.Get("from"))
		for ; next <= n.applied; next++ {
			changes = append(changes, change(next))
		}
		w.Header().Set("X-Holdfast-Next", fmt.Sprint(next))
		send(changes)
	case !strings.HasPrefix(path, "/v1/changes/"): // not simulated
		fail(http.StatusNotFound, "unknown_path", false)
	default:
		event := func(id, name string, data any) {
			fmt.Fprintf(w, "id: %s\nevent: %s\ndata: ", id, name)
			send(data)
			fmt.Fprintln(w)
		}
		fmt.Fprint(w, ":\n\n")
		if after := number(r.Header.Get("Last-Event-ID")); after == 0 {
			event(fmt.Sprint(n.applied, "@app"), "put", change(n.applied))
			event(fmt.Sprint(n.applied), "sync", map[string]int{"Index": n.applied})
		} else {
			for next := after + 1; next <= n.applied; next++ {
				event(fmt.Sprint(next, ".0"), "put", change(next))
			}
		}
		_ = http.NewResponseController(w).Flush()
		select {
		case <-changed:
		case <-r.Context().Done():
		}
	}
}
