package request

import (
	"cmp"
	"context"
	"crypto/rand"
	"fmt"
	"reflect"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/node/groupcommit"
	"github.com/holdfast-db/holdfast/node/internal/core"
)

// A restore installs the sessions and locks as they were when the snapshot file was spooled, and no
// lock-delays. The leader therefore holds back the writes of clients, notes the current ones, commits the
// restore, and then commits the difference. It uses ordinary commands, so all versions apply the log alike.
// If the leader fails in between, the command.LockPause in the restored state protects the holders.

// RestoreTimeout is how long a chunk or the final restore command is retried while the cluster
// does not respond. A large snapshot file keeps the nodes busy for longer than Config.Wait.
const RestoreTimeout = 5 * time.Minute

// carryInFlight is the maximum number of sessions or keys that are being carried over at a time.
const carryInFlight = 256

var errRestoring error = command.ErrBusy.With("a restore is being committed, and nothing was written")

// mayChangeLocks reports whether w must wait while a restore is being committed.
func mayChangeLocks(w groupcommit.Write) bool {
	_, advances := w.Command.(*command.AdvanceLocks)
	return advances || releasedMirror(w.Command) != nil || w.Ends != "" || command.IsData(w.Command)
}

// IsRestoring reports whether this leader is committing a restore, or carrying locks over it.
func (wg *WriteGate) IsRestoring() bool { return wg.restoring.Load() }

// yieldToRestore returns errRestoring if the write must wait for a restore.
func (a *admission) yieldToRestore() error {
	if a.restoring.Load() && mayChangeLocks(a.w) {
		return errRestoring
	}
	return nil
}

// submitRestore commits a restore, and carries the sessions, locks and lock-delays over it. Once it has
// proposed the restore, it continues even if ctx ends.
func (wg *WriteGate) submitRestore(ctx context.Context, w groupcommit.Write) (command.Result, error) {
	ctx, stop := w.UntilExpiry(ctx)
	defer stop()
	wg.restoring.Store(true)
	defer wg.restoring.Store(false)
	defer wg.schemaVersion.Add(2) // the restore replaces the schemas
	clock := wg.cluster.Tenure()
	if clock == nil {
		return command.Result{}, command.ErrNotLeader
	}
	if err := wg.group.Drain(ctx); err != nil {
		return command.Result{}, err
	}
	before, err := wg.state.LockState()
	if err != nil {
		return command.Result{}, err
	}
	ctx, cancel := context.WithTimeout(wg.Ctx, RestoreTimeout)
	defer cancel()
	res, err := wg.group.Submit(ctx, w)
	if err == nil && res.OK {
		c := lockCarrier{gate: wg, ctx: ctx, term: res.Term, clock: clock, before: before}
		if err := c.run(); err != nil {
			wg.Log.Warn("cannot carry all locks over the restore; locks are paused so that their holders can stop", "error", err)
		}
	}
	return res, err
}

// lockCarrier carries the sessions, locks and lock-delays over one restore.
type lockCarrier struct {
	gate          *WriteGate
	ctx           context.Context
	term          uint64
	clock         *core.ClusterTime
	before, after command.LockState
}

func (c *lockCarrier) run() (err error) {
	if c.after, err = c.gate.state.LockState(); err != nil {
		return err
	}
	// Locks are released before their sessions are destroyed, which would start new lock-delays.
	err = cmp.Or(
		carryEach(c.after.Keys, c.release), carryEach(c.after.Sessions, c.destroy),
		carryEach(c.before.Sessions, c.create), carryEach(c.before.Keys, c.acquire), carryEach(c.before.Delays, c.delay),
		carryEach(c.before.Semaphores, c.keepHolders),
	)
	pause := c.before.Pause
	if p := c.after.Pause; p.Length > 0 && (err != nil || !p.Provisional) {
		pause = pause.Next(c.clock.Now())
		pause.Inherit(p)
		pause.Uncarried = pause.Uncarried || err != nil
		pause.Length, pause.ExpireThrough = max(pause.Length, p.Length), max(pause.ExpireThrough, p.ExpireThrough)
		pause.Until = c.clock.Now() + command.Stamp(pause.Length)
	}
	if reflect.DeepEqual(pause, c.after.Pause) {
		return err
	}
	return cmp.Or(err, c.commit(setLockPause(pause)))
}

// carryEach calls fn concurrently for all elements of m, and returns one of the errors.
func carryEach[V any](m map[string]V, fn func(string, V) error) (err error) {
	results, running := make(chan error), 0
	for name, v := range m {
		if running == carryInFlight {
			err = cmp.Or(err, <-results)
			running--
		}
		running++
		go func() { results <- fn(name, v) }()
	}
	for range running {
		err = cmp.Or(err, <-results)
	}
	return err
}

// commit commits a command past the gate, and fails unless it takes effect.
func (c *lockCarrier) commit(cmd command.Command) error {
	res, err := c.gate.group.Submit(c.ctx, groupcommit.Write{Term: c.term, Encoded: command.Append(nil, cmd)})
	if err = cmp.Or(err, res.Err); err == nil && !res.OK {
		return fmt.Errorf("the condition of a %T did not hold", cmd)
	}
	return err
}

func (c *lockCarrier) put(mode command.PutMode, rec command.Record) error {
	return c.commit(&command.Put{Mode: mode, Key: rec.Key, Value: rec.Value, Flags: rec.Flags, TTL: rec.TTL, Session: rec.Session})
}

// release ends a restored lock if its session no longer held it.
func (c *lockCarrier) release(key string, rec command.Record) error {
	switch {
	case c.before.Keys[key].Session == rec.Session:
		return nil
	case c.after.Sessions[rec.Session].Behavior == command.BehaviorDelete:
		return c.commit(&command.Txn{Ops: []command.TxnOp{ // a delete alone may leave the lock with its holder
			{Verb: command.VerbUnlock, Key: key, Session: rec.Session}, {Verb: command.VerbDelete, Key: key},
		}})
	}
	return c.put(command.PutRelease, rec)
}

// destroy ends a restored session if it had ended.
func (c *lockCarrier) destroy(id string, _ command.Session) error {
	if _, ok := c.before.Sessions[id]; ok {
		return nil
	}
	return c.commit(&command.SessionDestroy{ID: id})
}

// create adds a session if the restored state lacks it.
func (c *lockCarrier) create(id string, s command.Session) error {
	if _, ok := c.after.Sessions[id]; ok {
		return nil
	}
	return c.commit(&command.SessionCreate{Session: s})
}

// acquire writes a locked key if the restored state has another holder or value.
func (c *lockCarrier) acquire(key string, rec command.Record) error {
	if restored := c.after.Keys[key]; restored.Session == rec.Session && restored.Content().Equal(rec.Content()) {
		return nil
	}
	return c.put(command.PutAcquire, rec)
}

// keepHolders writes a semaphore's list of holders if the restored state has another one.
func (c *lockCarrier) keepHolders(key string, rec command.Record) error {
	if restored, ok := c.after.Semaphores[key]; ok && restored.Content().Equal(rec.Content()) {
		return nil
	}
	return c.put(command.PutAlways, rec)
}

// delay continues a lock-delay, by destroying a temporary session that holds the key.
func (c *lockCarrier) delay(key string, d command.LockDelay) error {
	left := time.Duration(d.Until - c.clock.Now())
	if left <= 0 {
		return nil
	}
	rec, err := core.ReadRecord(c.gate.state, key)
	if err != nil {
		return err
	}
	var id command.UUID
	rand.Read(id[:]) // never fails
	// The TTL ends the session if this leader fails.
	s := command.Session{ID: id.String(), Name: "lock-delay", Node: c.gate.Cfg.Self.Name, TTL: "10s", LockDelay: left, Behavior: command.BehaviorRelease}
	if rec.ModifyRevision == 0 {
		s.Behavior = command.BehaviorDelete
	}
	s.StandsFor = d.Awaited
	rec.Key, rec.Session = key, s.ID
	return cmp.Or(c.commit(&command.SessionCreate{Session: s}), c.put(command.PutAcquire, rec), c.commit(&command.SessionDestroy{ID: s.ID}))
}
