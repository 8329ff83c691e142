package workload

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"time"
)

// A dependency is a reason why one transaction must precede another in every serial order that
// explains a history (Adya, Liskov and O'Neil, "Generalized Isolation Level Definitions", 2000).
// Such an order exists if and only if the dependencies have no cycle.
type dependency uint8

const (
	writeWrite dependency = 1 << iota // the second overwrote the first one's version
	writeRead                         // the second read the first one's write
	readWrite                         // the first read a version that the second overwrote
	realTime                          // the first finished before the second began
)

func (d dependency) String() string {
	return map[dependency]string{writeWrite: "ww", writeRead: "wr", readWrite: "rw", realTime: "real time"}[d]
}

// edge points from one transaction to another that must come later.
type edge struct {
	to   int
	kind dependency
	why  reason
}

// reason is the evidence for an edge: the list element that the second transaction appended or
// read.
type reason struct {
	list    string
	element int
}

// graph is a dependency graph. Its first nodes are the transactions, numbered from 0. The remaining
// nodes are points in time, which form a chain. Each transaction links to that chain where it began
// and where it ended, so the real-time order of n transactions does not need n*n edges.
type graph struct {
	transactions int
	out          [][]edge
}

func newGraph(transactions int) *graph {
	return &graph{transactions, make([][]edge, transactions)}
}

// add adds an edge. It ignores a dependency of a transaction on itself.
func (g *graph) add(from, to int, kind dependency, why reason) {
	if from != to {
		g.out[from] = append(g.out[from], edge{to, kind, why})
	}
}

// addTimeNode adds a node for a point in time. It adds an edge to the new node from the given
// earlier time node, unless the argument is negative.
func (g *graph) addTimeNode(after int) int {
	g.out = append(g.out, nil)
	m := len(g.out) - 1
	if after >= 0 {
		g.add(after, m, realTime, reason{})
	}
	return m
}

// link is an edge together with its source node.
type link struct {
	from int
	edge
}

// cycle is a dependency cycle and the name of its phenomenon.
type cycle struct {
	kind  string
	links []link
}

// phenomenon is a kind of dependency cycle. Such a cycle consists of a path and one edge that
// closes it. The fields path and closing give the kinds of edge allowed in each part.
type phenomenon struct {
	name          string
	closing, path dependency
}

// phenomena is ordered by severity, and only the first kind that matches is reported. A cycle that
// needs real-time edges violates strict serializability, but not serializability.
var phenomena = []phenomenon{
	{"G0", writeWrite, writeWrite},
	{"G1c", writeRead, writeWrite | writeRead},
	{"G-single", readWrite, writeWrite | writeRead},
	{"G2", readWrite, writeWrite | writeRead | readWrite},
	{"G0-realtime", writeWrite, writeWrite | realTime},
	{"G1c-realtime", writeRead, writeWrite | writeRead | realTime},
	{"G-single-realtime", readWrite, writeWrite | writeRead | realTime},
	{"G2-realtime", readWrite, writeWrite | writeRead | readWrite | realTime},
}

// maxClosings limits the number of closing edges tried when searching one component for the
// shortest cycle of one phenomenon.
const maxClosings = 300

// cycles returns one short cycle of the most severe phenomenon for each strongly connected
// component. It takes linear time if the graph has no cycles.
func (g *graph) cycles() (found []cycle) {
	all := make([]int, len(g.out))
	for i := range all {
		all[i] = i
	}
	for _, component := range g.components(all, math.MaxUint8) {
		for _, p := range phenomena {
			if c := g.shortest(component, p); c != nil {
				found = append(found, cycle{p.name, c})
				break
			}
		}
	}
	return found
}

// components returns the strongly connected components with at least two nodes, in the subgraph
// that has the given nodes and the edge kinds in mask. It uses Tarjan's algorithm.
func (g *graph) components(nodes []int, mask dependency) (found [][]int) {
	const unseen, done = 0, -1
	order := make(map[int]int, len(nodes)) // visit number of each node, or done once it is in a component
	within := make(map[int]bool, len(nodes))
	for _, v := range nodes {
		within[v] = true
	}
	type frame struct{ node, next, low int }
	var stack []int
	var frames []frame
	reached := 0
	enter := func(v int) {
		reached++
		order[v] = reached
		stack = append(stack, v)
		frames = append(frames, frame{v, 0, reached})
	}
	for _, root := range nodes {
		if order[root] != unseen {
			continue
		}
		for enter(root); len(frames) > 0; {
			f := &frames[len(frames)-1]
			if f.next < len(g.out[f.node]) {
				e := g.out[f.node][f.next]
				f.next++
				switch at := order[e.to]; {
				case e.kind&mask == 0 || !within[e.to] || at == done:
				case at == unseen:
					enter(e.to)
				default:
					f.low = min(f.low, at)
				}
				continue
			}
			v, low := f.node, f.low
			if frames = frames[:len(frames)-1]; len(frames) > 0 {
				above := &frames[len(frames)-1]
				above.low = min(above.low, low)
			}
			if low != order[v] {
				continue
			}
			i := len(stack) - 1
			for stack[i] != v {
				i--
			}
			component := slices.Clone(stack[i:])
			stack = stack[:i]
			for _, v := range component {
				order[v] = done
			}
			if len(component) > 1 {
				slices.Sort(component)
				found = append(found, component)
			}
		}
	}
	return found
}

// shortest returns the shortest cycle of a phenomenon that it finds in a component, or nil.
func (g *graph) shortest(component []int, p phenomenon) (best []link) {
	for _, nodes := range g.components(component, p.closing|p.path) {
		within := make(map[int]bool, len(nodes))
		for _, v := range nodes {
			within[v] = true
		}
		var closings []link
		for _, v := range nodes {
			for _, e := range g.out[v] {
				if e.kind == p.closing && within[e.to] {
					closings = append(closings, link{v, e})
				}
			}
		}
		step := 1 + len(closings)/maxClosings
		for i := 0; i < len(closings); i += step {
			closing := closings[i]
			if path := g.path(closing.to, closing.from, p.path, within); path != nil && (best == nil || len(path)+1 < len(best)) {
				best = append([]link{closing}, path...)
			}
		}
	}
	return best
}

// path returns a shortest path between two transactions, or nil if there is none. Time nodes do not
// count toward the length and are omitted from the result.
func (g *graph) path(from, to int, mask dependency, within map[int]bool) []link {
	type visit struct {
		by   link
		cost int
	}
	visits := map[int]visit{from: {}}
	// near holds the nodes at the current cost, and far those at the next higher cost.
	near, far := []int{from}, []int(nil)
	for cost := 0; len(near) > 0 || len(far) > 0; {
		if len(near) == 0 {
			near, far, cost = far, nil, cost+1
		}
		v := near[len(near)-1]
		near = near[:len(near)-1]
		if visits[v].cost < cost {
			continue
		}
		if v == to {
			break
		}
		for _, e := range g.out[v] {
			if e.kind&mask == 0 || !within[e.to] {
				continue
			}
			next := cost
			if e.to < g.transactions {
				next++
			}
			if old, ok := visits[e.to]; ok && old.cost <= next {
				continue
			}
			visits[e.to] = visit{link{v, e}, next}
			if next == cost {
				near = append(near, e.to)
			} else {
				far = append(far, e.to)
			}
		}
	}
	if _, ok := visits[to]; !ok {
		return nil
	}
	var path []link
	for v := to; v != from; {
		l := visits[v].by
		for l.from >= g.transactions { // skip time nodes
			l.from = visits[l.from].by.from
		}
		path = append(path, l)
		v = l.from
	}
	slices.Reverse(path)
	return path
}

// span is the interval during which a transaction ran, on the history's clock. The field over is
// false if the transaction may still be running. The field bound is false if the transaction may
// read stale state. Such a transaction need not follow the transactions that finished before it
// began, but later transactions must still follow it.
type span struct {
	transaction int
	begin, end  time.Duration
	over, bound bool
}

// inRealTime adds the real-time edges: a transaction that finished before another began precedes
// it.
func (g *graph) inRealTime(spans []span) {
	type event struct {
		at    time.Duration
		begin bool
		span  span
	}
	var events []event
	for _, s := range spans {
		if s.bound {
			events = append(events, event{s.begin, true, s})
		}
		if s.over {
			events = append(events, event{s.end, false, s})
		}
	}
	slices.SortFunc(events, func(a, b event) int {
		if a.at == b.at && a.begin != b.begin { // at equal times, the transactions count as concurrent
			if a.begin {
				return -1
			}
			return 1
		}
		return cmp.Compare(a.at, b.at)
	})
	// The variable open is the time node to which transactions are linked as they end, or -1. When
	// the next transaction begins, that node is complete and becomes last, from which beginning
	// transactions are linked.
	last, open := -1, -1
	for _, e := range events {
		if !e.begin {
			if open < 0 {
				open = g.addTimeNode(last)
			}
			g.add(e.span.transaction, open, realTime, reason{})
			continue
		}
		if open >= 0 {
			last, open = open, -1
		}
		if last >= 0 {
			g.add(last, e.span.transaction, realTime, reason{})
		}
	}
}

func (l link) String() string {
	switch l.kind {
	case writeWrite:
		return fmt.Sprintf("-ww-> which appended %d to %s right behind it", l.why.element, l.why.list)
	case writeRead:
		return fmt.Sprintf("-wr-> which read its %d as the last of %s", l.why.element, l.why.list)
	case readWrite:
		return fmt.Sprintf("-rw-> which appended %d to %s, where the former had read the list without it", l.why.element, l.why.list)
	}
	return "-real time-> which began when the former was over"
}
