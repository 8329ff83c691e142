package client

import (
	"context"
	"errors"
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/command"
)

// calls returns a function for each kind of client request, by name. It omits Discover, which
// retries forever.
func calls(c *Client) map[string]func(context.Context) error {
	file := strings.NewReader("archive")
	pairs := func(yield func(Pair, error) bool) { yield(Pair{Key: "k"}, nil) }
	return map[string]func(context.Context) error{
		"Get":        func(ctx context.Context) error { _, _, err := c.Get(ctx, "k"); return err },
		"List":       func(ctx context.Context) error { _, _, err := c.List(ctx, "k"); return err },
		"Keys":       func(ctx context.Context) error { _, _, err := c.Keys(ctx, "k", ""); return err },
		"Count":      func(ctx context.Context) error { _, _, err := c.Count(ctx, "k"); return err },
		"Put":        func(ctx context.Context) error { _, _, err := c.Put(ctx, "k", nil); return err },
		"Put once":   func(ctx context.Context) error { _, _, err := c.Put(ctx, "k", nil, Once()); return err },
		"Delete":     func(ctx context.Context) error { _, _, err := c.Delete(ctx, "k"); return err },
		"DeleteTree": func(ctx context.Context) error { _, err := c.DeleteTree(ctx, "k"); return err },
		"Txn":        func(ctx context.Context) error { _, _, err := c.Txn(ctx, []TxnOp{{Verb: 1, Key: "k"}}); return err },
		"History":    func(ctx context.Context) error { _, _, err := c.History(ctx, "k", Span{}); return err },
		"Changes":    func(ctx context.Context) error { _, _, err := c.Changes(ctx, "k", Span{From: 1}, nil); return err },
		"Watch":      func(ctx context.Context) error { return c.Watch(ctx, "k", Start{}, func(Event) error { return nil }) },
		"Import":     func(ctx context.Context) error { _, err := c.Import(ctx, pairs, ImportOptions{}); return err },
		"Export": func(ctx context.Context) error {
			_, err := c.Export(ctx, "", func(Pair) error { return nil })
			return err
		},
		"CreateSession":  func(ctx context.Context) error { _, _, err := c.CreateSession(ctx, Session{}); return err },
		"DestroySession": func(ctx context.Context) error { _, err := c.DestroySession(ctx, "s"); return err },
		"RenewSession":   func(ctx context.Context) error { _, _, err := c.RenewSession(ctx, "s"); return err },
		"Session":        func(ctx context.Context) error { _, _, err := c.Session(ctx, "s"); return err },
		"Sessions":       func(ctx context.Context) error { _, _, err := c.Sessions(ctx); return err },
		"Lock":           func(ctx context.Context) error { _, err := c.Lock(ctx, "k", LockOptions{}); return err },
		"Campaign":       func(ctx context.Context) error { return c.Campaign(ctx, "k", "n", LockOptions{}, nil) },
		"Snapshot":       func(ctx context.Context) error { _, _, err := c.Snapshot(ctx); return err },
		"Restore":        func(ctx context.Context) error { _, err := c.Restore(ctx, file); return err },
		"Self":           func(ctx context.Context) error { _, _, err := c.Self(ctx); return err },
		"Sites":          func(ctx context.Context) error { _, _, err := c.Sites(ctx); return err },
		"Leader":         func(ctx context.Context) error { _, _, err := c.Leader(ctx); return err },
		"Peers":          func(ctx context.Context) error { _, _, err := c.Peers(ctx); return err },
		"ReplicaStatus":  func(ctx context.Context) error { _, _, err := c.ReplicaStatus(ctx); return err },
		"PauseReplica":   func(ctx context.Context) error { _, _, err := c.PauseReplica(ctx); return err },
		"ResumeReplica":  func(ctx context.Context) error { _, _, err := c.ResumeReplica(ctx); return err },
		"Replicas":       func(ctx context.Context) error { _, _, err := c.Replicas(ctx); return err },
		"Ready":          c.Ready,
		"RaftConfig":     func(ctx context.Context) error { _, _, err := c.RaftConfiguration(ctx); return err },
		"TransferLeader": func(ctx context.Context) error { _, err := c.TransferLeader(ctx, ""); return err },
		"PromoteSite":    func(ctx context.Context) error { _, _, err := c.PromoteSite(ctx, "s", "", false); return err },
		"RemovePeer":     func(ctx context.Context) error { _, err := c.RemovePeer(ctx, "n"); return err },
		"Autopilot":      func(ctx context.Context) error { _, _, err := c.Autopilot(ctx); return err },
		"SetAutopilot":   func(ctx context.Context) error { _, _, err := c.SetAutopilot(ctx, Autopilot{}); return err },
		"NodesNeedTLS":   func(ctx context.Context) error { _, _, err := c.NodesNeedTLS(ctx); return err },
		"RequireTLS":     func(ctx context.Context) error { _, err := c.RequireTLS(ctx, true); return err },
		"Health":         func(ctx context.Context) error { _, _, err := c.Health(ctx); return err },
		"AutopilotState": func(ctx context.Context) error { _, _, err := c.AutopilotState(ctx); return err },
	}
}

// No call may mistake another web server's response for a result from the cluster.
func TestForeignServer_IsDetectedByEveryCall(t *testing.T) {
	answers := map[string]http.HandlerFunc{
		"a page": func(w http.ResponseWriter, r *http.Request) {
			_, _ = io.Copy(io.Discard, r.Body)
			_, _ = io.WriteString(w, "<!doctype html><html><body>Welcome to the intranet</body></html>\n")
		},
		"a word": respondWith("OK\n"),
		"other JSON": func(w http.ResponseWriter, r *http.Request) {
			w.Header().Set("Content-Type", "application/json")
			respondWith(`{"ok":1}`)(w, r)
		},
		"not found":    http.NotFound,
		"a login":      func(w http.ResponseWriter, r *http.Request) { http.Redirect(w, r, "/login", http.StatusFound) },
		"a JSON error": reject(404, "Not Found", "No message available"),
	}
	for what, handler := range answers {
		c := connect(t, serve(t, handler))
		for name, call := range calls(c) {
			if name == "Snapshot" && (what == "a word" || what == "other JSON") {
				continue // The consumer of a snapshot file verifies it.
			}
			ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
			err := call(ctx)
			cancel()
			var unreachable *UnreachableError
			var apiErr *Error
			if !errors.As(err, &unreachable) || !errors.As(err, &apiErr) || apiErr.Status == 0 || !strings.Contains(err.Error(), "no Holdfast node responded") {
				t.Errorf("%s for an answer to %s: %v", what, name, err)
			}
		}
	}
}

// A request to another web server has no effect, so even a write fails over.
func TestForeignServer_CausesFailover(t *testing.T) {
	page := func(w http.ResponseWriter, _ *http.Request) { _, _ = io.WriteString(w, "<html></html>") }
	c := connect(t, serve(t, page), serve(t, http.NotFound), serve(t, respondWith("true")))
	if ok, _, err := c.Put(t.Context(), "k", []byte("v")); !ok || err != nil {
		t.Errorf("%v, %v", ok, err)
	}
}

// A node that sent a partial response may have applied the write, so the write must not fail over.
func TestPut_MalformedNodeResponseIsOutcomeUnknown(t *testing.T) {
	torn := func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("X-Consul-Index", "7")
		_, _ = io.WriteString(w, "tr")
	}
	c := connect(t, serve(t, torn), serve(t, respondWith("false")))
	if ok, _, err := c.Put(t.Context(), "k", nil, CAS(0)); ok || !errors.Is(err, command.ErrOutcomeUnknown) {
		t.Errorf("%v, %v", ok, err)
	}
}
