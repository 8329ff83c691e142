package backup

import (
	"context"
	"encoding/json"
	"slices"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/store/snapfile"
)

// sourceHolders describes the locks under a prefix that is restored from another cluster or a lost timeline.
type sourceHolders struct {
	snapfile.SourceLocks
	prefix string
	cause  string // as in command.LockPause
}

// cover withholds the locks whose holders v does not know, and reports whether there are any. Those holders may still
// renew their sessions at the source, so no TTL limits the pause.
func (h *sourceHolders) cover(v command.View, p *command.LockPause) (needed bool) {
	if p.Cause == h.cause {
		return false
	}
	p.Cause, p.Provisional = h.cause, false
	if h.InDoubt() {
		p.WithholdPrefix(h.prefix)
		return true
	}
	for _, l := range h.Holders {
		// An unreadable record counts as missing. The cluster may have lost the admission of a contender that it knows.
		if current, _ := v.Get(string(l.Key)); current.Session == "" || current.Session != l.Session.ID || l.Admitted {
			p.Withhold(l.Name())
			needed = true
		}
	}
	return needed
}

// pauseFor sets plan.PausesLocks if the holders need a pause, and commits that pause if apply is set.
func (s *Service) pauseFor(ctx context.Context, h *sourceHolders, apply bool, plan *command.UndoPlan) error {
	if len(h.Holders) == 0 && !h.InDoubt() {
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
			stamp, _ := s.state.Stamp()
			p.Keys = slices.DeleteFunc(p.Keys, func(k command.PausedKeys) bool { return k.Until <= stamp })
			plan.PausesLocks = h.cover(v, &p)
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
