package workload

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"

	"github.com/holdfast-db/holdfast/cluster-tests/history"
)

// Causal is a workload whose clients move from node to node and pass the revision of their last
// response as min_index. It checks that such a client, at any node and in any mode, reads its own
// writes, never sees an older state than before, and writes at a revision above everything it has
// read. Without min_index a client may see an older state, but not at a node that has already
// served a newer one.
type Causal struct{}

// NewCausal returns a new Causal workload.
func NewCausal() *Causal { return &Causal{} }

// Name implements Workload.
func (*Causal) Name() string { return "causal" }

// Setup implements Workload.
func (*Causal) Setup(context.Context, *Env) error { return nil }

// causalKeys is the number of keys that the clients share.
const causalKeys = 4

func causalKey(i int) string { return fmt.Sprint("causal/", i) }

// Clients implements Workload. Of five requests, one is a write, three are reads with min_index,
// and one is a read without it.
func (c *Causal) Clients(ctx context.Context, e *Env) {
	e.each(max(2, e.Clients/2), func(id int) {
		r := e.Rand(c.Name(), id)
		var token uint64
		e.loop(ctx, r, e.Nodes, func(n *Node, seq int) bool {
			key := causalKey(r.IntN(causalKeys))
			dice := r.IntN(5)
			if dice == 0 {
				outcome, got := e.write(ctx, c.Name(), id, n, "put", Write{Key: key, Value: fmt.Sprintf("%d.%d", id, seq)})
				token = max(token, got.Revision)
				return outcome == history.Decided
			}
			read := Read{Key: key, Mode: anyMode(r, n)}
			if dice > 1 {
				read.MinIndex = token
			}
			seen, ok := e.read(ctx, c.Name(), id, n, read)
			if dice > 1 {
				token = max(token, seen.Applied)
			}
			return ok
		})
	})
}

// anyMode returns a random read mode for a node, usually one that the node serves locally.
func anyMode(r *rand.Rand, n *Node) ReadMode {
	switch r.IntN(4) {
	case 0:
		return Consistent
	case 1:
		if n.Voter {
			return Default
		}
		return LearnerDefault
	}
	return Stale
}

// Finish implements Workload. It reads every key at every node.
func (c *Causal) Finish(ctx context.Context, e *Env) error {
	var token uint64
	for i := range causalKeys {
		for _, n := range e.Nodes {
			seen, ok := e.read(ctx, c.Name(), e.Clients, n, Read{Key: causalKey(i), Mode: Stale, MinIndex: token})
			if !ok {
				return fmt.Errorf("%s does not say what it has of %s", n, causalKey(i))
			}
			token = max(token, seen.Applied)
		}
	}
	return nil
}

// Check implements Workload.
func (*Causal) Check(ops []history.Op) []Anomaly {
	all := accesses(ops)
	return slices.Concat(broken(ops), nonPrefix(all), goingBack(all), unordered(all))
}

// unordered reports violations of the order of a single client's requests.
func unordered(all []access) (found []Anomaly) {
	// latest holds, for each client, the access with the highest revision so far.
	latest := map[int]access{}
	knows := func(a access) uint64 {
		if a.kind == readOp {
			return a.seen.Applied
		}
		return a.written.Revision
	}
	for _, a := range all {
		before, any := latest[a.Client]
		switch {
		case a.kind == readOp && a.seen.Applied < a.read.MinIndex:
			found = append(found, anomaly("min_index ignored", fmt.Sprintf("%d was asked for, %d answered", a.read.MinIndex, a.seen.Applied), before.Op, a.Op))
		case any && a.changed() && a.written.Revision <= knows(before):
			found = append(found, anomaly("write before what was read", fmt.Sprintf("it has revision %d, and the client knew of %d", a.written.Revision, knows(before)), before.Op, a.Op))
		}
		if a.Outcome == history.Decided && (!any || knows(a) > knows(before)) {
			latest[a.Client] = a
		}
	}
	return found
}
