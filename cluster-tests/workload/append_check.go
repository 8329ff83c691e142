package workload

import (
	"fmt"
	"maps"
	"slices"

	"github.com/holdfast-db/holdfast/cluster-tests/history"
)

// appendChecker infers the order of the Append workload's transactions from the elements that they
// appended and read. It identifies a transaction by its index in ops.
type appendChecker struct {
	ops   []history.Op
	found []Anomaly
	// steps holds the steps of each transaction. For an undecided transaction, they are the steps
	// as sent.
	steps [][]Step
	// happened is true for each transaction that was decided or whose appends some read saw.
	happened []bool
	// writers maps each element to the append that wrote it.
	writers map[int]place
	// reads holds each transaction's reads, without its own appends.
	reads [][]listRead
	// orders holds the inferred order of the elements of each list.
	orders map[string]*listOrder
	// revisions holds the revision of each transaction, or 0 if it is unknown.
	revisions []uint64
}

// place identifies the list and the transaction of an append.
type place struct {
	list string
	by   int
	// last is true if this was the transaction's final append to the list.
	last bool
}

// listRead is one transaction's view of a list, without its own elements.
type listRead struct {
	list string
	seen []int
	at   uint64 // the list's revision; 0 if the transaction had already appended to it
}

// listOrder is the longest version of a list that any transaction read.
type listOrder struct {
	elements []int
	by       int // the transaction that read this version
	// lastRead is the consistent read of the list that started last. It is valid only if read is
	// true.
	lastRead int
	read     bool
}

func (j *appendChecker) anomaly(kind, text string, by ...int) {
	var ops []history.Op
	for _, i := range by {
		ops = append(ops, j.ops[i])
	}
	j.found = append(j.found, anomaly(kind, text, ops...))
}

// collect gathers the steps of all transactions and the writer of each element.
func (j *appendChecker) collect() {
	j.steps, j.reads = make([][]Step, len(j.ops)), make([][]listRead, len(j.ops))
	for i, o := range j.ops {
		in := o.In.(Transaction)
		j.steps[i] = in.Steps
		if out, ok := o.Out.(Transaction); ok {
			j.steps[i], j.revisions[i], j.happened[i] = out.Steps, out.Revision, true
		}
		last := map[string]int{}
		for _, s := range in.Steps {
			if s.Append == 0 {
				continue
			}
			if before := last[s.List]; before > 0 {
				j.writers[before] = place{s.List, i, false}
			}
			j.writers[s.Append] = place{s.List, i, true}
			last[s.List] = s.Append
		}
	}
	for i := range j.ops {
		j.collectReads(i)
	}
}

// collectReads extracts what transaction i read from other transactions. It also checks internal
// consistency: the transaction must see its own appends, and the rest of each list must not change
// between its reads.
func (j *appendChecker) collectReads(i int) {
	own, before := map[string][]int{}, map[string][]int{}
	for _, s := range j.steps[i] {
		mine := own[s.List]
		if s.Append > 0 {
			own[s.List] = append(mine, s.Append)
			continue
		}
		if !s.Known {
			continue
		}
		theirs := len(s.Seen) - len(mine)
		if theirs < 0 || !slices.Equal(s.Seen[theirs:], mine) {
			j.anomaly("internal", fmt.Sprintf("it had appended %v to %s and read %v", mine, s.List, s.Seen), i)
			continue
		}
		seen := s.Seen[:theirs]
		if earlier, ok := before[s.List]; ok {
			if !slices.Equal(earlier, seen) {
				j.anomaly("internal", fmt.Sprintf("it read %s as %v and then as %v", s.List, earlier, seen), i)
			}
			continue
		}
		before[s.List] = seen
		read := listRead{list: s.List, seen: seen}
		if len(mine) == 0 {
			read.at = s.At
		}
		j.reads[i] = append(j.reads[i], read)
	}
}

// consistent reports whether a transaction is guaranteed to read the newest state.
func (j *appendChecker) consistent(i int) bool {
	in := j.ops[i].In.(Transaction)
	return in.writes() || in.Mode == consistent
}

// inferOrders takes the longest read of each list as the order of its elements, and checks that
// every other read is a prefix of it.
func (j *appendChecker) inferOrders() {
	for i := range j.ops {
		if !j.happened[i] {
			continue
		}
		for _, s := range j.steps[i] {
			if s.Append > 0 || !s.Known {
				continue
			}
			o := j.orders[s.List]
			if o == nil {
				o = &listOrder{by: i}
				j.orders[s.List] = o
			}
			if len(s.Seen) > len(o.elements) {
				o.elements, o.by = s.Seen, i
			}
			if j.consistent(i) && (!o.read || j.ops[i].Call > j.ops[o.lastRead].Call) {
				o.lastRead, o.read = i, true
			}
		}
	}
	told := map[string]bool{} // report each list once, because many reads may see the same fork
	for i := range j.ops {
		if !j.happened[i] {
			continue
		}
		for _, s := range j.steps[i] {
			if s.Append > 0 || !s.Known || told[s.List] {
				continue
			}
			if o := j.orders[s.List]; !slices.Equal(s.Seen, o.elements[:len(s.Seen)]) {
				told[s.List] = true
				j.anomaly("incompatible order", fmt.Sprintf("%s was seen as %v and as %v", s.List, s.Seen, o.elements), i, o.by)
				j.checkList(s.List, s.Seen, i)
			}
		}
	}
}

// checkElements checks the elements of each list against the transactions that appended them. It
// also determines which transactions with unknown outcomes took effect.
func (j *appendChecker) checkElements() {
	for _, list := range slices.Sorted(maps.Keys(j.orders)) {
		o := j.orders[list]
		j.checkList(list, o.elements, o.by)
	}
	for i := range j.ops {
		if !j.happened[i] {
			continue
		}
		for _, read := range j.reads[i] {
			if len(read.seen) == 0 {
				continue
			}
			last := read.seen[len(read.seen)-1]
			if w, ok := j.writers[last]; ok && !w.last && w.by != i {
				j.anomaly("G1b", fmt.Sprintf("%d is the last of %s, to which the transaction appended more", last, read.list), i, w.by)
			}
		}
	}
}

// checkList checks the elements that one transaction read from a list. The last argument is the
// index of that transaction.
func (j *appendChecker) checkList(list string, elements []int, by int) {
	there := map[int]bool{}
	for _, element := range elements {
		w, ok := j.writers[element]
		switch {
		case there[element]:
			j.anomaly("duplicate", fmt.Sprintf("%d is in %s twice: %v", element, list, elements), by)
		case !ok || w.list != list:
			j.anomaly("out of nothing", fmt.Sprintf("nobody appended %d to %s", element, list), by)
		case j.ops[w.by].Outcome == history.Refused:
			j.anomaly("G1a", fmt.Sprintf("%d is in %s, and the transaction was refused", element, list), by, w.by)
		default:
			j.happened[w.by] = true
		}
		there[element] = true
	}
}

// checkLosses reports elements that are missing from the last consistent read of their list. An
// element must be present if its transaction was acknowledged before that read began, or if another
// element of the same transaction had been seen by then.
func (j *appendChecker) checkLosses() {
	there := map[int]bool{}
	for _, o := range j.orders {
		for _, element := range o.elements {
			there[element] = true
		}
	}
	lost := func(element int, after history.Op) bool {
		o := j.orders[j.writers[element].list]
		return !there[element] && o != nil && o.read && after.Before(j.ops[o.lastRead])
	}
	for _, element := range slices.Sorted(maps.Keys(j.writers)) {
		w := j.writers[element]
		if j.ops[w.by].Outcome == history.Decided && lost(element, j.ops[w.by]) {
			j.anomaly("lost", fmt.Sprintf("%d was appended to %s and is not there", element, w.list), w.by, j.orders[w.list].lastRead)
			continue
		}
		if !there[element] || j.ops[w.by].Outcome == history.Decided {
			continue
		}
		saw := j.orders[w.list].by
		for _, s := range j.steps[w.by] {
			if s.Append > 0 && lost(s.Append, j.ops[saw]) {
				j.anomaly("half a transaction", fmt.Sprintf("%d is in %s, but %d is not in %s", element, w.list, s.Append, s.List), w.by, saw, j.orders[s.List].lastRead)
			}
		}
	}
}

// checkRevisions checks the reads against the revisions in the responses. Each writing transaction
// must have its own revision, shared by all its writes, and each read must see exactly the state of
// one revision.
func (j *appendChecker) checkRevisions() {
	for i := range j.ops {
		if !j.happened[i] {
			continue
		}
		for _, read := range j.reads[i] {
			if len(read.seen) == 0 || read.at == 0 {
				continue
			}
			w, ok := j.writers[read.seen[len(read.seen)-1]]
			switch {
			case !ok || w.by == i:
			case j.revisions[w.by] == 0:
				j.revisions[w.by] = read.at
			case j.revisions[w.by] != read.at:
				j.anomaly("two revisions of one transaction", fmt.Sprintf("what it appended to %s is of %d, not %d", read.list, read.at, j.revisions[w.by]), w.by, i)
			}
		}
	}
	owner := map[uint64]int{}
	for i := range j.ops {
		if !j.happened[i] || j.revisions[i] == 0 || !j.ops[i].In.(Transaction).writes() {
			continue
		}
		if other, ok := owner[j.revisions[i]]; ok {
			j.anomaly("one revision of two transactions", fmt.Sprint(j.revisions[i]), i, other)
		}
		owner[j.revisions[i]] = i
	}
	for i := range j.ops {
		at := j.revisions[i]
		if !j.happened[i] || at == 0 {
			continue
		}
		if j.ops[i].In.(Transaction).writes() {
			at-- // a writing transaction reads the previous revision
		}
		for _, read := range j.reads[i] {
			last, next := j.around(i, read)
			if last >= 0 && j.revisions[last] > at {
				j.anomaly("state of another revision", fmt.Sprintf("at %d it read of %s what came at %d", at, read.list, j.revisions[last]), i, last)
			}
			if next >= 0 && j.revisions[next] > 0 && j.revisions[next] <= at {
				j.anomaly("state of another revision", fmt.Sprintf("at %d it missed of %s what came at %d", at, read.list, j.revisions[next]), i, next)
			}
		}
	}
}

// around returns the writers on either side of transaction i's read of a list. The first result is
// the transaction that appended the last element that i saw. The second is the transaction that
// appended the following element. A result is -1 if there is no such transaction, or if it is i
// itself.
func (j *appendChecker) around(i int, read listRead) (last, next int) {
	writer := func(element int) int {
		if w, ok := j.writers[element]; ok && w.by != i && w.list == read.list {
			return w.by
		}
		return -1
	}
	last, next = -1, -1
	n := len(read.seen)
	if n > 0 {
		last = writer(read.seen[n-1])
	}
	if elements := j.orders[read.list].elements; n < len(elements) && slices.Equal(read.seen, elements[:n]) {
		next = writer(elements[n])
	}
	return last, next
}

// checkOrder builds the dependency graph and reports its cycles.
func (j *appendChecker) checkOrder() {
	g := newGraph(len(j.ops))
	for _, list := range slices.Sorted(maps.Keys(j.orders)) {
		o := j.orders[list]
		for k := 1; k < len(o.elements); k++ {
			before, ok1 := j.writers[o.elements[k-1]]
			behind, ok2 := j.writers[o.elements[k]]
			if ok1 && ok2 {
				g.add(before.by, behind.by, writeWrite, reason{list, o.elements[k]})
			}
		}
	}
	var spans []span
	for i, o := range j.ops {
		if !j.happened[i] {
			continue
		}
		for _, read := range j.reads[i] {
			last, next := j.around(i, read)
			if last >= 0 {
				g.add(last, i, writeRead, reason{read.list, read.seen[len(read.seen)-1]})
			}
			if next >= 0 {
				g.add(i, next, readWrite, reason{read.list, j.orders[read.list].elements[len(read.seen)]})
			}
		}
		spans = append(spans, span{i, o.Call, o.Return, o.Return != history.Never, j.consistent(i)})
	}
	g.inRealTime(spans)
	for _, c := range g.cycles() {
		text := ""
		var ops []int
		for _, l := range c.links {
			text += fmt.Sprintf("#%d %v\n  ", j.ops[l.from].ID, l)
			ops = append(ops, l.from)
		}
		text += fmt.Sprintf("#%d, the first again", j.ops[c.links[0].from].ID)
		j.anomaly(c.kind, text, ops...)
	}
}
