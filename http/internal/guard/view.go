package guard

import (
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/acl"
)

// viewMetadata lists the methods of command.View that guardedView and rootedView pass through
// unchanged. They reveal no user keys or sessions. Some return cluster settings, which only routes
// that require a permission of their own may show to a client.
//
// The wrappers embed this list instead of command.View, so a new method of View does not compile until
// it is either wrapped or added here.
type viewMetadata interface {
	Revision() uint64
	Applied() uint64
	Lineage() command.Lineage
	LineageAt(revision uint64) (command.Lineage, error)
	KVRevision() uint64
	KVRevisionAt(revision uint64) (uint64, error)
	OldestRevision() uint64
	Given(revision uint64) error
	Restored() uint64
	Advanced() uint64
	Reach(after, n uint64) uint64
	Cluster() command.Cluster
	Members() ([]command.Member, error)
	MembersRevision() uint64
	SessionsRevision() uint64
	IsEphemeral(rec command.Record) (bool, error)
	Setting(name string) (value []byte, revision uint64, err error)
	Settings(prefix, after string, fn func(command.Setting) bool) error
	MirrorCursor(id string) ([]byte, error)
	Remembers(onceKey string) (bool, error)
	WasRemoved(id string) (bool, error)
	BorrowValues()
	Close()
}

// guardedView is a view that enforces a token's read permissions. Scans omit unreadable items, and
// a read of a single unreadable key is rejected.
type guardedView struct {
	viewMetadata
	view command.View
	g    *Guard
}

func (v guardedView) Get(key string) (command.Record, error) {
	if err := v.g.Need(acl.Read, acl.Key, key); err != nil {
		return command.Record{}, err
	}
	return v.view.Get(key)
}

func (v guardedView) GetAt(key string, revision uint64) (command.Record, error) {
	if err := v.g.Need(acl.Read, acl.Key, key); err != nil {
		return command.Record{}, err
	}
	return v.view.GetAt(key, revision)
}

func (v guardedView) KeyHistory(key string, fn func(command.Change) bool) error {
	if err := v.g.Need(acl.Read, acl.Key, key); err != nil {
		return err
	}
	return v.view.KeyHistory(key, fn)
}

func (v guardedView) ChangeAt(at command.Position) (command.Change, error) {
	ch, err := v.view.ChangeAt(at)
	if err == nil {
		err = v.g.Need(acl.Read, acl.Key, ch.Record.Key)
	}
	if err != nil {
		return command.Change{}, err
	}
	return ch, nil
}

// scanReadable calls scan for a range, and lets it pass on only the keys that the token may read. At an unreadable key,
// it skips the following keys that the same ACL rule denies, and restarts the scan.
func (v guardedView) scanReadable(keys command.Range, scan func(keys command.Range, readable func(key string) bool) error) error {
	allowed, uniform := v.g.Identity().Uniform(acl.Read, acl.Key, keys.Prefix)
	if uniform && allowed {
		return scan(keys, func(string) bool { return true })
	}
	skip := (*acl.Authorizer).Skip
	if keys.Reverse {
		skip = (*acl.Authorizer).SkipBack
	}
	for more := !uniform; more; {
		more = false
		err := scan(keys, func(key string) bool {
			if v.g.MayRead(key) {
				return true
			}
			key, more = skip(v.g.Identity().Authorizer, acl.Key, key)
			keys = keys.Past(key)
			return false
		})
		if err != nil {
			return err
		}
	}
	return nil
}

func (v guardedView) Scan(prefix, after string, fn func(command.Record) bool) error {
	return v.ScanAt(command.Range{Prefix: prefix, After: after}, v.Revision(), fn)
}

func (v guardedView) ScanAt(keys command.Range, revision uint64, fn func(command.Record) bool) error {
	return v.scanReadable(keys, func(keys command.Range, readable func(string) bool) error {
		return v.view.ScanAt(keys, revision, func(rec command.Record) bool { return readable(rec.Key) && fn(rec) })
	})
}

func (v guardedView) ScanChangesAt(prefix, after string, revision uint64, fn func(command.Change) bool) error {
	return v.view.ScanChangesAt(prefix, after, revision, func(ch command.Change) bool { return !v.g.MayRead(ch.Record.Key) || fn(ch) })
}

func (v guardedView) ScanKeys(prefix, after string, fn func(string, uint64) bool) error {
	return v.ScanKeysAt(command.Range{Prefix: prefix, After: after}, v.Revision(), fn)
}

func (v guardedView) ScanKeysAt(keys command.Range, revision uint64, fn func(string, uint64) bool) error {
	return v.scanReadable(keys, func(keys command.Range, readable func(string) bool) error {
		return v.view.ScanKeysAt(keys, revision, func(key string, at uint64) bool { return readable(key) && fn(key, at) })
	})
}

func (v guardedView) TreeSize(prefix string) (keys, bytes uint64, err error) {
	if allowed, uniform := v.g.Identity().Uniform(acl.Read, acl.Key, prefix); uniform && allowed {
		return v.view.TreeSize(prefix)
	}
	err = v.Scan(prefix, "", func(rec command.Record) bool {
		keys++
		bytes += uint64(len(rec.Key) + len(rec.Value))
		return true
	})
	return keys, bytes, err
}

func (v guardedView) ChangesAfter(prefix string, after command.Position, to uint64, fn func(command.Change) bool) error {
	return v.view.ChangesAfter(prefix, after, to, func(ch command.Change) bool { return !v.g.MayRead(ch.Record.Key) || fn(ch) })
}

// PrefixRevision treats a prefix under which the token may read nothing as one that never had a key, so
// that it does not reveal whether any keys exist there.
func (v guardedView) PrefixRevision(prefix string) (uint64, error) {
	if allowed, uniform := v.g.Identity().Uniform(acl.Read, acl.Key, prefix); uniform && !allowed {
		return v.view.KVRevision(), nil
	}
	return v.view.PrefixRevision(prefix)
}

func (v guardedView) PrefixRevisionAt(prefix string, revision uint64) (uint64, error) {
	if allowed, uniform := v.g.Identity().Uniform(acl.Read, acl.Key, prefix); uniform && !allowed {
		return v.view.KVRevisionAt(revision)
	}
	return v.view.PrefixRevisionAt(prefix, revision)
}

func (v guardedView) Session(id string) (command.Session, error) {
	s, err := v.view.Session(id)
	if err == nil && !(v.g.KnowsSession(&s) && v.g.Identity().May(acl.Read, acl.Session, s.Node)) {
		return command.Session{}, command.ErrSessionNotFound
	}
	return s, err
}

func (v guardedView) Locks(prefix string, fn func(key, session string) bool) error {
	return v.view.Locks(prefix, func(key, session string) bool { return !v.g.MayRead(key) || fn(key, session) })
}

func (v guardedView) Unclaimed(key string) (bool, error) {
	if err := v.g.Need(acl.Read, acl.Key, key); err != nil {
		return false, err
	}
	return v.view.Unclaimed(key)
}

func (v guardedView) RetainedLocks(prefix string, fn func(key, session string) bool) error {
	return v.view.RetainedLocks(prefix, func(key, session string) bool { return !v.g.MayRead(key) || fn(key, session) })
}

func (v guardedView) Sessions(fn func(command.Session) bool) error {
	who := v.g.Identity()
	seesOwners := who.Root == "" && who.May(acl.Read, acl.Operator, "")
	return v.view.Sessions(func(s command.Session) bool {
		if seesOwners {
			s.Creator = acl.CreatorOf(v.view, s.ID)
		}
		return !v.g.KnowsSession(&s) || !v.g.Identity().May(acl.Read, acl.Session, s.Node) || fn(s)
	})
}
