package foreign

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/move"
)

// fakeConsul serves keys under app/ at a constant index, and records deletes without applying them.
type fakeConsul struct {
	mu sync.Mutex
	// listings are the keys of successive listings, such as "a b". The last one is repeated.
	listings []string
	listed   int
	deleted  []string
}

func (f *fakeConsul) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	q := r.URL.Query()
	if wait, err := time.ParseDuration(q.Get("wait")); err == nil {
		if move.Sleep(r.Context(), wait) != nil {
			return
		}
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	w.Header().Set("X-Consul-Index", "5")
	if r.URL.Path == "/v1/txn" {
		var ops []struct{ KV struct{ Verb, Key string } }
		_ = json.NewDecoder(r.Body).Decode(&ops)
		for _, op := range ops {
			if strings.HasPrefix(op.KV.Verb, "delete") {
				f.deleted = append(f.deleted, op.KV.Key)
			}
		}
		return
	}
	var listing []any
	if q.Has("keys") || q.Has("recurse") {
		for key := range strings.FieldsSeq(f.listings[min(f.listed, len(f.listings)-1)]) {
			if q.Has("keys") {
				listing = append(listing, "app/"+key)
			} else {
				listing = append(listing, consulEntry{Key: "app/" + key})
			}
		}
		f.listed++
	}
	if listing == nil {
		w.WriteHeader(http.StatusNotFound)
		return
	}
	_ = json.NewEncoder(w).Encode(listing)
}

func TestRepair_DeletesOnlyWhatTwoListingsLack(t *testing.T) {
	for name, c := range map[string]struct {
		listings, deleted []string
		want              error
	}{
		"deleted":                 {[]string{"a"}, []string{"app/b"}, nil},
		"first listing is short":  {[]string{"a", "a b"}, nil, nil},
		"first listing is empty":  {[]string{"", "a"}, nil, nil},
		"both listings are empty": {[]string{""}, nil, command.ErrInvalidJob},
	} {
		target := &fakeConsul{listings: []string{"a b"}}
		task := move.Task{
			Spec: command.JobSpec{Mode: command.ModeRepair}, Tally: &move.Tally{},
			From: openStore(t, command.SystemConsul, "", &fakeConsul{listings: c.listings}),
			To:   []move.Store{openStore(t, command.SystemConsul, "", target)},
		}
		if err := task.Send(t.Context()); !errors.Is(err, c.want) || !slices.Equal(target.deleted, c.deleted) {
			t.Errorf("%s: deleted %v with error %v, want %v and %v", name, target.deleted, err, c.deleted, c.want)
		}
	}
}

func TestConsulInfo_RejectsHoldfastTokenThatReadsPartOfThePrefix(t *testing.T) {
	for code, want := range map[string]error{command.ErrForbidden.Code: command.ErrForbidden, "unknown_path": nil} {
		store := openStore(t, command.SystemConsul, "", http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			w.Header().Set("X-Holdfast-Node", "n1")
			w.Header().Set("X-Consul-Index", "5")
			w.WriteHeader(http.StatusNotFound)
			if r.URL.Path == move.Path {
				_, _ = io.WriteString(w, `{"Error":"`+code+`"}`)
			}
		}))
		if _, err := store.Info(t.Context()); !errors.Is(err, want) {
			t.Errorf("%s: got %v, want %v", code, err, want)
		}
	}
}

func TestMirror_ListsQuietConsulRarely(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		source := &fakeConsul{listings: []string{"a"}}
		from := openStore(t, command.SystemConsul, "", source)
		etcd := &fakeEtcd{}
		etcd.write("app/a=1")
		to := move.AsTarget(writable{openStore(t, command.SystemEtcd, "", etcd)}, "m")
		m := &move.Mirror{ID: "m", From: from, To: to, Tally: &move.Tally{}, Retry: once}
		done := make(chan error, 1)
		go func() { done <- m.Run(t.Context()) }()
		t.Cleanup(func() { <-done })
		time.Sleep(5 * time.Minute)
		source.mu.Lock()
		defer source.mu.Unlock()
		if lag, _ := m.Status(); source.listed > 40 || lag.Seconds > 15 {
			t.Errorf("%d listings in five minutes, and a lag of %+v", source.listed, lag)
		}
	})
}

// writable is a store that accepts all writes and discards them.
type writable struct{ move.Store }

func (writable) Apply(context.Context, move.Batch) (move.Applied, error) { return move.Applied{}, nil }

func once(_ context.Context, do func() error) error { return do() }
