package fsm

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/testutil/seed"
	"github.com/holdfast-db/holdfast/store"
)

const testLockDelay = 15 * time.Second

func lockOf(id string) *command.Lock {
	return &command.Lock{Key: "k", Session: id, Value: []byte(id), Wait: true}
}

// queued returns a machine in which the first session holds the key k, and the others wait for it.
func queued(t *testing.T, ids ...string) *machine {
	m := newMachine(t)
	for _, id := range ids {
		m.join(id)
	}
	m.wantHolder(ids[0])
	return m
}

func (m *machine) join(id string) command.Result {
	m.t.Helper()
	m.must(session(id, testLockDelay, command.BehaviorRelease))
	return m.do(lockOf(id))
}

func (m *machine) unlock(id string) command.Result {
	m.t.Helper()
	return m.do(&command.Unlock{Key: "k", Session: id})
}

// pass lets time pass, and advances the queues at each deadline as the leader does.
func (m *machine) pass(d time.Duration) {
	m.t.Helper()
	for end := m.now + d; ; m.must(&command.AdvanceLocks{}) {
		at, ok, err := m.s.NextLockDeadline()
		if err != nil {
			m.t.Fatal(err)
		}
		if !ok || time.Duration(at) > end {
			m.now = end
			return
		}
		m.now = max(m.now, time.Duration(at))
	}
}

func (m *machine) wantHolder(id string) {
	m.t.Helper()
	if got := m.record("k").Session; got != id {
		m.t.Fatalf("the holder is %q, want %q", got, id)
	}
}

func (m *machine) wantNoQueue() {
	m.t.Helper()
	for _, space := range []string{store.SpaceQueues, store.SpaceWaiters, store.SpaceTickets, store.SpaceDeadlines} {
		if n := m.system(space); n > 0 {
			m.t.Errorf("%d records remain under %q", n, space)
		}
	}
}

func TestLockQueue_HandsOverInOrderAndWakesOneWaiter(t *testing.T) {
	ids := []string{"c", "a", "d", "b"}
	m := queued(t, ids...)
	if before, res := m.s.Revision(), m.do(lockOf("a")); res.OK || res.Queued || res.Revision != before {
		t.Errorf("repeating a waiter's command gave %+v at revision %d", res, before)
	}
	for i, id := range ids[:3] {
		var watches []<-chan struct{}
		for _, waiter := range ids[i+1:] {
			changed, stop := m.s.Watch(command.Target{Kind: command.TargetHolder, Key: waiter})
			defer stop()
			watches = append(watches, changed)
		}
		if !m.unlock(id).OK {
			t.Fatalf("%s did not hold the lock", id)
		}
		for k, changed := range watches {
			woken := false
			select {
			case <-changed:
				woken = true
			default:
			}
			if woken != (k == 0) {
				t.Errorf("after the release by %s, waiter %d is woken: %t", id, k, woken)
			}
		}
		if rec, next := m.record("k"), ids[i+1]; rec.Session != next || string(rec.Value) != next || rec.LockIndex != uint64(i+2) {
			t.Errorf("after the release by %s, the record is %+v", id, rec)
		}
	}
	m.unlock("b")
	m.wantNoQueue()
	if n := m.system(store.SpaceSessions) + m.system(store.SpaceHolds) + m.system(store.SpaceDelays); n > 0 {
		t.Errorf("%d sessions, holds or delays remain", n)
	}
}

func TestLockQueue_SkipsWaitersThatHaveLeft(t *testing.T) {
	m := queued(t, "holder", "canceled", "expired", "last")
	if m.unlock("canceled").OK {
		t.Error("a waiter held the lock")
	}
	m.must(&command.SessionDestroy{ID: "expired"})
	m.wantHolder("holder")
	m.unlock("holder")
	m.wantHolder("last")
	if res := m.do(lockOf("expired")); !errors.Is(res.Err, command.ErrInvalidSession) {
		t.Errorf("an expired waiter got %+v", res)
	}
}

func TestLockQueue_WaitsOutTheLockDelayOfAnExpiredHolder(t *testing.T) {
	m := queued(t, "holder", "first")
	m.must(&command.SessionDestroy{ID: "holder"})
	m.pass(testLockDelay - 1)
	m.join("second")
	m.wantHolder("")
	m.pass(1)
	m.wantHolder("first")
}

func TestLockQueue_PassesAnUnclaimedLockOnWithoutLockDelay(t *testing.T) {
	m := queued(t, "holder", "expired", "cut-off", "alive", "last")
	m.pass(command.LockFreshness)
	m.unlock("holder")
	if m.do(acquireOf("k", "expired", "")).OK {
		t.Error("a plain acquire reported an unclaimed lock as held")
	}
	m.must(&command.SessionDestroy{ID: "expired"})
	m.pass(claimTimeout - 1)
	m.wantHolder("cut-off")
	m.pass(1 + shortOpenTurn + longOpenTurn)
	m.must(lockOf("alive"))
	m.pass(time.Hour)
	m.wantHolder("alive")
	if res := m.do(lockOf("cut-off")); !res.Queued {
		t.Errorf("the waiter that missed its turn got %+v", res)
	}
	m.unlock("alive")
	m.pass(shortOpenTurn)
	m.wantHolder("cut-off")
}

func TestLockQueue_AdvancesAfterAnyOtherRelease(t *testing.T) {
	for _, c := range []command.Command{
		releaseOf("k", "holder", "v"), &command.Delete{Key: "k"}, &command.DeleteTree{},
		&command.Txn{Ops: []command.TxnOp{{Verb: command.VerbUnlock, Key: "k", Session: "holder"}}},
		&command.Txn{Ops: []command.TxnOp{{Verb: command.VerbDelete, Key: "k"}, {Verb: command.VerbSet, Key: "k"}}},
	} {
		m := queued(t, "holder", "waiter")
		m.must(session("late", 0, command.BehaviorRelease))
		m.must(c)
		if m.do(acquireOf("k", "late", "")).OK || m.do(&command.Lock{Key: "k", Session: "late"}).OK {
			t.Errorf("after %+v, another session passed the waiter", c)
		}
		if res := m.do(&command.MirrorSet{Mirror: command.Mirror{ID: "m"}}); res.Err == nil {
			t.Errorf("after %+v, a mirror took over the key", c)
		}
		m.pass(0)
		m.wantHolder("waiter")
	}
}

func TestLockQueue_LeavesOpenTurnsForOtherClients(t *testing.T) {
	m := queued(t, "a", "b", "c", "d", "e")
	m.must(session("consul", 0, command.BehaviorRelease))
	m.unlock("a")
	m.pass(openInterval)
	m.unlock("b")
	m.wantHolder("")
	m.pass(shortOpenTurn)
	m.wantHolder("c")
	if m.do(acquireOf("k", "consul", "")).OK {
		t.Fatal("two sessions hold the lock")
	}
	// The client was too late, so it gets more time at the next open turn.
	m.pass(openInterval)
	m.unlock("c")
	m.pass(longOpenTurn - 1)
	m.must(acquireOf("k", "consul", ""))
	m.pass(time.Minute)
	m.must(releaseOf("k", "consul", ""))
	if m.do(acquireOf("k", "consul", "")).OK {
		t.Error("the client took the lock twice in a row")
	}
	m.pass(0)
	m.wantHolder("d")
}

func TestLock_KeepsTheValueOrConsulsFlags(t *testing.T) {
	for _, tt := range []struct {
		keep        bool
		flags, want uint64
		value       string
	}{{true, 9, 9, "old"}, {false, 9, 0, ""}, {false, command.ConsulLockFlags, command.ConsulLockFlags, ""}} {
		m := queued(t, "holder")
		m.must(session("waiter", 0, command.BehaviorRelease))
		m.do(&command.Lock{Key: "k", Session: "waiter", Keep: tt.keep, Wait: true})
		m.must(putOf("k", "old", tt.flags))
		m.unlock("holder")
		if rec := m.record("k"); rec.Session != "waiter" || rec.Flags != tt.want || string(rec.Value) != tt.value {
			t.Errorf("%+v: the record is %+v", tt, rec)
		}
	}
}

// Under random commands, waiters that never miss a turn get the lock in order of arrival, a free lock
// with waiters always has a deadline, and the queue leaves no records behind.
func TestLockQueue_KeepsItsInvariants(t *testing.T) {
	m, random := newMachine(t), rand.New(rand.NewPCG(seed.Value(), 2))
	m.must(session("outsider", 0, command.BehaviorRelease))
	var ids, waiting []string
	for step := range 3000 {
		holder, anyone := m.record("k").Session, "none"
		if len(ids) > 0 {
			anyone = ids[len(ids)-1-random.IntN(min(len(ids), 8))]
		}
		switch n := random.IntN(12); {
		case n < 3:
			id := fmt.Sprint("s", step)
			m.join(id)
			ids, waiting = append(ids, id), append(waiting, id)
		case n < 6 && holder != "" && holder != "outsider":
			m.unlock(holder)
		case n == 6:
			m.must(&command.SessionDestroy{ID: anyone})
			waiting = slices.DeleteFunc(waiting, func(id string) bool { return id == anyone })
		case n == 7:
			m.must(&command.Delete{Key: "k"})
		case n == 8:
			m.do(acquireOf("k", "outsider", ""))
		case n == 9:
			m.do(releaseOf("k", "outsider", ""))
		default:
			m.pass(time.Duration(random.Int64N(int64(claimTimeout))))
		}
		now := m.record("k").Session
		if now != holder && now != "" && now != "outsider" {
			if waiting[0] != now {
				t.Fatalf("step %d: %s got the lock before %s", step, now, waiting[0])
			}
			waiting = waiting[1:]
			m.must(lockOf(now))
		}
		if _, due, _ := m.s.NextLockDeadline(); now == "" && len(waiting) > 0 && !due {
			t.Fatalf("step %d: the lock is free, and %s would wait forever", step, waiting[0])
		}
	}
	for _, id := range append(ids, "outsider") {
		m.unlock(id)
	}
	m.pass(time.Hour)
	m.wantNoQueue()
}

func TestLockQueue_KeepsTheKeyOfASessionThatNeverClaimedIt(t *testing.T) {
	m := queued(t, "a")
	m.must(session("b", testLockDelay, command.BehaviorDelete))
	m.do(lockOf("b"))
	m.pass(command.LockFreshness)
	m.unlock("a")
	m.wantHolder("b")
	m.must(&command.SessionDestroy{ID: "b"})
	if rec := m.record("k"); rec.Key != "k" || rec.Session != "" {
		t.Errorf("the record is %+v", rec)
	}
}

// An older edge reports false without a withdrawal, and reports true without a claim after Result.Queued.
func TestLock_MakesTheWaiterOfAnOlderEdgeClaim(t *testing.T) {
	m := protecting(t)
	m.must(lockOf("a"))
	if m.do(&command.Lock{Key: "k", Session: "b", Wait: true}).Queued {
		t.Error("the edge may skip the claim")
	}
	m.unlock("a")
	m.wantHolder("b")
	m.pass(claimTimeout)
	m.wantHolder("")
}

func TestLock_DelaysAnOlderEdgeAfterAWithdrawal(t *testing.T) {
	m := protecting(t)
	m.must(lockOf("a"))
	m.do(&command.Lock{Key: "k", Session: "b", Wait: true, Attended: true})
	m.do(&command.Withdraw{Key: "k", Session: "b"})
	for _, want := range []error{command.ErrBusy, command.ErrBusy, nil} {
		if err := m.do(lockOf("b")).Err; !errors.Is(err, want) {
			t.Errorf("got %v, want %v", err, want)
		}
		m.pass(command.LockFreshness / 2)
	}
}
