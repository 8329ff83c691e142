package workload

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-db/holdfast/cluster-tests/history"
	"github.com/holdfast-db/holdfast/internal/util/retry"
)

// Queues is a workload in which queued waiters and Consul's acquire compete for the same locks. Each
// session takes one lock, and then releases it, is destroyed, or expires.
//
// Unlike Locks, it checks only what the clients were told, so it needs no history from the cluster. A
// client relies on its lock until it gives the lock up, or for one TTL after its last renewal. It checks that:
//
//   - No other session gets the lock in that time, and the key keeps naming the holder.
//   - The lock delay follows, unless the holder has released the lock.
//   - Each holder has a higher fencing token than all earlier ones.
//   - In the end, all sessions expire, the keys that should end with them are gone, and each lock is free.
type Queues struct{ sessionWorkload }

// NewQueues returns a new Queues workload.
func NewQueues() *Queues { return &Queues{} }

// Name implements Workload.
func (*Queues) Name() string { return "queues" }

var queuedLocks = []string{"queues/lock/0", "queues/lock/1"}

// presenceFolder has a key for each session with the behavior "delete". No client releases these keys.
const presenceFolder = "queues/present/"

// Clients implements Workload.
func (w *Queues) Clients(ctx context.Context, e *Env) {
	e.each(max(4, e.Clients), func(id int) {
		for c := e.sessionClient(w.Name(), id); ctx.Err() == nil; e.Pause(ctx, c.r) {
			s := Session{
				TTL: w.ttl * time.Duration(1+c.r.IntN(2)), LockDelay: w.ttl * time.Duration(c.r.IntN(3)), Behavior: []string{"release", "delete"}[c.r.IntN(2)],
			}
			if c.queues() && s.Behavior == "release" {
				c.competeAtOnce(ctx, s)
			} else if h, ok := c.hold(ctx, s); ok {
				h.compete(ctx)
			}
		}
	})
}

// queues reports whether the client uses the queues of locks, and not Consul's acquire.
func (c *sessionClient) queues() bool { return c.id%2 == 0 }

// competeAtOnce is like compete, but creates the session with its first request for the lock, as the Go client does.
// The history has that request as two operations.
func (c *sessionClient) competeAtOnce(ctx context.Context, s Session) {
	id := fmt.Sprintf("%08x-0000-4000-8000-%012x", c.id, c.r.Uint64()>>16)
	g := LockRequest{queuedLocks[c.r.IntN(len(queuedLocks))], id, c.value("held")}
	n, release, ok := c.e.Pick(ctx, c.r, c.e.Nodes)
	if !ok {
		return
	}
	creation := c.e.History.Call(history.Op{Workload: c.name, Client: c.id, Node: n.Name, Name: "session", In: s})
	attempt := c.e.History.Call(history.Op{Workload: c.name, Client: c.id, Node: n.Name, Name: "lock", In: g})
	a, err := n.Do(ctx, http.MethodPost, "/v1/lock/"+g.Key+"?session="+id, c.describe(s, []byte(g.Value)))
	release()
	created := false
	recordOutcome(creation, a, err, func(a Response) (any, error) {
		index, err := a.Index()
		created = err == nil
		return CreatedSession{ID: id, Index: index}, err
	})
	held := recordGrant(attempt, a, err)

	c.last, c.nodes = n, c.e.Nodes
	c.avoidOtherEdges()
	h := &holder{sessionClient: c, Session: s, session: id, renewed: creation.Called()}
	if created {
		h.takeTurn(ctx, g, held)
	} else {
		h.askQueue(ctx, "unlock", http.MethodDelete, LockRequest{Key: g.Key, Session: id}, "")
	}
}

// compete waits for a lock, holds it for a while, and gives it up.
func (h *holder) compete(ctx context.Context) {
	if h.Behavior == "delete" && h.grab(ctx, "acquire", LockRequest{presenceFolder + h.session, h.session, "present"}).Gone {
		return
	}
	h.takeTurn(ctx, LockRequest{queuedLocks[h.r.IntN(len(queuedLocks))], h.session, h.value("held")}, false)
}

// takeTurn waits for the lock of g unless it is already held, holds it for a while, and gives it up.
func (h *holder) takeTurn(ctx context.Context, g LockRequest, held bool) {
	queued := h.queues()
	for !held {
		got := h.tryLock(ctx, g, queued)
		if held = got.OK; held {
			break
		}
		if got.Gone || !retry.Sleep(ctx, slowPace) || !h.keep(ctx) || h.r.IntN(40) == 0 { // some waiters die
			return
		}
	}
	for range h.r.IntN(4) {
		if !retry.Sleep(ctx, slowPace) || !h.keep(ctx) || !h.monitor(ctx, g) {
			return
		}
	}
	switch choice := h.r.IntN(16); {
	case choice == 0: // the session expires
	case choice < 3:
		h.destroy(ctx, h.session)
	case queued:
		h.askQueue(ctx, "unlock", http.MethodDelete, LockRequest{Key: g.Key, Session: g.Session}, "")
	default:
		h.grab(ctx, "release", g)
	}
}

// tryLock sends one request for a lock.
func (h *holder) tryLock(ctx context.Context, g LockRequest, queued bool) LockResult {
	if queued {
		return LockResult{OK: h.askQueue(ctx, "lock", http.MethodPut, g, "&wait="+(h.TTL/4).String())}
	}
	return h.grab(ctx, "acquire", g)
}

// askQueue sends a request to the queue of a lock, and reports whether the response was true.
func (h *holder) askQueue(ctx context.Context, name, method string, g LockRequest, query string) (ok bool) {
	h.ask(ctx, name, g, method, "/v1/lock/"+g.Key+"?session="+g.Session+query, []byte(g.Value), func(p *history.Pending, a Response, err error) {
		ok = recordGrant(p, a, err)
	})
	return ok
}

// recordGrant records the outcome of a request to the queue of a lock, and reports whether the response was true.
func recordGrant(p *history.Pending, a Response, err error) (ok bool) {
	recordOutcome(p, a, err, func(a Response) (any, error) {
		if ok = a.True(); !ok {
			return LockResult{}, nil
		}
		index, err := a.Index()
		return LockResult{OK: true, Index: index}, err
	})
	return ok
}

// monitor reads a lock, and reports whether the session is known to hold it.
func (h *holder) monitor(ctx context.Context, g LockRequest) (held bool) {
	h.ask(ctx, "monitor", g, http.MethodGet, Key(g.Key)+"?consistent", nil, func(p *history.Pending, a Response, err error) {
		recordOutcome(p, a, err, func(a Response) (any, error) {
			entries, err := a.Entries()
			held = len(entries) == 1 && entries[0].Session == g.Session
			return held, err
		}, http.StatusNotFound)
	})
	return held
}

// Finish implements Workload. It lets the sessions expire, lists the keys, and takes each lock once more.
func (w *Queues) Finish(ctx context.Context, e *Env) error {
	if err := e.awaitExpiry(ctx, w.Name(), 2*w.ttl); err != nil {
		return err
	}
	p := e.History.Call(history.Op{Workload: w.Name(), Client: finalClient, Name: "last read"})
	a, err := e.doWithRetry(ctx, http.MethodGet, Key("queues/")+"?recurse&consistent", nil)
	if err != nil {
		return err
	}
	recordOutcome(p, a, nil, func(a Response) (any, error) { return a.Entries() }, http.StatusNotFound)
	c := e.sessionClient(w.Name(), finalClient)
	for _, key := range queuedLocks {
		c.checkFree(ctx, key, Session{TTL: 2 * w.ttl, Behavior: "release"}, 4*expirySlack, func(h *holder) bool {
			return h.tryLock(ctx, LockRequest{key, h.session, last}, true).OK
		})
	}
	return nil
}

// tenure is the time for which a client relies on a lock.
type tenure struct {
	LockRequest
	granted history.Op
	token   uint64
	// until is when the client stops relying on the lock, and delayed is the earliest end of the lock delay.
	until, delayed time.Duration
	// lost is set if the holder may read that it has lost the lock.
	lost bool
}

// tenures returns the acknowledged acquisitions in the order of their fencing tokens.
func tenures(ops []history.Op, sessions map[string]*lease, past timeline) (all []tenure) {
	released := map[[2]string]time.Duration{}
	for _, o := range ops {
		if g, ok := o.In.(LockRequest); ok && (o.Name == "release" || o.Name == "unlock") {
			released[[2]string{g.Key, g.Session}] = o.Call
		}
	}
	for _, o := range ops {
		got, _ := o.Out.(LockResult)
		if !got.OK || (o.Name != "lock" && o.Name != "acquire") {
			continue
		}
		t := tenure{LockRequest: o.In.(LockRequest), granted: o, token: got.Index, lost: past.restoring(o, got.Index) != nil}
		session := sessions[t.Session]
		t.until, _ = session.mayEnd(history.Never)
		t.delayed = t.until + session.LockDelay
		if past.lostBy(t.token) != nil {
			t.lost, t.delayed = true, t.until
		}
		if at, ok := released[[2]string{t.Key, t.Session}]; ok {
			t.until, t.delayed = min(t.until, at), min(t.delayed, at)
		}
		all = append(all, t)
	}
	slices.SortStableFunc(all, func(a, b tenure) int { return cmp.Compare(a.token, b.token) })
	return all
}

// Check implements Workload.
func (w *Queues) Check(ops []history.Op) []Anomaly { return w.checkAcross(ops, nil) }

// checkAcross makes no exception to mutual exclusion or to the order of fencing tokens. A promotion may lose
// the latest sessions and locks. A lock that is acquired during a restore may appear lost to its holder, and
// earlier sessions may fail to renew if a fault interrupts the restore. After a promotion, they must fail.
func (*Queues) checkAcross(ops []history.Op, past timeline) []Anomaly {
	found, sessions := broken(ops), leases(ops)
	report := func(kind, text string, ops ...history.Op) { found = append(found, anomaly(kind, text, ops...)) }
	earlier, byRequest := map[string][]tenure{}, map[LockRequest]tenure{}
	for _, t := range tenures(ops, sessions, past) {
		for _, before := range earlier[t.Key] {
			switch told := t.granted.Return; {
			case t.token == before.token || t.granted.Before(before.granted):
				report("fencing token", "the later holder's token is not higher", t.granted, before.granted)
			case told < before.until:
				report("two holders", fmt.Sprintf("the first relies on the lock until %v", before.until), before.granted, t.granted)
			case told < before.delayed:
				report("lock delay", fmt.Sprintf("the delay lasts at least until %v", before.delayed), before.granted, t.granted)
			}
		}
		earlier[t.Key], byRequest[t.LockRequest] = append(earlier[t.Key], t), t
	}
	for _, o := range ops {
		switch out := o.Out.(type) {
		case CreatedSession:
			found = append(found, sessions[out.ID].endAtRecoveries(out.Index, past)...)
		case bool:
			g, _ := o.In.(LockRequest)
			if t := byRequest[g]; !out && !t.lost && o.Return < t.until {
				report("lock taken away", fmt.Sprintf("the holder relies on it until %v", t.until), t.granted, o)
			} else if !out && o.Name == "free" {
				report("never free", "all sessions have ended, but the lock cannot be acquired", o)
			}
		case []Entry:
			for _, e := range out {
				if e.Session != "" || strings.HasPrefix(e.Key, presenceFolder) {
					report("outlived its session", fmt.Sprintf("%s remains, with the holder %q", e.Key, e.Session))
				}
			}
		}
	}
	return append(found, checkLeases(ops, sessions, nil)...)
}

// endAtRecoveries allows a session, which was created at the given revision, to end at any recovery that may
// have lost its locks. It reports a renewal after a promotion.
func (l *lease) endAtRecoveries(created uint64, past timeline) (found []Anomaly) {
	for _, r := range past {
		promoted := r.Kind == Promotion && created < r.At
		if promoted || (r.Kind == Restore && r.Disturbed && !r.op.Before(l.opened)) {
			l.destroyed = min(l.destroyed, r.op.Call)
		}
		if renewal := l.renewed[len(l.renewed)-1]; promoted && r.op.Before(renewal) {
			found = append(found, anomaly("session outlived a promotion", "its client may hold a lock that was lost", r.op, renewal))
		}
	}
	return found
}
