package fsm

import (
	"encoding/binary"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/store"
)

// Sessions that use command.Lock wait in a replicated queue. When the lock is free, the state machine
// makes the first waiter the holder of the key. The waiter sees that in the key's record, so even a
// replica that has only the key, such as an edge, can wake exactly that waiter.
//
// A waiter may have died. If its turn comes after command.LockFreshness or later, it must therefore
// claim the lock by repeating its request. Until then it has not been told that it holds the lock, so
// the lock can pass to the next waiter without a lock-delay.
//
// A waiter whose request ends before that time is taken out of the queue by command.Withdraw, because it
// would otherwise become the holder without being told. It keeps its ticket for its next request.
//
// Consul's clients do not queue, and try to acquire a lock only after they have read it as free. A
// busy queue therefore leaves the lock free for them at intervals. This is called an open turn.
//
// Only command.Unlock hands a lock over by itself. Any other change of the holder sets a deadline,
// and the leader then proposes command.AdvanceLocks. A delete thus never recreates its own key.
//
// These durations and limits decide the outcome of commands, so changing one needs a new protocol version.
const (
	// claimTimeout is how long a waiter has to claim the lock.
	claimTimeout = 5 * time.Second
	// openInterval is how long a queue may pass the lock among its waiters between two open turns.
	openInterval = time.Second
	// shortOpenTurn is the usual length of an open turn. The turn lasts for longOpenTurn if a client
	// outside the queue has failed to acquire the lock since the last one, for example because it is
	// too far away for a short turn.
	shortOpenTurn, longOpenTurn = 25 * time.Millisecond, time.Second
	// maxAdvanced is the maximum number of queues that one command.AdvanceLocks moves.
	maxAdvanced = 256
)

// lock applies a command.Lock.
func lock(b *store.Batch, c *command.Lock) (command.Result, error) {
	if err := markQueuesUsed(b); err != nil {
		return command.Result{}, err
	}
	if refusal, err := sessionRefusal(b, c); err != nil || refusal != nil {
		return command.Result{Err: refusal}, err
	}
	if left, err := pauseLeft(b, c.Key); err != nil || left > 0 {
		return command.Result{Err: command.ErrBusy.With("%s", command.DescribeLockPause(left)).Because(command.ReasonLocksPaused)}, err
	}
	if c.Create != nil {
		b.SetSession(c.Create)
	}
	if err := markQueueUser(b, c.Session); err != nil {
		return command.Result{}, err
	}
	return lockOrWait(b, c)
}

// sessionRefusal returns the reason why c can neither use nor create its session, or nil.
func sessionRefusal(b *store.Batch, c *command.Lock) (refusal *command.Error, err error) {
	switch exists, err := hasSession(b, c.Session); {
	case err != nil, exists && c.Create == nil:
		return nil, err
	case c.Create == nil:
		return command.ErrInvalidSession.With("%s", command.Quote(c.Session)), nil
	case exists:
		return command.ErrInvalidSession.With("%s already exists", command.Quote(c.Session)), nil
	}
	if _, unlocked, err := getExpiring(b, store.SpaceOnce, command.EarlyUnlockKey(c.Key, c.Session)); err != nil || !unlocked {
		return nil, err
	}
	return command.ErrInvalidSession.With("%s has already ended", command.Quote(c.Session)), nil
}

// lockOrWait claims or acquires the lock for the session of c, or puts it into the queue.
func lockOrWait(b *store.Batch, c *command.Lock) (command.Result, error) {
	q, err := loadQueue(b, c.Key)
	if err != nil {
		return command.Result{}, err
	}
	holder, _, err := b.Holder(c.Key)
	if err != nil {
		return command.Result{}, err
	}

	if holder == c.Session {
		return command.Result{OK: true}, q.claim(holder)
	}
	if c.Resume {
		if left, err := hasLeft(b, c); err != nil || left {
			return command.Result{Err: command.ErrKeyNotFound}, err
		}
	}
	if holder == "" {
		if ok, err := q.tryLock(c); err != nil || ok {
			return command.Result{OK: ok}, err
		}
	}

	if !c.Wait {
		return command.Result{}, nil
	}
	if refusal, err := joinRefusal(b, c); err != nil {
		return command.Result{}, err
	} else if refusal != nil {
		return command.Result{Err: refusal}, nil
	}

	before := q
	added, err := q.add(c)
	if err != nil {
		return command.Result{}, err
	}
	if !added {
		_, fresh, err := findWaiter(b, c.Key, c.Session)
		return command.Result{Fresh: fresh}, err
	}

	if holder == "" && q.phase == phaseHeld {
		q.enter(phaseFree, 0)
	}
	if q != before {
		q.save()
	}
	return command.Result{Queued: startsFresh(b, c)}, nil
}

// joinRefusal returns the reason why c may not join a queue, or nil. Just after a withdrawal, another request of the
// session may still take it for a fresh waiter, and would report a turn without claiming it.
func joinRefusal(b *store.Batch, c *command.Lock) (*command.Error, error) {
	if !startsFresh(b, c) {
		rec, _, err := b.Get(retainedName(c.Session, ""))
		if withdrawn, n := binary.Uvarint(rec.Value); err != nil || (n > 0 && isFresh(b, withdrawn)) {
			return command.ErrBusy.With("the session has just left a queue through another node"), err
		}
	}
	return b.QuotaRefusal(c.Key, len(c.Value))
}

// hasLeft reports whether the session of c has no place in the queue, and does not retain the lock.
func hasLeft(b *store.Batch, c *command.Lock) (bool, error) {
	if _, known, err := ticketOf(b, ticketName(c.Session, c.Key)); err != nil || known {
		return false, err
	}
	retainer, err := retainerOf(b, c.Key)
	return retainer != c.Session, err
}

// tryLock gives a key without a holder to the session of c, unless that session has to wait.
func (q *queue) tryLock(c *command.Lock) (bool, error) {
	b := q.b
	if wait, _, err := mustWait(b, c.Key, c.Session); err != nil || wait {
		return false, err
	}
	if retainer, err := retainerOf(b, c.Key); err != nil {
		return false, err
	} else if retainer == c.Session {
		return true, setHolder(b, c)
	}
	if _, waiting, err := q.first(); err != nil || waiting {
		return false, err
	}
	if b.HasUsedProtocol(command.ProtocolFleets) {
		b.Delete(ticketName(c.Session, c.Key)) // a withdrawn waiter has used its place
	}
	q.delete()
	return true, setHolder(b, c)
}

// unlock applies a command.Unlock. If it hands the lock over, it creates two revisions, so that
// history shows the release and the acquisition, each with its own author.
func unlock(b *store.Batch, c *command.Unlock) (command.Result, error) {
	if err := markQueuesUsed(b); err != nil {
		return command.Result{}, err
	}
	holder, _, err := b.Holder(c.Key)
	if err != nil {
		return command.Result{}, err
	}
	if holder != c.Session {
		if err := releaseDeleted(b, c.Key, c.Session); err != nil {
			return command.Result{}, err
		}
		return command.Result{}, destroySession(b, command.SessionDestroy{ID: c.Session})
	}
	if err := vacate(b, c.Key, holder); err != nil {
		return command.Result{}, err
	}
	s, ok, err := b.Session(holder)
	if err == nil && ok {
		err = endSession(b, s, command.SessionDestroy{ID: holder})
	}
	if err != nil {
		return command.Result{}, err
	}
	q, err := loadQueue(b, c.Key)
	if err != nil || !q.exists() {
		return command.Result{OK: true}, err
	}
	return command.Result{OK: true}, q.handOver()
}

// withdraw applies a command.Withdraw.
func withdraw(b *store.Batch, c *command.Withdraw) (held bool, err error) {
	holder, _, err := b.Holder(c.Key)
	if err != nil {
		return false, err
	}
	unclaimed, err := isUnclaimed(b, c.Key)
	if err != nil {
		return false, err
	}
	name, fresh, err := findWaiter(b, c.Key, c.Session)
	if err != nil {
		return false, err
	}
	retainer, err := retainerOf(b, c.Key)
	if err != nil {
		return false, err
	}
	if fresh { // see joinRefusal
		if err := b.Set(retainedName(c.Session, ""), binary.AppendUvarint(nil, now(b)), 0); err != nil {
			return false, err
		}
	}
	leaves := c.Mode != command.WithdrawIfFresh
	if leaves || fresh {
		b.Delete(name)
	}
	if leaves {
		b.Delete(ticketName(c.Session, c.Key))
	}
	if holder == c.Session && leaves && unclaimed {
		err = passOn(b, c.Key, holder)
	}
	return (holder == c.Session && !unclaimed) || retainer == c.Session, err
}

// passOn takes a lock from its holder without a lock-delay, and has the leader advance its queue.
func passOn(b *store.Batch, key, holder string) error {
	if err := vacate(b, key, holder); err != nil {
		return err
	}
	return holderChanged(b, key)
}

// vacate is like releaseLock, but deletes a key that exists only because of a turn that was never claimed.
func vacate(b *store.Batch, key, holder string) error {
	unclaimed, err := isUnclaimed(b, key)
	if err != nil {
		return err
	}
	if unclaimed && writesAtClaim(b) {
		rec, _, err := b.Get(key)
		if err != nil {
			return err
		}
		if rec.CreateRevision == rec.ModifyRevision {
			b.Delete(key)
			b.Delete(lockIndexKey(holder, key))
			return nil
		}
	}
	return releaseLock(b, key, holder)
}

// writesAtClaim reports whether a waiter that must claim its lock leaves no trace in the key until it does.
func writesAtClaim(b *store.Batch) bool { return b.HasUsedProtocol(command.ProtocolFleets) }

// advanceLocks applies a command.AdvanceLocks.
func advanceLocks(b *store.Batch) error {
	return eachDueQueue(b, now(b), maxAdvanced, (*queue).advance)
}

// eachDueQueue calls fn for up to limit queues whose deadline is at or before the given cluster time.
func eachDueQueue(b *store.Batch, by uint64, limit int, fn func(*queue) error) error {
	var due []string
	// Collect the keys first, because the batch must not change during its own scan.
	err := b.ScanKeys(store.SpaceDeadlines, func(name string) bool {
		at, key := store.ParseDeadline(name)
		if uint64(at) > by {
			return false
		}
		due = append(due, key)
		return len(due) < limit
	})
	if err != nil {
		return err
	}
	for _, key := range due {
		q, err := loadQueue(b, key)
		if err == nil {
			err = fn(&q)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// advance moves a queue whose deadline has passed.
func (q *queue) advance() error {
	holder, _, err := q.b.Holder(q.key)
	switch {
	case err != nil:
		return err
	case q.phase == phaseUnclaimed:
		// The holder keeps its ticket. If it was only cut off, it returns to the front of the queue.
		if err := vacate(q.b, q.key, holder); err != nil {
			return err
		}
	case holder != "": // a client outside the queue has taken the lock
		q.enter(phaseHeld, 0)
		q.save()
		return nil
	}
	return q.handOver()
}

// handOver gives a free lock to the first waiter, unless a session retains it, or a pause, a lock-delay or an
// open turn comes first.
func (q *queue) handOver() error {
	b := q.b
	w, waiting, err := q.first()
	if err != nil {
		return err
	}
	if !waiting {
		q.delete()
		return nil
	}
	switch wait, left, err := mustWait(b, q.key, ""); { // no waiter is exempt from a lock-delay
	case err != nil:
		return err
	case left > 0:
		q.enter(phaseFree, left)
	case wait:
		q.enter(phaseHeld, 0)
	case q.openAt != 0 && q.openAt <= now(b):
		length := shortOpenTurn
		if q.missed {
			length = longOpenTurn
		}
		q.openAt, q.missed = 0, false
		q.enter(phaseOpen, length)
	default:
		return q.grant(&w)
	}
	q.save()
	return nil
}

// grant makes w the holder, in a revision of its own.
func (q *queue) grant(w *waiter) error {
	b := q.b
	b.Step()
	defer b.By(b.Author())
	b.By(w.author)
	b.Delete(waiterName(q.key, w.ticket))
	q.served = w.ticket
	if q.openAt == 0 {
		q.openAt = now(b) + uint64(openInterval)
	}
	if isFresh(b, w.arrived) {
		b.Delete(ticketName(w.Session, q.key))
		q.enter(phaseHeld, 0)
	} else {
		q.enter(phaseUnclaimed, claimTimeout)
		if writesAtClaim(b) {
			deferValue(b, w)
			w.Keep = true
		}
	}
	q.save()
	err := setHolder(b, w.Lock)
	b.Step()
	return err
}

// claim records that the holder is being told that it holds the lock.
func (q *queue) claim(holder string) error {
	if q.phase != phaseUnclaimed {
		return nil
	}
	value, deferred, err := deferredValue(q.b, q.key, holder)
	q.b.Delete(ticketName(holder, q.key))
	q.enter(phaseHeld, 0)
	q.save()
	if err != nil || !deferred {
		return err
	}
	rec, _, err := q.b.Get(q.key)
	if err == nil {
		setLockValue(&rec, value)
		q.b.Put(rec)
	}
	return err
}

// startsFresh reports whether a waiter that joins with c may get the lock without a claim.
func startsFresh(b *store.Batch, c *command.Lock) bool { return c.Attended || !protectsHolders(b) }

// isFresh reports whether a waiter that arrived at the given time gets the lock without a claim.
func isFresh(b *store.Batch, arrived uint64) bool {
	return now(b)-arrived < uint64(command.LockFreshness)
}

func setLockValue(rec *command.Record, value []byte) {
	rec.Value = value
	if rec.Flags != command.ConsulLockFlags {
		rec.Flags = 0
	}
}

// setHolder locks a free key as c requests.
func setHolder(b *store.Batch, c *command.Lock) error {
	rec, exists, err := b.Get(c.Key)
	if err != nil {
		return err
	}
	if !exists {
		rec = command.Record{Key: c.Key, CreateRevision: b.NextRevision()}
	}
	if !c.Keep {
		setLockValue(&rec, c.Value)
	}
	rec.Session = c.Session
	rec.LockIndex++
	return putLocked(b, "", &rec)
}

// holderChanged must be called when anything but the queue itself gives key a holder or takes its
// holder away.
func holderChanged(b *store.Batch, key string) error {
	q, err := loadQueue(b, key)
	if err == nil && q.exists() {
		q.enter(phaseFree, 0)
		q.save()
	}
	return err
}

// reservedForQueue reports whether the queue keeps a client outside it from locking the key of rec.
// The key is free, or names that client's own session.
func reservedForQueue(b *store.Batch, rec *command.Record) (bool, error) {
	q, err := loadQueue(b, rec.Key)
	switch {
	case err != nil || !q.exists() || q.phase == phaseOpen:
		return false, err
	case rec.Session != "":
		return q.phase == phaseUnclaimed, nil // only command.Lock claims a lock
	}
	_, waiting, err := q.first()
	return waiting, err
}

// noteMissed records that a client outside the queue has failed to acquire the lock on key. It does
// nothing if the lock has no queue.
func noteMissed(b *store.Batch, key string) error {
	q, err := loadQueue(b, key)
	if err == nil && q.exists() && !q.missed {
		q.missed = true
		q.save()
	}
	return err
}

// isUnclaimed reports whether the holder of key has yet to claim the lock.
func isUnclaimed(b *store.Batch, key string) (bool, error) {
	q, err := loadQueue(b, key)
	return q.phase == phaseUnclaimed, err
}

// markQueuesUsed writes a record that nothing reads. It is part of the lineage, so every version must write it.
func markQueuesUsed(b *store.Batch) error { return mark(b, store.QueuesUsed) }

// mark creates an empty record, unless one of that name exists.
func mark(b *store.Batch, name string) error {
	if _, marked, err := b.Modified(name); err != nil || marked {
		return err
	}
	return b.Set(name, nil, 0)
}
