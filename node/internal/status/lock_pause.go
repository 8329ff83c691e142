package status

import (
	"strings"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/node/internal/core"
)

// A Consul client only gets false while locks are paused, so the leader's log and status must give the cause.

// lockPauseWatch is what EventLog remembers about the pause of locks during one leadership.
type lockPauseWatch struct {
	tenure   *core.ClusterTime
	settings *uint64 // the value of SettingsChanged when the pause was last read
	pause    command.LockPause
	paused   bool
	until    command.Stamp // the end of the pause at the last observation
}

// recordLockPause updates the leader's KnownLockPause, and logs when a pause begins, is extended and ends.
func (ev *EventLog) recordLockPause() {
	t, w := ev.cluster.Tenure(), &ev.locks
	if t != w.tenure {
		*w = lockPauseWatch{tenure: t}
	}
	if t == nil {
		return
	}

	if settings := ev.state.SettingsChanged(); w.settings == nil || settings != *w.settings {
		p, err := ev.gate.StartedLockPause(t)
		if err != nil {
			return // lock requests report this error
		}
		if p.ExpireThrough != w.pause.ExpireThrough && p.Until > t.Now() {
			if view, err := ev.state.View(); err == nil {
				ev.recordEndlessSessions(view, p.ExpireThrough)
				view.Close()
			}
		}
		w.settings = new(settings)
		w.pause = p
		t.WithheldKeys.Store(p.DescribeWithheld())
	}

	until := w.pause.Until
	if until <= t.Now() { // a pause of all locks matters more than a longer one of some
		until = w.pause.LastEnd()
	}
	if w.pause.Unreached <= ev.state.Revision() {
		w.pause.Unreached = 0
	}
	t.Unreached.Store(w.pause.Unreached)
	t.LocksPausedUntil.Store(int64(until))
	t.LocksUnknown.Store(w.pause.Unknown)
	ev.logLockPause(t.KnownLockPause(), until)

	unheard := strings.Join(ev.lostWrites.UnheardJournals(t, &ev.unheard), ", ")
	if was, _ := t.UnheardJournals.Load().(string); unheard != was {
		t.UnheardJournals.Store(unheard)
		if unheard != "" {
			ev.Log.Warn(command.UnheardJournals, "journals", unheard, "remedy", command.UnheardJournalsRemedy)
		}
	}
}

func (ev *EventLog) logLockPause(left time.Duration, until command.Stamp) {
	w := &ev.locks
	if left > 0 && (!w.paused || until > w.until) {
		ev.Log.Warn("locks are paused; attempts to acquire one fail", "detail", command.DescribeLockPause(left), "remedy", command.LockPauseRemedy)
	} else if left == 0 && w.paused {
		ev.Log.Info("locks are granted again")
	}
	w.paused, w.until = left > 0, until
}

const endlessSessions = "sessions without a TTL have survived a recovery; any lock that they acquired in the lost writes can get a second holder when the pause ends"

// recordEndlessSessions logs the sessions without a TTL that were created up to the given revision. They can
// still be renewed, so their clients do not notice the recovery.
func (ev *EventLog) recordEndlessSessions(view command.View, through uint64) {
	var ids []string
	_ = view.Sessions(func(s command.Session) bool { // requests for sessions report this error
		if s.Lifetime() == 0 && s.CreateRevision <= through {
			ids = append(ids, s.ID)
		}
		return true
	})
	if len(ids) > 0 {
		ev.Log.Warn(endlessSessions,
			"count", len(ids), "sessions", strings.Join(ids[:min(len(ids), core.MaxLoggedSessions)], ","),
			"remedy", "stop their clients before you end the pause")
	}
}
