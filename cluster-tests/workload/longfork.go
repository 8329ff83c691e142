package workload

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"sync"

	"github.com/holdfast-db/holdfast/cluster-tests/history"
)

// LongFork is a workload in which clients concurrently write different keys through different
// nodes, each key once and unconditionally, while other clients read them at different nodes. It
// checks that the state of every node is a prefix of a single order of all writes. Of any two
// reads, one must therefore see everything that the other sees. A "long fork" is the opposite: one
// read sees only the first of two writes, and another sees only the second.
type LongFork struct {
	mu      sync.Mutex
	written int // number of keys allocated
}

const (
	// forkKeys is the number of keys in a group. A group is read in one request.
	forkKeys = 4
	// forkGroups is the number of recent groups from which readers choose.
	forkGroups = 3
)

// NewLongFork returns a new LongFork workload.
func NewLongFork() *LongFork { return &LongFork{} }

// Name implements Workload.
func (*LongFork) Name() string { return "longfork" }

// Setup implements Workload.
func (*LongFork) Setup(context.Context, *Env) error { return nil }

// ForkKey is the Op.In of a write.
type ForkKey struct {
	Group int `json:"group"`
	Key   int `json:"key"`
}

func (k ForkKey) String() string { return forkGroup(k.Group) + fmt.Sprint(k.Key) }

// forkGroup returns the prefix of a group's keys.
func forkGroup(group int) string { return fmt.Sprintf("longfork/%06d/", group) }

// forkRead is the Op.In of a read of a group or of one key. Way is one of forkWays.
type forkRead struct {
	Group int    `json:"group"`
	Way   string `json:"way"`
	Mode  string `json:"mode,omitempty"`
	// Key is the key to read if Way is byKey.
	Key int `json:"key,omitempty"`
}

// byKey is a GET of a single key.
const byKey = "key"

var forkWays = []string{byGets, byTree, byListing, byKey}

// ForkView is the Op.Out of a read. It has the revision that was read, and the keys that existed
// with their creation revisions.
type ForkView struct {
	Revision uint64         `json:"revision"`
	Keys     map[int]uint64 `json:"keys,omitempty"`
}

// Clients implements Workload. Half of the clients write, and the others read.
func (w *LongFork) Clients(ctx context.Context, e *Env) {
	e.each(max(e.Clients, 2), func(id int) {
		r := e.Rand(w.Name(), id)
		e.loop(ctx, r, e.Nodes, func(n *Node, _ int) bool {
			if id%2 == 0 {
				return w.write(ctx, e, n, id) == history.Decided
			}
			group := w.group() - r.IntN(forkGroups)
			way := forkWays[r.IntN(len(forkWays))]
			return w.read(ctx, e, n, id, forkRead{max(group, 0), way, readModes[r.IntN(len(readModes))], r.IntN(forkKeys)}) == history.Decided
		})
	})
}

// group returns the group from which keys are currently allocated.
func (w *LongFork) group() int {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.written / forkKeys
}

// next allocates a new key.
func (w *LongFork) next() ForkKey {
	w.mu.Lock()
	defer w.mu.Unlock()
	k := ForkKey{w.written / forkKeys, w.written % forkKeys}
	w.written++
	return k
}

func (w *LongFork) write(ctx context.Context, e *Env, n *Node, client int) history.Outcome {
	k := w.next()
	p := e.History.Call(history.Op{Workload: w.Name(), Client: client, Node: n.Name, Name: "write", In: k})
	a, err := n.Do(ctx, http.MethodPut, Key(k.String()), []byte("1"))
	return recordOutcome(p, a, err, func(a Response) (any, error) {
		if !a.True() {
			return nil, fmt.Errorf("a plain put answered %.100q", a.Body)
		}
		return a.Index()
	})
}

func (w *LongFork) read(ctx context.Context, e *Env, n *Node, client int, how forkRead) history.Outcome {
	if how.Way != byKey {
		how.Key = 0
	}
	p := e.History.Call(history.Op{Workload: w.Name(), Client: client, Node: n.Name, Name: "read", In: how})
	prefix := forkGroup(how.Group)
	var a Response
	var err error
	entries := Response.Entries
	switch how.Way {
	case byGets:
		var ops []txnOp
		for key := range forkKeys {
			ops = append(ops, txnOp{Verb: "get-or-empty", Key: ForkKey{how.Group, key}.String()})
		}
		a, err = n.txn(ctx, how.Mode, ops)
		entries = Response.results
	case byTree:
		a, err = n.txn(ctx, how.Mode, []txnOp{{Verb: "get-tree", Key: prefix}})
		entries = Response.results
	case byListing:
		a, err = n.Do(ctx, http.MethodGet, Key(prefix)+"?recurse&"+how.Mode, nil)
	case byKey:
		a, err = n.Do(ctx, http.MethodGet, Key(ForkKey{how.Group, how.Key}.String())+"?"+how.Mode, nil)
	}
	return recordOutcome(p, a, err, func(a Response) (any, error) {
		found, err := entries(a)
		if err != nil {
			return nil, err
		}
		out := ForkView{Keys: map[int]uint64{}}
		for _, entry := range found {
			var key int
			if _, err := fmt.Sscanf(strings.TrimPrefix(entry.Key, prefix), "%d", &key); err != nil {
				return nil, fmt.Errorf("key %q is not of group %d", entry.Key, how.Group)
			}
			if entry.CreateIndex > 0 {
				out.Keys[key] = entry.CreateIndex
			}
		}
		out.Revision, err = a.Applied()
		return out, err
	}, http.StatusNotFound)
}

// Finish implements Workload. It reads the most recent groups at every node.
func (w *LongFork) Finish(ctx context.Context, e *Env) error {
	for i, n := range e.Nodes {
		for back := range forkGroups {
			err := lastRead(ctx, n, func() history.Outcome {
				return w.read(ctx, e, n, e.Clients+i, forkRead{Group: max(w.group()-back, 0), Way: byGets, Mode: consistent})
			})
			if err != nil {
				return err
			}
		}
	}
	return nil
}

// Check implements Workload.
func (*LongFork) Check(ops []history.Op) []Anomaly {
	found := broken(ops)
	groups := map[int]*forkChecker{}
	of := func(group int) *forkChecker {
		if groups[group] == nil {
			groups[group] = &forkChecker{writes: map[int]history.Op{}, revisions: map[int]uint64{}, saw: map[int]history.Op{}}
		}
		return groups[group]
	}
	var all []revisionOp
	for _, o := range ops {
		switch in := o.In.(type) {
		case ForkKey:
			of(in.Group).writes[in.Key] = o
			if revision, ok := o.Out.(uint64); ok {
				of(in.Group).revisions[in.Key] = revision
				of(in.Group).saw[in.Key] = o
				all = append(all, revisionOp{o, revision, true})
			}
		case forkRead:
			if out, ok := o.Out.(ForkView); ok {
				of(in.Group).reads = append(of(in.Group).reads, o)
				all = append(all, revisionOp{o, out.Revision, in.Mode == consistent})
			}
		}
	}
	for _, group := range slices.Sorted(maps.Keys(groups)) {
		j := groups[group]
		j.check()
		found = append(found, j.found...)
	}
	return append(found, readsOfThePast(all)...)
}

// forkChecker checks the writes and reads of one group.
type forkChecker struct {
	found  []Anomaly
	writes map[int]history.Op
	reads  []history.Op
	// revisions holds the revision of each key, and saw holds the request that reported that
	// revision.
	revisions map[int]uint64
	saw       map[int]history.Op
}

func (j *forkChecker) anomaly(kind, text string, ops ...history.Op) {
	j.found = append(j.found, anomaly(kind, text, ops...))
}

func (j *forkChecker) check() {
	for _, o := range j.reads {
		out := o.Out.(ForkView)
		for _, key := range slices.Sorted(maps.Keys(out.Keys)) {
			at := out.Keys[key]
			write, ok := j.writes[key]
			switch {
			case !ok:
				j.anomaly("out of nothing", fmt.Sprintf("nobody wrote key %d", key), o)
			case write.Outcome == history.Refused:
				j.anomaly("refused but there", fmt.Sprintf("key %d", key), write, o)
			case o.Before(write):
				j.anomaly("read of the future", fmt.Sprintf("key %d", key), write, o)
			}
			if before, ok := j.revisions[key]; !ok {
				j.revisions[key], j.saw[key] = at, o
			} else if before != at {
				j.anomaly("two revisions of one write", fmt.Sprintf("key %d at %d and at %d", key, before, at), j.saw[key], o)
			}
		}
	}
	// Check by revision: each read must see exactly the keys that existed at its revision.
	var whole []history.Op
	for _, o := range j.reads {
		in, out := o.In.(forkRead), o.Out.(ForkView)
		keys := []int{in.Key}
		if in.Way != byKey {
			whole, keys = append(whole, o), slices.Sorted(maps.Keys(j.revisions))
		}
		for _, key := range keys {
			at, known := j.revisions[key]
			if _, seen := out.Keys[key]; known && seen != (at <= out.Revision) {
				j.anomaly("state of another revision", fmt.Sprintf("key %d is of %d; seen in a state of %d: %v", key, at, out.Revision, seen), j.saw[key], o)
			}
		}
	}
	// Check without revisions: when the reads are sorted by the number of keys they saw, each must
	// include all keys of the previous one.
	slices.SortStableFunc(whole, func(a, b history.Op) int {
		return cmp.Compare(len(a.Out.(ForkView).Keys), len(b.Out.(ForkView).Keys))
	})
	for i := 1; i < len(whole); i++ {
		less, more := whole[i-1].Out.(ForkView).Keys, whole[i].Out.(ForkView).Keys
		for _, key := range slices.Sorted(maps.Keys(less)) {
			if _, ok := more[key]; !ok {
				j.anomaly("long fork", fmt.Sprintf("one saw key %d and not all that the other saw, which did not see it", key), whole[i-1], whole[i])
				break
			}
		}
	}
	// Check by real time: a consistent read must see every key that any client had seen before the
	// read began.
	seen := map[int]history.Op{} // the earliest request that knew of each key
	know := func(key int, o history.Op) {
		if before, ok := seen[key]; !ok || o.Return < before.Return {
			seen[key] = o
		}
	}
	for key, write := range j.writes {
		if write.Outcome == history.Decided {
			know(key, write)
		}
	}
	for _, o := range j.reads {
		for key := range o.Out.(ForkView).Keys {
			know(key, o)
		}
	}
	for _, o := range j.reads {
		in, out := o.In.(forkRead), o.Out.(ForkView)
		if in.Mode != consistent {
			continue
		}
		for _, key := range slices.Sorted(maps.Keys(seen)) {
			if _, ok := out.Keys[key]; !ok && (in.Way != byKey || in.Key == key) && seen[key].Before(o) {
				j.anomaly("stale", fmt.Sprintf("a consistent read misses key %d", key), seen[key], o)
			}
		}
	}
}
