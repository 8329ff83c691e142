package foreign

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/copying/remotecopy"
	"github.com/holdfast-db/holdfast/internal/util/retry"
)

// restore replaces the history, as a restore from a backup does. With restart, it also drops all connections.
func (f *fakeEtcd) restore(changes string, restart bool) {
	var older fakeEtcd
	older.write(changes)
	f.mu.Lock()
	defer f.mu.Unlock()
	f.history = older.history
	if restart {
		for conn := range f.conns {
			_ = conn.Close()
		}
	}
}

// contents returns the current keys, such as "app/a=1 app/b=2".
func (f *fakeEtcd) contents() string {
	f.mu.Lock()
	defer f.mu.Unlock()
	live := map[string]string{}
	for _, c := range f.history {
		live[c.key] = c.key + "=" + c.value
		if c.value == "" || !strings.HasPrefix(c.key, "app/") {
			delete(live, c.key)
		}
	}
	return strings.Join(slices.Sorted(maps.Values(live)), " ")
}

// advance lets a minute of virtual time pass.
func advance() {
	<-time.After(time.Minute)
	synctest.Wait()
}

func untilFinal(ctx context.Context, do func() error) error {
	for {
		if err := do(); err == nil || remotecopy.IsPermanent(err) || !retry.Sleep(ctx, time.Second) {
			return err
		}
	}
}

// etcdMirror mirrors app/ between two fakes. The target's cursor survives from one run to the next.
type etcdMirror struct {
	t              *testing.T
	source, target *fakeEtcd
	to             remotecopy.Target
	mirror         *remotecopy.Mirror
	stop           func() error
}

func newEtcdMirror(t *testing.T, changes string) *etcdMirror {
	m := &etcdMirror{t: t, source: &fakeEtcd{version: "3.6.16"}, target: &fakeEtcd{cluster: 8}}
	m.source.write(changes)
	m.target.write("other=1")
	m.to = remotecopy.AsTarget(openStore(t, command.SystemEtcd, "", m.target), "m")
	m.start()
	return m
}

func (m *etcdMirror) start() {
	ctx, cancel := context.WithCancel(m.t.Context())
	from, done := openStore(m.t, command.SystemEtcd, "", m.source), make(chan error, 1)
	mirror := &remotecopy.Mirror{ID: "m", From: from, To: m.to, Counter: &remotecopy.Counter{}, Retry: untilFinal}
	go func() { done <- mirror.Run(ctx) }()
	m.mirror, m.stop = mirror, func() error { cancel(); defer from.Close(); return <-done }
	advance()
}

func (m *etcdMirror) want(contents string) {
	m.t.Helper()
	if got := m.target.contents(); got != contents {
		m.t.Errorf("the target has %q, want %q", got, contents)
	}
}

func TestMirror_ResyncsAfterTargetIsRestored(t *testing.T) {
	for older, restart := range map[string]bool{"app/gone=1": false, "app/gone=1 x=1 x=2 x=3 x=4": true} {
		synctest.Test(t, func(t *testing.T) {
			m := newEtcdMirror(t, "app/a=1")
			defer m.stop()
			m.target.restore(older, restart)
			advance()
			m.want("app/a=1")
		})
	}
}

func TestMirror_ResyncsAfterRestoredSourcePassesItsOldRevision(t *testing.T) {
	for _, paused := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			m := newEtcdMirror(t, "app/a=1 app/lost=1")
			if paused {
				_ = m.stop()
			}
			m.source.restore("app/a=1 app/b=1 app/c=1", true)
			if paused {
				m.start()
			}
			defer m.stop()
			advance()
			m.want("app/a=1 app/b=1 app/c=1")
		})
	}
}

func TestMirror_KeepsEachChangeAfterSourceRestarts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newEtcdMirror(t, "app/a=1")
		defer m.stop()
		m.source.restore("app/a=1 app/a=2 app/a=3", true)
		advance()
		if lag, note := m.mirror.Status(); m.mirror.Counter.Counts().Sent != 3 || note != "" || lag.Changes != 0 {
			t.Errorf("counts %+v, lag %+v, note %q", m.mirror.Counter.Counts(), lag, note)
		}
	})
}

func TestMirror_StopsIfSourceAppearsRebuilt(t *testing.T) {
	const few, many = "app/a=1 app/b=1 app/c=1", "app/0=1 app/1=1 app/2=1 app/3=1 app/4=1 app/5=1 app/6=1 app/7=1 app/8=1 app/9=1"
	busy := strings.Repeat("x=1 x=2 ", 10)
	for _, c := range []struct{ before, history, want string }{
		{few, "x=1", few},
		{few, "app/new=1", few},
		{few, busy, few},
		{many, busy + "app/new=1", many},
		{few, "app/a=1 app/b=2", few},      // a restore
		{few, busy + "app/a=1", "app/a=1"}, // a few deletes
	} {
		synctest.Test(t, func(t *testing.T) {
			m := newEtcdMirror(t, c.before)
			_ = m.stop()
			m.source.restore(c.history, true)
			m.source.mu.Lock()
			m.source.compacted = len(m.source.history)
			m.source.mu.Unlock()
			for range 2 { // resuming the job does not change the outcome
				m.start()
				if err := m.stop(); errors.Is(err, command.ErrInvalidJob) != (c.want == c.before) {
					t.Errorf("after %q the mirror ended with %v", c.history, err)
				}
				m.want(c.want)
			}
		})
	}
}

func TestConsulTarget_DropsCursorWhenIndexGoesBack(t *testing.T) {
	consul := &fakeConsul{index: 9}
	to := remotecopy.AsTarget(openStore(t, command.SystemConsul, "", consul), "m")
	_, err := to.Apply(t.Context(), remotecopy.Batch{Mirror: "m", Items: []remotecopy.Item{{Key: "a", Deleted: true}}, Cursor: &remotecopy.Cursor{}})
	must(t, err)
	consul.mu.Lock()
	consul.index = 8
	consul.mu.Unlock()
	if info, err := to.Info(t.Context()); err != nil || info.Mirrors[0].Cursor != nil {
		t.Errorf("got %+v, %v", info, err)
	}
}

func TestApply_RequiresConfirmationOfEachOperation(t *testing.T) {
	const header = `"header":{"cluster_id":"7","revision":"1"}`
	put, del := remotecopy.Item{Key: "a"}, remotecopy.Item{Key: "b", Deleted: true}
	large := remotecopy.Item{Key: "a", Value: make([]byte, txnBytes+1)}
	for _, c := range []struct {
		system command.System
		items  []remotecopy.Item
		body   string
		want   error
	}{
		{command.SystemConsul, []remotecopy.Item{put, del}, `{"Results":[{"KV":{"Key":"app/a"}}],"Errors":null}`, nil},
		{command.SystemConsul, []remotecopy.Item{del}, `{"Results":null,"Errors":null}`, nil},
		{command.SystemConsul, []remotecopy.Item{large}, `true`, nil},
		{command.SystemConsul, []remotecopy.Item{large}, ``, command.ErrRemote},
		{command.SystemConsul, []remotecopy.Item{put}, ``, command.ErrRemote},
		{command.SystemConsul, []remotecopy.Item{del}, `{}`, command.ErrRemote},
		{command.SystemConsul, []remotecopy.Item{put}, `{"Results":[]}`, command.ErrRemote},
		{command.SystemConsul, []remotecopy.Item{del}, `{"Results":null,"Errors":[{"What":"no"}]}`, command.ErrRemote},
		{command.SystemEtcd, []remotecopy.Item{put, del}, `{` + header + `,"succeeded":true,"responses":[{},{}]}`, nil},
		{command.SystemEtcd, []remotecopy.Item{put, del}, `{` + header + `,"succeeded":true,"responses":[{}]}`, command.ErrRemote},
		{command.SystemEtcd, []remotecopy.Item{put}, `{}`, command.ErrRemote},
	} {
		store := openStore(t, c.system, "", http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			_, _ = io.Copy(io.Discard, r.Body)
			if r.URL.Path == "/v3/kv/range" {
				_, _ = fmt.Fprintf(w, "{%s}", header)
				return
			}
			_, _ = io.WriteString(w, c.body)
		}))
		if _, err := store.Apply(t.Context(), remotecopy.Batch{Items: c.items}); !errors.Is(err, c.want) {
			t.Errorf("%s responding %q: got %v, want %v", c.system, c.body, err, c.want)
		}
	}
}
