package command

import (
	"iter"
	"slices"
)

// Ops yields the operations that c performs on user keys, each described as the equivalent operation
// of a transaction. Callers use it to check keys, not to apply the command. It yields nothing for nil.
//
// Keys that a command changes without naming them, such as the locks of a destroyed session, are not
// included. [Traits] describes those effects.
func Ops(c Command) iter.Seq[TxnOp] {
	return func(yield func(TxnOp) bool) {
		for i := 0; c != nil; i++ {
			if op, ok := c.op(i); !ok || !yield(op) {
				return
			}
		}
	}
}

// NamedKeys yields each key or key prefix that c names, and whether c may change it.
func NamedKeys(c Command) iter.Seq2[string, bool] {
	return func(yield func(string, bool) bool) {
		for op := range Ops(c) {
			if !yield(op.Key, op.Verb.Writes()) {
				return
			}
		}
	}
}

func (c *Put) op(i int) (TxnOp, bool) {
	verb := VerbSet
	switch c.Mode {
	case PutCAS:
		verb = VerbCAS
	case PutAcquire:
		verb = VerbLock
	case PutRelease:
		verb = VerbUnlock
	}
	return TxnOp{Verb: verb, Key: c.Key, Value: c.Value, Flags: c.Flags, Index: c.Index, Session: c.Session, TTL: c.TTL}, i == 0
}

func (c *Delete) op(i int) (TxnOp, bool) {
	if c.CAS {
		return TxnOp{Verb: VerbDeleteCAS, Key: c.Key, Index: c.Index}, i == 0
	}
	return TxnOp{Verb: VerbDelete, Key: c.Key}, i == 0
}

func (c *DeleteTree) op(i int) (TxnOp, bool) {
	return TxnOp{Verb: VerbDeleteTree, Key: c.Prefix}, i == 0
}

func (c *PutMany) op(i int) (TxnOp, bool) {
	if i >= len(c.KVs) {
		return TxnOp{}, false
	}
	kv := &c.KVs[i]
	return TxnOp{Verb: VerbSet, Key: kv.Key, Value: kv.Value, Flags: kv.Flags}, true
}

func (c *Txn) op(i int) (TxnOp, bool) {
	if i >= len(c.Ops) {
		return TxnOp{}, false
	}
	return c.Ops[i], true
}

// op describes write i of the transfer as an unconditional set or delete. It omits the write's
// condition, which no transaction verb can express.
func (c *RemoteCopy) op(i int) (TxnOp, bool) {
	if i >= len(c.Writes) {
		return TxnOp{}, false
	}
	w := &c.Writes[i]
	if w.Delete {
		return TxnOp{Verb: VerbDelete, Key: w.Key}, true
	}
	return TxnOp{Verb: VerbSet, Key: w.Key, Value: w.Value, Flags: w.Flags, TTL: w.TTL}, true
}

func (c *Lock) op(i int) (TxnOp, bool) {
	return TxnOp{Verb: VerbLock, Key: c.Key, Value: c.Value, Session: c.Session}, i == 0
}

func (c *Unlock) op(i int) (TxnOp, bool) {
	return TxnOp{Verb: VerbUnlock, Key: c.Key, Session: c.Session}, i == 0
}

func (c *Withdraw) op(i int) (TxnOp, bool) {
	return TxnOp{Verb: VerbUnlock, Key: c.Key, Session: c.Session}, i == 0
}

func (c *Expire) op(i int) (TxnOp, bool) {
	if i >= len(c.Deadlines) {
		return TxnOp{}, false
	}
	return TxnOp{Verb: VerbDelete, Key: c.Deadlines[i].Key}, true
}

func (c *Once) op(i int) (TxnOp, bool) { return c.Command.op(i) }

// These commands name no user keys.

func (*Term) op(int) (TxnOp, bool)                { return TxnOp{}, false }
func (*Init) op(int) (TxnOp, bool)                { return TxnOp{}, false }
func (*MemberSet) op(int) (TxnOp, bool)           { return TxnOp{}, false }
func (*MemberRemove) op(int) (TxnOp, bool)        { return TxnOp{}, false }
func (*Compact) op(int) (TxnOp, bool)             { return TxnOp{}, false }
func (*SessionCreate) op(int) (TxnOp, bool)       { return TxnOp{}, false }
func (*SessionDestroy) op(int) (TxnOp, bool)      { return TxnOp{}, false }
func (*SettingPut) op(int) (TxnOp, bool)          { return TxnOp{}, false }
func (*SettingsChange) op(int) (TxnOp, bool)      { return TxnOp{}, false }
func (*MirrorSet) op(int) (TxnOp, bool)           { return TxnOp{}, false }
func (*QuotaSet) op(int) (TxnOp, bool)            { return TxnOp{}, false }
func (*AdvanceRevision) op(int) (TxnOp, bool)     { return TxnOp{}, false }
func (*SetSessionDeadlines) op(int) (TxnOp, bool) { return TxnOp{}, false }
func (*Purge) op(int) (TxnOp, bool)               { return TxnOp{}, false }
func (*AdvanceLocks) op(int) (TxnOp, bool)        { return TxnOp{}, false }
func (*Stage) op(int) (TxnOp, bool)               { return TxnOp{}, false }
func (*Restore) op(int) (TxnOp, bool)             { return TxnOp{}, false }

// WithRoot translates a command from a token that sees only the keys under a root prefix. In the
// result, the root is prepended to each key, and a new session belongs to that root. WithRoot does
// not modify c.
func WithRoot(c Command, root string) Command { return c.withRoot(root) }

func (c *Put) withRoot(root string) Command {
	full := *c
	full.Key = root + c.Key
	return &full
}

func (c *Delete) withRoot(root string) Command {
	full := *c
	full.Key = root + c.Key
	return &full
}

func (c *DeleteTree) withRoot(root string) Command { return &DeleteTree{Prefix: root + c.Prefix} }

func (c *PutMany) withRoot(root string) Command {
	full := &PutMany{KVs: slices.Clone(c.KVs)}
	for i := range full.KVs {
		full.KVs[i].Key = root + c.KVs[i].Key
	}
	return full
}

func (c *Txn) withRoot(root string) Command {
	full := &Txn{Ops: slices.Clone(c.Ops)}
	for i := range full.Ops {
		full.Ops[i].Key = root + c.Ops[i].Key
	}
	return full
}

func (c *RemoteCopy) withRoot(root string) Command {
	full := *c
	full.Writes = slices.Clone(c.Writes)
	for i := range full.Writes {
		full.Writes[i].Key = root + c.Writes[i].Key
	}
	return &full
}

func (c *Lock) withRoot(root string) Command {
	full := *c
	full.Key = root + c.Key
	if c.Create != nil {
		full.Create = new(*c.Create)
		full.Create.Root = root
	}
	return &full
}

func (c *Withdraw) withRoot(root string) Command {
	return &Withdraw{Key: root + c.Key, Session: c.Session, Mode: c.Mode}
}

func (c *Unlock) withRoot(root string) Command { return &Unlock{Key: root + c.Key, Session: c.Session} }

func (c *Expire) withRoot(root string) Command {
	full := &Expire{Deadlines: slices.Clone(c.Deadlines)}
	for i := range full.Deadlines {
		full.Deadlines[i].Key = root + c.Deadlines[i].Key
	}
	return full
}

func (c *MirrorSet) withRoot(root string) Command {
	full := *c
	full.Mirror.Prefix = root + c.Mirror.Prefix
	return &full
}

func (c *SessionCreate) withRoot(root string) Command {
	full := *c
	full.Session.Root = root
	return &full
}

func (c *Once) withRoot(root string) Command {
	full := *c
	full.Command = c.Command.withRoot(root)
	return &full
}

// A root prefix does not change these commands.

func (c *Term) withRoot(string) Command                { return c }
func (c *Init) withRoot(string) Command                { return c }
func (c *MemberSet) withRoot(string) Command           { return c }
func (c *MemberRemove) withRoot(string) Command        { return c }
func (c *Compact) withRoot(string) Command             { return c }
func (c *SessionDestroy) withRoot(string) Command      { return c }
func (c *SettingPut) withRoot(string) Command          { return c }
func (c *SettingsChange) withRoot(string) Command      { return c }
func (c *AdvanceRevision) withRoot(string) Command     { return c }
func (c *SetSessionDeadlines) withRoot(string) Command { return c }
func (c *Purge) withRoot(string) Command               { return c }
func (c *AdvanceLocks) withRoot(string) Command        { return c }
func (c *QuotaSet) withRoot(string) Command            { return c }
func (c *Stage) withRoot(string) Command               { return c }
func (c *Restore) withRoot(string) Command             { return c }

// Folders yields the empty prefix, and then each prefix of key that ends with a slash, shortest first.
func Folders(key string) iter.Seq[string] {
	return func(yield func(string) bool) {
		for end := range len(key) + 1 {
			if (end == 0 || key[end-1] == '/') && !yield(key[:end]) {
				return
			}
		}
	}
}
