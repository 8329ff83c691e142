package snapfile

import (
	"strings"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/store/internal/schema"
)

// Under returns a filter that passes to fn only the changes of user keys that start with *prefix.
// If prefix is nil, it passes all changes, including those of system records.
func Under(prefix *string, fn func(*command.Change) error) func(*command.Change) error {
	return func(c *command.Change) error {
		if prefix != nil && (schema.IsSystem(c.Record.Key) || !strings.HasPrefix(c.Record.Key, *prefix)) {
			return nil
		}
		return fn(c)
	}
}

// A key is ephemeral while a session with command.BehaviorDelete holds it. No recovery brings sessions
// back, so it must not bring such a key back either: nothing would ever delete it.

// Sessions follows the sessions in a snapshot file or a journal, where a session precedes its keys.
type Sessions struct {
	deleting map[string]bool // the IDs of the sessions with command.BehaviorDelete
}

// Observe must be called for each record, in order.
func (p *Sessions) Observe(rec *command.Record) {
	id, ok := strings.CutPrefix(rec.Key, schema.SpaceSessions)
	if !ok {
		return
	}
	s, _ := schema.SessionOf(rec) // an invalid session is treated as one with the defaults
	if s.Behavior == command.BehaviorDelete {
		if p.deleting == nil {
			p.deleting = map[string]bool{}
		}
		p.deleting[strings.Clone(id)] = true
	}
}

// IsEphemeral reports whether rec ends with its session.
func (p *Sessions) IsEphemeral(rec *command.Record) bool {
	return rec.Session == command.EphemeralSession || p.deleting[rec.Session]
}

// MarkEphemeral returns a filter that sets the session of ephemeral keys to command.EphemeralSession. The
// filter must also get the changes of system records.
func MarkEphemeral(fn func(*command.Change) error) func(*command.Change) error {
	var sessions Sessions
	return func(c *command.Change) error {
		switch {
		case c.Deleted:
			if id, ok := strings.CutPrefix(c.Record.Key, schema.SpaceSessions); ok {
				delete(sessions.deleting, id)
			}
		case sessions.IsEphemeral(&c.Record):
			marked := *c
			marked.Record.Session = command.EphemeralSession
			return fn(&marked)
		default:
			sessions.Observe(&c.Record)
		}
		return fn(c)
	}
}

// ForPrefix is like Under, for changes that go into a snapshot file. The file of a prefix has no
// sessions, so its ephemeral keys are marked.
func ForPrefix(prefix *string, fn func(*command.Change) error) func(*command.Change) error {
	if prefix == nil {
		return fn
	}
	return MarkEphemeral(Under(prefix, fn))
}
