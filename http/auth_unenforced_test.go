package http

import (
	"context"
	"errors"
	"io"
	"strings"
	"testing"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/copying/remotecopy"
	"github.com/holdfast-db/holdfast/internal/acl"
	"github.com/holdfast-db/holdfast/internal/nodestatus"
)

// newUnenforced returns a server whose ACLs are off until enforce is called.
func newUnenforced(t *testing.T, n *fakeNode) (s *Server, enforce func()) {
	s = newTestServer(t, n, func(c *Config) { c.ACL = &ACL{Default: acl.Deny, Optional: true} })
	return s, func() { s.cfg.ACL = &ACL{Default: acl.Deny} }
}

// atEOF is an empty reader that calls itself when it is read.
type atEOF func()

func (f atEOF) Read([]byte) (int, error) {
	f()
	return 0, io.EOF
}

func TestUpload_FailsIfACLsAreTurnedOnMeanwhile(t *testing.T) {
	for route, body := range map[string]string{
		"PUT /v1/snapshot":  "file",
		"PUT /v1/kv/a":      "value",
		"POST /v1/transfer": string(remotecopy.Encode(&remotecopy.Request{}, nil)),
	} {
		t.Run(route, func(t *testing.T) {
			n := newFakeNode()
			n.restore = func(r io.Reader) (uint64, error) {
				_, err := io.ReadAll(r)
				return 1, err
			}
			s, enforce := newUnenforced(t, n)
			method, path, _ := strings.Cut(route, " ")
			if w := ask(t, s, method, path, io.MultiReader(strings.NewReader(body), atEOF(enforce))); w.Code != 503 {
				t.Errorf("got %d %q", w.Code, w.Body)
			}
		})
	}
}

func TestTransfer_FailsIfACLsAreTurnedOnWhileItWaits(t *testing.T) {
	n := newFakeNode()
	s, enforce := newUnenforced(t, n)
	n.read = func(context.Context, command.ReadOptions) error {
		enforce()
		return nil
	}
	w := ask(t, s, "POST", "/v1/transfer", string(remotecopy.Encode(&remotecopy.Request{}, nil)))
	if w.Code != 503 {
		t.Errorf("got %d %q", w.Code, w.Body)
	}
}

func TestUntilEnforced_RejectsCallsOnceACLsAreOn(t *testing.T) {
	n := newFakeNode()
	n.apply(&command.Put{Key: "a"})
	n.waiters = map[string][]nodestatus.Waiter{"a": {{}}}
	n.restore = func(io.Reader) (uint64, error) { return 1, nil }
	s, enforce := newUnenforced(t, n)
	enforce()
	u, errs := &requestStore{x: &Exchange{s: s}, next: n, checks: untilEnforced}, map[string]error{}
	_, errs["Restore"] = u.Restore(t.Context(), nil)
	_, errs["RenewSession"] = u.RenewSession(t.Context(), "id")
	for method, err := range errs {
		if !errors.Is(err, command.ErrNotReady) {
			t.Errorf("%s: %v", method, err)
		}
	}
	if got := u.Waiters(t.Context()); len(got.ByKey) > 0 {
		t.Errorf("Waiters: %v", got)
	}
}
