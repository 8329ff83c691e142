package workload

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"math"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/holdfast-db/holdfast/cluster-tests/history"
)

// Increments is a workload in which clients draw sequence numbers from one counter, and move another
// up and down between two bounds. Each increment has an Idempotency-Key, and is retried at other
// nodes until it gets a response. Completed increments are also repeated later.
//
// It checks that:
//
//   - All responses to one increment are equal.
//   - In the order of their revisions, each result is the previous one plus the step, and the last is
//     the final value. Each increment is therefore applied exactly once, and sequence numbers are unique.
//   - That order is consistent with real time.
//   - An increment is rejected if and only if it would leave the bounds.
type Increments struct {
	open []*Increment // by client, the increment that has no response yet
}

// Increment is the Op.In of each attempt of an "incr".
type Increment struct {
	// ID is the idempotency key.
	ID, Key         string
	Delta, Min, Max int64
	// Txn sends the increment as a transaction.
	Txn bool
}

// Incremented is the Op.Out of an "incr". Sum is 0 unless OK is set.
type Incremented struct {
	OK       bool
	Sum      int64
	Revision uint64
}

// CounterValues is the Op.Out of a "last read". It holds the value of each counter that exists.
type CounterValues map[string]int64

const (
	sequenceKey = "increments/sequence"
	boundedKey  = "increments/bounded"
	upperBound  = 2
)

// NewIncrements returns a new Increments workload.
func NewIncrements() *Increments { return &Increments{} }

// Name implements Workload.
func (*Increments) Name() string { return "increments" }

// Setup implements Workload.
func (w *Increments) Setup(_ context.Context, e *Env) error {
	w.open = make([]*Increment, max(2, e.Clients/2))
	return nil
}

// Clients implements Workload.
func (w *Increments) Clients(ctx context.Context, e *Env) {
	e.each(len(w.open), func(id int) {
		r := e.Rand(w.Name(), id)
		var recent []*Increment
		e.loopSlowly(ctx, r, func(n *Node, seq int) {
			switch {
			case w.open[id] != nil:
			case len(recent) > 0 && r.IntN(4) == 0:
				w.open[id] = recent[r.IntN(len(recent))]
			default:
				inc := &Increment{ID: fmt.Sprintf("increments %d.%d", id, seq), Key: sequenceKey, Delta: 1, Max: math.MaxInt64, Txn: r.IntN(2) == 0}
				if r.IntN(2) == 0 {
					inc.Key, inc.Delta, inc.Max = boundedKey, 2*r.Int64N(2)-1, upperBound
				}
				w.open[id], recent = inc, append(recent[max(0, len(recent)-remembered):], inc)
			}
			w.try(ctx, e, n, id)
		})
	})
}

// try sends the open increment of a client once.
func (w *Increments) try(ctx context.Context, e *Env, n *Node, client int) history.Outcome {
	inc := *w.open[client]
	path, body := fmt.Sprintf("%s?incr=%d&min=%d&max=%d", Key(inc.Key), inc.Delta, inc.Min, inc.Max), []byte(nil)
	if inc.Txn {
		path, body = "/v1/txn", txnBody(txnOp{Verb: "incr", Key: inc.Key, Delta: &inc.Delta, Min: &inc.Min, Max: &inc.Max})
	}
	p := e.History.Call(history.Op{Workload: w.Name(), Client: client, Node: n.Name, Name: "incr", In: inc})
	a, err := n.Do(ctx, http.MethodPut, path, body, "Idempotency-Key", inc.ID)
	if err != nil {
		p.Unknown(err.Error()) // even after a failed dial; see Outcome
		return history.Unknown
	}
	outcome := recordOutcome(p, a, nil, inc.parse, http.StatusConflict)
	if outcome == history.Decided {
		w.open[client] = nil
	}
	return outcome
}

// parse converts a response into an Op.Out.
func (inc Increment) parse(a Response) (any, error) {
	revision, err := a.Index()
	if err != nil || a.Status == http.StatusConflict {
		return Incremented{Revision: revision}, err
	}
	value := a.Body
	if inc.Txn {
		entries, err := a.results()
		if err != nil || len(entries) != 1 {
			return nil, fmt.Errorf("%.200q is not one result", a.Body)
		}
		value = entries[0].Value
	}
	sum, err := strconv.ParseInt(strings.TrimSpace(string(value)), 10, 64)
	return Incremented{true, sum, revision}, err
}

// Finish implements Workload. It gets a response to each open increment, and then reads the counters
// at every node.
func (w *Increments) Finish(ctx context.Context, e *Env) error {
	for client, inc := range w.open {
		if inc == nil {
			continue
		}
		n := e.Nodes[client%len(e.Nodes)]
		if err := lastRead(ctx, n, func() history.Outcome { return w.try(ctx, e, n, client) }); err != nil {
			return fmt.Errorf("%+v: %w", *inc, err)
		}
	}
	for i, n := range e.Nodes {
		if err := lastRead(ctx, n, func() history.Outcome { return w.read(ctx, e, n, len(w.open)+i) }); err != nil {
			return err
		}
	}
	return nil
}

func (w *Increments) read(ctx context.Context, e *Env, n *Node, client int) history.Outcome {
	p := e.History.Call(history.Op{Workload: w.Name(), Client: client, Node: n.Name, Name: "last read"})
	a, err := n.Do(ctx, http.MethodGet, Key("increments/")+"?recurse&consistent", nil)
	return recordOutcome(p, a, err, func(a Response) (any, error) {
		entries, err := a.Entries()
		values := CounterValues{}
		for i := 0; err == nil && i < len(entries); i++ {
			values[entries[i].Key], err = strconv.ParseInt(string(entries[i].Value), 10, 64)
		}
		return values, err
	}, http.StatusNotFound)
}

// settledIncrement is one increment with all its attempts.
type settledIncrement struct {
	Increment
	Incremented
	called time.Duration // when its first attempt was sent
	op     history.Op    // its first decided attempt
}

// place orders increments. A rejected one may share the revision of the change before it.
func (s settledIncrement) place() uint64 {
	if s.OK {
		return 2 * s.Revision
	}
	return 2*s.Revision + 1
}

// settleIncrements returns the increments that have a response, in the order in which they took
// effect. complete is false if any has none.
func settleIncrements(ops []history.Op) (all []settledIncrement, complete bool, found []Anomaly) {
	called, byID := map[string]time.Duration{}, map[string]settledIncrement{}
	for _, o := range ops {
		inc, ok := o.In.(Increment)
		if _, seen := called[inc.ID]; ok && !seen {
			called[inc.ID] = o.Call
		}
		got, decided := o.Out.(Incremented)
		if first, again := byID[inc.ID]; decided && !again {
			byID[inc.ID] = settledIncrement{inc, got, called[inc.ID], o}
		} else if decided && got != first.Incremented {
			found = append(found, anomaly("another answer", "two responses to one increment differ", first.op, o))
		}
	}
	return slices.SortedFunc(maps.Values(byID), func(a, b settledIncrement) int {
		return cmp.Or(cmp.Compare(a.place(), b.place()), cmp.Compare(a.op.Return, b.op.Return))
	}), len(byID) == len(called), found
}

// Check implements Workload. It checks the sums only if each increment has a response, as it has
// after Finish.
func (*Increments) Check(ops []history.Op) []Anomaly {
	all, complete, found := settleIncrements(ops)
	report := func(kind, text string, ops ...history.Op) { found = append(found, anomaly(kind, text, ops...)) }
	values := CounterValues{}
	var latest settledIncrement // the one so far that was called last
	for _, s := range all {
		if s.op.Return < latest.called {
			report("against real time", "an increment took effect after one that was sent later", s.op, latest.op)
		} else if s.called > latest.called {
			latest = s
		}
		switch sum := values[s.Key] + s.Delta; {
		case s.OK && (s.Sum < s.Min || s.Sum > s.Max):
			report("out of bounds", "the result is outside the bounds", s.op)
		case !complete:
		case s.OK && s.Sum != sum:
			report("not exactly once", fmt.Sprintf("the previous result was %d", values[s.Key]), s.op)
		case !s.OK && s.Min <= sum && sum <= s.Max:
			report("rejected within bounds", fmt.Sprintf("the value was %d", values[s.Key]), s.op)
		}
		if s.OK {
			values[s.Key] = s.Sum
		}
	}
	for _, o := range ops {
		if got, ok := o.Out.(CounterValues); ok && complete && !maps.Equal(got, values) {
			report("wrong final value", fmt.Sprintf("the last results were %v", values), o)
		}
	}
	return append(found, broken(ops)...)
}
