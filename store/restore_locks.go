package store

import (
	"cmp"
	"strings"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/store/internal/schema"
	"github.com/holdfast-db/holdfast/store/snapfile"
)

// pastLocks derives from the records of a snapshot file the pause that another cluster needs when it
// takes them over. The pause's length is 0 if the records show no use of locks.
type pastLocks struct {
	pause   command.LockPause
	endless map[string]bool // the IDs of the sessions without a TTL
}

// observe must be called for each record, in order.
func (p *pastLocks) observe(rec *command.Record) {
	var s command.Session
	switch id, isSession := strings.CutPrefix(rec.Key, SpaceSessions); {
	case isSession:
		s, _ = schema.SessionOf(rec) // snapfile.CheckRecord has rejected an invalid session
		if s.Lifetime() == 0 {
			if p.endless == nil {
				p.endless = map[string]bool{}
			}
			p.endless[strings.Clone(id)] = true
		}
	case rec.Key == lockPauseKey:
		p.pause.Inherit(command.DecodeLockPause(rec.Value, ""))
	case p.endless[rec.Session]:
		p.pause.Withhold(cmp.Or(rec.Semaphore(), rec.Key))
	case rec.LockIndex == 0:
		return
	}
	p.pause.Cover(s)
}

// inherit adds the holders that the records do not show.
func (p *pastLocks) inherit(source snapfile.SourceLocks) {
	p.pause.Inherit(source.Pause)
	p.pause.Length = max(p.pause.Length, source.Pause.Length)
	snapfile.CoverHolders(&p.pause, source.Holders)
}

// HasLost reports whether a snapshot file is from a timeline that this cluster has lost in a rollback or a
// site promotion. A revision that was assigned twice is only recognized while it is in history.
func (s *State) HasLost(file *snapfile.Info) bool {
	v, err := s.view()
	if err != nil {
		return true
	}
	defer v.Close()
	if file.Cluster != v.Cluster().ID {
		return false
	}
	if file.Reached() > v.Revision() || v.Given(file.Revision) != nil || v.Given(file.Reached()) != nil {
		return true
	}
	own, err := v.pointOf(file.Revision)
	return err == nil && own.Time.After(file.Wall) // the file has no lineage, but cannot be older than its revision
}
