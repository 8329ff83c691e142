package store

import (
	"errors"
	"strings"

	"github.com/holdfast-db/holdfast/command"
)

// A key is ephemeral while a session with command.BehaviorDelete holds it. No recovery brings sessions
// back, so it must not bring such a key back either: nothing would ever delete it.

// pastSessions follows the sessions in a snapshot file or a journal, where a session precedes its keys.
type pastSessions struct {
	deleting map[string]bool // the IDs of the sessions with command.BehaviorDelete
}

// observe must be called for each record, in order.
func (p *pastSessions) observe(rec *command.Record) {
	id, ok := strings.CutPrefix(rec.Key, SpaceSessions)
	if !ok {
		return
	}
	s, _ := sessionOf(rec) // an invalid session is treated as one with the defaults
	if s.Behavior == command.BehaviorDelete {
		if p.deleting == nil {
			p.deleting = map[string]bool{}
		}
		p.deleting[strings.Clone(id)] = true
	}
}

func (p *pastSessions) isEphemeral(rec *command.Record) bool {
	return rec.Session == command.EphemeralSession || p.deleting[rec.Session]
}

// MarkEphemeral returns a filter that sets the session of ephemeral keys to command.EphemeralSession. The
// filter must also get the changes of system records.
func MarkEphemeral(fn func(*command.Change) error) func(*command.Change) error {
	var sessions pastSessions
	return func(c *command.Change) error {
		switch {
		case c.Deleted:
			if id, ok := strings.CutPrefix(c.Record.Key, SpaceSessions); ok {
				delete(sessions.deleting, id)
			}
		case sessions.isEphemeral(&c.Record):
			marked := *c
			marked.Record.Session = command.EphemeralSession
			return fn(&marked)
		default:
			sessions.observe(&c.Record)
		}
		return fn(c)
	}
}

// ForSnapshotOf is like Under, for changes that go into a snapshot file. The file of a prefix has no
// sessions, so its ephemeral keys are marked.
func ForSnapshotOf(prefix *string, fn func(*command.Change) error) func(*command.Change) error {
	if prefix == nil {
		return fn
	}
	return MarkEphemeral(Under(prefix, fn))
}

// MarkIfEphemeral is like MarkEphemeral for one change from this state's history.
func (s *State) MarkIfEphemeral(c *command.Change) error {
	if c.Record.Session == "" {
		return nil
	}
	v, err := s.view()
	if err != nil {
		return err
	}
	defer v.Close()
	return v.markIfEphemeral(c)
}

// IsEphemeral reports whether a current or past record is held by a session with command.BehaviorDelete.
func (v *View) IsEphemeral(rec command.Record) (bool, error) {
	if rec.Session == "" {
		return false, nil
	}
	if s, err := v.Session(rec.Session); err == nil { // A new replica has no history yet.
		return s.Behavior == command.BehaviorDelete, nil
	}
	c := command.Change{Record: rec}
	err := v.markIfEphemeral(&c)
	return c.Record.Session == command.EphemeralSession, err
}

func (v *View) markIfEphemeral(c *command.Change) error {
	if c.Deleted || c.Record.Session == "" {
		return nil
	}
	err := v.KeyHistory(SpaceSessions+c.Record.Session, func(of command.Change) bool {
		if s, err := sessionOf(&of.Record); err == nil && s.Behavior == command.BehaviorDelete {
			c.Record.Session = command.EphemeralSession
		}
		return of.Deleted
	})
	if errors.Is(err, command.ErrKeyNotFound) || errors.Is(err, command.ErrHistoryAway) {
		return nil
	}
	return err
}
