package restore

import (
	"errors"
	"strings"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/recovery"
	"github.com/holdfast-db/holdfast/internal/util/bytesutil"
	"github.com/holdfast-db/holdfast/store/internal/schema"
	"github.com/holdfast-db/holdfast/store/snapfile"
)

// PastLocks derives from the records of a snapshot file the pause that another cluster needs when it
// takes them over. The pause's length is 0 if the records show no use of locks.
type PastLocks struct {
	Pause   command.LockPause
	endless map[string]bool // the IDs of the sessions without a TTL
}

// Observe must be called for each record, in order.
func (p *PastLocks) Observe(rec *command.Record) {
	var e recovery.Evidence
	switch id, isSession := strings.CutPrefix(rec.Key, schema.SpaceSessions); {
	case isSession:
		s, _ := schema.SessionOf(rec) // snapfile.CheckRecord has rejected an invalid session
		e.Longest = s.GiveUpTime()
		if s.Lifetime() == 0 {
			if p.endless == nil {
				p.endless = map[string]bool{}
			}
			p.endless[strings.Clone(id)] = true
		}
	case rec.Key == schema.LockPauseKey:
		p.Pause.Inherit(command.DecodeLockPause(rec.Value, ""))
	case p.endless[rec.Session]:
		e.Holders = []command.WitnessedLock{{Key: []byte(rec.Key), Session: command.Session{ID: rec.Session}}}
	case rec.LockIndex == 0:
		return
	}
	recovery.PauseFor(e).AddTo(&p.Pause)
}

// inherit adds the holders that the records do not show.
func (p *PastLocks) inherit(source snapfile.SourceLocks) {
	p.Pause.Inherit(source.Pause)
	p.Pause.Length = max(p.Pause.Length, source.Pause.Length)
	if len(source.Holders) > 0 {
		recovery.PauseFor(recovery.Evidence{Holders: source.Holders}).AddTo(&p.Pause)
	}
}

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

// LockPause returns the pause that must follow if the writes after this view are lost. Its length is 0
// if the cluster is not known to use sessions.
func LockPause(v TimedView) (command.LockPause, error) {
	p, _, err := command.ReadLockPause(v)
	if err != nil {
		return p, err
	}
	now, _ := v.Stamp()
	var e recovery.Evidence
	used := command.HasUsedSessions(v) || len(p.Keys) > 0
	err = v.Sessions(func(s command.Session) bool { used, e.Longest = true, max(e.Longest, s.GiveUpTime()); return true })
	p = p.Next(now)
	if used {
		recovery.PauseFor(e).AddTo(&p)
	}
	return p, err
}

// LockPauseRecord returns the setting that holds p.
func LockPauseRecord(p command.LockPause) command.Record {
	return command.Record{Key: schema.LockPauseKey, Value: bytesutil.MustJSON(p), CreateRevision: 1}
}

// addLockPause protects the locks that are acquired from now on, in case the leader fails before it has
// carried them over the restore. If the file is from another cluster or a lost timeline, it also protects the file's locks.
func (p *preservedState) addLockPause(file *restoredTotals, foreign bool) {
	p.pause.Provisional, p.pause.Uncarried = true, true
	if length := file.locks.Pause.Length; foreign && length > 0 {
		p.pause.Inherit(file.locks.Pause)
		p.pause.Length, p.pause.Provisional = max(p.pause.Length, length), false
	}
	if p.pause.Length > 0 {
		p.add(LockPauseRecord(p.pause))
	}
}
