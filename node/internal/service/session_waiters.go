package service

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/holdfast-db/holdfast/internal/nodestatus"
	"github.com/holdfast-db/holdfast/internal/peerproto"
	"github.com/holdfast-db/holdfast/node/internal/core"
)

// maxWaiters is the maximum number of lock waiters that a node tracks.
const maxWaiters = 4096

// WaiterList tracks the clients of one node that are waiting for locks. Its times are on the
// monotonic clock. The zero value is an empty list.
type WaiterList struct {
	mu    sync.Mutex
	all   map[lockWaiter]*waiting // guarded by mu
	swept time.Duration           // guarded by mu
}

type lockWaiter struct {
	key string
	nodestatus.Waiter
}

// waiting is the state of one client that waits for a lock. The client is listed while it has open
// requests, and afterward until the time in the until field.
type waiting struct {
	requests int
	until    time.Duration
}

// Note records that a client waits for the lock on key. The caller calls done when the wait ends, and
// passes the time for which the client should remain listed.
func (ws *WaiterList) Note(key string, client nodestatus.Waiter, now func() time.Duration) (done func(linger time.Duration)) {
	w := lockWaiter{key, client}
	ws.mu.Lock()
	defer ws.mu.Unlock()
	if now()-ws.swept > time.Second {
		ws.sweep(now())
	}
	state := ws.all[w]
	if state == nil {
		if len(ws.all) == maxWaiters {
			return func(time.Duration) {}
		}
		if ws.all == nil {
			ws.all = map[lockWaiter]*waiting{}
		}
		state = &waiting{}
		w.key, w.Session = strings.Clone(w.key), strings.Clone(w.Session) // do not retain the whole request
		ws.all[w] = state
	}
	state.requests++
	return func(linger time.Duration) {
		ws.mu.Lock()
		defer ws.mu.Unlock()
		state.requests--
		state.until = max(state.until, now()+linger)
	}
}

// sweep removes the waiters that have expired. The caller must hold mu.
func (ws *WaiterList) sweep(now time.Duration) {
	ws.swept = now
	maps.DeleteFunc(ws.all, func(_ lockWaiter, w *waiting) bool { return w.requests == 0 && w.until <= now })
}

// List returns the clients that are waiting at the time now.
func (ws *WaiterList) List(now time.Duration) nodestatus.Waiters {
	ws.mu.Lock()
	defer ws.mu.Unlock()
	ws.sweep(now)
	found := nodestatus.Waiters{ByKey: map[string][]nodestatus.Waiter{}, Partial: len(ws.all) == maxWaiters}
	for w := range ws.all {
		found.ByKey[w.key] = append(found.ByKey[w.key], w.Waiter)
	}
	return found
}

// NoteWaiter registers a client that is waiting for the lock on key. The caller calls the returned
// function when the client stops waiting. [Sessions.Waiters] lists the client until then, and afterward
// for the duration that is passed to the function.
func (ss *Sessions) NoteWaiter(key string, w nodestatus.Waiter) (done func(linger time.Duration)) {
	w.Node = ss.Cfg.Self.Name
	return ss.LockWaiters.Note(key, w, ss.Cfg.Clock.Monotonic)
}

// Waiters returns the clients that are waiting for locks at any node. The leader collects them,
// because remote sites may be unable to reach each other. If no leader responds, the result has
// only this node's waiters and is marked as partial.
func (ss *Sessions) Waiters(ctx context.Context) nodestatus.Waiters {
	var all nodestatus.Waiters
	if !ss.router.AskLeaderBriefly(ctx, peerproto.MethodAllWaiters, &all) {
		all = ss.GatherWaiters(ctx)
	}
	for _, of := range all.ByKey {
		slices.SortFunc(of, func(a, b nodestatus.Waiter) int {
			return cmp.Or(cmp.Compare(a.Node, b.Node), cmp.Compare(a.Address, b.Address), cmp.Compare(a.Session, b.Session))
		})
	}
	return all
}

// GatherWaiters returns this node's waiters. On the leader, it adds the waiters of all members that
// are not paused.
func (ss *Sessions) GatherWaiters(ctx context.Context) nodestatus.Waiters {
	all := ss.LockWaiters.List(ss.Cfg.Clock.Monotonic())
	if ss.cluster.LeaderID() != ss.ID {
		all.Partial = true
		return all
	}
	ctx, cancel := context.WithTimeout(ctx, core.SurveyTimeout+ss.transport.RoundTrip(""))
	defer cancel()
	servers := ss.cluster.Servers()
	answers := make([]nodestatus.Waiters, len(servers))
	var asking sync.WaitGroup
	for i, s := range servers {
		if id := string(s.ID); id != ss.ID && !ss.transport.Link(id).Paused {
			asking.Go(func() {
				var err error
				if answers[i], err = core.AskMember[nodestatus.Waiters](ctx, ss.transport, id, peerproto.MethodWaiters, nil); err != nil {
					answers[i].Partial = true
				}
			})
		}
	}
	asking.Wait()
	for _, answer := range answers {
		all.Partial = all.Partial || answer.Partial
		for key, of := range answer.ByKey {
			all.ByKey[key] = append(all.ByKey[key], of...)
		}
	}
	return all
}
