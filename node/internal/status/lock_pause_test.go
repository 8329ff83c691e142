package status

import (
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/command"
)

// survivorsView is a view with sessions from before and after a recovery at revision 5.
type survivorsView struct{ command.View }

func (survivorsView) Sessions(fn func(command.Session) bool) error {
	fn(command.Session{ID: "old", CreateRevision: 5})
	fn(command.Session{ID: "expiring", TTL: "10s", CreateRevision: 4})
	fn(command.Session{ID: "new", CreateRevision: 6})
	return nil
}

func TestEventLog_NamesSessionsThatNoPauseStops(t *testing.T) {
	s := newEventScript(t)
	s.ev.recordEndlessSessions(survivorsView{}, 4)
	s.expect(0)
	s.ev.recordEndlessSessions(survivorsView{}, 5)
	s.expect(0, "[WARN] "+endlessSessions+`: count=1 sessions=old remedy="stop their clients before you end the pause"`)
}

func TestEventLog_LogsEachExtensionOfALockPauseOnce(t *testing.T) {
	s := newEventScript(t)
	for _, length := range []time.Duration{30 * time.Second, 2 * time.Minute} {
		s.ev.logLockPause(length, command.Stamp(length))
		s.ev.logLockPause(length-time.Second, command.Stamp(length))
		s.expect(0, `[WARN] locks are paused; attempts to acquire one fail: detail="`+command.DescribeLockPause(length)+`" remedy="`+command.LockPauseRemedy+`"`)
	}
}
