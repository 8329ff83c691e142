package remotecopy

import (
	"context"
	"errors"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/retry"
)

// dropKeyOnce returns a cluster that omits a key from the first listing that contains it.
func dropKeyOnce(c *Cluster, key string) *Cluster {
	dropped := false
	return &Cluster{Scope: c.Scope, Call: func(ctx context.Context, r *Request) (*Reply, error) {
		reply, err := c.Call(ctx, r)
		if err == nil && r.Query != nil && !dropped {
			if i := slices.IndexFunc(reply.Items, func(it Item) bool { return it.Key == key }); i >= 0 {
				reply.Items, dropped = slices.Delete(reply.Items, i, i+1), true
			}
		}
		return reply, err
	}}
}

func TestSend_DoesNotDeleteAfterOneShortListing(t *testing.T) {
	a, b := newNode(t, "a"), newNode(t, "b")
	a.put("kept=1 new=1")
	b.put("kept=1 gone=1")
	got := send(t, command.JobSpec{Mode: command.ModeRepair, AllowEmpty: true}, dropKeyOnce(a.under(""), "kept"), b.under(""))
	if want := "conflict:kept deleted:gone sent:new"; got != want {
		t.Errorf("results are %s, want %s", got, want)
	}
	b.want("kept=1 new=1")
}

func TestMirror_ResyncsAfterShortListing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b := newNode(t, "a"), newNode(t, "b")
		a.put("k=2")
		before := b.put("k=1")
		mirror(t, "m", dropKeyOnce(a.under(""), "k"), b.under(""))
		time.Sleep(time.Minute)
		if got := b.steps(before); !slices.Equal(got, []string{"|", "k=2 false"}) {
			t.Errorf("the target went through %q", got)
		}
	})
}

func TestCompare_RestartsAfterCompaction(t *testing.T) {
	a, b := newNode(t, "a"), newNode(t, "b")
	a.put("k=1")
	b.put("k=2")
	a.before = func(r *Request) {
		if r.Query != nil {
			a.before = nil
			a.do(&command.Compact{Revision: a.put("k=2")})
		}
	}
	task := Task{From: a.under(""), To: []Store{b.under("")}, Counter: &Counter{}}
	must(t, task.Compare(t.Context(), SnapshotOptions{}))
	if got := task.Counter.Counts(); got != (command.JobCounts{Equal: 1}) {
		t.Errorf("counts are %+v", got)
	}
}

func TestMirror_SkipsEmptyFolderKeyAtRoot(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b := newNode(t, "a"), newNode(t, "b")
		a.put("team/= team/colour=green")
		from, to := a.under("team/"), b.under("")
		must(t, Establish(t.Context(), command.Mirror{ID: "m"}, from, to, false))
		m := startMirror(t, from, to)
		time.Sleep(time.Second)
		a.do(&command.Delete{Key: "team/"})
		a.put("team/=")
		time.Sleep(5 * time.Second)
		if refused := m.Counter.Counts().Refused; refused > 0 {
			t.Errorf("%d keys were refused", refused)
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		must(t, (&Mirror{ID: "m", From: from, To: to, Retry: forever, Counter: &Counter{}, Switch: true}).Run(ctx))
		b.want("colour=green")
	})
}

func TestSend_RejectsFolderKeyWithValueAtRoot(t *testing.T) {
	a, b := newNode(t, "a"), newNode(t, "b")
	a.put("team/=data")
	if got := send(t, command.JobSpec{Mode: command.ModeKeep}, a.under("team/"), b.under("")); got != "refused:" {
		t.Errorf("results are %s", got)
	}
}

// startMirror runs the established mirror "m" until the test ends.
func startMirror(t *testing.T, from Store, to Target) *Mirror {
	m := &Mirror{ID: "m", From: from, To: to, Retry: forever, Counter: &Counter{}}
	done := make(chan struct{})
	go func() {
		defer close(done)
		if err := m.Run(t.Context()); t.Context().Err() == nil && !errors.Is(err, ErrReleased) {
			t.Errorf("the mirror ended: %v", err)
		}
	}()
	t.Cleanup(func() { <-done })
	return m
}

func TestMirror_LagCountsRejectedKeys(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b := newNode(t, "a"), newNode(t, "b")
		must(t, Establish(t.Context(), command.Mirror{ID: "m"}, a.under("team/"), b.under(""), false))
		m := startMirror(t, a.under("team/"), b.under(""))
		time.Sleep(time.Second)
		a.put("team/=data")
		time.Sleep(3*incompleteEvery + 10*time.Second)
		if lag, _ := m.Status(); lag.Changes == 0 || lag.Seconds < 3*incompleteEvery.Seconds() {
			t.Errorf("the lag with a refused key is %+v", lag)
		}
		a.do(&command.Delete{Key: "team/"})
		time.Sleep(2 * incompleteEvery)
		if lag, _ := m.Status(); lag.Changes != 0 || lag.Seconds != 0 {
			t.Errorf("the lag without it is %+v", lag)
		}
	})
}

// unconfirmed is a source that responds, but cannot confirm that it has no further changes while silent is set.
type unconfirmed struct {
	Store
	silent atomic.Bool
}

func (u *unconfirmed) Changes(ctx context.Context, q ChangeQuery) (Changes, error) {
	if u.silent.Load() {
		retry.Sleep(ctx, q.Wait)
		return Changes{Reached: q.After, Unconfirmed: true}, ctx.Err()
	}
	return u.Store.Changes(ctx, q)
}

func TestMirror_ReportsStallWhileSourceIsUnconfirmed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b := newNode(t, "a"), newNode(t, "b")
		from := &unconfirmed{Store: a.under("")}
		must(t, Establish(t.Context(), command.Mirror{ID: "m"}, from, b.under(""), false))
		m := startMirror(t, from, b.under(""))
		for _, silent := range []bool{false, true, false} {
			from.silent.Store(silent)
			time.Sleep(2 * StallTimeout)
			if lag, _ := m.Status(); m.Stalled() != silent || (lag.Changes != 0) != silent || (lag.Seconds > StallTimeout.Seconds()) != silent {
				t.Errorf("silent source: %v, stalled: %v, lag: %+v", silent, m.Stalled(), lag)
			}
		}
	})
}

func TestClusterChanges_RejectsTruncatedResponse(t *testing.T) {
	a := newNode(t, "a")
	first := a.put("a=1 b=1")
	whole := a.under("")
	truncated := &Cluster{Call: func(ctx context.Context, r *Request) (*Reply, error) {
		reply, err := whole.Call(ctx, r)
		reply.Items = reply.Items[:1]
		return reply, err
	}}
	if _, err := truncated.Changes(t.Context(), ChangeQuery{After: EndOf(first - 1)}); !errors.Is(err, command.ErrRemote) {
		t.Errorf("got %v, want an error that is retried", err)
	}
}
