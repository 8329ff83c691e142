package node

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"strings"
	"sync"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/wake"
)

// A restore leaves the sessions and locks that there are (store.SpoolRestore), as of the
// moment its archive was put aside. Those that end while it is on its way would be back with
// it, held by nobody. So the node that was asked notes what ends, and ends it again behind
// the restore.

// A lock that is back may be taken again by who had given it back, before it is ended. To take what one holds changes
// nothing, so the state does not show it. So the key gets a mark in its value first: whoever takes the lock from then on
// takes the mark away, and who has taken it between the restore and the mark was seen by this node, which applies
// everything. Only a key that still has its mark is ended.

// endedLocks are what has ended since a restore began here.
type endedLocks struct {
	restored bool              // a restore has come
	marks    map[string][]byte // values that keys have while their locks are ended again
	marked   map[string]bool   // those that were seen to get them
	taken    map[string]bool   // locks that were taken behind the restore, and before their mark
	seen     wake.Signal       // that a key was marked
	unknown  uint64            // the last entry that a copy brought
	sessions map[string]uint64 // by id: the entry that ended it last
	keys     map[string]uint64 // given back, or deleted
	trees    map[string]uint64 // deleted, by prefix
}

// restorer restores snapshot files into the cluster.
type restorer struct {
	*env
	state interface {
		RestoreState
		StateReader
	}
	cluster *clusterView
	router  *router
	disk    interface{ Disk() command.Disk }
	writes  interface {
		Propose(ctx context.Context, c command.Command) (command.Result, error)
	}
	handover interface {
		TransferLeader(ctx context.Context, to string) error
	}
	journals interface {
		flushJournals(ctx context.Context, revision uint64)
	}
	reads interface {
		Await(ctx context.Context, p ReadIndex) error
		ReadIndex(ctx context.Context, lease bool) (ReadIndex, error)
	}

	mu   sync.Mutex
	open []*endedLocks // guarded by mu, with what they hold
}

// begin notes what ends from now on, until end is called.
func (rs *restorer) begin() *endedLocks {
	e := &endedLocks{
		sessions: map[string]uint64{}, keys: map[string]uint64{}, trees: map[string]uint64{},
		marks: map[string][]byte{}, marked: map[string]bool{}, taken: map[string]bool{},
	}
	rs.mu.Lock()
	defer rs.mu.Unlock()
	rs.open = append(rs.open, e)
	return e
}

func (rs *restorer) end(e *endedLocks) {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	rs.open = slices.DeleteFunc(rs.open, func(o *endedLocks) bool { return o == e })
}

// observe is told of every entry of commands that is applied; see fsm.Observe.
func (rs *restorer) observe(index uint64, e *command.Entry, results []command.Result) {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	for _, o := range rs.open {
		o.observe(index, e, results)
	}
}

// jumped notes that the state came to hold the entries up to index without having applied
// each.
func (rs *restorer) jumped(index uint64) {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	for _, o := range rs.open {
		o.unknown = index
		o.seen.Notify()
	}
}

func (o *endedLocks) observe(index uint64, e *command.Entry, results []command.Result) {
	if e == nil { // held before, so it is no news
		return
	}
	for k, c := range e.Commands {
		if !results[k].OK {
			continue
		}
		if once, ok := c.(*command.Once); ok {
			c = once.Command
		}
		if o.restored {
			o.observeLocks(c)
			continue
		}
		if id := command.TraitsOf(c).EndsSession; id != "" {
			o.sessions[id] = index
		}
		for op := range command.Ops(c) {
			switch {
			case c.Kind() == command.KindTransfer: // each of its writes has a condition, so success proves no delete
			case op.Verb == command.VerbDeleteTree:
				o.trees[op.Key] = index
			case op.Verb == command.VerbUnlock, op.Verb.Deletes():
				o.keys[op.Key] = index
			}
		}
		o.restored = c.Kind() == command.KindRestore // a restore is the last command of its entry
	}
}

// observeLocks notes which locks are taken behind a restore.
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

// mark says which value a key gets before its lock is ended.
func (rs *restorer) mark(o *endedLocks, key string, value []byte) {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	o.marks[key] = value
}

// takenBefore reports whether a lock was taken between the restore and its mark, once this node has seen that. It is taken
// for that when the node may have missed it.
func (rs *restorer) takenBefore(ctx context.Context, o *endedLocks, key string, applied uint64) (bool, error) {
	for {
		seen := o.seen.Wait()
		rs.mu.Lock()
		marked, taken, missed := o.marked[key], o.taken[key], o.unknown > applied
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

// ended lists which of the locks and sessions have ended since they were looked at.
func (rs *restorer) ended(o *endedLocks, held *command.Held) (keys, sessions []string) {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	if o.unknown > held.Applied { // any may have ended
		return nil, held.Sessions
	}
	for _, key := range slices.Sorted(maps.Keys(held.Keys)) {
		at := o.keys[key]
		for prefix, index := range o.trees {
			if strings.HasPrefix(key, prefix) {
				at = max(at, index)
			}
		}
		if at > held.Applied {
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

// releaseAgain ends what has ended while a restore was on its way.
func (rs *restorer) releaseAgain(ctx context.Context, o *endedLocks, held *command.Held) error {
	keys, sessions := rs.ended(o, held)
	var all error
	for _, key := range keys {
		all = cmp.Or(all, rs.releaseLockAgain(ctx, o, held, key))
	}
	for _, id := range sessions {
		_, err := rs.proposeUntilDecided(ctx, &command.SessionDestroy{ID: id})
		all = cmp.Or(all, err)
	}
	if all != nil {
		return command.ErrOutcomeUnknown.With("the archive is restored, but locks that were given back meanwhile may be held again: %v", all)
	}
	return nil
}

// releaseLockAgain gives a lock back that had been given back before the restore, unless it was taken since.
func (rs *restorer) releaseLockAgain(ctx context.Context, o *endedLocks, held *command.Held, key string) error {
	was := held.Keys[key]
	now, err := rs.record(key)
	if err != nil || now.Session != was.Session || !bytes.Equal(now.Value, was.Value) {
		return err // it has another holder, or was taken with another value
	}
	// change writes the key if it is as it was at a revision, and returns its next one; 0 when it is not.
	change := func(at uint64, verb command.Verb, value []byte) (uint64, error) {
		res, err := rs.proposeUntilDecided(ctx, &command.Txn{Ops: []command.TxnOp{
			{Verb: command.VerbCheckIndex, Key: key, Index: at},
			{Verb: verb, Key: key, Value: value, Flags: was.Flags, Session: was.Session},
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

// record is a key as this node's state has it; without it, the zero value.
func (rs *restorer) record(key string) (command.Record, error) {
	view, err := rs.state.View()
	if err != nil {
		return command.Record{}, err
	}
	defer view.Close()
	rec, err := view.Get(key)
	if errors.Is(err, command.ErrKeyNotFound) {
		return command.Record{}, nil
	}
	rec.Value = slices.Clone(rec.Value)
	return rec, err
}
