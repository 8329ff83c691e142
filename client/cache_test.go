package client

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"iter"
	"maps"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-db/holdfast/command"
)

// cachedCluster serves the requests of a cache from the nodes a and b, in a synctest bubble.
type cachedCluster struct {
	t *testing.T

	mu sync.Mutex
	id string
	// revisions holds the changes of each revision, as words of the form key=value, or key for a delete.
	revisions []string
	oldest    int
	filtered  bool
	anonymous bool // whether ACLs deny a client without a token
	nodes     map[string]*cachedNode
	listings  int
	changed   chan struct{}
}

type cachedNode struct {
	down, restarted bool
	cutAt           time.Time // zero while the node is connected to the leader
	applied         int       // the node's revision, if it is cut off
	history         int
}

func newCachedCluster(t *testing.T, revisions ...string) *cachedCluster {
	return &cachedCluster{t: t, id: "one", revisions: revisions, nodes: map[string]*cachedNode{"a": {}, "b": {}}, changed: make(chan struct{})}
}

func (l *cachedCluster) open(ctx context.Context, o CacheOptions, addresses ...string) (*Cache, error) {
	c, err := New(Config{Addresses: addresses, HTTP: &http.Client{Transport: stream(l.respond)}})
	if err != nil {
		l.t.Fatal(err)
	}
	cache, err := c.Cache(ctx, "", o)
	if err == nil {
		l.t.Cleanup(cache.Close)
	}
	return cache, err
}

func (l *cachedCluster) cache(addresses ...string) *Cache {
	cache, err := l.open(l.t.Context(), CacheOptions{}, addresses...)
	if err != nil {
		l.t.Fatal(err)
	}
	return cache
}

// update changes the cluster, and then lets virtual time pass.
func (l *cachedCluster) update(then time.Duration, change func()) {
	l.mu.Lock()
	change()
	close(l.changed)
	l.changed = make(chan struct{})
	l.mu.Unlock()
	time.Sleep(then)
}

func (l *cachedCluster) write(revisions ...string) {
	l.update(0, func() { l.revisions = append(l.revisions, revisions...) })
}

func (l *cachedCluster) respond(r *http.Request) (*http.Response, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	n, q, w := l.nodes[r.URL.Host], r.URL.Query(), httptest.NewRecorder()
	from := int(number(q.Get("from")))
	if wait, _ := time.ParseDuration(q.Get("wait")); wait > 0 && !n.down && (from > len(l.revisions) || !n.cutAt.IsZero()) {
		changed := l.changed
		l.mu.Unlock()
		select {
		case <-changed:
		case <-time.After(wait):
		case <-r.Context().Done():
		}
		l.mu.Lock()
	}
	if n.down {
		return nil, errors.New("connection refused")
	}
	applied, staleness := len(l.revisions), "200"
	if !n.cutAt.IsZero() {
		applied, staleness = n.applied, fmt.Sprint(time.Since(n.cutAt).Milliseconds())
	}
	if n.restarted {
		staleness = stalenessUnknown
	}
	for name, value := range map[string]any{"Node": r.URL.Host, "Cluster": l.id, "Applied": applied, "Staleness": staleness, "History": n.history} {
		w.Header().Set("X-Holdfast-"+name, fmt.Sprint(value))
	}
	w.Header().Set("X-Consul-Results-Filtered-By-ACLs", fmt.Sprint(l.filtered))
	if l.anonymous {
		w.Header().Set("X-Holdfast-Rules", "1")
	}
	fail := func(status int, code string) {
		w.WriteHeader(status)
		fmt.Fprintf(w, `{"Error":%q,"Message":"failed"}`, code)
	}
	switch {
	case q.Has("consistent") && !n.cutAt.IsZero():
		fail(http.StatusServiceUnavailable, command.ErrNoLeader.Code)
	case q.Has("keys"), r.URL.Path == "/readyz", r.URL.Path == "/healthz":
		fmt.Fprint(w, "[]")
	case q.Has("recurse"):
		l.listings++
		state := map[string]cachedChange{}
		for _, ch := range l.changes(1, applied) {
			state[ch.KV.Key] = ch
			if ch.Op == OpDelete {
				delete(state, ch.KV.Key)
			}
		}
		records := []any{}
		for _, key := range slices.Sorted(maps.Keys(state)) {
			records = append(records, state[key].KV)
		}
		_ = json.NewEncoder(w).Encode(records)
	case from < l.oldest, n.cutAt.IsZero() && from-1 > applied:
		fail(http.StatusGone, command.ErrCompacted.Code)
	default:
		to := max(min(from, applied), from-1) // One revision fills a response.
		w.Header().Set("X-Holdfast-Next", fmt.Sprint(to+1))
		_ = json.NewEncoder(w).Encode(l.changes(from, to))
	}
	return w.Result(), nil
}

type cachedChange struct {
	Index int
	Op    Op
	KV    struct {
		Key         string
		Value       []byte
		ModifyIndex int
	}
}

func (l *cachedCluster) changes(from, to int) []cachedChange {
	all := []cachedChange{}
	for ; from <= to; from++ {
		for word := range strings.FieldsSeq(l.revisions[from-1]) {
			ch := cachedChange{Index: from, Op: OpPut}
			key, value, put := strings.Cut(word, "=")
			ch.KV.Key, ch.KV.Value, ch.KV.ModifyIndex = key, []byte(value), from
			if !put {
				ch.Op = OpDelete
			}
			all = append(all, ch)
		}
	}
	return all
}

func describeRecords(revision uint64, records iter.Seq[command.Record]) string {
	text := fmt.Sprint(revision, ":")
	for r := range records {
		text += fmt.Sprintf(" %s=%s", r.Key, r.Value)
	}
	return text
}

func wantView(t *testing.T, v *CacheView, want string) {
	t.Helper()
	if got := describeRecords(v.Revision(), v.List("")); got != want {
		t.Errorf("the view is %q, want %q", got, want)
	}
}

func wantAge(t *testing.T, c *Cache, least, most time.Duration) {
	t.Helper()
	if age, known := c.Age(); !known || age < least || age > most {
		t.Errorf("the age is %v (known: %v), want %v to %v", age, known, least, most)
	}
}

func TestCache_FollowsWholeRevisionsAndKeepsOldViews(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newCachedCluster(t, "a/x=1 a/y=1 b=1")
		cache := l.cache("a")
		first := cache.View()
		time.AfterFunc(time.Second, func() { l.write("a/x=2 a/y=2 b") })
		next, err := cache.Wait(t.Context(), first)
		if err != nil {
			t.Fatal(err)
		}
		wantView(t, next, "2: a/x=2 a/y=2")
		wantView(t, first, "1: a/x=1 a/y=1 b=1")
		if r, ok := first.Get("b"); !ok || string(r.Value) != "1" || len(slices.Collect(first.List("a/"))) != 2 || first.Len() != 3 {
			t.Errorf("Get, List or Len is wrong: %v, %v", r, ok)
		}

		go l.write("") // changes another prefix
		if v, err := cache.WaitRevision(t.Context(), 3); err != nil || v.Revision() != 3 {
			t.Errorf("WaitRevision returned %v, %v", v, err)
		}
		time.AfterFunc(time.Minute, cache.Close)
		if _, err := cache.Wait(t.Context(), next); !errors.Is(err, ErrCacheClosed) {
			t.Errorf("Wait without a change returned %v", err)
		}
	})
}

func TestCache_AgeIncludesTheStalenessOfItsNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newCachedCluster(t, "x=1")
		alone, both := l.cache("a"), l.cache("a", "b")
		for range 20 {
			l.update(2700*time.Millisecond, func() {})
			wantAge(t, alone, 200*time.Millisecond, 2200*time.Millisecond)
		}
		l.update(time.Minute, func() {
			*l.nodes["a"] = cachedNode{cutAt: time.Now(), applied: 1}
			l.revisions = append(l.revisions, "x=2")
		})
		wantView(t, alone.View(), "1: x=1")
		wantAge(t, alone, time.Minute, time.Minute+3*time.Second)
		wantView(t, both.View(), "2: x=2")
		wantAge(t, both, 0, 3*time.Second)

		l.update(time.Minute, func() { l.nodes["a"].restarted = true })
		wantAge(t, alone, 2*time.Minute, 2*time.Minute+3*time.Second)
		late := l.cache("a")
		if age, known := late.Age(); known || age < time.Hour {
			t.Errorf("the age at a restarted node is %v (known: %v)", age, known)
		}
		l.update(time.Second, func() { *l.nodes["a"] = cachedNode{} })
		wantAge(t, late, 0, 3*time.Second)
	})
}

func TestCache_IsNotFreshUntilItHasCaughtUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newCachedCluster(t, "x=1", "x=2")
		c, _ := New(Config{Addresses: []string{"a"}, HTTP: &http.Client{Transport: stream(l.respond)}})
		s := &prefixReplica{replicaSource: replicaSource{c: c}}
		for _, fresh := range []bool{false, true} {
			b, err := s.nextChanges(t.Context(), 0)
			s.apply(b)
			if err != nil || s.freshAsOf.IsZero() == fresh {
				t.Errorf("at revision %d, the state is fresh as of %v: %v", s.revision, s.freshAsOf, err)
			}
		}
	})
}

func TestCache_FailsOverAndNeverGoesBackToALaggingNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newCachedCluster(t, "x=1")
		cache := l.cache("a", "b")
		a, b := l.nodes["a"], l.nodes["b"]
		l.update(time.Second, func() { a.down = true })
		l.write("x=2")
		time.Sleep(time.Second)
		wantView(t, cache.View(), "2: x=2")
		if l.listings != 1 {
			t.Errorf("a failover took %d listings", l.listings-1)
		}

		before := cache.View()
		l.update(time.Minute, func() { b.down = true })
		wantAge(t, cache, time.Minute, 2*time.Minute)
		if _, ok := errors.AsType[*UnreachableError](cache.Err()); !ok {
			t.Errorf("during the outage, Err returned %v", cache.Err())
		}
		l.update(time.Minute, func() { *a = cachedNode{cutAt: time.Now().Add(-time.Hour), applied: 1} })
		wantView(t, cache.View(), "2: x=2")
		l.update(5*time.Second, func() { *a = cachedNode{} })
		wantAge(t, cache, 0, 3*time.Second)
		select {
		case <-before.Changed():
			t.Error("a reload of the same keys counts as a change")
		default:
		}
		if err := cache.Err(); err != nil {
			t.Errorf("after the outage, Err returned %v", err)
		}
	})
}

func TestCacheAndFollow_ReloadWhenTheyCannotContinue(t *testing.T) {
	for name, c := range map[string]struct {
		change func(*cachedCluster)
		want   string
	}{
		"compacted":             {func(l *cachedCluster) { l.revisions, l.oldest = append(l.revisions, "x", "z=4"), 4 }, "4: y=2 z=4"},
		"rolled back":           {func(l *cachedCluster) { l.revisions = l.revisions[:1] }, "1: x=1"},
		"another cluster":       {func(l *cachedCluster) { l.id, l.revisions = "two", []string{"x=3", "y=2"} }, "2: x=3 y=2"},
		"an edge's new history": {func(l *cachedCluster) { l.nodes["a"].history, l.revisions = 1, []string{"z=1", "", ""} }, "3: z=1"},
		"rolled back during an outage": {func(l *cachedCluster) {
			l.nodes["a"].down, l.revisions = true, []string{"x=1", "z=2", "z=3"}
			time.AfterFunc(time.Second, func() { l.update(0, func() { l.nodes["a"].down = false }) })
		}, "3: x=1 z=3"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				l := newCachedCluster(t, "x=1", "y=2")
				cache := l.cache("a")
				before := cache.View()
				var followed atomic.Value
				go cache.View().c.Follow(t.Context(), "", func(l *Listing) error {
					followed.Store(describeRecords(l.Meta.Applied, slices.Values(l.Records)))
					return nil
				})
				synctest.Wait()
				l.update(20*time.Second, func() { c.change(l) })
				<-before.Changed()
				wantView(t, cache.View(), c.want)
				if got := followed.Load(); got != c.want {
					t.Errorf("Follow has %q, want %q", got, c.want)
				}
			})
		})
	}
}

func TestCache_KeepsItsKeysWhileAReplacementClusterHasNone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newCachedCluster(t, "x=1", "y=2")
		cache := l.cache("a")
		l.update(time.Minute, func() { l.id, l.revisions = "two", []string{""} })
		wantView(t, cache.View(), "2: x=1 y=2")
		if err := cache.Err(); !errors.Is(err, errCameBackEmpty) {
			t.Errorf("the cache reports %v, want %v", err, errCameBackEmpty)
		}
		l.update(time.Minute, func() { l.revisions = append(l.revisions, "x=3") })
		wantView(t, cache.View(), "2: x=3")
		if err := cache.Err(); err != nil {
			t.Errorf("the cache still reports %v", err)
		}
	})
}

func TestCache_DoesNotTakeMissingPermissionsForMissingKeys(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newCachedCluster(t, "x=1")
		cache := l.cache("a")
		l.update(time.Minute, func() { l.filtered, l.revisions = true, []string{""} })
		wantView(t, cache.View(), "1: x=1")
		wantAge(t, cache, time.Minute, 2*time.Minute)
		if !errors.Is(cache.Err(), command.ErrForbidden) {
			t.Errorf("Err returned %v", cache.Err())
		}
		for _, anonymous := range []bool{false, true} {
			l.update(0, func() { l.filtered, l.anonymous = !anonymous, anonymous })
			if _, err := l.open(t.Context(), CacheOptions{}, "a"); !errors.Is(err, command.ErrForbidden) {
				t.Errorf("anonymous %v: %v", anonymous, err)
			}
			if _, err := l.open(t.Context(), CacheOptions{Partial: true}, "a"); err != nil {
				t.Errorf("anonymous %v, with Partial: %v", anonymous, err)
			}
		}
	})
}

func TestCache_RetriesTheFirstLoadUntilTheContextIsDone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newCachedCluster(t, "x=1")
		l.nodes["a"].down = true
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		_, err := l.open(ctx, CacheOptions{}, "a")
		if _, ok := errors.AsType[*UnreachableError](err); !ok || !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("got %v", err)
		}
		time.AfterFunc(time.Second, func() { l.update(0, func() { l.nodes["a"].down = false }) })
		var reported []error
		_, err = l.open(t.Context(), CacheOptions{OnError: func(err error) { reported = append(reported, err) }}, "a")
		if err != nil || len(reported) < 2 || reported[0] == nil || reported[len(reported)-1] != nil {
			t.Errorf("got %v after %v", err, reported)
		}
	})
}
