package store

import (
	"errors"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/store/internal/schema"
)

// MarkIfEphemeral is like snapfile.MarkEphemeral for one change from this state's history.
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
		if s, err := schema.SessionOf(&of.Record); err == nil && s.Behavior == command.BehaviorDelete {
			c.Record.Session = command.EphemeralSession
		}
		return of.Deleted
	})
	if errors.Is(err, command.ErrKeyNotFound) || errors.Is(err, command.ErrHistoryAway) {
		return nil
	}
	return err
}
