package store

import (
	"cmp"
	"encoding/binary"
	"strings"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/accounting"
	"github.com/holdfast-db/holdfast/store/internal/schema"
)

// The use of shared resources is not stored. Every change has its author, so it follows from the records.

// chargedSpaces lists the system records that count toward a resource.
var chargedSpaces = [...]struct {
	prefix   string
	resource accounting.Resource
}{
	{SpaceOnce, accounting.ResourceResults},
	{SpaceSessions, accounting.ResourceSessions},
	{SpaceWaiters, accounting.ResourceSessions},
	{SpaceSettings + command.SettingsOfSecrets, accounting.ResourceLogins},
}

// chargePage is about how many bytes of history one call of Charges reads.
const chargePage = 4 << 20

func resourceOf(key string) (accounting.Resource, bool) {
	for _, s := range chargedSpaces {
		if strings.HasPrefix(key, s.prefix) {
			return s.resource, true
		}
	}
	return 0, false
}

// chargeRecord calls fn with the size of a record of resource r, multiplied by sign.
func chargeRecord(r accounting.Resource, rec *command.Record, author []byte, sign int64, fn func(accounting.Charge)) {
	c := accounting.Charge{Resource: r, Author: author, Bytes: sign * int64(len(rec.Key)+len(rec.Value))}
	if r == accounting.ResourceLogins {
		c.Token = accounting.TokenOf(rec.Key[len(SpaceSettings):], rec.Value)
		if c.Token == nil {
			return
		}
	}
	fn(c)
}

// StoredCharges calls fn for each current record that counts toward a resource, and returns the revision of that state.
func (s *State) StoredCharges(fn func(accounting.Charge)) (revision uint64, err error) {
	v, err := s.view()
	if err != nil {
		return 0, err
	}
	defer v.Close()
	for _, space := range chargedSpaces {
		if err := v.ScanChangesAt(space.prefix, "", v.Revision(), func(c command.Change) bool {
			chargeRecord(space.resource, &c.Record, c.Author, 1, func(charge accounting.Charge) {
				if space.prefix == SpaceSessions {
					session, _ := schema.SessionOf(&c.Record) // an unreadable one is charged to its token alone
					charge.Root = session.Root
				}
				fn(charge)
			})
			return true
		}); err != nil {
			return 0, err
		}
	}
	return v.Revision(), nil
}

// Charges calls fn with the history that the next revisions after the given one take, and returns the last
// that it has read. For the revisions after stored, which is a result of StoredCharges, it also passes the
// changes of the other resources. If any of those are no longer in history, it returns command.ErrCompacted.
func (s *State) Charges(after, stored uint64, fn func(accounting.Charge)) (reached uint64, err error) {
	v, err := s.view()
	if err != nil {
		return after, err
	}
	defer v.Close()
	if reached = max(after, v.floor, v.OldestRevision(), v.Restored()); reached > max(after, stored) {
		return after, command.ErrCompacted
	} else if reached >= v.Revision() {
		return reached, nil
	}
	var read int
	var stamp command.Stamp
	err = v.walk(schema.Position{Rev: reached + 1}, v.Revision(), func(at schema.Position, enc []byte) (bool, error) {
		o, err := schema.DecodeOutline(at, enc)
		if err != nil || (at.K == 0 && read >= chargePage) {
			return false, err
		}
		read, reached, stamp = read+len(enc), at.Rev, max(stamp, o.Stamp)
		c := accounting.Charge{Resource: accounting.ResourceHistory, Author: o.Author, Bytes: int64(len(enc)), Revision: at.Rev, Stamp: stamp}
		switch {
		case o.Table != schema.TableKV:
		case !schema.IsSystem(o.Key) && o.Deleted:
			c.Key = o.Key
		case !schema.IsSystem(o.Key):
			c.Key, c.Written = o.Key, int64(len(o.Key)+len(o.Value))
		case at.Rev > stored:
			err = v.chargeChange(&o, fn)
		case strings.HasPrefix(o.Key, SpaceSettings) && !o.Deleted: // a token that is gone still tells the team of its writes
			chargeRecord(accounting.ResourceLogins, &command.Record{Key: o.Key, Value: o.Value}, nil, 0, fn)
		}
		fn(c)
		return true, err
	})
	return reached, err
}

// chargeChange calls fn for the system record that a change has written, and for the one that it has replaced.
func (v *View) chargeChange(o *schema.Outline, fn func(accounting.Charge)) error {
	r, charged := resourceOf(o.Key)
	if charged && !o.Deleted {
		chargeRecord(r, &command.Record{Key: o.Key, Value: o.Value}, o.Author, 1, fn)
	}
	if !charged || o.Prev.IsZero() {
		return nil
	}
	var old schema.Change
	found, err := v.lookup(o.Prev, "", &old) // compaction drops it only if it is a delete
	if found && !old.Deleted {
		chargeRecord(r, &old.Rec, old.Author(), -1, fn)
	}
	return err
}

// FirstExpiry returns the earliest cluster time at which a stored result or a lock-delay expires or has expired, or command.Never.
func (s *State) FirstExpiry() (first command.Stamp, err error) {
	v, err := s.view()
	if err != nil {
		return command.Never, err
	}
	defer v.Close()
	first = command.Never
	for _, queue := range [...]string{SpaceOnce + "t/", SpaceDelays + "t/"} {
		err = cmp.Or(err, v.ScanKeys(queue, "", func(key string, _ uint64) bool {
			first = min(first, command.Stamp(binary.BigEndian.Uint64([]byte(key[len(queue):]))))
			return false
		}))
	}
	return first, err
}

// SessionCreator returns the author of a session, or nil if that is unknown.
func (v *View) SessionCreator(id string) (a *command.Author) {
	_ = v.KeyHistory(SpaceSessions+id, func(c command.Change) bool { a = command.DecodeAuthor(c.Author); return false })
	return a
}

// SessionWithCreator returns the results of View.Session and View.SessionCreator for the current state.
func (s *State) SessionWithCreator(id string) (command.Session, *command.Author, error) {
	v, err := s.view()
	if err != nil {
		return command.Session{}, nil, err
	}
	defer v.Close()
	session, err := v.Session(id)
	return session, v.SessionCreator(id), err
}
