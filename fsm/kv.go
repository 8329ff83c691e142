package fsm

import (
	"slices"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/store"
)

func put(b *store.Batch, c *command.Put) (command.Result, error) {
	switch c.Mode {
	case command.PutAlways:
		return set(b, c)
	case command.PutCAS:
		modified, exists, err := b.Modified(c.Key)
		if err != nil || !command.Unchanged(c.Index, modified, exists) {
			return command.Result{}, err
		}
		if no, err := displacesHolder(b, c.Key, c.Value); err != nil || no {
			return command.Result{}, err
		}
		return set(b, c)
	case command.PutAcquire:
		return acquire(b, c)
	case command.PutRelease:
		return release(b, c)
	default:
		return command.Result{Err: command.ErrInvalidCommand.With("put mode %d", c.Mode)}, nil
	}
}

// set applies a put whose condition holds.
func set(b *store.Batch, c *command.Put) (command.Result, error) {
	if c.TTL != 0 {
		return command.Result{OK: true}, b.SetExpiring(c.Key, c.Value, c.Flags, c.TTL)
	}
	return command.Result{OK: true}, b.Set(c.Key, c.Value, c.Flags)
}

// remove applies a Delete. Deleting an absent key succeeds under any condition. A check-and-set
// with index 0 never matches an existing key.
func remove(b *store.Batch, c *command.Delete) (bool, error) {
	modified, exists, err := b.Modified(c.Key)
	switch {
	case err != nil:
		return false, err
	case !exists:
		return true, nil
	case c.CAS && !command.Unchanged(c.Index, modified, exists):
		return false, nil
	}
	return true, erase(b, c.Key, deletedByName)
}

// erase deletes a key, even if it is locked.
func erase(b *store.Batch, key string, how deletion) error {
	session, _, err := b.Holder(key)
	if err == nil && session != "" {
		err = protectHolder(b, key, session, how)
	} else if err == nil {
		err = protectListedHolders(b, key)
	}
	if err != nil {
		return err
	}
	b.Delete(key)
	if session == "" {
		return nil
	}
	b.Delete(lockIndexKey(session, key))
	return holderChanged(b, key)
}

// removeTree deletes all keys that start with prefix, even if they are locked.
func removeTree(b *store.Batch, prefix string) error { return eraseRange(b, prefix, "", "", nil) }

// eraseRange deletes the keys under prefix that satisfy after < key < before, even if they are
// locked. An empty string means that there is no bound on that side. The holders of the keys in
// unlocked have released them.
func eraseRange(b *store.Batch, prefix, after, before string, unlocked []string) error {
	if list := listWithoutContenders(prefix); list > after && (before == "" || list < before) {
		if err := protectListedHolders(b, list); err != nil {
			return err
		}
	}
	return b.DeleteRange(prefix, after, before, func(key, session string) error {
		if !slices.Contains(unlocked, key) {
			if err := protectHolder(b, key, session, deletedIndirectly); err != nil {
				return err
			}
		}
		b.Delete(lockIndexKey(session, key))
		return holderChanged(b, key)
	})
}

func keysUnder(b *store.Batch, prefix string) (keys []string, err error) {
	err = b.ScanKeys(prefix, func(key string) bool {
		keys = append(keys, key)
		return true
	})
	return keys, err
}
