package request

import (
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/bytesutil"
	"github.com/holdfast-db/holdfast/node/internal/core"
)

// The leader maintains command.SettingLockPause with ordinary commands, which all versions apply alike.

func setLockPause(p command.LockPause) *command.SettingPut {
	return &command.SettingPut{Name: command.SettingLockPause, Value: bytesutil.MustJSON(p)}
}

// UpdateLockPause calls change with the current state and pause and commits the result, until change returns false
// because the pause needs no further change. It returns that pause.
func (wg *WriteGate) UpdateLockPause(change func(command.View, *command.LockPause) bool) (command.LockPause, error) {
	for {
		view, err := wg.state.View()
		if err != nil {
			return command.LockPause{}, err
		}
		p, revision, err := command.ReadLockPause(view)
		changed := err == nil && change(view, &p)
		view.Close()
		if !changed {
			return p, err
		}
		put := setLockPause(p)
		put.CAS, put.Index = true, revision
		if wg.restoring.Load() || wg.SubmitOwn(put) != nil {
			return p, command.ErrNotLeader // the caller's write has not been proposed, so it can be retried
		}
	}
}

// StartedLockPause returns the current pause, after it has committed any change that MaintainLockPause makes.
func (wg *WriteGate) StartedLockPause(clock *core.ClusterTime) (command.LockPause, error) {
	return wg.UpdateLockPause(func(view command.View, p *command.LockPause) bool { return MaintainLockPause(view, p, clock.Now()) })
}

// MaintainLockPause starts or extends a pause that an operator has requested, or that a failed leader has left behind
// with a restore, whose sessions must then expire. It reports whether p has changed.
func MaintainLockPause(view command.View, p *command.LockPause, now command.Stamp) bool {
	switch {
	case p.Uncarried:
		p.Uncarried, p.ExpireThrough = false, view.Revision()
		p.WithholdAll()
	case p.Length > 0 && p.Until == 0:
		p.Until = now + command.Stamp(p.Length)
	case p.Extension > 0:
		p.Length, p.Until, p.Extension = max(p.Length, p.Extension), max(p.Until, now+command.Stamp(p.Extension)), 0
	default:
		return false
	}
	return true
}

// CheckRenewable returns command.ErrSessionNotFound if a recovery may have lost a lock of s.
func (wg *WriteGate) CheckRenewable(s command.Session) error {
	clock := wg.cluster.Tenure()
	if clock == nil { // the entry with the pause may not be applied yet
		return command.ErrNotLeader
	}
	p, err := wg.UpdateLockPause(func(view command.View, p *command.LockPause) bool {
		return p.Uncarried && !wg.IsRestoring() && MaintainLockPause(view, p, clock.Now())
	})
	if err == nil && p.Expires(s) {
		return command.ErrSessionNotFound
	}
	return err
}

// prepareRecovery pauses locks before a jump of revisions or the release of a mirror. The state machine's own pause
// after a jump is timed, but it keeps a longer one.
func (a *admission) prepareRecovery() error {
	if _, jumps := a.w.Command.(*command.AdvanceRevision); !jumps {
		return a.prepareRelease()
	}
	_, err := a.UpdateLockPause(func(_ command.View, p *command.LockPause) bool {
		timed := p.Until < command.Never
		p.WithholdAll()
		return timed
	})
	return err
}
