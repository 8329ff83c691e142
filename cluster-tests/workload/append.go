package workload

import (
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/holdfast-db/holdfast/cluster-tests/history"
)

// Append is a workload of transactions that read and append to several lists, following Kingsbury
// and Alvaro, "Elle" (2020). Each element is appended only once, so a list reveals the order of the
// appends and which transactions a reader has seen. The checker derives dependencies between the
// transactions from this, and verifies that they form no cycle.
//
// It checks that transactions are strictly serializable, except that a read that is not
// `consistent` may see a single earlier state. The appends of a rejected transaction must never be
// visible, and those of any other transaction must be visible all together or not at all.
//
// There are two kinds of list. A value list is stored in one key. A client reads it before
// appending, and the transaction requires it to be unchanged (with cas, check-index or
// check-not-exists). A tree list is a prefix with one key per element, ordered by creation, so a
// client can append without reading it.
type Append struct {
	mu      sync.Mutex
	element int            // the last element allocated
	lists   [listSlots]int // number of the list currently in each slot
	planned [listSlots]int // number of elements allocated for that list
}

const (
	// listSlots is the number of lists in use at a time. Every second one is a tree list.
	listSlots = 6
	// listLength is the approximate number of elements after which a list is replaced. Lists are
	// kept short because every read returns the whole list.
	listLength = 24

	valueLists = "append/value/"
	treeLists  = "append/tree/"
)

// NewAppend returns a new Append workload.
func NewAppend() *Append {
	a := &Append{}
	for slot := range a.lists {
		a.lists[slot] = slot
	}
	return a
}

// Name implements Workload.
func (*Append) Name() string { return "append" }

// Setup implements Workload.
func (*Append) Setup(context.Context, *Env) error { return nil }

// Step is one step of a transaction. It either appends an element to a list or reads the list.
type Step struct {
	List string `json:"list"`
	// Append is the element to append, or 0 for a read.
	Append int `json:"append,omitempty"`
	// Seen holds the elements that were read, if Known is set. A read that is already Known when
	// the transaction is sent is a condition: the transaction requires the list to have these
	// elements.
	Seen  []int `json:"seen,omitempty"`
	Known bool  `json:"known,omitempty"`
	// At is the revision of the last change to the list that was read. It is 0 if the list is empty
	// or the revision was not requested.
	At uint64 `json:"at,omitempty"`
}

func (s Step) String() string {
	switch {
	case s.Append > 0:
		return fmt.Sprintf("%s += %d", s.List, s.Append)
	case s.Known:
		return fmt.Sprintf("%s = %v", s.List, s.Seen)
	}
	return s.List + "?"
}

func (s Step) tree() bool { return strings.HasPrefix(s.List, treeLists) }

// Transaction is the Op.In of a request. It is also the Op.Out of a decided request, in which all
// reads are Known.
type Transaction struct {
	// Mode is the read mode of a read-only transaction.
	Mode  string `json:"mode,omitempty"`
	Steps []Step `json:"steps"`
	// Revision is the revision that the transaction created or, if it only read, the revision that
	// it saw.
	Revision uint64 `json:"revision,omitempty"`
}

func (t Transaction) String() string {
	s := t.Mode
	if t.Revision > 0 {
		s += fmt.Sprintf("@%d", t.Revision)
	}
	if n := len(t.Steps); n > 2*listSlots {
		return fmt.Sprintf("%s{%d steps}", s, n)
	}
	return fmt.Sprintf("%s%v", s, t.Steps)
}

func (t Transaction) writes() bool {
	return slices.ContainsFunc(t.Steps, func(s Step) bool { return s.Append > 0 })
}

// Clients implements Workload. One transaction in four is read-only.
func (w *Append) Clients(ctx context.Context, e *Env) {
	e.each(e.Clients, func(id int) {
		r := e.Rand(w.Name(), id)
		e.loop(ctx, r, e.Nodes, func(n *Node, _ int) bool {
			var o history.Outcome
			if r.IntN(4) == 0 {
				_, o = w.read(ctx, e, n, id, readModes[r.IntN(len(readModes))], w.someLists(r))
			} else {
				o = w.write(ctx, e, n, id, r)
			}
			return o == history.Decided
		})
	})
}

// listName returns the key or prefix of the list with the given number.
func listName(number int) string {
	if number%2 == 1 {
		return fmt.Sprintf("%s%06d/", treeLists, number)
	}
	return fmt.Sprintf("%s%06d/", valueLists, number)
}

// someLists returns two or three random lists that are in use.
func (w *Append) someLists(r *rand.Rand) (lists []string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, slot := range r.Perm(listSlots)[:2+r.IntN(2)] {
		lists = append(lists, listName(w.lists[slot]))
	}
	return lists
}

// next allocates a new element for a list, and replaces the list if it is full.
func (w *Append) next(list string) int {
	w.mu.Lock()
	defer w.mu.Unlock()
	number, err := strconv.Atoi(strings.Split(list, "/")[2])
	if err != nil {
		panic("append: no list of ours: " + list)
	}
	if slot := number % listSlots; w.lists[slot] == number {
		w.planned[slot]++
		if w.planned[slot] == listLength {
			w.lists[slot] += listSlots
			w.planned[slot] = 0
		}
	}
	w.element++
	return w.element
}

// appendPlan is a transaction that is ready to be sent.
type appendPlan struct {
	steps []Step
	ops   []txnOp
	of    []int // index in steps of each operation
}

// do adds a step and the operations that implement it. A step has no operation if the condition of
// the next step implies it.
func (p *appendPlan) do(s Step, ops ...txnOp) {
	for _, op := range ops {
		p.ops = append(p.ops, op)
		p.of = append(p.of, len(p.steps))
	}
	p.steps = append(p.steps, s)
}

func (p *appendPlan) get(list string) {
	if s := (Step{List: list}); s.tree() {
		p.do(s, txnOp{Verb: "get-tree", Key: list})
	} else {
		p.do(s, txnOp{Verb: "get-or-empty", Key: list})
	}
}

// send executes and records a transaction. It returns the steps with their read results, or nil if
// there was no valid response.
func (w *Append) send(ctx context.Context, e *Env, n *Node, client int, mode string, p *appendPlan) (steps []Step, o history.Outcome) {
	t := Transaction{Mode: mode, Steps: p.steps}
	name := "read"
	if t.writes() {
		name = "transaction"
	}
	pending := e.History.Call(history.Op{Workload: w.Name(), Client: client, Node: n.Name, Name: name, In: t})
	a, err := n.txn(ctx, mode, p.ops)
	o = recordOutcome(pending, a, err, func(a Response) (_ any, err error) {
		out := Transaction{Mode: mode}
		if t.writes() {
			out.Revision, err = a.Index()
		} else {
			out.Revision, err = a.Applied()
		}
		if err != nil {
			return nil, err
		}
		entries, err := a.results()
		if err != nil {
			return nil, err
		}
		if out.Steps, err = p.withResults(entries, out.Revision); err != nil {
			return nil, err
		}
		steps = out.Steps
		return out, nil
	})
	return steps, o
}

// withResults returns the plan's steps, filled in with the results of their operations. revision is
// the revision of the transaction.
func (p *appendPlan) withResults(entries []Entry, revision uint64) ([]Step, error) {
	steps := slices.Clone(p.steps)
	for i, op := range p.ops {
		if op.Verb == "check-not-exists" {
			continue
		}
		if op.Verb == "get-tree" {
			n := 0
			// An entry without a value is the result of a later set, not part of this tree.
			for n < len(entries) && strings.HasPrefix(entries[n].Key, op.Key) && len(entries[n].Value) > 0 {
				n++
			}
			s, err := treeList(op.Key, entries[:n])
			if err != nil {
				return nil, err
			}
			steps[p.of[i]], entries = s, entries[n:]
			continue
		}
		if len(entries) == 0 || entries[0].Key != op.Key {
			return nil, fmt.Errorf("no result of %s %s, but %+v", op.Verb, op.Key, entries)
		}
		entry := entries[0]
		entries = entries[1:]
		switch op.Verb {
		case "get-or-empty":
			s, err := valueList(entry)
			if err != nil {
				return nil, err
			}
			steps[p.of[i]] = s
		case "set", "cas":
			if entry.ModifyIndex != revision {
				return nil, fmt.Errorf("%s %s at %d in a transaction of revision %d", op.Verb, op.Key, entry.ModifyIndex, revision)
			}
		}
	}
	if len(entries) > 0 {
		return nil, fmt.Errorf("results of no operation: %+v", entries)
	}
	return steps, nil
}

// treeList converts the entries of a tree list into a read step. Elements appended by one
// transaction share a CreateIndex, and are ordered by their numbers.
func treeList(list string, entries []Entry) (Step, error) {
	s := Step{List: list, Known: true}
	type element struct {
		number int
		at     uint64
	}
	elements := make([]element, len(entries))
	for i, entry := range entries {
		number, err := strconv.Atoi(strings.TrimPrefix(entry.Key, list))
		if err != nil {
			return s, fmt.Errorf("key %q is no element of %s", entry.Key, list)
		}
		elements[i] = element{number, entry.CreateIndex}
	}
	slices.SortFunc(elements, func(a, b element) int {
		return cmp.Or(cmp.Compare(a.at, b.at), cmp.Compare(a.number, b.number))
	})
	for _, element := range elements {
		s.Seen, s.At = append(s.Seen, element.number), element.at
	}
	return s, nil
}

// valueList converts the entry of a value list into a read step.
func valueList(entry Entry) (Step, error) {
	s := Step{List: entry.Key, Known: true, At: entry.ModifyIndex}
	for word := range strings.FieldsSeq(string(entry.Value)) {
		number, err := strconv.Atoi(word)
		if err != nil {
			return s, fmt.Errorf("value %q of %s is no list", entry.Value, entry.Key)
		}
		s.Seen = append(s.Seen, number)
	}
	return s, nil
}

func encodeList(parts ...[]int) []byte {
	var b []byte
	for _, number := range slices.Concat(parts...) {
		b = strconv.AppendInt(b, int64(number), 10)
		b = append(b, ' ')
	}
	return b
}

func (w *Append) read(ctx context.Context, e *Env, n *Node, client int, mode string, lists []string) (steps []Step, o history.Outcome) {
	var p appendPlan
	for _, list := range lists {
		p.get(list)
	}
	return w.send(ctx, e, n, client, mode, &p)
}

// write executes a transaction that appends and may also read. It first reads the value lists in a
// random mode. A stale result is harmless, because the transaction's conditions then fail.
func (w *Append) write(ctx context.Context, e *Env, n *Node, client int, r *rand.Rand) (o history.Outcome) {
	lists := w.someLists(r)
	var known []Step
	if values := slices.DeleteFunc(slices.Clone(lists), func(l string) bool { return Step{List: l}.tree() }); len(values) > 0 {
		if known, o = w.read(ctx, e, n, client, readModes[r.IntN(len(readModes))], values); known == nil {
			return o
		}
	}
	_, o = w.send(ctx, e, n, client, byDefault, w.plan(lists, known, r))
	return o
}

// plan generates a random transaction on the given lists. known holds the earlier reads of the
// value lists among them.
func (w *Append) plan(lists []string, known []Step, r *rand.Rand) *appendPlan {
	d := &appendDraft{w: w, r: r, lists: map[string]*draftedList{}}
	for _, list := range lists {
		d.lists[list] = &draftedList{}
	}
	for i := range known {
		d.lists[known[i].List].base = &known[i]
	}
	for range 2 + r.IntN(3) {
		list := lists[r.IntN(len(lists))]
		if r.IntN(2) == 0 {
			d.read(list)
		} else {
			d.append(list)
		}
	}
	if !(Transaction{Steps: d.steps}).writes() {
		d.append(lists[r.IntN(len(lists))])
	}
	return &d.appendPlan
}

// appendDraft is a transaction that is being generated.
type appendDraft struct {
	appendPlan
	w     *Append
	r     *rand.Rand
	lists map[string]*draftedList
}

// draftedList is the state of one list within a draft.
type draftedList struct {
	base    *Step // for a value list, the earlier read
	guarded bool  // the draft already requires the list to equal base
	read    bool  // the draft has read the list since its last append
	own     []int // elements that the draft has appended
}

func (d *appendDraft) read(list string) {
	l := d.lists[list]
	if l.read {
		// Do not read a list twice in a row, because the results of two consecutive get-tree
		// operations could not be told apart.
		return
	}
	l.read = true
	if l.base == nil || l.guarded || d.r.IntN(2) == 0 {
		d.get(list)
		return
	}
	op := txnOp{Verb: "check-index", Key: list, Index: l.base.At}
	if op.Index == 0 {
		op.Verb = "check-not-exists"
	}
	l.guarded = true
	d.do(Step{List: list, Seen: l.base.Seen, Known: true}, op)
}

func (d *appendDraft) append(list string) {
	l := d.lists[list]
	s := Step{List: list, Append: d.w.next(list)}
	l.read, l.own = false, append(l.own, s.Append)
	switch {
	case l.base == nil:
		// The value must not be empty: withResults uses it to tell the results of get-tree from
		// those of set.
		d.do(s, txnOp{Verb: "set", Key: fmt.Sprintf("%s%08d", list, s.Append), Value: []byte("1")})
	case l.guarded:
		d.do(s, txnOp{Verb: "set", Key: list, Value: encodeList(l.base.Seen, l.own)})
	default:
		l.guarded = true
		d.do(Step{List: list, Seen: l.base.Seen, Known: true}) // implied by the cas below
		d.do(s, txnOp{Verb: "cas", Key: list, Index: l.base.At, Value: encodeList(l.base.Seen, l.own)})
	}
}

// finishLists is the maximum number of lists in one final read.
const finishLists = 100

// Finish implements Workload. It reads all lists at every node.
func (w *Append) Finish(ctx context.Context, e *Env) error {
	var lists []string
	for number := range slices.Max(w.lists[:]) + 1 {
		lists = append(lists, listName(number))
	}
	for i, n := range e.Nodes {
		for some := range slices.Chunk(lists, finishLists) {
			err := lastRead(ctx, n, func() history.Outcome {
				_, o := w.read(ctx, e, n, e.Clients+i, consistent, some)
				return o
			})
			if err != nil {
				return err
			}
		}
	}
	return nil
}

// Check implements Workload.
func (*Append) Check(ops []history.Op) []Anomaly {
	j := appendChecker{ops: ops, writers: map[int]place{}, orders: map[string]*listOrder{}, revisions: make([]uint64, len(ops)), happened: make([]bool, len(ops))}
	j.found = broken(ops)
	j.collect()
	j.inferOrders()
	j.checkElements()
	j.checkLosses()
	j.checkRevisions()
	j.checkOrder()
	return j.found
}
