package fsm

import (
	"bytes"
	"cmp"
	"slices"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/store"
)

// remoteCopy applies the writes whose conditions hold, and lists the others in the result.
func remoteCopy(b *store.Batch, c *command.RemoteCopy) (command.Result, error) {
	if c.Mirror != "" {
		return copyMirrored(b, c)
	}
	res, to := command.Result{OK: true, Txn: &command.TxnResult{}}, copyWriter{b: b, sender: b.Author(), keepsPurpose: c.KeepsPurpose}
	for i := range c.Writes {
		w := &c.Writes[i]
		ok, err := mayWrite(b, w)
		if ok {
			err = to.write(w)
		} else {
			res.Txn.Errors = append(res.Txn.Errors, command.TxnError{Op: i})
		}
		if err != nil {
			return command.Result{}, err
		}
	}
	return res, nil
}

// mayWrite reports whether the key is still in the state that the sender saw, or already in the
// state that the sender wants.
func mayWrite(b *store.Batch, w *command.CopiedWrite) (bool, error) {
	modified, exists, err := b.Modified(w.Key)
	switch {
	case err != nil:
		return false, err
	case w.Touch:
		return exists, nil
	case modified == w.Revision:
		return true, nil
	case w.Delete || !exists:
		return w.Delete && !exists, nil
	}
	rec, ok, err := b.Get(w.Key)
	if w.TTL == 0 {
		rec.TTL = 0 // members below command.ProtocolFleets let such a write remove a TTL, and all must agree
	}
	return ok && rec.Copied().Equal(w.Content()), err
}

// copyMirrored applies all writes of a mirror and advances its cursor, or does nothing if the
// mirror or its cursor does not match. It creates several revisions: one
// for each revision of the source, so that history shows the same steps on both sides.
func copyMirrored(b *store.Batch, c *command.RemoteCopy) (command.Result, error) {
	mirrors, err := b.Mirrors()
	own := slices.IndexFunc(mirrors, func(m command.Mirror) bool { return m.ID == c.Mirror })
	if err != nil || own < 0 {
		return command.Result{}, err
	}
	name := store.SpaceCursors + c.Mirror
	if cursor, _, err := b.Get(name); err != nil || !bytes.Equal(cursor.Value, c.Expect) {
		return command.Result{}, err
	}
	to := copyWriter{b: b, sender: b.Author(), keepsPurpose: c.KeepsPurpose}
	for i := range c.Writes {
		if i > 0 && c.Writes[i].Revision != c.Writes[i-1].Revision {
			b.Step()
		}
		if err := to.write(&c.Writes[i]); err != nil {
			return command.Result{}, err
		}
	}
	if len(c.Cursor) > 0 {
		err = cmp.Or(b.Set(name, c.Cursor, 0), noteCursor(b, mirrors, own, c.Cursor))
	}
	return command.Result{OK: true}, err
}

// copyWriter applies the writes of a RemoteCopy command. It adds the time at which each value was
// originally written to the author that is recorded with the change.
type copyWriter struct {
	b       *store.Batch
	sender  []byte // the command's author
	written int64  // the Written time of the batch's current author

	keepsPurpose bool
}

func (t *copyWriter) write(w *command.CopiedWrite) error {
	if w.Written != t.written {
		t.written = w.Written
		t.b.By(command.WithWritten(t.sender, w.Written, t.keepsPurpose))
	}
	if w.Delete {
		return erase(t.b, w.Key, deletedIndirectly)
	}
	if w.Touch {
		return touch(t.b, w)
	}
	if w.TTL == 0 {
		return t.b.Set(w.Key, w.Value, w.Flags)
	}
	rec, exists, err := t.b.Get(w.Key)
	if err != nil {
		return err
	}
	if !exists {
		rec = command.Record{Key: w.Key, CreateRevision: t.b.NextRevision()}
	}
	if !rec.Copied().Equal(w.Content()) {
		rec.Value, rec.Flags, rec.TTL = w.Value, w.Flags, w.TTL
		t.b.Put(rec)
	}
	return t.b.Renew(w.Key, w.TTL)
}

// touch gives the key a new revision if its ModifyRevision equals w.Revision. It starts the key's TTL
// again, so that the copy does not expire before the source that a move deletes would have.
func touch(b *store.Batch, w *command.CopiedWrite) error {
	rec, ok, err := b.Get(w.Key)
	if ok && rec.ModifyRevision == w.Revision {
		b.Put(rec)
	}
	if ok && w.TTL != 0 && rec.TTL == w.TTL {
		return b.Renew(w.Key, w.TTL)
	}
	return err
}
