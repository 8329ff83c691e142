package workload

import (
	"cmp"
	"context"
	"encoding/base64"
	"fmt"
	"maps"
	"math/rand/v2"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/holdfast-db/holdfast/cluster-tests/history"
	"github.com/holdfast-db/holdfast/internal/util/retry"
)

// Counter is a workload that tests exactly-once writes. Clients update some keys with
// compare-and-set and overwrite others, using plain writes and transactions that all carry an
// Idempotency-Key. A write without a response is retried at other nodes until it gets one.
// Completed writes are also repeated later, and must get the same response.
//
// It checks that each write is applied exactly once, at the revision that all its responses name,
// or never if they say false. It also checks that no compare-and-set overwrites an update that it
// had not seen.
//
// The reference is the cluster's list of changes, which shows each write as often as it was
// applied. Clients read that list while they write, because the cluster may retain little history.
type Counter struct {
	mu     sync.Mutex
	listed uint64               // guarded by mu; the first revision whose changes no client has listed
	open   map[int]CounterWrite // guarded by mu; the undecided write of each client
}

// CounterWrite is the Op.In of each attempt of a "write".
type CounterWrite struct {
	// ID is the idempotency key.
	ID, Key, Value string
	// CAS makes the write conditional on the key having revision Index.
	CAS   bool
	Index uint64
	// Txn sends the write as a transaction.
	Txn bool
}

// CounterChanges is the Op.Out of "changes". It lists all puts to the workload's keys in a range of
// revisions, in order.
type CounterChanges struct {
	From, To uint64
	Puts     []CounterChange
}

// CounterChange is one change of a key.
type CounterChange struct {
	Key, Value string
	Revision   uint64
}

// NewCounter returns a new Counter workload.
func NewCounter() *Counter { return &Counter{open: map[int]CounterWrite{}} }

// Name implements Workload.
func (*Counter) Name() string { return "counter" }

// Setup implements Workload. It notes the current revision as the start of the list of changes.
func (c *Counter) Setup(ctx context.Context, e *Env) error {
	a, err := e.Voters()[0].Do(ctx, http.MethodGet, Key("counter/none")+"?consistent", nil)
	if err == nil {
		c.listed, err = a.Applied()
	}
	return err
}

const (
	counted     = 2 // number of keys updated by compare-and-set
	overwritten = 2 // number of keys overwritten unconditionally
	// remembered is the number of recent decided writes that a client keeps for repeating.
	remembered = 40
	// listEvery is the average number of requests between two listings of changes by one client.
	listEvery = 20
)

// Clients implements Workload.
func (c *Counter) Clients(ctx context.Context, e *Env) {
	e.each(max(2, e.Clients/2), func(id int) {
		r := e.Rand(c.Name(), id)
		var done []CounterWrite
		e.loop(ctx, r, e.Nodes, func(n *Node, seq int) bool {
			if r.IntN(listEvery) == 0 {
				c.follow(ctx, e, id, n)
			}
			w, ok := c.undecided(id)
			switch {
			case ok:
			case len(done) > 0 && r.IntN(4) == 0:
				w, ok = done[r.IntN(len(done))], true
			default:
				w, ok = c.next(ctx, n, r, fmt.Sprintf("%d.%d", id, seq))
			}
			if !ok || !c.try(ctx, e, id, n, w) {
				return false
			}
			done = append(done, w)
			done = done[max(0, len(done)-remembered):]
			return true
		})
	})
}

// next generates a new write. It returns false if it could not read the revision for a
// compare-and-set.
func (*Counter) next(ctx context.Context, n *Node, r *rand.Rand, id string) (CounterWrite, bool) {
	w := CounterWrite{ID: "counter " + id, Value: id, Txn: r.IntN(3) == 0}
	if r.IntN(3) == 0 {
		w.Key = fmt.Sprint("counter/overwritten/", r.IntN(overwritten))
		return w, true
	}
	w.Key, w.CAS = fmt.Sprint("counter/counted/", r.IntN(counted)), true
	a, err := n.Do(ctx, http.MethodGet, Key(w.Key), nil)
	if err != nil {
		return w, false
	}
	entries, err := a.Entries()
	if err != nil {
		return w, false
	}
	for _, e := range entries {
		w.Index = e.ModifyIndex
	}
	return w, true
}

func (c *Counter) undecided(client int) (CounterWrite, bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	w, ok := c.open[client]
	return w, ok
}

// request returns the HTTP request for the write, which is the same for every attempt.
func (w CounterWrite) request() (path string, body []byte) {
	if !w.Txn {
		path = Key(w.Key)
		if w.CAS {
			path += fmt.Sprintf("?cas=%d", w.Index)
		}
		return path, []byte(w.Value)
	}
	verb := "set"
	if w.CAS {
		verb = "cas"
	}
	return "/v1/txn", fmt.Appendf(nil, `[{"KV":{"Verb":%q,"Key":%q,"Value":%q,"Index":%d}}]`,
		verb, w.Key, base64.StdEncoding.EncodeToString([]byte(w.Value)), w.Index)
}

// try sends a write once, and reports whether it was decided.
func (c *Counter) try(ctx context.Context, e *Env, client int, n *Node, w CounterWrite) bool {
	p := e.History.Call(history.Op{Workload: c.Name(), Client: client, Node: n.Name, Name: "write", In: w})
	path, body := w.request()
	a, err := n.Do(ctx, http.MethodPut, path, body, "Idempotency-Key", w.ID)
	got, err := w.decided(a, err)
	c.mu.Lock()
	defer c.mu.Unlock()
	switch {
	case err != nil:
		// The outcome is unknown even after a dial error, because net/http retries a request with
		// an Idempotency-Key by itself, and an earlier attempt may have been delivered.
		p.Unknown(err.Error())
		c.open[client] = w
		return false
	case a.Status == http.StatusTooManyRequests:
		p.Refused("too many are remembered")
		return false
	}
	p.Decided(got)
	delete(c.open, client)
	return true
}

// decided converts a response into an Op.Out. It returns an error if the outcome is unknown.
func (w CounterWrite) decided(a Response, err error) (any, error) {
	switch {
	case err != nil:
		return nil, err
	case a.Status >= 500:
		return nil, fmt.Errorf("%d %.200s", a.Status, a.Body)
	case a.Status == http.StatusTooManyRequests:
		return nil, nil
	case a.Status != http.StatusOK && (!w.Txn || a.Status != http.StatusConflict):
		return Broken{fmt.Sprintf("%d %.200s", a.Status, a.Body)}, nil
	}
	got := Written{OK: a.Status == http.StatusOK && (w.Txn || a.True())}
	if got.Revision, err = a.Index(); err != nil {
		return Broken{err.Error()}, nil
	}
	if !w.CAS && !got.OK {
		return Broken{fmt.Sprintf("a plain put answered %d %.100s", a.Status, a.Body)}, nil
	}
	return got, nil
}

// Finish implements Workload. It retries all undecided writes until they are decided, and then
// lists the changes at every node.
func (c *Counter) Finish(ctx context.Context, e *Env) error {
	for _, client := range slices.Sorted(maps.Keys(c.open)) {
		for i := 0; ; i++ {
			w, ok := c.undecided(client)
			if !ok || c.try(ctx, e, client, e.Nodes[i%len(e.Nodes)], w) {
				break
			}
			if i == 50 || ctx.Err() != nil {
				return fmt.Errorf("%+v is not decided", w)
			}
			retry.Sleep(ctx, 100*time.Millisecond)
		}
	}
	// The workload has stopped writing, so all nodes can list up to the same revision.
	a, err := e.Voters()[0].Do(ctx, http.MethodGet, Key("counter/none")+"?consistent", nil)
	if err != nil {
		return err
	}
	until, err := a.Applied()
	if err != nil {
		return err
	}
	for i, n := range e.Nodes {
		var failure error
		if err := lastRead(ctx, n, func() history.Outcome { // the node may still be repairing a corrupt page
			if _, failure = c.list(ctx, e, e.Clients+i, n, 1, until); failure != nil {
				return history.Unknown
			}
			return history.Decided
		}); err != nil {
			return fmt.Errorf("%w: %w", err, failure)
		}
	}
	return nil
}

// follow lists the changes that no client has listed yet, up to the node's current revision.
func (c *Counter) follow(ctx context.Context, e *Env, client int, n *Node) {
	c.mu.Lock()
	from := c.listed
	c.mu.Unlock()
	next, err := c.list(ctx, e, client, n, from, 0)
	if err == nil {
		c.mu.Lock()
		c.listed = max(c.listed, next)
		c.mu.Unlock()
	}
}

// list records the changes that a node has between two revisions. If the start revision has been
// compacted, it starts at the oldest revision available. An end revision of 0 means the node's
// current revision. It returns the revision at which the next listing should start.
func (c *Counter) list(ctx context.Context, e *Env, client int, n *Node, from, to uint64) (next uint64, err error) {
	p := e.History.Call(history.Op{Workload: c.Name(), Client: client, Node: n.Name, Name: "changes", In: from})
	got := CounterChanges{From: from}
	more := stale
	if to > 0 {
		more += fmt.Sprintf("&to=%d&min_index=%d", to, to)
	}
	for next = from; to == 0 || next <= to; {
		page, err := n.changes(ctx, "counter/", next, more)
		if err != nil {
			p.Refused(err.Error())
			return 0, err
		}
		if page.Oldest > 0 {
			got.From, got.Puts, next = page.Oldest, nil, page.Oldest
			continue
		}
		for _, ch := range page.Changes {
			if ch.Op == "put" {
				got.Puts = append(got.Puts, CounterChange{ch.KV.Key, string(ch.KV.Value), ch.KV.ModifyIndex})
			}
		}
		before := next
		if next = page.Next; next < before || (to > 0 && next == before) {
			err = fmt.Errorf("changes from %d go on at %d", before, next)
			p.Decided(Broken{err.Error()})
			return 0, err
		}
		if next == before {
			break
		}
	}
	got.To = max(next, 1) - 1
	p.Decided(got)
	return next, nil
}

// Check implements Workload.
func (*Counter) Check(ops []history.Op) []Anomaly {
	found := broken(ops)
	report := func(kind, text string, ops ...history.Op) { found = append(found, anomaly(kind, text, ops...)) }
	// write is one logical write, with the first response that it got.
	type write struct {
		CounterWrite
		Written
		op      history.Op // the first decided attempt, or else the first attempt
		decided bool
	}
	writes := map[string]*write{} // by value
	for _, o := range ops {
		in, ok := o.In.(CounterWrite)
		if !ok {
			continue
		}
		w := writes[in.Value]
		if w == nil {
			w = &write{CounterWrite: in, op: o}
			writes[in.Value] = w
		}
		switch got, ok := o.Out.(Written); {
		case ok && !w.decided:
			w.Written, w.op, w.decided = got, o, true
		case ok && got != w.Written:
			report("another answer", "two answers to one write", w.op, o)
		}
	}
	inOrder := slices.SortedFunc(maps.Values(writes), func(a, b *write) int { return cmp.Compare(a.op.ID, b.op.ID) })
	happened := map[string]CounterChange{} // by value
	for _, o := range ops {
		changes, ok := o.Out.(CounterChanges)
		if !ok {
			continue
		}
		o.Out = fmt.Sprintf("%d changes from %d to %d", len(changes.Puts), changes.From, changes.To)
		here := map[string]bool{}   // by value
		last := map[string]uint64{} // by key
		for _, ch := range changes.Puts {
			w := writes[ch.Value]
			before, known := last[ch.Key]
			first, again := happened[ch.Value]
			switch {
			case w == nil || w.Key != ch.Key:
				report("out of nothing", fmt.Sprintf("nobody wrote %+v", ch), o)
			case again && first != ch:
				report("happened twice", fmt.Sprintf("at %d and at %d", first.Revision, ch.Revision), w.op, o)
			case w.decided && !w.OK:
				report("refused but there", fmt.Sprintf("it happened at %d", ch.Revision), w.op, o)
			case w.decided && w.Revision != ch.Revision:
				report("another answer", fmt.Sprintf("it happened at %d", ch.Revision), w.op, o)
			case w.CAS && ((known && w.Index != before) || (!known && w.Index >= changes.From)):
				// A compare-and-set must have required the revision of the key's previous change.
				// If the list shows no previous change, the required revision must be older than
				// the start of the list.
				report("lost update", fmt.Sprintf("it demanded revision %d, there was %d", w.Index, before), w.op, o)
			}
			happened[ch.Value], last[ch.Key], here[ch.Value] = ch, ch.Revision, true
		}
		for _, w := range inOrder {
			if w.decided && w.OK && changes.From <= w.Revision && w.Revision <= changes.To && !here[w.Value] {
				report("lost", "it was acknowledged and did not happen", w.op, o)
			}
		}
	}
	return found
}
