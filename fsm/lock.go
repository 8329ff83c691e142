package fsm

import (
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/store"
)

// A key is locked if its record names a session. Each locked key, and no other, also has a record
// in the lock index (store.SpaceHolds), which is ordered by session. Destroying a session uses the
// index to find the session's keys.

// delaysPurged is the number of expired lock-delays that destroying a session deletes, in addition
// to one for each key that the session held.
const delaysPurged = 16

// lockIndexKey returns the name of the record that says that session holds the lock on key. The
// name is unambiguous because a session ID contains no slash.
func lockIndexKey(session, key string) string { return store.SpaceHolds + session + "/" + key }

func hasSession(b *store.Batch, id string) (bool, error) {
	_, ok, err := b.Get(store.SpaceSessions + id)
	return ok, err
}

func createSession(b *store.Batch, s *command.Session) error {
	if exists, err := hasSession(b, s.ID); err != nil || exists {
		return err
	}
	b.SetSession(s)
	return nil
}

// setSessionDeadlines applies a command.SetSessionDeadlines. It skips the sessions that have ended.
func setSessionDeadlines(b *store.Batch, c *command.SetSessionDeadlines) error {
	for _, d := range c.Deadlines {
		exists, err := hasSession(b, d.ID)
		if exists {
			err = b.SetSessionDeadline(d)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// destroySession deletes a session, releases or deletes its keys, and removes it from all queues.
func destroySession(b *store.Batch, c command.SessionDestroy) error {
	s, ok, err := b.Session(c.ID)
	if err != nil || !ok {
		return err
	}
	if c.Revoke && c.OnlyQueued {
		if c.Revoke, err = isQueueUser(b, c.ID); err != nil {
			return err
		}
	}
	return endSession(b, s, c)
}

// endSession is like destroySession, for a caller that has read the session.
func endSession(b *store.Batch, s command.Session, c command.SessionDestroy) error {
	id, awaited := c.ID, []byte(s.StandsFor)
	if c.Revoke {
		s.LockDelay, awaited = s.GiveUpTime(), []byte(id)
	} else if !c.Expired {
		if err := releaseAllDeleted(b, id); err != nil {
			return err
		}
	}
	holds, err := keysUnder(b, lockIndexKey(id, ""))
	if err != nil {
		return err
	}
	for _, h := range holds {
		key, awaited := h[len(lockIndexKey(id, "")):], awaited
		if c.Expired && len(awaited) == 0 {
			if awaited, err = listedHolder(b, key, id); err != nil {
				return err
			}
		}
		if err := revokeLock(b, key, &s, awaited); err != nil {
			return err
		}
	}
	if err := revokeRetained(b, &s, awaited); err != nil {
		return err
	}
	if err := leaveQueues(b, id); err != nil {
		return err
	}
	if err := b.SetSessionDeadline(command.SessionDeadline{ID: id}); err != nil {
		return err
	}
	b.Delete(store.SpaceSessions + id)
	return deleteExpired(b, store.SpaceDelays, delaysPurged+len(holds))
}

// revokeLock takes the lock on key from a session that is being destroyed. The session's client may
// not have noticed yet, so no other session can acquire the lock until the lock-delay has passed.
// If the client was never told that it holds the lock, there is no delay and its behavior does not apply.
// awaited is the session whose release ends the delay, if any.
func revokeLock(b *store.Batch, key string, s *command.Session, awaited []byte) error {
	unclaimed, err := isUnclaimed(b, key)
	if err != nil {
		return err
	}
	if unclaimed {
		return passOn(b, key, s.ID)
	}
	if s.Behavior == command.BehaviorDelete {
		err = erase(b, key, deletedByHolder)
	} else if err = releaseLock(b, key, s.ID); err == nil {
		err = holderChanged(b, key)
	}
	if err != nil || s.LockDelay <= 0 {
		return err
	}
	return putExpiring(b, store.SpaceDelays, key, s.LockDelay, awaited)
}

func acquire(b *store.Batch, c *command.Put) (command.Result, error) {
	if ok, err := hasSession(b, c.Session); err != nil || !ok {
		return command.Result{Err: command.ErrInvalidSession.With("%s", command.Quote(c.Session))}, err
	}
	res, err := applyAsTxn(b, command.VerbLock, c)
	if err == nil && !res.OK {
		err = noteMissed(b, c.Key)
	}
	return res, err
}

func release(b *store.Batch, c *command.Put) (command.Result, error) {
	res, err := applyAsTxn(b, command.VerbUnlock, c)
	if err == nil && !res.OK {
		err = releaseDeleted(b, c.Key, c.Session)
	}
	return res, err
}

// applyAsTxn applies a put as a transaction with a single operation.
func applyAsTxn(b *store.Batch, verb command.Verb, c *command.Put) (command.Result, error) {
	d := newDraft(b, 1)
	_, what, err := d.write(&command.TxnOp{Verb: verb, Key: c.Key, Value: c.Value, Flags: c.Flags, Session: c.Session, TTL: c.TTL})
	if err != nil || what != "" {
		return command.Result{}, err
	}
	return command.Result{OK: true}, d.apply()
}

// mustWait reports whether a pause or a previous holder keeps session from becoming the holder of key. Every
// acquisition and handover must pass it. left is the rest of the wait, or 0 while a session retains the lock.
func mustWait(b *store.Batch, key, session string) (wait bool, left time.Duration, err error) {
	if left, err = pauseLeft(b, key); err != nil || left > 0 {
		return true, left, err
	}
	if retainer, err := retainerOf(b, key); err != nil || retainer != "" {
		return retainer != session, 0, err
	}
	exempt, delayed, err := getExpiring(b, store.SpaceDelays, key)
	if err != nil || !delayed || (session != "" && string(exempt) == session) {
		return false, 0, err
	}
	left, err = timeLeft(b, store.SpaceDelays, key)
	return true, left, err
}

// putLocked stores rec and updates the lock index to match. The before argument is the session that
// held the key until now, or "" if the key was unlocked.
func putLocked(b *store.Batch, before string, rec *command.Record) error {
	b.Put(*rec)
	if rec.Session == before {
		return nil
	}
	if before != "" {
		b.Delete(lockIndexKey(before, rec.Key))
	}
	if rec.Session == "" {
		return nil
	}
	hold := command.Record{Key: lockIndexKey(rec.Session, rec.Key), CreateRevision: b.NextRevision()}
	if delaysConsulLocks(b) && (rec.Flags == command.ConsulLockFlags || rec.Flags == command.ConsulSemaphoreFlags) {
		hold.Flags = rec.Flags // for delaysAfterDeletion, because any put replaces the key's own flags
	}
	b.Put(hold)
	if _, err := endRetention(b, rec.Key, rec.Session); err != nil {
		return err
	}
	return deleteExpiring(b, store.SpaceDelays, rec.Key) // the lock-delay has expired, or exempts this session
}

// releaseLock takes the lock on key from its holder, and leaves the rest of the key's record unchanged.
func releaseLock(b *store.Batch, key, holder string) error {
	rec, _, err := b.Get(key)
	if err == nil {
		rec.Session = ""
		b.Put(rec)
		b.Delete(lockIndexKey(holder, key))
	}
	return err
}
