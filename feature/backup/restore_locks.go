package backup

import (
	"context"
	"encoding/json"
	"slices"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/recovery"
	"github.com/holdfast-db/holdfast/store/snapfile"
)

// sourceHolders describes the locks under a prefix that is restored from another cluster or a lost timeline.
type sourceHolders struct {
	snapfile.SourceLocks
	prefix string
	cause  string // as in command.LockPause
	lost   bool   // as in command.UndoPlan
}

// cover adds the holders that v does not know to p, and reports whether there are any. Timed pauses apply to
// all locks for a lost timeline, as in any recovery. Another cluster's data must not stop unrelated locks.
func (h *sourceHolders) cover(v command.View, p *command.LockPause, now command.Stamp) (needed bool) {
	if p.Cause == h.cause {
		return false
	}
	p.Cause, p.Provisional = h.cause, false
	holders := slices.DeleteFunc(slices.Clone(h.Holders), func(l command.WitnessedLock) bool {
		// An unreadable record counts as missing. The cluster may have lost the admission of a contender that it knows.
		current, _ := v.Get(string(l.Key))
		return current.Session != "" && current.Session == l.Session.ID && !l.Admitted
	})
	needed = h.InDoubt() || len(holders) > 0
	if h.lost {
		need := recovery.PauseFor(recovery.Evidence{Additional: true, Longest: h.Pause.Extension, Holders: holders})
		p.Extension = max(p.Extension, need.Length)
		recovery.Pause{Withheld: need.Withheld}.AddTo(p)
		return needed
	}
	if h.InDoubt() {
		need := recovery.PauseFor(recovery.Evidence{Longest: max(h.Pause.Extension, h.Pause.Length)})
		p.Keys = append(p.Keys, command.PausedKeys{Key: []byte(h.prefix), IsPrefix: true, Until: need.End(now)})
	}
	for _, l := range holders {
		e := recovery.Evidence{Holders: []command.WitnessedLock{l}}
		if l.Unknown && l.Session.ID != "" { // the file of a prefix has no sessions
			e = recovery.Evidence{Longest: h.Pause.Longest}
		}
		p.PauseKey(l.Name(), "", recovery.PauseFor(e).End(now))
	}
	return needed
}

// pauseFor sets plan.PausesLocks if the holders need a pause, and commits that pause if apply is set.
func (s *Service) pauseFor(ctx context.Context, h *sourceHolders, apply bool, plan *command.UndoPlan) error {
	if len(h.Holders) == 0 && !h.InDoubt() {
		return nil
	}
	if s.state.Level() < command.LevelFleets { // an older leader would ignore the pause
		if apply {
			s.log.Warn("restored locks can get a second holder, because a member is too old to pause them", "prefix", h.prefix, "remedy", "stop their holders")
		}
		return nil
	}

	read := readStale
	if apply {
		read = readConsistent
	}

	const attempts = 5 // the write is a check-and-set
	for range attempts {
		put := &command.SettingPut{Name: command.SettingLockPause, CAS: true}
		if _, err := s.Read(ctx, read, func(v command.View) error {
			p, revision, err := command.ReadLockPause(v)
			if err != nil {
				return err
			}
			stamp, wall := s.state.Stamp()
			p.Keys = slices.DeleteFunc(p.Keys, func(k command.PausedKeys) bool { return k.Until <= stamp })
			idle := max(s.now().Sub(wall), 0) // an idle cluster records no time
			plan.PausesLocks = h.cover(v, &p, stamp+command.Stamp(idle))
			put.Index = revision
			put.Value, err = json.Marshal(p)
			return err
		}); err != nil || !apply || !plan.PausesLocks {
			return err
		}

		switch res, err := s.Propose(ctx, put); {
		case err != nil:
			return err
		case res.OK || res.Err != nil:
			return res.Err
		}
	}
	return command.ErrBusy.With("the pause of locks was changed concurrently, so no key was restored")
}
