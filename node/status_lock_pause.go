package node

import (
	"strings"
	"time"

	"github.com/holdfast-db/holdfast/command"
)

// A Consul client only gets false while locks are paused, so the leader's log and status must give the cause.

// lockPauseWatch is what eventLog remembers about the pause of locks during one leadership.
type lockPauseWatch struct {
	tenure   *clusterTime
	settings *uint64 // the value of SettingsChanged when the pause was last read
	pause    command.LockPause
	paused   bool
	until    command.Stamp // the end of the pause at the last observation
}

// recordLockPause updates the leader's knownLockPause, and logs when a pause begins, is extended and ends.
func (ev *eventLog) recordLockPause() {
	t, w := ev.cluster.tenure(), &ev.locks
	if t != w.tenure {
		*w = lockPauseWatch{tenure: t}
	}
	if t == nil {
		return
	}
	if settings := ev.state.SettingsChanged(); w.settings == nil || settings != *w.settings || w.pause.NeedsReview(t.now()) {
		p, err := ev.gate.startedLockPause(t)
		if err != nil {
			return // lock requests report this error
		}
		if p.ExpireThrough != w.pause.ExpireThrough && p.Until > t.now() {
			if view, err := ev.state.View(); err == nil {
				ev.recordEndlessSessions(view, p.ExpireThrough)
				view.Close()
			}
		}
		w.settings = new(settings)
		w.pause = p
		t.withheldKeys.Store(p.DescribeWithheld())
	}
	until := w.pause.Until
	if len(w.pause.Awaited) > 0 && t.now() >= until-journalsDue {
		ev.rollbacks.coverSilentJournals(t)
	}
	if until <= t.now() { // a pause of all locks matters more than a longer one of some
		until = w.pause.LastEnd()
	}
	if w.pause.Unreached <= ev.state.Revision() {
		w.pause.Unreached = 0
	}
	t.unreached.Store(w.pause.Unreached)
	t.locksPausedUntil.Store(int64(until))
	t.locksUnknown.Store(w.pause.Unknown)
	ev.logLockPause(t.knownLockPause(), until)
	unheard := strings.Join(ev.rollbacks.unheardJournals(t, &ev.unheard), ", ")
	if was, _ := t.unheardJournals.Load().(string); unheard != was {
		if t.unheardJournals.Store(unheard); unheard != "" {
			ev.log.Warn(command.UnheardJournals, "journals", unheard, "remedy", command.UnheardJournalsRemedy)
		}
	}
}

func (ev *eventLog) logLockPause(left time.Duration, until command.Stamp) {
	w := &ev.locks
	if left > 0 && (!w.paused || until > w.until) {
		ev.log.Warn("locks are paused; attempts to acquire one fail", "detail", command.DescribeLockPause(left), "remedy", command.LockPauseRemedy)
	} else if left == 0 && w.paused {
		ev.log.Info("locks are granted again")
	}
	w.paused, w.until = left > 0, until
}

const (
	endlessSessions = "sessions without a TTL have survived a recovery; any lock that they acquired in the lost writes can get a second holder when the pause ends"
)

// recordEndlessSessions logs the sessions without a TTL that were created up to the given revision. They can
// still be renewed, so their clients do not notice the recovery.
func (ev *eventLog) recordEndlessSessions(view command.View, through uint64) {
	var ids []string
	_ = view.Sessions(func(s command.Session) bool { // requests for sessions report this error
		if s.Lifetime() == 0 && s.CreateRevision <= through {
			ids = append(ids, s.ID)
		}
		return true
	})
	if len(ids) > 0 {
		ev.log.Warn(endlessSessions, "count", len(ids), "sessions", strings.Join(ids[:min(len(ids), maxLoggedSessions)], ","), "remedy", endlessSessionsRemedy)
	}
}
