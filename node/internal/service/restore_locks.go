package service

import (
	"bytes"
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/logentry"
	"github.com/holdfast-db/holdfast/internal/util/wake"
	"github.com/holdfast-db/holdfast/node/internal/core"
)

// A restore preserves the sessions and locks that exist when the snapshot file is spooled (see
// RestoreState.SpoolRestore). A session or lock that ends between then and the restore's entry
// would come back, with no client to release it. So the node that runs the restore records which
// ones end, and ends them again after the restore. This is a fallback: the leader has normally done so
// already (see request/gate_restore_carry.go), unless it has failed or runs an older version.

// A lock that the restore has brought back may be acquired again by its previous holder before this
// node has released it. The lock must then be kept. But the state does not show such an
// acquisition, because acquiring a lock that the session already holds changes nothing. This node
// therefore first appends a mark to the key's value. An acquisition after that overwrites the mark.
// An acquisition between the restore and the mark is seen by this node as it applies the log. The
// lock is released only if neither has happened.

// endedLocks records the sessions and locks that have ended since a restore began on this node.
type endedLocks struct {
	restored bool              // the restore's entry has been applied
	marks    map[string][]byte // marked value by key
	marked   map[string]bool   // keys whose mark has been applied
	taken    map[string]bool   // keys that were locked after the restore and before their mark
	seen     wake.Signal       // notified when marked or skipped changes
	skipped  uint64            // the last index that a state transfer installed
	sessions map[string]uint64 // index at which each session was last destroyed
	keys     map[string]uint64 // index at which each key was last unlocked or deleted
	wanted   map[string]uint64 // index at which each SESSION/KEY was last acquired or queued for
	trees    map[string]uint64 // index at which each prefix was last deleted

	admission map[string]admissionRecord // by setting name; see restore_admission.go
}

// begin starts recording the sessions and locks that end. The caller must pass the result to end.
func (rs *Restorer) begin() *endedLocks {
	e := &endedLocks{
		sessions: map[string]uint64{}, keys: map[string]uint64{}, trees: map[string]uint64{},
		marks: map[string][]byte{}, marked: map[string]bool{}, taken: map[string]bool{},
		admission: map[string]admissionRecord{}, wanted: map[string]uint64{},
	}
	rs.mu.Lock()
	defer rs.mu.Unlock()
	rs.open = append(rs.open, e)
	return e
}

func (rs *Restorer) end(e *endedLocks) {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	rs.open = slices.DeleteFunc(rs.open, func(o *endedLocks) bool { return o == e })
}

// Observe is called for every applied entry that holds commands. See FSM.Observe.
func (rs *Restorer) Observe(index uint64, e *logentry.Entry, results []command.Result) {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	for _, o := range rs.open {
		o.observe(index, e, results)
	}
}

// Jumped is called when a state transfer has advanced the state to index without applying each
// entry.
func (rs *Restorer) Jumped(index uint64) {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	for _, o := range rs.open {
		o.skipped = index
		o.seen.Notify()
	}
}

func (o *endedLocks) observe(index uint64, e *logentry.Entry, results []command.Result) {
	if e == nil { // the state already contained this entry
		return
	}
	for k, c := range e.Commands {
		// An Unlock destroys its session even if its result is not OK.
		if id := command.TraitsOf(c).EndsSession; id != "" && results[k].Err == nil && !o.restored {
			o.sessions[id] = index
		}
		for op := range command.Ops(c) {
			if op.Verb == command.VerbLock && !o.restored && (results[k].OK || results[k].Queued) {
				o.wanted[op.Session+"/"+op.Key] = index
			}
		}
		if !results[k].OK {
			continue
		}
		c = core.WithoutOnce(c)
		if o.restored {
			o.observeLocks(c)
			continue
		}
		o.observeAdmission(index, c)
		for op := range command.Ops(c) {
			switch {
			// The writes of a Transfer command are conditional, so its success does not prove that
			// a key was deleted.
			case c.Kind() == command.KindRemoteCopy:
			case c.Kind() == command.KindWithdraw: // its success means that the session keeps the lock
			case op.Verb == command.VerbDeleteTree:
				o.trees[op.Key] = index
			case op.Verb == command.VerbUnlock, op.Verb.Deletes():
				o.keys[op.Key] = index
			}
		}
		o.restored = c.Kind() == command.KindRestore // a restore is the last command of its entry
	}
}

// observeLocks records the locks that a command acquires after the restore.
func (o *endedLocks) observeLocks(c command.Command) {
	for op := range command.Ops(c) {
		if op.Verb != command.VerbLock {
			continue
		}
		if mark, ok := o.marks[op.Key]; ok && bytes.Equal(op.Value, mark) {
			o.marked[op.Key] = true
			o.seen.Notify()
		} else if !o.marked[op.Key] {
			o.taken[op.Key] = true
		}
	}
}

// mark registers a marker value that this node is about to write to key, so that observeLocks can
// recognize that write when it is applied. The comment at the top of this file explains why a lock
// is marked before it is released.
func (rs *Restorer) mark(o *endedLocks, key string, value []byte) {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	o.marks[key] = value
}

// takenBefore waits until this node has applied the write that marks key, and reports whether the
// lock was acquired between the restore and that write. It also returns true if a state transfer
// may have hidden an acquisition.
func (rs *Restorer) takenBefore(ctx context.Context, o *endedLocks, key string, applied uint64) (bool, error) {
	for {
		seen := o.seen.Wait()
		rs.mu.Lock()
		marked, taken, missed := o.marked[key], o.taken[key], o.skipped > applied
		rs.mu.Unlock()
		if marked || missed {
			return taken || missed, nil
		}
		select {
		case <-seen:
		case <-ctx.Done():
			return true, ctx.Err()
		}
	}
}

// ended returns the locks and sessions that the restore preserved, as listed in the held argument,
// but that have ended since the list was made.
func (rs *Restorer) ended(o *endedLocks, held *command.SessionLocks) (keys, sessions []string) {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	if o.skipped > held.Applied { // entries were skipped, so any session may have ended
		return nil, held.Sessions
	}
	for _, key := range slices.Sorted(maps.Keys(held.Keys)) {
		at := o.keys[key]
		for prefix, index := range o.trees {
			if strings.HasPrefix(key, prefix) {
				at = max(at, index)
			}
		}
		if at > max(held.Applied, o.wanted[held.Keys[key].Session+"/"+key]) {
			keys = append(keys, key)
		}
	}
	for _, id := range held.Sessions {
		if o.sessions[id] > held.Applied {
			sessions = append(sessions, id)
		}
	}
	return keys, sessions
}

// releaseAgain ends the locks and sessions that ended while the restore was in progress, and that
// the restore has brought back.
func (rs *Restorer) releaseAgain(ctx context.Context, o *endedLocks, held *command.SessionLocks) error {
	keys, sessions := rs.ended(o, held)
	var all error
	if len(keys) > 0 {
		all = rs.upToDate(ctx) // to see which of them the leader has released
	}
	for _, key := range keys {
		all = cmp.Or(all, rs.releaseLockAgain(ctx, o, held, key))
	}
	for _, id := range sessions {
		_, err := rs.proposeUntilDecided(ctx, &command.SessionDestroy{ID: id})
		all = cmp.Or(all, err)
	}
	if all != nil {
		return command.ErrOutcomeUnknown.With("the snapshot file was restored, but locks that were released during the restore may be held again: %v", all)
	}
	return nil
}

// releaseLockAgain releases a lock that the restore has brought back, unless it has been acquired
// again since.
func (rs *Restorer) releaseLockAgain(ctx context.Context, o *endedLocks, held *command.SessionLocks, key string) error {
	was := held.Keys[key]
	now, err := core.ReadRecord(rs.state, key)
	if err != nil || now.Session != was.Session || !bytes.Equal(now.Value, was.Value) {
		return err // the key has another holder, or was acquired with another value
	}
	// change writes the key if it still has the given modify revision, and returns the new
	// revision. It returns 0 if the key was not written.
	change := func(at uint64, verb command.Verb, value []byte) (uint64, error) {
		res, err := rs.proposeUntilDecided(ctx, &command.Txn{Ops: []command.TxnOp{
			{Verb: command.VerbCheckIndex, Key: key, Index: at},
			{Verb: verb, Key: key, Value: value, Flags: was.Flags, Session: was.Session, TTL: was.TTL},
		}})
		if err != nil || !res.OK {
			return 0, err
		}
		return res.Revision, nil
	}
	mark := append(slices.Clone(was.Value), '\n')
	rs.mark(o, key, mark)
	at, err := change(now.ModifyRevision, command.VerbLock, mark)
	if err != nil || at == 0 {
		return err
	}
	taken, err := rs.takenBefore(ctx, o, key, held.Applied)
	if err != nil {
		return err
	}
	verb := command.VerbUnlock
	if taken {
		verb = command.VerbLock
	}
	_, err = change(at, verb, was.Value)
	return err
}
