package workload

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-db/holdfast/cluster-tests/history"
	"github.com/holdfast-db/holdfast/internal/util/retry"
)

// Watches is a workload that watches keys and prefixes with blocking queries, at every node and in
// every read mode, while a few clients write slowly. Each query passes the index of the previous
// response, which may have come from another node.
//
// It checks that:
//
//   - A response is the state at its X-Holdfast-Applied, and its index is exactly that of the last
//     change to the keys that were read.
//   - The revisions in a node's responses never decrease.
//   - A consistent response, and a default one at a voter, includes every write acknowledged before the request.
//   - A query is woken: it does not return long after the node had the change that it was waiting
//     for. A learner or an edge that is behind may first wait 1.5 s for more changes.
//   - At the end, every watcher soon sees the final value.
type Watches struct{}

// NewWatches returns a new Watches workload.
func NewWatches() *Watches { return &Watches{} }

// Name implements Workload.
func (*Watches) Name() string { return "watches" }

const (
	watchDirs, watchKeys = 2, 3 // prefixes, and keys per prefix
	// watchersPerNode is the number of watchers that start at each node.
	watchersPerNode = 2
	// wakeLimit is how long a node may take to wake a blocking query while it is serving other
	// requests. It allows for a heavily loaded machine.
	wakeLimit = 3 * time.Second
	// holdAbove is the staleness above which a learner or an edge may hold changes back.
	holdAbove = 3 * time.Second
	// maxHold is how long it may do so.
	maxHold = 1500 * time.Millisecond
)

// Wait is the Op.In of a blocking query that waits for an index above Index. Mode is the effective
// read mode, so a default read at a learner is recorded as stale.
type Wait struct {
	Target string // a key, or a prefix if it ends with a slash
	Mode   string
	Index  uint64
	For    time.Duration
}

// WaitResult is the Op.Out of a blocking query.
type WaitResult struct {
	Index, Applied uint64
	Entries        []Entry
	// Behind is set if a learner or an edge was so stale that it may hold changes back.
	Behind bool `json:",omitempty"`
}

func watchKey(dir, key int) string { return fmt.Sprintf("watches/%d/%d", dir, key) }

// Setup implements Workload.
func (*Watches) Setup(context.Context, *Env) error { return nil }

// Clients implements Workload.
func (w *Watches) Clients(ctx context.Context, e *Env) {
	writers := max(1, e.Clients/2)
	e.each(writers+watchersPerNode*len(e.Nodes), func(id int) {
		if id < writers {
			w.write(ctx, e, id)
		} else {
			w.watch(ctx, e, id, e.Nodes[(id-writers)%len(e.Nodes)])
		}
	})
}

func (w *Watches) write(ctx context.Context, e *Env, id int) {
	r := e.Rand(w.Name(), id)
	for i := 0; ; i++ {
		n, release, ok := e.Pick(ctx, r, e.Nodes)
		if !ok {
			return
		}
		edit := Edit{Target: watchKey(r.IntN(watchDirs), r.IntN(watchKeys)), Value: fmt.Sprintf("%d.%d", id, i)}
		switch r.IntN(12) {
		case 0:
			edit = Edit{Target: fmt.Sprintf("watches/%d/", r.IntN(watchDirs)), Delete: true}
		case 1, 2:
			edit.Value, edit.Delete = "", true
		}
		e.edit(ctx, n, w.Name(), id, edit)
		release()
		// Write rarely, so that the queries really block and a missed wake-up is not hidden by the
		// next change.
		retry.Sleep(ctx, time.Duration(r.Int64N(int64(40*max(e.Think, 10*time.Millisecond)))))
	}
}

// watch runs a client that watches one random key or prefix after another.
func (w *Watches) watch(ctx context.Context, e *Env, id int, n *Node) {
	r := e.Rand(w.Name(), id)
	for ctx.Err() == nil {
		target := watchKey(r.IntN(watchDirs), r.IntN(watchKeys+1)) // the last one is never written
		if r.IntN(2) == 0 {
			target = fmt.Sprintf("watches/%d/", r.IntN(watchDirs))
		}
		mode := readModes[r.IntN(len(readModes))]
		if r.IntN(3) == 0 {
			mode = stale
		}
		var known uint64
		for range 1 + r.IntN(20) {
			in := Wait{Target: target, Mode: mode, Index: known, For: time.Duration(1+r.IntN(15)) * time.Second}
			seen, ok := w.wait(ctx, e, n, id, in)
			if ctx.Err() != nil {
				return
			}
			known = seen.Index
			if !ok || r.IntN(6) == 0 {
				n = e.Nodes[r.IntN(len(e.Nodes))]
				known = in.Index
			}
			if !ok {
				retry.Sleep(ctx, time.Duration(20+r.IntN(100))*time.Millisecond)
			}
		}
	}
}

// wait sends and records one blocking query.
func (w *Watches) wait(ctx context.Context, e *Env, n *Node, client int, in Wait) (seen WaitResult, ok bool) {
	path := Key(in.Target) + fmt.Sprintf("?index=%d&wait=%v", in.Index, in.For)
	if strings.HasSuffix(in.Target, "/") {
		path += "&recurse"
	}
	if in.Mode != byDefault {
		path += "&" + in.Mode
	} else if !n.Voter {
		in.Mode = stale
	}
	p := e.History.Call(history.Op{Workload: w.Name(), Client: client, Node: n.Name, Name: "wait", In: in})
	ctx, cancel := context.WithTimeout(ctx, in.For+in.For/16+RequestTimeout)
	defer cancel()
	a, err := n.DoContext(ctx, http.MethodGet, path, nil)
	ok = recordOutcome(p, a, err, func(a Response) (_ any, err error) {
		if seen.Index, err = a.Index(); err != nil {
			return nil, err
		}
		if seen.Applied, err = a.Applied(); err != nil {
			return nil, err
		}
		staleness, known, err := a.Staleness()
		if err != nil {
			return nil, err
		}
		seen.Behind = !n.Voter && (!known || staleness > holdAbove)
		seen.Entries, err = a.Entries()
		return seen, err
	}, http.StatusNotFound) == history.Decided
	return seen, ok
}

// Finish implements Workload. It starts a watch on every key and prefix at every node, writes a
// final value to every key, and records whether each watch sees it.
func (w *Watches) Finish(ctx context.Context, e *Env) error {
	var targets []string
	for d := range watchDirs {
		targets = append(targets, fmt.Sprintf("watches/%d/", d))
		for k := range watchKeys {
			targets = append(targets, watchKey(d, k))
		}
	}
	ctx, cancel := context.WithTimeout(ctx, 4*expirySlack)
	defer cancel()
	began := make(chan struct{}, len(e.Nodes)*len(targets))
	var err error
	written := make(chan struct{})
	go func() {
		defer close(written)
		for range cap(began) {
			<-began
		}
		for d := range watchDirs {
			for k := range watchKeys {
				err = cmp.Or(err, e.editUntilDone(ctx, w.Name(), Edit{Target: watchKey(d, k), Value: last}))
			}
		}
	}()
	e.each(len(e.Nodes)*len(targets), func(i int) {
		n, target := e.Nodes[i%len(e.Nodes)], targets[i/len(e.Nodes)]
		mode := readModes[i%len(readModes)]
		p := e.History.Call(history.Op{Workload: w.Name(), Client: finalClient + 1 + i, Node: n.Name, Name: "last", In: target})
		seen, _ := w.wait(ctx, e, n, finalClient+1+i, Wait{Target: target, Mode: mode})
		began <- struct{}{}
		sawAll := func() bool {
			want := 1
			if strings.HasSuffix(target, "/") {
				want = watchKeys
			}
			return len(seen.Entries) == want && !slices.ContainsFunc(seen.Entries, func(e Entry) bool { return string(e.Value) != last })
		}
		for !sawAll() && ctx.Err() == nil {
			next, ok := w.wait(ctx, e, n, finalClient+1+i, Wait{Target: target, Mode: mode, Index: seen.Index, For: 5 * time.Minute})
			if ok {
				seen = next
			} else {
				retry.Sleep(ctx, 100*time.Millisecond)
			}
		}
		p.Decided(sawAll())
	})
	<-written
	if err != nil {
		return err
	}
	return e.readAllLogs(context.WithoutCancel(ctx), w.Name())
}

// Check implements Workload.
func (w *Watches) Check(ops []history.Op) []Anomaly {
	past, found := checkWriters(ops)
	if past == nil {
		return found
	}
	responses := map[string]*watchedNode{}
	var acknowledged watermark
	for _, o := range ops {
		if index, ok := o.Out.(uint64); ok {
			acknowledged.add(o.Return, index)
		}
		if _, ok := o.Out.(WaitResult); ok {
			if responses[o.Incarnation()] == nil {
				responses[o.Incarnation()] = &watchedNode{}
			}
			responses[o.Incarnation()].add(o)
		}
	}
	acknowledged.prepare()
	for _, s := range responses {
		s.prepare()
	}
	// Only a put is sure to create the index in its response. A delete of a missing key returns the
	// current index.
	clock := newIndexTimes(ops, func(o history.Op) (uint64, bool) {
		i, ok := o.Out.(uint64)
		edits, _ := o.In.([]Edit)
		return i, ok && slices.ContainsFunc(edits, func(e Edit) bool { return !e.Delete })
	})
	for _, o := range ops {
		if o.Name == "last" && o.Out == false {
			found = append(found, anomaly("never woken", "all was written a last time, and who waited for it did not see that", o))
		}
		seen, ok := o.Out.(WaitResult)
		if !ok {
			continue
		}
		in := o.In.(Wait)
		if before, than := responses[o.Incarnation()].applied.before(o.Call); before > seen.Applied {
			found = append(found, anomaly("node goes back", fmt.Sprintf("the node had answered with revision %d by %v", before, than), o))
		}
		var must uint64
		switch in.Mode {
		case consistent, byDefault:
			must, _ = acknowledged.before(o.Call)
		}
		if seen.Applied < must {
			found = append(found, anomaly("read of the past", fmt.Sprintf("index %d was acknowledged before", must), o))
		}
		if seen.Applied < past.From || seen.Applied > past.To {
			continue
		}
		if what := past.wrong(in.Target, seen); what != "" {
			found = append(found, anomaly("not the state it says", what, o))
		}
		// Look for a late wake-up. Only stale queries are checked, because the others may be
		// waiting for a leader.
		if wake := past.next(in.Target, in.Index); in.Mode == stale && in.Index > 0 && wake > 0 && wake <= seen.Applied {
			at := responses[o.Incarnation()].due(o, wake)
			if at == math.MaxInt64 {
				continue
			}
			proof := responses[o.Incarnation()].firstResponseAfter(at + wakeLimit)
			if looked := clock.notBefore(seen.Applied + 1); proof < math.MaxInt64 && looked > proof+time.Second {
				found = append(found, anomaly("missed wake-up", fmt.Sprintf("index %d was due at %v, and the node looked after %v", wake, at, looked), o))
			}
		}
	}
	return found
}

// watchedNode records one node's responses to blocking queries.
type watchedNode struct {
	nodeResponses
	// caughtUp has the revisions at which the node was not behind. It does not hold them back.
	caughtUp watermark
}

func (n *watchedNode) add(o history.Op) {
	seen := o.Out.(WaitResult)
	n.nodeResponses.add(o, seen.Applied)
	if !seen.Behind {
		n.caughtUp.add(o.Return, seen.Applied)
	}
}

func (n *watchedNode) prepare() {
	n.nodeResponses.prepare()
	n.caughtUp.prepare()
}

// due returns the time from which the node had the change at index wake, and no reason to hold it back from the
// query o. It returns math.MaxInt64 if the responses show no such time.
func (n *watchedNode) due(o history.Op, wake uint64) time.Duration {
	had := max(n.applied.first(wake), o.Call)
	released := n.caughtUp.first(wake)
	// The hold counts from a response, because a frozen node starts no timer.
	if running := n.firstResponseAfter(had); running < math.MaxInt64 {
		released = min(released, running+maxHold)
	}
	return max(had, released)
}

// wrong compares the response to a blocking query with the log. It describes a mismatch, or returns
// "".
func (p *keyHistory) wrong(target string, seen WaitResult) string {
	index, what := p.differs(target, seen.Applied, seen.Entries)
	// For a target that never existed, or a deleted key, the index may be that of the whole key
	// space.
	none := index == 0 || (len(seen.Entries) == 0 && !strings.HasSuffix(target, "/"))
	switch {
	case what != "":
		return what
	case seen.Index < index, seen.Index > seen.Applied, seen.Index > index && p.whole() && !none:
		return fmt.Sprintf("its last change was at %d", index)
	}
	return ""
}
