package workload

import (
	"context"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"math"
	"math/rand/v2"
	"net/http"
	"slices"
	"sort"
	"strings"
	"time"

	"github.com/holdfast-db/holdfast/cluster-tests/history"
	"github.com/holdfast-db/holdfast/internal/util/retry"
)

// The Locks and Semaphores workloads both use sessions. They record these requests:
//
//	session  In Session, Out CreatedSession
//	renew    In ID, Out bool: whether the session exists
//	destroy  In ID, Out index
//	acquire  In LockRequest, Out LockResult
//	release  In LockRequest, Out LockResult
//	left     Out []string: the workload's sessions that remain at the end
//
// They check these guarantees. A session ends when it is destroyed, or when it has not been renewed
// for twice its TTL, and never expires before its TTL has passed. When it ends, all keys that it
// holds are released or deleted in one revision. No other session can acquire one of those keys
// until the lock delay has passed, even if the leader changes.

// Session holds the settings of a session to create.
type Session struct {
	TTL, LockDelay time.Duration
	Behavior       string
}

// sessionWorkload is embedded in the workloads that use sessions. ttl is the shortest TTL that the
// cluster allows.
type sessionWorkload struct{ ttl time.Duration }

// Setup implements Workload.
func (w *sessionWorkload) Setup(ctx context.Context, e *Env) (err error) {
	w.ttl, err = e.shortestTTL(ctx)
	return err
}

// CreatedSession is the ID of a new session and the index at which it was created.
type CreatedSession struct {
	ID    string
	Index uint64
}

// LockRequest acquires or releases a lock. Either way it writes a unique value.
type LockRequest struct{ Key, Session, Value string }

// LockResult is the result of a LockRequest. If OK is false the request was rejected, and Gone says
// whether that was because the session does not exist. Lock is the LockIndex, or 0 if the response
// does not contain it.
type LockResult struct {
	OK, Gone    bool
	Index, Lock uint64
}

// sessionClient is a client that uses sessions.
type sessionClient struct {
	e    *Env
	r    *rand.Rand
	name string // name of the workload
	id   int
	made int // number of values generated
	// nodes are the nodes that accept the client's current session, and last is the one that it has
	// asked most recently.
	nodes []*Node
	last  *Node
}

// sessionClient returns the client with the given ID for a workload.
func (e *Env) sessionClient(workload string, id int) *sessionClient {
	return &sessionClient{e: e, r: e.Rand(workload, id), name: workload, id: id, nodes: e.Nodes}
}

// ask sends a request to a node chosen by Env.Pick, and passes the result to record. It returns
// false if ctx is done before a node is available.
func (c *sessionClient) ask(ctx context.Context, name string, in any, method, path string, body []byte, record func(*history.Pending, Response, error)) (ok bool) {
	n, release, ok := c.e.Pick(ctx, c.r, c.nodes)
	if !ok {
		return false
	}
	defer release()
	c.last = n
	p := c.e.History.Call(history.Op{Workload: c.name, Client: c.id, Node: n.Name, Name: name, In: in})
	a, err := n.Do(ctx, method, path, body)
	record(p, a, err)
	return true
}

// value returns a unique value.
func (c *sessionClient) value(what string) string {
	c.made++
	return fmt.Sprintf("%s %d.%d", what, c.id, c.made)
}

// open creates a session. ok is false if the client did not get a session ID.
func (c *sessionClient) open(ctx context.Context, s Session) (id string, ok bool) {
	c.nodes = c.e.Nodes
	c.ask(ctx, "session", s, http.MethodPut, "/v1/session/create", c.describe(s, nil), func(p *history.Pending, a Response, err error) {
		recordOutcome(p, a, err, func(a Response) (any, error) {
			var made CreatedSession
			if err := json.Unmarshal(a.Body, &made); err != nil || made.ID == "" {
				return nil, fmt.Errorf("session %.100q, %v", a.Body, err)
			}
			made.Index, err = a.Index()
			id, ok = made.ID, err == nil
			return made, err
		})
	})
	if ok {
		c.avoidOtherEdges()
	}
	return id, ok
}

// describe returns the body of a request that creates s. Only a request that also acquires a lock has a value.
func (c *sessionClient) describe(s Session, value []byte) []byte {
	return fmt.Appendf(nil, `{"Name":%q,"TTL":%q,"LockDelay":%q,"Behavior":%q,"Value":%q}`,
		c.name, s.TTL, s.LockDelay, s.Behavior, base64.StdEncoding.EncodeToString(value))
}

// avoidOtherEdges must follow the creation of a session. Members accept all sessions, but an edge only those of its site.
func (c *sessionClient) avoidOtherEdges() {
	c.nodes = slices.DeleteFunc(slices.Clone(c.nodes), func(n *Node) bool { return n.Edge && n.Site != c.last.Site })
}

// hold creates a session and returns a holder for it.
func (c *sessionClient) hold(ctx context.Context, s Session) (h *holder, ok bool) {
	id, ok := c.open(ctx, s)
	return &holder{sessionClient: c, Session: s, session: id, renewed: c.e.History.Now()}, ok
}

// checkFree records whether acquire succeeds within the timeout. Each attempt has a new session, because a
// leader that waits for the witnesses of a disk revert may take longer than the TTL to respond.
func (c *sessionClient) checkFree(ctx context.Context, key string, s Session, timeout time.Duration, acquire func(*holder) bool) {
	p, free := c.e.History.Call(history.Op{Workload: c.name, Client: finalClient + 1, Node: c.e.Nodes[0].Name, Name: "free", In: key}), false
	for !free && c.e.History.Now()-p.Called() < timeout && retry.Sleep(ctx, slowPace) {
		if h, ok := c.hold(ctx, s); ok {
			free = acquire(h)
			h.destroy(ctx, h.session)
		}
	}
	p.Decided(free)
}

// renew renews a session. gone is true if the session no longer exists.
func (c *sessionClient) renew(ctx context.Context, id string) (gone bool) {
	c.ask(ctx, "renew", id, http.MethodPut, "/v1/session/renew/"+id, nil, func(p *history.Pending, a Response, err error) {
		recordOutcome(p, a, err, func(a Response) (any, error) {
			gone = a.Status == http.StatusNotFound
			return !gone, nil
		}, http.StatusNotFound)
	})
	return gone
}

func (c *sessionClient) destroy(ctx context.Context, id string) {
	c.ask(ctx, "destroy", id, http.MethodPut, "/v1/session/destroy/"+id, nil, func(p *history.Pending, a Response, err error) {
		recordOutcome(p, a, err, func(a Response) (any, error) { return a.Index() })
	})
}

// grab acquires or releases a lock. name is "acquire" or "release".
func (c *sessionClient) grab(ctx context.Context, name string, g LockRequest) (got LockResult) {
	c.ask(ctx, name, g, http.MethodPut, Key(g.Key)+"?"+name+"="+g.Session, []byte(g.Value), func(p *history.Pending, a Response, err error) {
		if err == nil && a.Status == http.StatusInternalServerError && strings.HasPrefix(string(a.Body), "invalid session") {
			got.Gone = true
			p.Decided(got)
			return
		}
		recordOutcome(p, a, err, func(a Response) (any, error) {
			got.OK = a.True()
			var err error
			got.Index, err = a.Index()
			return got, err
		})
	})
	return got
}

// holder is a client with a session.
type holder struct {
	*sessionClient
	Session
	session string
	renewed time.Duration
}

// keep renews the session if a third of its TTL has passed. It returns false if the session turns
// out to be gone.
func (h *holder) keep(ctx context.Context) bool {
	if h.e.History.Now()-h.renewed < h.TTL/3 {
		return true
	}
	h.renewed = h.e.History.Now()
	return !h.renew(ctx, h.session)
}

// holders runs n clients of a workload. Each client repeatedly creates a session with the settings
// that the function draw returns, and passes the session to the function live.
func (e *Env) holders(ctx context.Context, workload string, n int, draw func(*rand.Rand) Session, live func(*holder, context.Context)) {
	e.each(n, func(id int) {
		c := e.sessionClient(workload, id)
		for ctx.Err() == nil {
			if h, ok := c.hold(ctx, draw(c.r)); ok {
				live(h, ctx)
			}
			e.Pause(ctx, c.r)
		}
	})
}

// shortestTTL returns the shortest session TTL that the cluster allows.
func (e *Env) shortestTTL(ctx context.Context) (time.Duration, error) {
	a, err := e.doWithRetry(ctx, http.MethodGet, "/v1/agent/self", nil)
	if err != nil {
		return 0, err
	}
	var self struct {
		Config struct{ SessionTTLMin time.Duration }
	}
	if err := json.Unmarshal(a.Body, &self); err != nil {
		return 0, fmt.Errorf("agent/self: %w", err)
	}
	if self.Config.SessionTTLMin <= 0 {
		return 0, fmt.Errorf("agent/self: SessionTTLMin %v", self.Config.SessionTTLMin)
	}
	return self.Config.SessionTTLMin, nil
}

// expirySlack is how long a session may outlive twice its TTL in a healthy cluster. It allows for
// one more leader change.
const expirySlack = 15 * time.Second

// awaitExpiry waits until all sessions of a workload have expired, or until they should have. It
// records the sessions that remain.
func (e *Env) awaitExpiry(ctx context.Context, workload string, ttl time.Duration) error {
	p := e.History.Call(history.Op{Workload: workload, Client: finalClient, Node: e.Nodes[0].Name, Name: "left"})
	for {
		a, err := e.doWithRetry(ctx, http.MethodGet, "/v1/session/list?consistent", nil)
		var all []struct{ ID, Name string }
		if err == nil {
			err = json.Unmarshal(a.Body, &all)
		}
		if err != nil {
			p.Unknown(err.Error())
			return err
		}
		left := []string{}
		for _, s := range all {
			if s.Name == workload {
				left = append(left, s.ID)
			}
		}
		if len(left) == 0 || e.History.Now()-p.Called() > 4*ttl+expirySlack {
			p.Decided(left)
			return nil
		}
		retry.Sleep(ctx, ttl/20)
	}
}

// lease is the checker's record of one session.
type lease struct {
	id string
	Session
	opened history.Op
	// renewed lists the requests that restarted the session's TTL, beginning with the one that
	// created it.
	renewed []history.Op
	// destroyed is the time of the first request to destroy the session, or history.Never.
	destroyed time.Duration
	// over is the index at which the session ended, as inferred from the release of its locks in
	// the log. It is 0 if the log does not show this.
	over uint64
}

// leases returns the sessions of a history by ID.
func leases(ops []history.Op) map[string]*lease {
	all := map[string]*lease{}
	for _, o := range ops {
		if made, ok := o.Out.(CreatedSession); ok {
			all[made.ID] = &lease{id: made.ID, Session: o.In.(Session), opened: o, renewed: []history.Op{o}, destroyed: history.Never}
		}
	}
	for _, o := range ops {
		id, _ := o.In.(string)
		l := all[id]
		switch {
		case l == nil:
		case o.Name == "renew" && o.Out == true:
			l.renewed = append(l.renewed, o)
		case o.Name == "destroy" && o.Outcome != history.Refused:
			l.destroyed = min(l.destroyed, o.Call)
		}
	}
	return all
}

// mayEnd returns the earliest time at which the session can have ended. The argument is a time by
// which the session is known to have ended; renewals that began later are ignored. The second
// result is the renewal from which the TTL is counted.
func (l *lease) mayEnd(before time.Duration) (at time.Duration, by history.Op) {
	for _, o := range l.renewed {
		if o.Call < before && o.Call+l.TTL >= at {
			at, by = o.Call+l.TTL, o
		}
	}
	return min(at, l.destroyed), by
}

// checkLeases checks the observed ends of sessions against their TTLs. clock gives the times of the
// ends that appear in the log.
func checkLeases(ops []history.Op, all map[string]*lease, clock *indexTimes) (found []Anomaly) {
	// The function gone checks the end of one session. The request o shows that the session had
	// ended by the given time.
	gone := func(id string, at time.Duration, o history.Op) {
		l := all[id]
		if l == nil || l.destroyed < at {
			return
		}
		for _, renewal := range l.renewed {
			switch {
			case renewal.Call >= at:
				found = append(found, anomaly("session came back", "it was renewed after it had ended", o, renewal))
				return
			case renewal.Call+l.TTL > at:
				found = append(found, anomaly("session ended early",
					fmt.Sprintf("its TTL is %v, but it had ended %v after it was renewed", l.TTL, at-renewal.Call), renewal, o))
				return
			}
		}
	}
	for _, o := range ops {
		switch out := o.Out.(type) {
		case bool:
			if o.Name == "renew" && !out {
				gone(o.In.(string), o.Return, o)
			}
		case LockResult:
			if out.Gone {
				gone(o.In.(LockRequest).Session, o.Return, o)
			}
		case []string:
			for _, id := range out {
				text := "nobody renews it, and it does not end"
				if l := all[id]; l != nil {
					found = append(found, anomaly("session never ends", text, l.renewed[len(l.renewed)-1], o))
				} else { // the response to its creation was lost
					found = append(found, anomaly("session never ends", text, o))
				}
			}
		}
	}
	for _, o := range ops {
		if made, ok := o.Out.(CreatedSession); ok && all[made.ID].over > 0 {
			if at, ok := clock.notAfter(all[made.ID].over); ok {
				gone(made.ID, at, o)
			}
		}
	}
	return found
}

// lockChecker replays a log and tracks the holder of each lock. It assumes that clients write these
// keys only with acquire and release.
type lockChecker struct {
	leases map[string]*lease
	clock  *indexTimes
	grabs  map[string]history.Op // acquire and release requests, by the value they write
	keys   map[string]*lockState
	whole  bool // the log goes back to the creation of the cluster
	found  []Anomaly
}

// lockState is the state of one lock key during the replay.
type lockState struct {
	now Entry // Key is empty if the key does not exist
	// The field was reports whether the key's current entry, in the field now, is known. If the
	// beginning of the log has been compacted, the entry is unknown until the key's first change.
	was bool
	// The field lost is the last session that ended while it held this lock. The field delayed is
	// the first index at which a session with a lock delay ended while it held this lock.
	lost    *lease
	delayed uint64
	past    []Change
}

// newLockChecker returns a checker that is ready to replay the log l.
func newLockChecker(ops []history.Op, all map[string]*lease, clock *indexTimes, l Log) *lockChecker {
	t := &lockChecker{leases: all, clock: clock, grabs: map[string]history.Op{}, keys: map[string]*lockState{}, whole: l.whole()}
	for _, o := range ops {
		if g, ok := o.In.(LockRequest); ok {
			t.grabs[g.Value] = o
			if t.keys[g.Key] == nil {
				t.keys[g.Key] = &lockState{was: t.whole}
				if t.whole {
					t.keys[g.Key].delayed = math.MaxUint64
				}
			}
		}
	}
	return t
}

func (t *lockChecker) broken(kind, text string, c Change, ops ...history.Op) {
	t.found = append(t.found, anomaly(kind, fmt.Sprintf("%s at index %d: %s", c.KV.Key, c.Index, text), ops...))
}

// index replays the changes of one index.
func (t *lockChecker) index(changes []Change) {
	var over []*lease
	for _, c := range changes {
		if key := t.keys[c.KV.Key]; key != nil {
			if l := t.change(key, c); l != nil {
				over = append(over, l)
			}
		}
	}
	for _, l := range over {
		for _, key := range t.keys {
			if key.now.Session == l.id {
				t.broken("half ended", "a session that ended still holds it", Change{Index: l.over, KV: key.now}, l.opened)
			}
		}
	}
}

// change replays one change of a lock. If the change shows that a session ended, it returns that
// session.
func (t *lockChecker) change(key *lockState, c Change) (ended *lease) {
	before, was := key.now, key.was
	key.was, key.past = true, append(key.past, c)
	holder := t.leases[before.Session]
	if c.Op == "delete" {
		key.now = Entry{}
		switch {
		case !was:
		case before.Session == "":
			t.broken("deleted by nobody", "no client deletes it", c)
		case holder != nil:
			return t.over(key, holder, c, "delete")
		}
		return nil
	}
	key.now = c.KV
	grab, known := t.grabs[string(c.KV.Value)]
	if !known {
		t.broken("out of nothing", fmt.Sprintf("nobody wrote %q", c.KV.Value), c)
	}
	if !was {
		return nil
	}
	wrote := known && string(c.KV.Value) != string(before.Value)
	if wrote && grab.Outcome == history.Refused {
		t.broken("refused but there", fmt.Sprintf("%q was refused", c.KV.Value), c, grab)
	}
	step := uint64(0)
	switch session := c.KV.Session; {
	case before.Session == "" && session != "":
		step = 1
		t.taken(key, c)
	case before.Session != "" && session == "":
		if !wrote && holder != nil {
			ended = t.over(key, holder, c, "release")
		} else if wrote && (grab.Name != "release" || grab.In.(LockRequest).Session != before.Session) {
			t.broken("given back by another", fmt.Sprintf("session %s held it", before.Session), c, grab)
		}
	case before.Session != session:
		t.broken("two holders", fmt.Sprintf("session %s got it while %s held it", session, before.Session), c, t.creations(session, before.Session)...)
	}
	if c.KV.LockIndex != before.LockIndex+step {
		t.broken("lock index", fmt.Sprintf("LockIndex is %d after %d, held by %q after %q", c.KV.LockIndex, before.LockIndex, c.KV.Session, before.Session), c)
	}
	return ended
}

// creations returns the requests that created the given sessions.
func (t *lockChecker) creations(ids ...string) (ops []history.Op) {
	for _, id := range ids {
		if l := t.leases[id]; l != nil {
			ops = append(ops, l.opened)
		}
	}
	return ops
}

// over records that the session l ended with the change c. It checks that the change matches the
// session's behavior (release or delete), and that the session did not also end at another index.
func (t *lockChecker) over(key *lockState, l *lease, c Change, behavior string) *lease {
	if l.Behavior != behavior {
		t.broken("behaviour", fmt.Sprintf("a session of behaviour %s ended by %s", l.Behavior, behavior), c, l.opened)
	}
	if l.over != 0 && l.over != c.Index {
		t.broken("half ended", fmt.Sprintf("a session ended at index %d and again", l.over), c, l.opened)
	}
	l.over, key.lost = c.Index, l
	if l.LockDelay > 0 {
		key.delayed = min(key.delayed, c.Index)
	}
	return l
}

// taken checks a change in which a session acquired a free lock.
func (t *lockChecker) taken(key *lockState, c Change) {
	l := t.leases[c.KV.Session]
	switch {
	case l == nil:
		t.broken("out of nothing", fmt.Sprintf("nobody made session %s", c.KV.Session), c)
		return
	case l.over != 0:
		t.broken("granted to an ended session", fmt.Sprintf("it ended at index %d", l.over), c, l.opened)
	}
	lost := key.lost
	if lost == nil || lost.LockDelay == 0 {
		return
	}
	to, ok := t.clock.notAfter(c.Index)
	from := t.clock.notBefore(lost.over)
	if at, _ := lost.mayEnd(to); at > from {
		from = at
	}
	if ok && to-from < lost.LockDelay {
		t.broken("lock delay", fmt.Sprintf("lost at index %d with a lock-delay of %v, and taken at most %v later", lost.over, lost.LockDelay, to-from), c, lost.opened, l.opened)
	}
}

// at returns the lock's entry at an index. ok is false if the log does not go back that far.
func (t *lockState) at(index uint64, whole bool) (e Entry, ok bool) {
	i := sort.Search(len(t.past), func(i int) bool { return t.past[i].Index > index })
	switch {
	case i == 0:
		return Entry{}, whole
	case t.past[i-1].Op == "delete":
		return Entry{}, true
	}
	return t.past[i-1].KV, true
}

// checkResponses checks the responses to acquire and release requests against the log.
func (t *lockChecker) checkResponses(ops []history.Op, l Log) (found []Anomaly) {
	for _, o := range ops {
		got, ok := o.Out.(LockResult)
		g, grab := o.In.(LockRequest)
		if !ok || !grab || got.Gone || got.Index < l.From || got.Index > l.To {
			continue
		}
		key := t.keys[g.Key]
		e, known := key.at(got.Index, t.whole)
		if !known {
			continue
		}
		text := fmt.Sprintf("at index %d session %q holds %s with LockIndex %d, value %q", got.Index, e.Session, g.Key, e.LockIndex, e.Value)
		switch wrote := string(e.Value) == g.Value; {
		case got.OK && (!wrote || e.Session != map[string]string{"acquire": g.Session}[o.Name]), got.OK && got.Lock != 0 && got.Lock != e.LockIndex:
			found = append(found, anomaly("acknowledged but not so", text, o))
		case !got.OK && (e.Session == g.Session || (o.Name == "acquire" && e.Session == "" && got.Index < key.delayed)):
			found = append(found, anomaly("refused without cause", text, o))
		}
	}
	return found
}

// checkHolders checks the responses to session and lock requests against the log and against each
// other. It replays the log one index at a time, and after each index passes every change of that
// index to the given function for further checks. ok is false if no log has been recorded yet.
func checkHolders(ops []history.Op, also func(*lockChecker, Change)) (l Log, ok bool, found []Anomaly) {
	l, ok, found = agreedLog(ops)
	found = append(found, broken(ops)...)
	all := leases(ops)
	clock := newIndexTimes(ops, sessionIndex)
	if !ok {
		return l, false, append(found, checkLeases(ops, all, clock)...)
	}
	t := newLockChecker(ops, all, clock, l)
	for changes := range l.indexes {
		t.index(changes)
		for _, c := range changes {
			also(t, c)
		}
	}
	found = append(found, t.found...)
	found = append(found, checkLeases(ops, all, clock)...) // after the replay, which finds out when sessions ended
	return l, true, append(found, t.checkResponses(ops, l)...)
}

// sessionIndex returns the index in the response to a session or lock request, if there is one.
func sessionIndex(o history.Op) (uint64, bool) {
	switch out := o.Out.(type) {
	case CreatedSession:
		return out.Index, true
	case LockResult:
		return out.Index, !out.Gone
	case uint64:
		return out, true
	}
	return 0, false
}
