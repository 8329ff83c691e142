package workload

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net/http"
	"strings"
	"time"

	"github.com/holdfast-db/holdfast/cluster-tests/history"
	"github.com/holdfast-db/holdfast/internal/util/retry"
)

// Locks is a workload with a few locks, each of which protects a resource key. A holder writes to
// the resource with a transaction that checks the lock, so that {key, LockIndex, session} acts as a
// fencing token. Holders may renew their sessions or let them expire. They may release a lock,
// destroy their session, or keep writing until a write is rejected.
//
// In the order of the cluster's list of changes, it checks that a lock has at most one holder, and
// that its LockIndex increases by one exactly when it goes from free to held. A resource must be
// written only by the current holder, and never by an older holder after a newer one. It also
// checks the session guarantees listed in sessions.go.
type Locks struct{ sessionWorkload }

// NewLocks returns a new Locks workload.
func NewLocks() *Locks { return &Locks{} }

// Name implements Workload.
func (*Locks) Name() string { return "locks" }

// locksPerBehavior is the number of locks for each session behavior. The behaviors use separate
// locks, because a key that is deleted with its session starts again at LockIndex 1.
const locksPerBehavior = 3

// Fenced is the Op.In of a holder's write to the resource of its lock.
type Fenced struct {
	Lock, Session string
	// LockIndex is the fencing token, and Modify is the ModifyIndex that the lock must have.
	LockIndex, Modify uint64
	Value             string
}

// LockRead is the Op.In of a consistent read of a lock, by a client that acquired it at index
// After.
type LockRead struct {
	Key   string
	After uint64
}

func resource(lock string) string { return strings.Replace(lock, "locks/", "locks/resource/", 1) }

// Clients implements Workload.
func (w *Locks) Clients(ctx context.Context, e *Env) {
	e.holders(ctx, w.Name(), e.Clients, func(r *rand.Rand) Session {
		s := Session{TTL: w.ttl, LockDelay: []time.Duration{0, w.ttl / 3, w.ttl}[r.IntN(3)], Behavior: "release"}
		if r.IntN(3) == 0 {
			s.Behavior = "delete"
		}
		return s
	}, (*holder).live)
}

// live acquires and uses a few locks, and then destroys the session or lets it expire.
func (h *holder) live(ctx context.Context) {
	for range 1 + h.r.IntN(4) {
		lock := h.take(ctx, h.r.IntN(4) > 0)
		if lock == nil || ctx.Err() != nil {
			continue
		}
		if h.r.IntN(4) == 0 { // take a second lock, so that some sessions end holding two
			h.grab(ctx, "acquire", LockRequest{h.lock(), h.session, h.value("held")})
		}
		if h.r.IntN(6) == 0 {
			h.outlive(ctx, lock)
			return
		}
		for range 1 + h.r.IntN(6) {
			if !h.keep(ctx) {
				return
			}
			h.write(ctx, lock)
			h.e.Pause(ctx, h.r)
		}
		switch h.r.IntN(5) {
		case 0:
			h.destroy(ctx, h.session)
			return
		default:
			h.grab(ctx, "release", LockRequest{lock.Key, h.session, h.value("free")})
		}
	}
	if h.r.IntN(3) > 0 {
		h.destroy(ctx, h.session)
	}
}

// outlive keeps writing without renewing the session, until a write is rejected.
func (h *holder) outlive(ctx context.Context, lock *Entry) {
	for began := h.e.History.Now(); ctx.Err() == nil && h.e.History.Now()-began < 3*h.TTL; {
		if h.write(ctx, lock) == history.Refused {
			return
		}
		retry.Sleep(ctx, h.TTL/8)
	}
}

// lock returns the key of a random lock for the session's behavior.
func (h *holder) lock() string {
	return fmt.Sprintf("locks/%s/%d", h.Behavior, h.r.IntN(locksPerBehavior))
}

// take tries to acquire a random lock, and returns its entry or nil. If patient is set, it retries
// for up to two TTLs.
func (h *holder) take(ctx context.Context, patient bool) *Entry {
	key := h.lock()
	for began := h.e.History.Now(); h.keep(ctx) && ctx.Err() == nil; h.e.Pause(ctx, h.r) {
		g := LockRequest{key, h.session, h.value("held")}
		if h.r.IntN(2) == 0 {
			if lock := h.transact(ctx, g); lock != nil {
				return lock
			}
		} else if got := h.grab(ctx, "acquire", g); got.OK {
			return h.look(ctx, LockRead{key, got.Index}, g)
		}
		if !patient || h.e.History.Now()-began > 2*h.TTL {
			break
		}
		retry.Sleep(ctx, h.TTL/50)
	}
	return nil
}

// transact acquires a lock with a transaction, whose result contains the lock's entry.
func (h *holder) transact(ctx context.Context, g LockRequest) (lock *Entry) {
	body := txnBody(txnOp{Verb: "lock", Key: g.Key, Session: g.Session, Value: []byte(g.Value)})
	h.ask(ctx, "acquire", g, http.MethodPut, "/v1/txn", body, func(p *history.Pending, a Response, err error) {
		recordOutcome(p, a, err, func(a Response) (any, error) {
			var got LockResult
			var err error
			if got.Index, err = a.Index(); err != nil || a.Status == http.StatusConflict {
				got.Gone = strings.Contains(string(a.Body), "invalid session")
				return got, err
			}
			entries, err := a.results()
			if err != nil || len(entries) != 1 {
				return nil, fmt.Errorf("results %.200q, %v", a.Body, err)
			}
			lock = &entries[0]
			got.OK, got.Lock = true, lock.LockIndex
			return got, nil
		}, http.StatusConflict)
	})
	return lock
}

// look reads a lock that was just acquired, to learn its LockIndex.
func (h *holder) look(ctx context.Context, in LockRead, g LockRequest) (lock *Entry) {
	h.ask(ctx, "look", in, http.MethodGet, Key(in.Key)+"?consistent", nil, func(p *history.Pending, a Response, err error) {
		recordOutcome(p, a, err, func(a Response) (any, error) {
			entries, err := a.Entries()
			if err == nil && len(entries) == 1 && entries[0].Session == g.Session && string(entries[0].Value) == g.Value {
				lock = &entries[0]
			}
			return entries, err
		}, http.StatusNotFound)
	})
	return lock
}

// write writes to the resource of a lock.
func (h *holder) write(ctx context.Context, lock *Entry) (outcome history.Outcome) {
	f := Fenced{lock.Key, h.session, lock.LockIndex, lock.ModifyIndex, h.value("write")}
	body := txnBody(
		txnOp{Verb: "check-session", Key: f.Lock, Session: f.Session},
		txnOp{Verb: "check-index", Key: f.Lock, Index: f.Modify},
		txnOp{Verb: "set", Key: resource(f.Lock), Value: []byte(f.Value)},
	)
	h.ask(ctx, "write", f, http.MethodPut, "/v1/txn", body, func(p *history.Pending, a Response, err error) {
		outcome = recordOutcome(p, a, err, func(a Response) (any, error) { return a.Index() })
	})
	return outcome
}

// Finish implements Workload. It waits for all sessions to expire, and then verifies that every
// lock can be acquired again.
func (w *Locks) Finish(ctx context.Context, e *Env) error {
	if err := e.awaitExpiry(ctx, w.Name(), w.ttl); err != nil {
		return err
	}
	c := e.sessionClient(w.Name(), finalClient)
	for _, behavior := range []string{"release", "delete"} {
		for i := range locksPerBehavior {
			key := fmt.Sprintf("locks/%s/%d", behavior, i)
			c.checkFree(ctx, key, Session{TTL: w.ttl, Behavior: behavior}, w.ttl+expirySlack, func(h *holder) bool {
				return h.grab(ctx, "acquire", LockRequest{key, h.session, h.value("held")}).OK
			})
		}
	}
	return e.readAllLogs(ctx, w.Name())
}

// Check implements Workload.
func (w *Locks) Check(ops []history.Op) []Anomaly {
	writes := map[string]history.Op{}
	for _, o := range ops {
		if f, ok := o.In.(Fenced); ok {
			writes[f.Value] = o
		}
	}
	there := map[string]uint64{} // index of each write in the log, by value
	newest := map[string]uint64{}
	l, ok, found := checkHolders(ops, func(t *lockChecker, c Change) {
		if strings.HasPrefix(c.KV.Key, "locks/resource/") {
			t.fence(c, writes, newest)
			there[string(c.KV.Value)] = c.Index
		}
	})
	if !ok {
		return found
	}
	for _, o := range ops {
		index, _ := o.Out.(uint64)
		f, fenced := o.In.(Fenced)
		if fenced && index >= l.From && there[f.Value] != index {
			found = append(found, anomaly("lost", fmt.Sprintf("the log has it at index %d", there[f.Value]), o))
		}
		look, looked := o.In.(LockRead)
		entries, ok := o.Out.([]Entry)
		if looked && ok && len(entries) == 1 && entries[0].ModifyIndex < look.After {
			found = append(found, anomaly("read of the past", "the lock was newer before the read began", o))
		}
		if o.Name == "free" && o.Out == false {
			found = append(found, anomaly("never free", "nobody holds the lock, and it cannot be had", o))
		}
	}
	return found
}

// fence checks a write to a resource against the state of its lock.
func (t *lockChecker) fence(c Change, writes map[string]history.Op, newest map[string]uint64) {
	o, ok := writes[string(c.KV.Value)]
	if !ok {
		t.broken("out of nothing", fmt.Sprintf("nobody wrote %q", c.KV.Value), c)
		return
	}
	f := o.In.(Fenced)
	if o.Outcome == history.Refused {
		t.broken("refused but there", "the write was refused", c, o)
	}
	if key := t.keys[f.Lock]; key != nil && key.was {
		if now := key.now; now.Session != f.Session || now.LockIndex != f.LockIndex || now.ModifyIndex != f.Modify {
			t.broken("fence", fmt.Sprintf("the lock is held by %q with LockIndex %d, ModifyIndex %d", now.Session, now.LockIndex, now.ModifyIndex), c, o)
		}
	}
	if strings.HasPrefix(f.Lock, "locks/release/") {
		if f.LockIndex < newest[f.Lock] {
			t.broken("fence", fmt.Sprintf("LockIndex %d wrote before", newest[f.Lock]), c, o)
		}
		newest[f.Lock] = max(newest[f.Lock], f.LockIndex)
	}
}
