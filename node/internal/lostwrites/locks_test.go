package lostwrites

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/node/internal/coretest"
)

func lockPause(t *testing.T, l *Layer) *command.LockPause {
	t.Helper()
	p, err := l.Gate.StartedLockPause(l.Cluster.Tenure())
	coretest.Must(t, err)
	return &p
}

// pausedFor returns the time until the lock on key can be granted.
func pausedFor(t *testing.T, l *Layer, key string) time.Duration {
	t.Helper()
	return max(time.Duration(lockPause(t, l).End(key)-l.Cluster.Tenure().Now()), 0)
}

// lostLock returns a witness of lost writes in which a session acquired the key "job".
func lostLock(ttl string) command.Witness {
	lock := command.WitnessedLock{Key: []byte("job"), Revision: 900, Session: command.Session{ID: "s", TTL: ttl}}
	return command.Witness{Name: "l1", Revision: 1000, Locks: []command.WitnessedLock{lock}}
}

// endPause ends the pause of all locks, as an operator does, but keeps those of single keys.
func endPause(t *testing.T, l *Layer) {
	t.Helper()
	_, err := l.Gate.UpdateLockPause(func(_ command.View, p *command.LockPause) bool {
		running := p.Until > 0
		p.Length, p.Until = 0, 0
		return running
	})
	coretest.Must(t, err)
}

func TestReportWitness_PausesAllLocksUntilAnOperatorEndsThePause(t *testing.T) {
	coretest.Run(t, func(t *testing.T, n *coretest.Node, l *Layer) {
		report(t, n, l, lostLock("1h"))
		coretest.Equal(t, "indefinite", command.IsIndefinite(pausedFor(t, l, "other")), true)
	})
}

func TestCoverLocks_WithholdsOnlyTheKeyOfAHolderWithoutATTL(t *testing.T) {
	coretest.Run(t, func(t *testing.T, n *coretest.Node, l *Layer) {
		report(t, n, l, command.Witness{Revision: 1000})
		endPause(t, l)
		report(t, n, l, lostLock(""))
		coretest.Equal(t, "end for the lost lock", lockPause(t, l).End("job"), command.Never)
		coretest.Equal(t, "pause of other locks", pausedFor(t, l, "other"), 0)
	})
}

func TestCoverLocks_LateWitnessPausesOnlyItsKey(t *testing.T) {
	coretest.Run(t, func(t *testing.T, n *coretest.Node, l *Layer) {
		synctest.Sleep(time.Minute)
		report(t, n, l, command.Witness{Revision: 1000})
		synctest.Sleep(10 * time.Minute)
		endPause(t, l)
		report(t, n, l, lostLock("1h"))
		coretest.Equal(t, "pause of the lost lock", pausedFor(t, l, "job"), 50*time.Minute)
		coretest.Equal(t, "pause of other locks", pausedFor(t, l, "other"), 0)
	})
}

func TestCoverLocks_LimitsThePauseOnceAnotherWitnessKnowsTheSession(t *testing.T) {
	coretest.Run(t, func(t *testing.T, n *coretest.Node, l *Layer) {
		w := lostLock("")
		w.Locks[0].Unknown = true
		report(t, n, l, w)
		endPause(t, l)
		coretest.Equal(t, "end for an unknown holder", lockPause(t, l).End("job"), command.Never)
		report(t, n, l, lostLock("1h"))
		coretest.Equal(t, "pause", pausedFor(t, l, "job"), time.Hour)
	})
}

func TestCoverLocks_CoversAJournalWithoutALineage(t *testing.T) {
	coretest.Run(t, func(t *testing.T, n *coretest.Node, l *Layer) {
		report(t, n, l, command.Witness{Revision: 1000})
		endPause(t, l)
		coretest.Must(t, l.LostWrites.CoverLocks(command.Witness{Name: "vault", Revision: n.Store.Revision(), Time: time.Now(), Unreadable: true}))
		coretest.Equal(t, "unknown locks", lockPause(t, l).Unknown, true)
	})
}
