package command

import (
	"cmp"
	"encoding/json"
	"slices"
	"strings"
)

// Validate returns ErrInvalidCommand if the state machine could not apply c. Nodes call it before
// they propose a command, because every node must be able to apply every committed command.
func Validate(c Command) error {
	if c == nil {
		return ErrInvalidCommand
	}
	if err := c.validate(); err != nil {
		return err
	}
	if t := c.traits(); t.Right == 0 || t.Growth == 0 {
		return ErrInvalidCommand.With("kind %d declares no right or no growth", c.Kind())
	}
	for op := range Ops(c) {
		switch {
		case !op.Verb.isDeclared():
			return ErrInvalidCommand.With("%v", op.Verb)
		case (op.Incr != nil) != (op.Verb == VerbIncr), op.TTL != 0 && !op.Verb.TakesTTL():
			return ErrInvalidCommand.With("arguments of %v", op.Verb)
		case op.Verb.IsTree() && op.Key == "": // all keys
		default:
			if err := cmp.Or(validKey(op.Key), validTTL(op.TTL)); err != nil {
				return err
			}
		}
	}
	return nil
}

func (*Term) validate() error                { return nil }
func (*Init) validate() error                { return nil }
func (*MemberSet) validate() error           { return nil }
func (*MemberRemove) validate() error        { return nil }
func (*Put) validate() error                 { return nil }
func (*Delete) validate() error              { return nil }
func (*DeleteTree) validate() error          { return nil }
func (*PutMany) validate() error             { return nil }
func (*Txn) validate() error                 { return nil }
func (*Compact) validate() error             { return nil }
func (*SessionDestroy) validate() error      { return nil }
func (*SetSessionDeadlines) validate() error { return nil }

func (c *AdvanceRevision) validate() error {
	if c.After > MaxAdvance {
		return ErrInvalidCommand.With("revision %d is above the limit of %d", c.After, uint64(MaxAdvance))
	}
	return nil
}
func (*Purge) validate() error { return nil }

func (*AdvanceLocks) validate() error { return nil }
func (*Expire) validate() error       { return nil }
func (c *Unlock) validate() error     { return validName("session id", c.Session) }
func (c *SettingPut) validate() error { return validName("setting", c.Name) }
func (c *Stage) validate() error      { return validName("archive id", c.ID) }
func (c *Restore) validate() error    { return validName("archive id", c.ID) }

func (c *Lock) validate() error {
	switch {
	case c.Create == nil:
		return validName("session id", c.Session)
	case c.Create.ID != c.Session || c.Wait || c.Resume:
		return ErrInvalidCommand.With("lock that creates session %q", c.Create.ID)
	}
	return (&SessionCreate{Session: *c.Create}).validate()
}

func (c *SessionCreate) validate() error {
	if s := &c.Session; strings.Contains(s.ID, "/") || (len(s.ServiceChecks) > 0 && !json.Valid(s.ServiceChecks)) {
		return ErrInvalidCommand.With("session %q", s.ID)
	}
	return validName("session id", c.Session.ID)
}

func (c *Once) validate() error {
	if c.Command == nil || c.Command.Kind() == KindOnce || c.Command.Kind() == KindDryRun {
		return ErrInvalidCommand.With("nothing to be done once")
	}
	if err := validName("idempotency key", c.Key); err != nil {
		return err
	}
	return c.Command.validate()
}

func (c *RemoteCopy) validate() error {
	if len(c.Cursor) > MaxCursor {
		return ErrInvalidCommand.With("cursor of %d bytes", len(c.Cursor))
	}
	for i := range c.Writes {
		if err := validTTL(c.Writes[i].TTL); err != nil {
			return err
		}
	}
	return nil
}

// validate rejects invalid names. It also rejects two changes of the same setting, so that the
// order of the changes never matters.
func (c *SettingsChange) validate() error {
	seen := make(map[string]bool, len(c.Changes))
	for i := range c.Changes {
		name := c.Changes[i].Name
		if err := validName("setting", name); err != nil {
			return err
		}
		if seen[name] || strings.HasPrefix(name, "\x00") {
			return ErrInvalidCommand.With("setting %q", name)
		}
		seen[name] = true
	}
	return nil
}

func (c *MirrorSet) validate() error {
	if slices.Contains(c.Mirror.Except, "") {
		return ErrInvalidCommand.With("mirror of no keys")
	}
	if err := validPrefix(c.Mirror.Prefix); err != nil {
		return err
	}
	return validName("mirror", c.Mirror.ID)
}

func (c *QuotaSet) validate() error { return validPrefix(c.Prefix) }

// validKey rejects keys that are empty or too long, and keys that begin with a zero byte, because
// the store keeps its own records under that prefix.
func validKey(key string) error {
	if key == "" || len(key) > MaxKey || key[0] == 0 {
		return ErrInvalidCommand.With("key of %d bytes", len(key))
	}
	return nil
}

func validPrefix(prefix string) error {
	if prefix == "" {
		return nil
	}
	return validKey(prefix)
}

func validName(what, name string) error {
	if name == "" || len(name) > MaxSettingName {
		return ErrInvalidCommand.With("%s of %d bytes", what, len(name))
	}
	return nil
}

func (c *Withdraw) validate() error {
	if c.Mode > WithdrawWaiter {
		return ErrInvalidCommand.With("withdraw mode %d", c.Mode)
	}
	return validName("session id", c.Session)
}
