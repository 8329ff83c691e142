package request

import (
	"cmp"
	"encoding/json"
	"slices"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/mirrorscope"
	"github.com/holdfast-db/holdfast/internal/util/bytesutil"
)

func releasedMirror(c command.Command) *command.MirrorSet {
	if set, ok := c.(*command.MirrorSet); ok && set.Release {
		return set
	}
	return nil
}

// prepareRelease commits the changes that must precede the write, if it releases a mirror.
func (a *admission) prepareRelease() error {
	set := releasedMirror(a.w.Command)
	if set == nil {
		return nil
	}
	if err := a.pauseReleasedLocks(&set.Mirror); err != nil {
		return err
	}
	return a.recordReleased(set.Mirror.ID)
}

// recordReleased adds a mirror to command.SettingReleasedMirrors.
func (wg *WriteGate) recordReleased(id string) error {
	view, err := wg.state.View()
	if err != nil {
		return err
	}
	setting, _, _ := view.Setting(command.SettingMirrors) // the state machine reports these errors
	mirrors, _ := command.DecodeMirrors(setting)
	released, at, _ := mirrorscope.ReadReleasedMirrors(view) // an invalid list must not prevent a release
	var cursor struct{ At, Reached struct{ Revision uint64 } }
	stored, _ := view.MirrorCursor(id)
	_ = json.Unmarshal(stored, &cursor) // without it, no write counts as delivered
	next := mirrorscope.ReleasedMirror{Until: view.Revision(), At: wg.Cfg.Clock.Wall().UTC(), Delivered: max(cursor.At.Revision, cursor.Reached.Revision)}
	view.Close()
	i := slices.IndexFunc(mirrors, func(m command.Mirror) bool { return m.ID == id })
	if i < 0 {
		return nil
	}
	next.Mirror = mirrors[i]
	next.Owner.CA = ""
	released = append(released[max(0, len(released)+1-command.MaxMirrors):], next)
	res, err := wg.commitOwn(&command.SettingPut{Name: command.SettingReleasedMirrors, Value: bytesutil.MustJSON(released), CAS: true, Index: at})
	if err != nil || (!res.OK && res.Err == nil) {
		return command.ErrNotLeader // the release has not been proposed, so it can be retried
	}
	return nil
}

// pauseReleasedLocks pauses the locks on a mirror's keys, because the source may have granted them. Only an
// operator ends that pause.
func (wg *WriteGate) pauseReleasedLocks(m *command.Mirror) error {
	clock := wg.cluster.Tenure()
	if clock == nil {
		return command.ErrNotLeader
	}
	length, err := wg.lockPauseOfSource(m.ID)
	if err != nil || length <= 0 {
		return err
	}
	now := clock.Now()
	keys := command.PausedKeys{Key: []byte(m.Prefix), IsPrefix: true, Except: m.Except, Until: command.Never}
	var full error
	_, err = wg.UpdateLockPause(func(_ command.View, p *command.LockPause) bool {
		if slices.ContainsFunc(p.Keys, func(k command.PausedKeys) bool {
			return k.Until == keys.Until && k.IsPrefix && string(k.Key) == m.Prefix && slices.Equal(k.Except, m.Except)
		}) {
			return false
		}
		p.Keys = append(slices.DeleteFunc(p.Keys, func(k command.PausedKeys) bool { return k.Until <= now }), keys)
		if len(p.Keys) > command.MaxPausedKeys+command.MaxMirrors {
			full = command.ErrBusy.With("%s on too many prefixes to add this mirror's, because %s",
				command.LocksPaused, command.LockPauseReason).Because(command.ReasonLocksPaused)
		}
		return full == nil
	})
	return cmp.Or(err, full)
}

// lockPauseOfSource returns the SourceGuarantees.LockPause in a mirror's cursor, or the maximum if the cursor is invalid.
func (wg *WriteGate) lockPauseOfSource(mirror string) (time.Duration, error) {
	view, err := wg.state.View()
	if err != nil {
		return 0, err
	}
	defer view.Close()
	cursor, err := view.MirrorCursor(mirror)
	var source command.SourceGuarantees
	if len(cursor) > 0 && json.Unmarshal(cursor, &source) != nil {
		return command.MaxLockPause, err
	}
	return source.LockPause, err
}
