package foreign

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/copying/remotecopy"
	"github.com/holdfast-db/holdfast/internal/util/retry"
)

// fakeConsul serves keys under app/ at a constant index, and records deletes without applying them.
type fakeConsul struct {
	mu sync.Mutex
	// listings are the keys of successive listings, such as "a b". The last one is repeated.
	listings []string
	listed   int
	deleted  []string
	index    int // 5 unless set
	// direct, unless 0, is the status of a read of the key app/a.
	direct int
}

func (f *fakeConsul) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	q := r.URL.Query()
	if wait, err := time.ParseDuration(q.Get("wait")); err == nil {
		if !retry.Sleep(r.Context(), wait) {
			return
		}
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	w.Header().Set("X-Consul-Index", strconv.Itoa(cmp.Or(f.index, 5)))
	if r.URL.Path == "/v1/kv/app/a" && f.direct != 0 {
		w.WriteHeader(f.direct)
		_, _ = io.WriteString(w, `[{"Key":"app/a"}]`)
		return
	}
	if r.URL.Path == "/v1/txn" {
		var ops []struct{ KV struct{ Verb, Key string } }
		_ = json.NewDecoder(r.Body).Decode(&ops)
		for _, op := range ops {
			if strings.HasPrefix(op.KV.Verb, "delete") {
				f.deleted = append(f.deleted, op.KV.Key)
			}
		}
		_, _ = io.WriteString(w, `{"Results":[],"Errors":null}`)
		return
	}
	if r.URL.Path == "/v1/session/list" {
		_, _ = io.WriteString(w, `[{"ID":"s","Behavior":"delete"}]`)
		return
	}
	var listing []any
	if q.Has("keys") || q.Has("recurse") {
		for key := range strings.FieldsSeq(f.listings[min(f.listed, len(f.listings)-1)]) {
			if q.Has("keys") {
				listing = append(listing, "app/"+key)
			} else {
				listing = append(listing, consulEntry{Key: "app/" + key, Session: map[string]string{"held": "s"}[key]})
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

func TestRepair_DeletesOnlyKeysMissingFromTwoListings(t *testing.T) {
	for name, c := range map[string]struct {
		listings, deleted []string
		direct            int
		want              error
	}{
		"deleted":                     {[]string{"a"}, []string{"app/b"}, 0, nil},
		"first listing is short":      {[]string{"a", "a b"}, nil, 0, nil},
		"first listing is empty":      {[]string{"", "a"}, nil, 0, nil},
		"all keys are deleted":        {[]string{""}, []string{"app/a", "app/b"}, 0, nil},
		"keys are hidden from token":  {[]string{""}, nil, http.StatusForbidden, command.ErrForbidden},
		"a direct read finds the key": {[]string{""}, nil, http.StatusOK, nil},
	} {
		for _, kind := range []command.JobKind{command.JobSend, command.JobCompare} {
			target := &fakeConsul{listings: []string{"a b"}}
			var previewed []string
			task := remotecopy.Task{
				Spec: command.JobSpec{Kind: kind, Mode: command.ModeRepair, AllowEmpty: true},
				From: elsewhere{openStore(t, command.SystemConsul, "", &fakeConsul{listings: c.listings, direct: c.direct})},
				To:   []remotecopy.Store{openStore(t, command.SystemConsul, "", target)},
				Counter: &remotecopy.Counter{Each: func(r command.KeyResult) {
					if strings.HasPrefix(r.Detail, "would be deleted") {
						previewed = append(previewed, "app/"+r.Key)
					}
				}},
			}
			var err error
			if kind == command.JobSend {
				err = task.Send(t.Context())
			} else {
				err = task.Compare(t.Context(), remotecopy.SnapshotOptions{})
			}
			if deleted := append(previewed, target.deleted...); !errors.Is(err, c.want) || !slices.Equal(deleted, c.deleted) {
				t.Errorf("%s, %s: deleted %v with error %v, want %v and %v", name, kind, deleted, err, c.deleted, c.want)
			}
		}
	}
}

// elsewhere gives a fake store a distinct cluster name, because all fakes have the same address.
type elsewhere struct{ remotecopy.Store }

func (e elsewhere) Info(ctx context.Context) (remotecopy.Info, error) {
	info, err := e.Store.Info(ctx)
	info.Cluster = "elsewhere"
	return info, err
}

func TestConsulInfo_RejectsHoldfastTokenThatReadsPartOfThePrefix(t *testing.T) {
	for code, want := range map[string]error{command.ErrForbidden.Code: command.ErrForbidden, "unknown_path": nil} {
		store := openStore(t, command.SystemConsul, "", http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			w.Header().Set("X-Holdfast-Node", "n1")
			w.Header().Set("X-Consul-Index", "5")
			w.WriteHeader(http.StatusNotFound)
			if r.URL.Path == remotecopy.Path {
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
		to := remotecopy.AsTarget(writable{openStore(t, command.SystemEtcd, "", etcd)}, "m")
		m := &remotecopy.Mirror{ID: "m", From: from, To: to, Counter: &remotecopy.Counter{}, Retry: once}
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
type writable struct{ remotecopy.Store }

func (writable) Apply(context.Context, remotecopy.Batch) (remotecopy.Applied, error) {
	return remotecopy.Applied{}, nil
}

func once(_ context.Context, do func() error) error { return do() }

func TestMirror_StopsIfConsulIsSuddenlyEmpty(t *testing.T) {
	const many = "0 1 2 3 4 5 6 7 8 9"
	for name, c := range map[string]struct {
		before         string
		after          []string
		index          int
		stops, deletes bool
	}{
		"without a write":      {"a b", []string{""}, 5, true, false},
		"many keys":            {many, []string{""}, 6, true, false},
		"the last keys":        {"a b", []string{""}, 6, false, false},
		"keys return":          {"a b", []string{"", "", "", "", "", "", "a"}, 6, false, true},
		"a key with a session": {"held", []string{""}, 6, false, true},
		"a passing empty list": {"a b", []string{"", "", "a b"}, 5, false, false},
	} {
		synctest.Test(t, func(t *testing.T) {
			source, target := &fakeConsul{listings: []string{c.before}}, &fakeConsul{listings: []string{c.before}}
			m := &remotecopy.Mirror{
				ID: "m", From: elsewhere{openStore(t, command.SystemConsul, "", source)},
				To: remotecopy.AsTarget(openStore(t, command.SystemConsul, "", target), "m"), Counter: &remotecopy.Counter{},
				Retry: func(ctx context.Context, do func() error) error {
					for {
						if err := do(); err == nil || remotecopy.IsPermanent(err) || !retry.Sleep(ctx, time.Second) {
							return err
						}
					}
				},
			}
			time.AfterFunc(25*time.Second, func() {
				source.mu.Lock()
				defer source.mu.Unlock()
				source.listings, source.listed, source.index = c.after, 0, c.index
			})
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			err := m.Run(ctx)
			synctest.Wait()
			if errors.Is(err, command.ErrInvalidJob) != c.stops || (len(target.deleted) > 0) != c.deletes {
				t.Errorf("%s: the mirror deleted %v and ended with %v", name, target.deleted, err)
			}
		})
	}
}
