package fsm

import (
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/command"
)

const (
	firstContender  = "aaaaaaaa-0000-4000-8000-000000000000"
	secondContender = "bbbbbbbb-0000-4000-8000-000000000000"
)

// heldSemaphore returns a machine in which firstContender holds the semaphore s.
func heldSemaphore(t *testing.T) *machine {
	m := protecting(t)
	for _, id := range []string{firstContender, secondContender} {
		m.must(&command.SessionCreate{Session: command.Session{ID: id, TTL: "10s", LockDelay: testLockDelay, Behavior: command.BehaviorDelete}})
	}
	m.must(&command.Put{Key: "s/" + firstContender, Mode: command.PutAcquire, Session: firstContender})
	m.wantHolders(firstContender, true)
	return m
}

// wantHolders replaces the list of holders by check-and-set.
func (m *machine) wantHolders(list string, want bool) {
	m.t.Helper()
	op := command.TxnOp{Verb: command.VerbCAS, Key: "s/.lock", Value: []byte(list)}
	b := m.s.Begin()
	op.Index, _, _ = b.Modified(op.Key)
	b.Discard()
	if got := m.do(&command.Put{Key: op.Key, Mode: command.PutCAS, Index: op.Index, Value: op.Value}).OK || m.do(txnOf(op)).OK; got != want {
		m.t.Fatalf("the write of the holders %q returned %v", list, got)
	}
}

func TestSemaphore_WaitsAfterARevocationAndAtProtocol8AfterADelete(t *testing.T) {
	for name, loss := range map[string]command.Command{
		"tree":               &command.DeleteTree{Prefix: "s/"},
		"txn tree":           txnOf(command.TxnOp{Verb: command.VerbDeleteTree, Key: "s"}),
		"revoke":             &command.SessionDestroy{ID: firstContender, Revoke: true},
		"list as a tree":     &command.DeleteTree{Prefix: "s/.lock"},
		"list in a txn tree": txnOf(command.TxnOp{Verb: command.VerbDeleteTree, Key: "s/."}),
		"list":               &command.Delete{Key: "s/.lock"},
	} {
		t.Run(name, func(t *testing.T) {
			m := heldSemaphore(t)
			m.must(loss)
			m.wantHolders("", true) // other holders can leave
			m.pass(24 * time.Second)
			m.wantHolders(secondContender, false)
			m.pass(time.Second)
			m.wantHolders(secondContender, true)

			m = heldSemaphore(t)
			m.must(useLockRules)
			m.must(loss)
			m.wantHolders(secondContender, name != "revoke")
		})
	}
}

func TestSemaphore_IsFreeAtOnceAfterItsHolderHasLeft(t *testing.T) {
	for _, leave := range []command.Command{&command.SessionDestroy{ID: firstContender}, &command.Delete{Key: "s/" + firstContender}} {
		m := heldSemaphore(t)
		m.must(leave)
		m.wantHolders(secondContender, true)
	}
}

func TestSemaphore_PassesInATransactionOnlyAfterAnUnlock(t *testing.T) {
	own := "s/" + firstContender
	for _, del := range []command.TxnOp{
		{Verb: command.VerbDeleteTree, Key: "s/"}, {Verb: command.VerbDelete, Key: "s/.lock"}, {Verb: command.VerbDeleteTree, Key: own},
	} {
		m := heldSemaphore(t)
		admit := command.TxnOp{Verb: command.VerbCAS, Key: "s/.lock", Value: []byte(secondContender)}
		if del.Key == own {
			admit.Index = m.s.Revision()
		}
		if m.do(txnOf(del, admit)).OK {
			t.Errorf("a transaction that deletes %s has displaced the holder", del.Key)
		} else if !m.do(txnOf(command.TxnOp{Verb: command.VerbUnlock, Key: own, Session: firstContender}, del, admit)).OK {
			t.Errorf("the holder cannot delete %s and pass its place on", del.Key)
		}
	}
}

func TestSemaphore_WaitsAtProtocol8ForAListedConsulClientWhoseKeyIsDeleted(t *testing.T) {
	own := "s/" + firstContender
	for _, del := range []command.Command{&command.Delete{Key: own}, txnOf(command.TxnOp{Verb: command.VerbDelete, Key: own})} {
		for list, free := range map[string]bool{firstContender: false, "": true} {
			m := heldSemaphore(t)
			m.must(&command.Put{Key: own, Flags: command.ConsulSemaphoreFlags})
			m.wantHolders(list, true)
			m.must(del)
			m.wantHolders(secondContender, free)
			m.pass(25 * time.Second)
			m.wantHolders(secondContender, true)
		}
	}
}

func TestSemaphore_WaitsAtProtocol8ForTheLockDelayOfAnExpiredHolder(t *testing.T) {
	for list, free := range map[string]bool{firstContender: false, "": true} {
		m := heldSemaphore(t)
		m.wantHolders(list, true)
		m.must(&command.SessionDestroy{ID: firstContender, Expired: true})
		m.wantHolders(secondContender, free)
		m.pass(testLockDelay)
		m.wantHolders(secondContender, true)
	}
}

func TestSemaphore_IsFreeAtOnceAfterItsHolderHasExpired(t *testing.T) {
	m := heldSemaphore(t)
	m.must(useLockRules)
	m.must(&command.SessionDestroy{ID: firstContender, Expired: true})
	m.wantHolders(secondContender, true)
}
