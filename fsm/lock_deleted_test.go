package fsm

import (
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/command"
)

var (
	deleteK     = command.TxnOp{Verb: command.VerbDelete, Key: "k"}
	deleteTreeK = command.TxnOp{Verb: command.VerbDeleteTree, Key: "k"}
)

// deletions are the ways to delete the key k. byName is set for those that may be a release.
var deletions = map[string]struct {
	byName bool
	do     func(m *machine)
}{
	"delete":       {true, func(m *machine) { m.must(&command.Delete{Key: "k"}) }},
	"txn":          {true, func(m *machine) { m.must(txnOf(deleteK)) }},
	"tree":         {false, func(m *machine) { m.must(&command.DeleteTree{}) }},
	"txn tree":     {false, func(m *machine) { m.must(txnOf(deleteTreeK)) }},
	"tree and set": {false, func(m *machine) { m.must(txnOf(deleteTreeK, command.TxnOp{Verb: command.VerbSet, Key: "k"})) }},
	"expiry": {false, func(m *machine) {
		m.must(&command.Put{Key: "k", TTL: time.Second})
		m.now += time.Second
		m.must(&command.Expire{Deadlines: m.deadlines()})
	}},
}

// protecting returns a machine that has used command.ProtocolFleets, with the sessions a and b.
func protecting(t *testing.T) *machine {
	m := newMachine(t)
	m.must(&command.SetSessionDeadlines{})
	for _, id := range []string{"a", "b"} {
		m.must(&command.SessionCreate{Session: command.Session{ID: id, TTL: "10s", LockDelay: testLockDelay}})
	}
	return m
}

func (m *machine) wantAcquire(id string, want bool) {
	m.t.Helper()
	if got := m.do(&command.Put{Key: "k", Mode: command.PutAcquire, Session: id}).OK; got != want {
		m.t.Fatalf("the acquire by %s returned %v", id, got)
	}
}

func TestDeletedLock_StaysWithItsQueuedHolder(t *testing.T) {
	for name, d := range deletions {
		for end, release := range map[string]func(*machine){
			"unlock":  func(m *machine) { m.unlock("a") },
			"release": func(m *machine) { m.do(&command.Put{Key: "k", Mode: command.PutRelease, Session: "a"}) },
			"relock":  func(m *machine) { m.must(lockOf("a")); m.wantHolder("a"); m.unlock("a") },
			"destroy": func(m *machine) { m.must(&command.SessionDestroy{ID: "a"}) },
			"expiry": func(m *machine) {
				m.must(&command.SessionDestroy{ID: "a", Expired: true})
				m.pass(testLockDelay - time.Second)
				m.wantHolder("")
			},
		} {
			t.Run(name+"/"+end, func(t *testing.T) {
				m := protecting(t)
				m.must(lockOf("a"))
				d.do(m)
				m.wantAcquire("b", false)
				m.do(lockOf("b"))
				m.pass(time.Hour)
				m.wantHolder("")
				release(m)
				m.pass(2 * time.Second)
				m.wantHolder("b")
				m.unlock("b")
				m.unlock("a")
				m.wantNoQueue()
			})
		}
	}
}

var useLockRules = &command.SessionDestroy{Revoke: true, OnlyQueued: true}

func TestDeletedLock_IsFreeAtOnceUnlessItWasQueued(t *testing.T) {
	for name, d := range deletions {
		for _, lock := range []command.Command{
			&command.Put{Key: "k", Mode: command.PutAcquire, Session: "a"},
			&command.Put{Key: "k", Mode: command.PutAcquire, Session: "a", Flags: command.ConsulLockFlags},
			lockOf("a"),
		} {
			t.Run(name, func(t *testing.T) {
				m := protecting(t)
				m.must(lock)
				m.must(useLockRules)
				d.do(m)
				m.wantAcquire("b", lock.Kind() == command.KindPut)
			})
		}
	}
}

func TestDeletedLock_IsDelayedAtProtocol8UnlessTheDeleteMayBeARelease(t *testing.T) {
	for name, d := range deletions {
		for _, flags := range []uint64{0, command.ConsulLockFlags} {
			t.Run(name, func(t *testing.T) {
				m := protecting(t)
				for range 2 { // the holder itself need not wait
					m.must(&command.Put{Key: "k", Mode: command.PutAcquire, Session: "a", Flags: flags})
					d.do(m)
				}
				m.pass(24 * time.Second)
				m.wantAcquire("b", d.byName && flags == 0)
				m.pass(time.Second)
				m.wantAcquire("b", true)
			})
		}
	}
}

func TestDeletedLock_PassesInATransactionOnlyAfterAnUnlock(t *testing.T) {
	unlock, lock := command.TxnOp{Verb: command.VerbUnlock, Key: "k", Session: "a"}, command.TxnOp{Verb: command.VerbLock, Key: "k", Session: "b"}
	for _, del := range []command.TxnOp{deleteK, deleteTreeK} {
		m := protecting(t)
		m.must(lockOf("a"))
		if m.do(txnOf(del, lock)).OK {
			t.Fatal("a transaction has taken the lock from its holder")
		}
		m.must(txnOf(unlock, del))
		m.wantAcquire("b", true)
	}
}

func TestDeletedLock_IsFreeInTheLogsOfOlderVersions(t *testing.T) {
	for _, d := range deletions {
		m := queued(t, "a", "b")
		d.do(m)
		m.pass(0)
		m.wantHolder("b")
	}
}

func TestRevokedSession_KeepsWaitersOutForItsTTLAndLockDelay(t *testing.T) {
	for _, deleted := range []string{"k", "other"} {
		m := protecting(t)
		m.must(lockOf("a"))
		m.must(&command.Delete{Key: deleted})
		m.do(lockOf("b"))
		m.must(&command.SessionDestroy{ID: "a", Revoke: true})
		m.pass(24 * time.Second)
		m.wantHolder("")
		m.pass(2 * time.Second)
		m.wantHolder("b")
	}
}

func TestDeletedLock_WaitsForAllOfALongTTL(t *testing.T) {
	m := protecting(t)
	m.must(&command.SessionCreate{Session: command.Session{ID: "long", TTL: "1h", LockDelay: time.Second}})
	m.wantAcquire("long", true)
	m.must(&command.DeleteTree{})
	m.pass(time.Hour)
	m.wantAcquire("b", false)
	m.pass(time.Second)
	m.wantAcquire("b", true)
}

func TestDeletedLock_IsFreeOnceItsClientDestroysTheSession(t *testing.T) {
	for end, free := range map[command.SessionDestroy]bool{{ID: "a"}: true, {ID: "a", Revoke: true}: false, {ID: "a", Expired: true}: false} {
		m := protecting(t)
		m.wantAcquire("a", true)
		m.must(&command.DeleteTree{})
		m.must(&end)
		m.wantAcquire("b", free)
	}
	m := heldSemaphore(t)
	m.must(&command.DeleteTree{})
	m.must(&command.SessionDestroy{ID: firstContender})
	m.wantHolders(secondContender, true)
}

func TestDeletedLock_IsDelayedAfterAPutHasDroppedItsFlags(t *testing.T) {
	m := protecting(t)
	m.must(&command.Put{Key: "k", Mode: command.PutAcquire, Session: "a", Flags: command.ConsulLockFlags})
	m.must(&command.Put{Key: "k"})
	m.must(&command.Delete{Key: "k"})
	m.wantAcquire("b", false)
	m.pass(25 * time.Second)
	m.wantAcquire("b", true)
	m.must(&command.Delete{Key: "k"}) // b has used no flags, so this is its release
	m.wantAcquire("a", true)
}
