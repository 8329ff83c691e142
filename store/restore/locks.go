package restore

import (
	"errors"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/bytesutil"
	"github.com/holdfast-db/holdfast/store/internal/schema"
)

// Semaphores returns the unlocked lists of holders of the semaphores that have a contender among the locked keys.
func Semaphores(v command.View, locked map[string]command.Record) (map[string]command.Record, error) {
	lists := map[string]command.Record{}
	for _, contender := range locked {
		key := contender.Semaphore()
		if _, seen := lists[key]; seen || key == "" {
			continue
		}
		switch rec, err := v.Get(key); {
		case errors.Is(err, command.ErrKeyNotFound):
		case err != nil:
			return nil, err
		case rec.Session == "":
			lists[key] = schema.CloneRecord(rec)
		}
	}
	return lists, nil
}

// LockPause returns the pause, not yet started, that follows the one in v. Its length is 0 if the cluster is not
// known to use sessions.
func LockPause(v TimedView) (command.LockPause, error) {
	p, _, err := command.ReadLockPause(v)
	if err != nil {
		return p, err
	}
	now, _ := v.Stamp()
	p = p.Next(now)
	if command.HasUsedSessions(v) || len(p.Keys) > 0 {
		p.Length = max(p.Length, command.MinLockPause)
	}
	err = v.Sessions(func(s command.Session) bool { p.Cover(s); return true })
	return p, err
}

// LockPauseRecord returns the setting that holds p.
func LockPauseRecord(p command.LockPause) command.Record {
	return command.Record{Key: schema.LockPauseKey, Value: bytesutil.MustJSON(p), CreateRevision: 1}
}

// addLockPause protects the locks that are acquired from now on, in case the leader fails before it has
// carried them over the restore. If the file is from another cluster or a lost timeline, it pauses all locks in any
// case, because that history may have granted its first lock after the file was saved.
func (p *preservedState) addLockPause(foreign bool) {
	p.pause.Provisional, p.pause.Uncarried = !foreign, true
	if foreign {
		p.pause.Length = command.IndefinitePause
	}
	if p.pause.Length > 0 {
		p.add(LockPauseRecord(p.pause))
	}
}
