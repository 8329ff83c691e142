package foreign

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"slices"
	"sync/atomic"
	"testing"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/copying/remotecopy"
)

// An incomplete listing must be an error, because a mirror deletes the keys that a listing lacks.
func TestConsulSnapshot_RejectsIncompleteListing(t *testing.T) {
	for name, c := range map[string]struct {
		status                int
		index, filtered, body string
		want                  error
	}{
		"whole":         {200, "5", "", `[{"Key":"a"}]`, nil},
		"empty":         {404, "5", "", "", nil},
		"a proxy's 404": {404, "", "", "", command.ErrRemote},
		"cut off":       {200, "5", "", `[{"Key":"a"}`, command.ErrRemote},
		"not a list":    {200, "5", "", `{}`, command.ErrRemote},
		"filtered":      {200, "5", "true", `[{"Key":"a"}]`, command.ErrForbidden},
		"token ended":   {403, "", "", "ACL not found", command.ErrForbidden},
		"no leader":     {500, "5", "", "No cluster leader", command.ErrRemote},
	} {
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("X-Consul-Index", c.index)
			w.Header().Set("X-Consul-Results-Filtered-By-ACLs", c.filtered)
			w.WriteHeader(c.status)
			_, _ = io.WriteString(w, c.body)
		}))
		link, err := remotecopy.NewLink(command.Endpoint{System: command.SystemConsul, Addresses: []string{server.URL}}, remotecopy.Network{
			Dial: func(_ context.Context, address string) (net.Conn, error) { return net.Dial("tcp", address) }, // no dial timeout
		})
		must(t, err)
		s, err := (&consul{link: link, dir: t.TempDir()}).Snapshot(t.Context(), remotecopy.SnapshotOptions{})
		if !errors.Is(err, c.want) {
			t.Errorf("%s: %v, want %v", name, err, c.want)
		} else if err == nil {
			s.Close()
		}
		server.Close()
	}
}

func TestApplyInTransactions_RejectsOnlyTheOffendingItem(t *testing.T) {
	var written []string
	applied, err := applyInTransactions([]remotecopy.Item{{Key: "a"}, {Key: "bad"}, {Key: "b"}, {Key: "a"}, {Key: "c"}}, func(items []remotecopy.Item) error {
		keys := ""
		for _, it := range items {
			keys += it.Key
			if it.Key == "bad" {
				return rejection("no")
			}
		}
		written = append(written, keys)
		return nil
	})
	if err != nil || !slices.Equal(written, []string{"a", "b", "ac"}) || !slices.Equal(applied.Rejected, []remotecopy.Rejection{{Index: 1, Reason: "no"}}) {
		t.Error(written, applied, err)
	}
}

// consulWith serves the given keys under the prefix f/, always with the same index. set replaces
// the keys.
func consulWith(t *testing.T, keys ...string) (c *consul, set func(...string)) {
	var now atomic.Value
	now.Store(keys)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var listing []any
		for _, key := range now.Load().([]string) {
			switch q := r.URL.Query(); {
			case q.Has("separator"):
				listing = []any{"f/"}
			case q.Has("keys"):
				listing = append(listing, "f/"+key)
			default:
				listing = append(listing, consulEntry{Key: "f/" + key})
			}
		}
		w.Header().Set("X-Consul-Index", "5")
		if listing == nil {
			w.WriteHeader(http.StatusNotFound)
			return
		}
		_ = json.NewEncoder(w).Encode(listing)
	}))
	t.Cleanup(server.Close)
	link, err := remotecopy.NewLink(command.Endpoint{System: command.SystemConsul, Addresses: []string{server.URL}}, remotecopy.Network{
		Dial: func(_ context.Context, address string) (net.Conn, error) { return net.Dial("tcp", address) }, // no dial timeout
	})
	must(t, err)
	return &consul{link: link, dir: t.TempDir()}, func(keys ...string) { now.Store(keys) }
}

func TestConsulChanges_DetectsDeletesThatIndexHides(t *testing.T) {
	c, set := consulWith(t, "a", "b", "left out")
	c.names.Except = []string{"f/left"}
	s, err := c.Snapshot(t.Context(), remotecopy.SnapshotOptions{})
	must(t, err)
	s.Close()
	q := remotecopy.ChangeQuery{After: s.At}
	for range 3 {
		changes, err := c.Changes(t.Context(), q)
		must(t, err)
		q.After = changes.Reached
	}
	set()
	if _, err := c.Changes(t.Context(), q); !errors.Is(err, remotecopy.ErrNoHistory) {
		t.Errorf("after the folder above was deleted: %v", err)
	}
	set("b", "left out")
	resumed := &consul{link: c.link, names: c.names}
	for range 2 { // the mismatch is reported until the next snapshot
		if _, err := resumed.Changes(t.Context(), q); !errors.Is(err, remotecopy.ErrNoHistory) {
			t.Errorf("after a tombstone was dropped: %v", err)
		}
	}
}

func TestConsulSnapshot_RejectsKeysListedUnderOneName(t *testing.T) {
	c, _ := consulWith(t, "gr\xf6n", "gr\xfcn")
	if _, err := c.Snapshot(t.Context(), remotecopy.SnapshotOptions{}); !errors.Is(err, command.ErrInvalidJob) {
		t.Error(err)
	}
}
