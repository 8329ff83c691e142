package remotecopy

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
	"github.com/holdfast-db/holdfast/internal/testutil/seed"
	"github.com/holdfast-db/holdfast/internal/util/retry"
)

func forever(ctx context.Context, do func() error) error {
	for {
		if err := do(); err == nil || IsPermanent(err) || !retry.Sleep(ctx, 10*time.Millisecond) {
			return err
		}
	}
}

// runMirror runs a mirror until the test finishes. The channel receives the result of Run.
func runMirror(t *testing.T, id string, from Store, to Target) <-chan error {
	ended := make(chan error, 1)
	var running sync.WaitGroup
	running.Go(func() {
		ended <- (&Mirror{ID: id, From: from, To: to, Retry: forever, Counter: &Counter{}}).Run(t.Context())
	})
	t.Cleanup(running.Wait)
	return ended
}

func mirror(t *testing.T, id string, from, to *Cluster) <-chan error {
	t.Helper()
	must(t, Establish(t.Context(), command.Mirror{ID: id}, from, to, true))
	return runMirror(t, id, from, to)
}

// steps lists the key changes after a revision, with "|" before each revision.
func (n *testNode) steps(after uint64) (all []string) {
	_, err := n.Read(n.t.Context(), readStale, func(v command.View) error {
		return v.ChangesAfter("", command.EndOf(after), v.Revision(), func(c command.Change) bool {
			if c.At.Revision != after {
				all, after = append(all, "|"), c.At.Revision
			}
			all = append(all, fmt.Sprintf("%s=%s %v", c.Record.Key, c.Record.Value, c.Deleted))
			return true
		})
	})
	must(n.t, err)
	return all
}

// unreliable returns a cluster that loses some replies, and delivers some requests a second time
// much later.
func unreliable(t *testing.T, random *rand.Rand, c *Cluster) *Cluster {
	var late sync.WaitGroup
	t.Cleanup(late.Wait)
	return &Cluster{Scope: c.Scope, Call: func(ctx context.Context, r *Request) (*Reply, error) {
		time.Sleep(time.Duration(random.Int64N(int64(50 * time.Millisecond))))
		if random.IntN(3) == 0 {
			delay := time.Duration(random.Int64N(int64(3 * time.Second)))
			late.Go(func() { time.Sleep(delay); _, _ = c.Call(ctx, r) })
		}
		reply, err := c.Call(ctx, r)
		if random.IntN(5) > 0 {
			return reply, err
		}
		return nil, command.ErrRemote
	}}
}

func TestMirror_AppliesEachChangeOnceWhenTwoNodesRunIt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b := newNode(t, "a"), newNode(t, "b")
		must(t, Establish(t.Context(), command.Mirror{ID: "m"}, a.under(""), b.under(""), false))
		random := seed.Rand(t)
		for range 2 {
			runMirror(t, "m", unreliable(t, random, a.under("")), unreliable(t, random, b.under("")))
			time.Sleep(time.Minute)
		}
		for i := range 300 {
			a.put(fmt.Sprintf("k%d=%d both=%[2]d", i%3, i))
			if i%7 == 0 {
				a.do(&command.DeleteTree{Prefix: "k"})
			}
			time.Sleep(20 * time.Millisecond)
		}
		time.Sleep(time.Minute)
		if got, want := b.steps(1), a.steps(1); !slices.Equal(got, want) {
			t.Errorf("the target went through %d steps, the source through %d, or others", len(got), len(want))
		}
	})
}

func TestMirror_SplitsOnlyOversizedRevisions(t *testing.T) {
	long.Skip(t)
	synctest.Test(t, func(t *testing.T) {
		a, b := newNode(t, "a"), newNode(t, "b")
		mirror(t, "m", a.under(""), b.under(""))
		time.Sleep(time.Second)
		for count, parts := range map[int]int{changesItems + 1: 1, maxItems + 1: 2} {
			before := b.Revision()
			a.putAll(fmt.Sprint(count, "/"), numbered(count))
			time.Sleep(time.Second)
			if got := len(b.steps(before)); got != count+parts {
				t.Errorf("%d keys made %d steps, want %d parts", count, got, parts)
			}
		}
	})
}

func TestEstablish_RejectsCyclesButAllowsChains(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b, c := newNode(t, "a"), newNode(t, "b"), newNode(t, "c")
		mirror(t, "bc", b.under("in/"), c.under("far/")) // created before b has any keys from a
		mirror(t, "ab", a.under("x/"), b.under("in/a/"))
		a.put("x/k=1")
		time.Sleep(2 * inspectEvery)
		c.want("far/a/k=1")
		for i, back := range []struct {
			from, to *Cluster
			want     error
		}{
			{b.under("in/a/"), a.under("x/"), command.ErrInvalidJob},
			{c.under(""), a.under("x/deep/"), command.ErrInvalidJob},
			{c.under("far/a/1/"), a.under("x/1/2/"), command.ErrInvalidJob},
			{a.under("y/"), a.under("y/z/"), command.ErrInvalidJob},
			{a.under("y/"), c.under("far/y/"), command.ErrMirrored},
			{c.under("far/a/1/"), a.under("x/2/"), nil},
			{c.under("", "far/a/"), a.under("x/3/", "far/a/"), nil},
		} {
			if err := Establish(t.Context(), command.Mirror{ID: fmt.Sprint(i)}, back.from, back.to, true); !errors.Is(err, back.want) {
				t.Errorf("%v to %v: %v, want %v", back.from.Scope, back.to.Scope, err, back.want)
			}
		}
	})
}

func TestEstablish_ExplainsWhyTheTargetIsUnavailable(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b := newNode(t, "a"), newNode(t, "b")
		b.put("app/k=1")
		establish := func(id string, replace bool) *command.Error {
			e, _ := errors.AsType[*command.Error](Establish(t.Context(), command.Mirror{ID: id}, a.under("app/"), b.under("app/"), replace))
			return e
		}
		if e := establish("first", false); e == nil || !strings.Contains(e.Detail, `such as "app/k"`) {
			t.Errorf("a mirror over keys: %v", e)
		}
		must(t, Establish(t.Context(), command.Mirror{ID: "first"}, a.under("app/"), b.under("app/"), true))
		if e := establish("second", true); e == nil || !strings.Contains(e.Hint, "already a mirror") {
			t.Errorf("a second mirror: %#v", e)
		}
	})
}

func TestMirror_FailsOnCycleCreatedConcurrently(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b := newNode(t, "a").under(""), newNode(t, "b").under("")
		must(t, errors.Join(a.Own(t.Context(), command.Mirror{ID: "m"}), b.Own(t.Context(), command.Mirror{ID: "m"})))
		var err error
		select {
		case err = <-runMirror(t, "m", a, b):
		case err = <-runMirror(t, "m", b, a):
		case <-time.After(time.Minute):
		}
		if !errors.Is(err, command.ErrInvalidJob) {
			t.Error(err)
		}
	})
}

func TestMirror_DeletesNothingIfSourceIsReplacedByEmptyCluster(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b := newNode(t, "a"), newNode(t, "b")
		b.put("k=1")
		if err := Establish(t.Context(), command.Mirror{ID: "m"}, a.under(""), b.under(""), false); !errors.Is(err, command.ErrInvalidJob) {
			t.Errorf("a mirror over keys, without replace: %v", err)
		}
		must(t, Establish(t.Context(), command.Mirror{ID: "m"}, a.under(""), b.under(""), true))
		if err := <-runMirror(t, "m", newNode(t, "built anew").under(""), b.under("")); !errors.Is(err, command.ErrInvalidJob) {
			t.Error(err)
		}
		b.want("k=1")
	})
}

// The job names app/, and its token at the source has the root team/.
func TestEstablish_ForwardsWritesToFullSourcePrefix(t *testing.T) {
	a, b := newNode(t, "a"), newNode(t, "b")
	m := command.Mirror{ID: "m", Forward: true, Owner: command.Endpoint{Addresses: []string{"http://a"}, Prefix: "app/"}}
	must(t, Establish(t.Context(), m, a.under("team/app/"), b.under("app/"), false))
	info, err := b.under("app/").Info(t.Context())
	must(t, err)
	if got := info.Mirrors[0].Owner.Prefix; got != "team/app/" {
		t.Errorf("writes go to %q", got)
	}
}

// unreleasable is a target at which a switchover stops before its last step.
type unreleasable struct{ *Cluster }

func (unreleasable) Release(context.Context, string) error { return command.ErrInvalidJob }

func TestMirror_RecoversFromASwitchoverInterruptedAfterItsDeletes(t *testing.T) {
	for _, resumed := range []bool{true, false} {
		synctest.Test(t, func(t *testing.T) {
			a, b := newNode(t, "a"), newNode(t, "b")
			a.put("plain=1")
			a.do(&command.SessionCreate{Session: command.Session{ID: "s", Behavior: command.BehaviorDelete}})
			a.do(&command.Put{Key: "member", Value: []byte("2"), Mode: command.PutAcquire, Session: "s"})
			must(t, Establish(t.Context(), command.Mirror{ID: "m"}, a.under(""), b.under(""), false))
			switchOver := func(to Target, want error) {
				m := &Mirror{ID: "m", From: a.under(""), To: to, Retry: forever, Counter: &Counter{}, Switch: true, AcceptLosses: true}
				if err := m.Run(t.Context()); !errors.Is(err, want) || m.Counter.Counts().Unsettled() > 0 || !strings.Contains(m.Losses(), "member") {
					t.Errorf("%v, %+v, %q", err, m.Counter.Counts(), m.Losses())
				}
				b.want("plain=1")
			}
			switchOver(unreleasable{b.under("")}, command.ErrInvalidJob)
			if resumed {
				runMirror(t, "m", a.under(""), b.under(""))
				synctest.Wait()
				b.want("plain=1 member=2")
				return
			}
			switchOver(b.under(""), nil)
			switchOver(b.under(""), nil) // as if the last run had stopped before it reported the release
		})
	}
}

func TestMirror_KeepsLocksIfOnlyLifetimesMayChange(t *testing.T) {
	for locked, want := range map[bool]error{true: command.ErrInvalidJob, false: nil} {
		synctest.Test(t, func(t *testing.T) {
			a, b := newNode(t, "a"), newNode(t, "b")
			a.put("plain=1")
			if locked {
				a.do(&command.SessionCreate{Session: command.Session{ID: "s"}})
				a.do(&command.Put{Key: "lock", Mode: command.PutAcquire, Session: "s"})
			}
			must(t, Establish(t.Context(), command.Mirror{ID: "m"}, a.under(""), b.under(""), false))
			m := &Mirror{ID: "m", From: a.under(""), To: b.under(""), Retry: forever, Counter: &Counter{}, Switch: true, AcceptLosses: true, KeepLocks: true}
			if err := m.Run(t.Context()); !errors.Is(err, want) {
				t.Errorf("locked: %v, error: %v", locked, err)
			}
		})
	}
}
