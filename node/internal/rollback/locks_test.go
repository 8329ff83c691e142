package rollback

import (
	"testing"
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

func TestCoverLocks_ExtendsThePauseToTheLostHoldersTTL(t *testing.T) {
	coretest.Run(t, func(t *testing.T, n *coretest.Node, l *Layer) {
		report(t, n, l, lostLock("1h"))
		coretest.Equal(t, "pause", pausedFor(t, l, "other"), time.Hour)
	})
}

func TestCoverLocks_WithholdsOnlyTheKeyOfAHolderWithoutATTL(t *testing.T) {
	coretest.Run(t, func(t *testing.T, n *coretest.Node, l *Layer) {
		report(t, n, l, lostLock(""))
		coretest.Advance(10 * time.Minute)
		coretest.Equal(t, "end for the lost lock", lockPause(t, l).End("job"), command.Never)
		coretest.Equal(t, "pause of other locks", pausedFor(t, l, "other"), 0)
	})
}

func TestCoverLocks_LateWitnessPausesOnlyItsKey(t *testing.T) {
	coretest.Run(t, func(t *testing.T, n *coretest.Node, l *Layer) {
		report(t, n, l, command.Witness{Revision: 1000})
		coretest.Advance(10 * time.Minute)
		w := lostLock("1h")
		w.Longest = time.Hour
		report(t, n, l, w)
		coretest.Equal(t, "pause of the lost lock", pausedFor(t, l, "job"), 50*time.Minute)
		coretest.Equal(t, "pause of other locks", pausedFor(t, l, "other"), 0)
	})
}

func TestCoverLocks_LimitsThePauseOnceAnotherWitnessKnowsTheSession(t *testing.T) {
	coretest.Run(t, func(t *testing.T, n *coretest.Node, l *Layer) {
		w := lostLock("")
		w.Locks[0].Unknown = true
		report(t, n, l, w)
		coretest.Equal(t, "end for an unknown holder", lockPause(t, l).End("job"), command.Never)
		report(t, n, l, lostLock("1h"))
		coretest.Equal(t, "pause", pausedFor(t, l, "job"), time.Hour)
	})
}

func TestWatchCompetingHomes_KeepsLocksPausedWhileAForeignVoterCalls(t *testing.T) {
	coretest.Run(t, func(t *testing.T, n *coretest.Node, l *Layer) {
		report(t, n, l, command.Witness{Revision: 1000})
		l.Cluster.Tenure().LocksPausedUntil.Store(int64(command.Never)) // normally published by the status layer
		n.Transport.Foreign.Set([]command.ForeignNode{{Name: "old", Votes: true}})
		n.Spawn(l.Rollbacks.WatchCompetingHomes)
		coretest.Advance(2 * command.UnknownLocksPause)
		coretest.Equal(t, "paused", pausedFor(t, l, "job") > 0, true)
		n.Transport.Foreign.Set(nil)
		coretest.Advance(2 * command.UnknownLocksPause)
		coretest.Equal(t, "pause after the voter has stopped", pausedFor(t, l, "job"), 0)
	})
}

func TestCoverLocks_CoversAJournalWithoutALineage(t *testing.T) {
	coretest.Run(t, func(t *testing.T, n *coretest.Node, l *Layer) {
		report(t, n, l, command.Witness{Revision: 1000})
		coretest.Must(t, l.Rollbacks.CoverLocks(command.Witness{Name: "vault", Revision: n.Store.Revision(), Time: time.Now(), Longest: time.Hour}))
		coretest.Equal(t, "pause", pausedFor(t, l, "job"), time.Hour)
	})
}
