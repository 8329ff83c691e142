package fsm

import (
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/store"
)

// The holder of a lock may not notice that its key is deleted. Once the cluster has used command.ProtocolFleets,
// a session that uses command.Lock therefore retains the lock without the key, until it releases the lock
// or ends. For any other session a delete frees the lock, as in Consul (but see lock_protocol8.go).
//
// These records under store.SpaceRetained describe that:
//
//	"s/" + session + "/"        the session uses command.Lock; empty, or when it last withdrew a fresh waiter
//	"s/" + session + "/" + key  empty; the session retains the lock on key
//	"k/" + key                  the session that retains the lock

// deletion says how a key is deleted.
type deletion uint8

const (
	deletedByName     deletion = iota // some clients of Consul, such as Patroni, release a lock in this way
	deletedIndirectly                 // with its prefix, by its TTL, or by a job
	deletedByHolder                   // the holder has unlocked the key, or its session is ending
)

func protectsHolders(b *store.Batch) bool { return b.HasUsedProtocol(command.ProtocolFleets) }

func retainedName(session, key string) string {
	return store.SpaceRetained + "s/" + session + "/" + key
}

func awaitedName(session, key string) string { return store.SpaceDelays + "s/" + session + "/" + key }

func retainerName(key string) string { return store.SpaceRetained + "k/" + key }

// markQueueUser records that a session uses command.Lock.
func markQueueUser(b *store.Batch, session string) error {
	if !protectsHolders(b) {
		return nil
	}
	return mark(b, retainedName(session, ""))
}

func isQueueUser(b *store.Batch, session string) (bool, error) {
	_, marked, err := b.Modified(retainedName(session, ""))
	return marked, err
}

// outlastsDeletion reports whether other sessions must wait for the lock on key after the key is deleted,
// and whether the holder retains the lock. For deletedByName, the key must still exist.
func outlastsDeletion(b *store.Batch, key, holder string, how deletion) (outlasts, retained bool, err error) {
	if how == deletedByHolder || !protectsHolders(b) {
		return false, false, nil
	}
	if unclaimed, err := isUnclaimed(b, key); err != nil || unclaimed {
		return false, false, err
	}
	if retained, err = isQueueUser(b, holder); err != nil || retained {
		return true, true, err
	}
	outlasts, err = delaysAfterDeletion(b, key, holder, how)
	return outlasts, false, err
}

// protectHolder keeps other sessions from the lock on a key that is being deleted.
func protectHolder(b *store.Batch, key, holder string, how deletion) error {
	outlasts, retained, err := outlastsDeletion(b, key, holder, how)
	if err != nil || !outlasts {
		return err
	}
	if retained {
		b.Put(command.Record{Key: retainedName(holder, key), CreateRevision: b.NextRevision()})
		return b.Set(retainerName(key), []byte(holder), 0)
	}
	return awaitHolder(b, key, holder)
}

// retainerOf returns the session that retains the lock on key, or "" if there is none.
func retainerOf(b *store.Batch, key string) (string, error) {
	if !protectsHolders(b) {
		return "", nil
	}
	rec, ok, err := b.Get(retainerName(key))
	if err != nil || !ok {
		return "", err
	}
	session := string(rec.Value)
	if ok, err := hasSession(b, session); !ok { // a restore has lost the session, and has paused all locks
		return "", err
	}
	return session, nil
}

// endRetention deletes the records by which session retains the lock on key, and reports whether it had any.
func endRetention(b *store.Batch, key, session string) (bool, error) {
	if retainer, err := retainerOf(b, key); err != nil || retainer == "" || retainer != session {
		return false, err
	}
	b.Delete(retainerName(key))
	b.Delete(retainedName(session, key))
	return true, nil
}

// releaseDeleted frees the lock on key at once, if session held it when the key was deleted.
func releaseDeleted(b *store.Batch, key, session string) error {
	exempt, _, err := getExpiring(b, store.SpaceDelays, key)
	if err != nil {
		return err
	}
	freed := session != "" && string(exempt) == session
	if freed {
		err = deleteExpiring(b, store.SpaceDelays, key)
	} else {
		freed, err = endRetention(b, key, session)
	}
	if err != nil || !freed {
		return err
	}
	return holderChanged(b, key)
}

// releaseAllDeleted calls releaseDeleted for each lock that is kept for session.
func releaseAllDeleted(b *store.Batch, session string) error {
	for _, prefix := range []string{awaitedName(session, ""), retainedName(session, "")} {
		names, err := keysUnder(b, prefix)
		for i := 0; i < len(names) && err == nil; i++ {
			if key := names[i][len(prefix):]; key != "" { // the record of markQueueUser names no key
				err = releaseDeleted(b, key, session)
			}
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// revokeRetained is like revokeLock for all locks that s retains.
func revokeRetained(b *store.Batch, s *command.Session, awaited []byte) error {
	if !protectsHolders(b) {
		return nil
	}
	prefix := retainedName(s.ID, "")
	b.Delete(prefix)
	names, err := keysUnder(b, prefix)
	for i := 0; i < len(names) && err == nil; i++ {
		key := names[i][len(prefix):]
		if err = releaseDeleted(b, key, s.ID); err == nil && s.LockDelay > 0 {
			err = putExpiring(b, store.SpaceDelays, key, s.LockDelay, awaited)
		}
	}
	return err
}
