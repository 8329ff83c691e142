package workload

import (
	"archive/tar"
	"bufio"
	"bytes"
	"cmp"
	"compress/gzip"
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"slices"
	"sort"
	"strings"
	"sync"
	"time"

	"github.com/holdfast-db/holdfast/cluster-tests/history"
	"github.com/holdfast-db/holdfast/internal/util/retry"
)

// Restores is a workload that saves and restores snapshot files while clients write and read. Each
// writer owns a pair of keys, which it writes in one transaction.
//
// It checks that:
//
//   - A snapshot file holds the state at its index.
//   - A restore takes all nodes to that state atomically, at a revision above all earlier ones.
//   - Writes acknowledged after a restore survive, and writes between the snapshot and the restore
//     are gone.
//   - Each read returns the state at its X-Holdfast-Applied, which never decreases at any node.
//   - A restore wakes blocking queries.
//
// A restore overwrites the keys of other workloads, so this workload must run alone.
type Restores struct {
	mu        sync.Mutex
	snapshots [][]byte // guarded by mu
	// The channel one is a semaphore that allows a single restore at a time, because the checker
	// could not order concurrent restores. Setup creates it so that it belongs to the clients'
	// synctest bubble. Waiting on a channel from outside the bubble would stop virtual time.
	one chan struct{}
}

// NewRestores returns a new Restores workload.
func NewRestores() *Restores { return &Restores{} }

// Name implements Workload.
func (*Restores) Name() string { return "restores" }

// Alone returns true, because a restore violates the guarantees that other workloads check.
func (*Restores) Alone() bool { return true }

// quietKey is never written after Setup, so only a restore can wake a blocking query on it.
const quietKey = "restores/quiet"

// KeyPair is the value and revision of a pair of keys. It is also the Op.In of a write.
type KeyPair struct {
	Pair   string
	Value  string
	Modify uint64
}

// PairsView is the state of all pairs at one revision. Torn, if not empty, describes a pair whose
// two keys disagree.
type PairsView struct {
	Applied uint64
	Pairs   map[string]KeyPair
	Torn    string
}

// SavedSnapshot is the Op.Out of "save": the number of a snapshot file and its contents.
type SavedSnapshot struct {
	Number int
	PairsView
}

// Setup implements Workload.
func (w *Restores) Setup(ctx context.Context, e *Env) error {
	w.one = make(chan struct{}, 1)
	_, err := e.doWithRetry(ctx, http.MethodPut, Key(quietKey), []byte("quiet"))
	return err
}

// Clients implements Workload. One client saves and restores snapshots, and the others write and
// read.
func (w *Restores) Clients(ctx context.Context, e *Env) {
	e.each(e.Clients+1, func(id int) {
		r := e.Rand(w.Name(), id)
		if id == e.Clients {
			w.restorer(ctx, e, r, id)
			return
		}
		e.loop(ctx, r, e.Nodes, func(n *Node, seq int) bool {
			if r.IntN(2) == 0 {
				return w.write(ctx, e, n, id, fmt.Sprintf("%d.%d", id, seq)) == history.Decided
			}
			return w.read(ctx, e, n, id, readModes[r.IntN(len(readModes))], 0) == history.Decided
		})
	})
}

func (w *Restores) restorer(ctx context.Context, e *Env, r *rand.Rand, id int) {
	for members := e.Members(); ctx.Err() == nil; {
		w.save(ctx, e, members[r.IntN(len(members))], id, r.IntN(3) == 0)
		retry.Sleep(ctx, time.Duration(r.Int64N(int64(30*max(e.Think, 10*time.Millisecond)))))
		if n := w.saved(); n > 0 && r.IntN(2) == 0 && ctx.Err() == nil {
			w.restore(ctx, e, members[r.IntN(len(members))], id, max(0, n-1-r.IntN(3)))
		}
	}
}

// saved returns the number of snapshot files saved so far.
func (w *Restores) saved() int {
	w.mu.Lock()
	defer w.mu.Unlock()
	return len(w.snapshots)
}

// Snapshotter saves and restores snapshot files as an additional client of the workload. Faults
// must use it while the workload runs, because the checker has to know about every restore.
type Snapshotter struct {
	w *Restores
	e *Env
}

// Snapshotter returns a Snapshotter that records its requests in e's history.
func (w *Restores) Snapshotter(e *Env) *Snapshotter { return &Snapshotter{w, e} }

// Save returns a snapshot file of the current state, taken through the node n.
func (a *Snapshotter) Save(ctx context.Context, n *Node) ([]byte, error) {
	if a.w.save(ctx, a.e, n, a.id(), false) != history.Decided {
		return nil, fmt.Errorf("%s made no archive", n.Name)
	}
	a.w.mu.Lock()
	defer a.w.mu.Unlock()
	return a.w.snapshots[len(a.w.snapshots)-1], nil
}

// Restore restores a snapshot file returned by Save, through the node n.
func (a *Snapshotter) Restore(ctx context.Context, n *Node, snapshot []byte) error {
	a.w.mu.Lock()
	number := slices.IndexFunc(a.w.snapshots, func(o []byte) bool { return bytes.Equal(o, snapshot) })
	a.w.mu.Unlock()
	if _, ok := a.w.restore(ctx, a.e, n, a.id(), number); !ok {
		return fmt.Errorf("%s did not say that it restored", n.Name)
	}
	return nil
}

// id returns a client ID that none of the workload's own clients use.
func (a *Snapshotter) id() int { return a.e.Clients + 1 }

// halves returns the two keys of a pair.
func halves(pair string) [2]string {
	return [2]string{"restores/" + pair + "/a", "restores/" + pair + "/b"}
}

func (w *Restores) write(ctx context.Context, e *Env, n *Node, client int, value string) history.Outcome {
	in := KeyPair{Pair: fmt.Sprint(client), Value: value}
	p := e.History.Call(history.Op{Workload: w.Name(), Client: client, Node: n.Name, Name: "write", In: in})
	var ops []txnOp
	for _, key := range halves(in.Pair) {
		ops = append(ops, txnOp{Verb: "set", Key: key, Value: []byte(value)})
	}
	a, err := n.txn(ctx, byDefault, ops)
	return recordOutcome(p, a, err, func(a Response) (any, error) { return a.Index() })
}

func (w *Restores) read(ctx context.Context, e *Env, n *Node, client int, mode string, from uint64) history.Outcome {
	path := Key("restores/") + "?recurse"
	if mode != byDefault {
		path += "&" + mode
	} else if !n.Voter {
		mode = stale
	}
	if from > 0 {
		path += fmt.Sprintf("&min_index=%d", from)
	}
	p := e.History.Call(history.Op{Workload: w.Name(), Client: client, Node: n.Name, Name: "read", In: mode})
	a, err := n.Do(ctx, http.MethodGet, path, nil)
	return recordOutcome(p, a, err, func(a Response) (any, error) {
		applied, err := a.Applied()
		if err != nil {
			return nil, err
		}
		entries, err := a.Entries()
		return pairsView(applied, entries), err
	}, http.StatusNotFound)
}

// pairsView groups entries into pairs, and notes any pair whose keys disagree.
func pairsView(applied uint64, entries []Entry) PairsView {
	p := PairsView{Applied: applied, Pairs: map[string]KeyPair{}}
	found := map[string]int{}
	for _, e := range entries {
		pair, half, ok := strings.Cut(strings.TrimPrefix(e.Key, "restores/"), "/")
		if !ok || (half != "a" && half != "b") {
			continue
		}
		here := KeyPair{pair, string(e.Value), e.ModifyIndex}
		if other, ok := p.Pairs[pair]; ok && other != here {
			p.Torn = fmt.Sprintf("one half of pair %s is %+v, the other %+v", pair, other, here)
		}
		p.Pairs[pair] = here
		found[pair]++
	}
	for pair, n := range found {
		if n != 2 {
			p.Torn = fmt.Sprintf("pair %s has one half", pair)
		}
	}
	return p
}

// save takes and records a snapshot through a node. If local is set, the node uses its local state.
func (w *Restores) save(ctx context.Context, e *Env, n *Node, client int, local bool) history.Outcome {
	path := "/v1/snapshot"
	if local {
		path += "?" + stale
	}
	p := e.History.Call(history.Op{Workload: w.Name(), Client: client, Node: n.Name, Name: "save", In: path})
	a, err := n.Do(ctx, http.MethodGet, path, nil)
	return recordOutcome(p, a, err, func(a Response) (any, error) {
		index, err := a.Index()
		if err != nil {
			return nil, err
		}
		entries, revision, err := unpack(a.Body)
		if err != nil || revision != index {
			return nil, fmt.Errorf("archive with header %d of revision %d: %v", index, revision, err)
		}
		w.mu.Lock()
		defer w.mu.Unlock()
		w.snapshots = append(w.snapshots, a.Body)
		return SavedSnapshot{len(w.snapshots) - 1, pairsView(index, entries)}, nil
	})
}

// restore restores the snapshot file with the given number, and returns the revision of the
// restore.
func (w *Restores) restore(ctx context.Context, e *Env, n *Node, client, number int) (index uint64, ok bool) {
	select {
	case w.one <- struct{}{}:
		defer func() { <-w.one }()
	case <-ctx.Done():
		return 0, false
	}
	w.mu.Lock()
	snapshot := w.snapshots[number]
	w.mu.Unlock()
	p := e.History.Call(history.Op{Workload: w.Name(), Client: client, Node: n.Name, Name: "restore", In: number})
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 3*RequestTimeout)
	defer cancel()
	a, err := n.DoContext(ctx, http.MethodPut, "/v1/snapshot", snapshot)
	ok = recordOutcome(p, a, err, func(a Response) (_ any, err error) {
		index, err = a.Index()
		return index, err
	}) == history.Decided
	return index, ok
}

// Finish implements Workload. It restores a snapshot while a blocking query waits at each node. It
// then reads at each node, writes each pair, and reads again.
func (w *Restores) Finish(ctx context.Context, e *Env) error {
	w.save(ctx, e, e.Nodes[0], finalClient, false)
	if w.saved() == 0 {
		return errors.New("no archive could be made")
	}
	var restored uint64
	began := make(chan struct{}, len(e.Nodes))
	done := make(chan struct{})
	go func() {
		defer close(done)
		for range cap(began) {
			<-began
		}
		retry.Sleep(ctx, 500*time.Millisecond) // give the queries time to be sent
		for i, ok := 0, false; i < 20 && !ok; i++ {
			restored, ok = w.restore(ctx, e, e.Nodes[i%len(e.Members())], finalClient, w.saved()-1)
		}
	}()
	e.each(len(e.Nodes), func(i int) {
		n := e.Nodes[i]
		a, err := n.Do(ctx, http.MethodGet, Key(quietKey)+"?"+stale, nil)
		index, _ := a.Index()
		p := e.History.Call(history.Op{Workload: w.Name(), Client: finalClient + 1 + i, Node: n.Name, Name: "wait", In: index})
		began <- struct{}{}
		limited, cancel := context.WithTimeout(ctx, 4*expirySlack)
		defer cancel()
		if err == nil {
			_, err = n.DoContext(limited, http.MethodGet, fmt.Sprintf("%s?%s&index=%d&wait=10m", Key(quietKey), stale, index), nil)
		}
		<-done
		p.Decided(err == nil)
	})
	if restored == 0 {
		return errors.New("the last restore was not acknowledged")
	}
	for _, n := range e.Nodes {
		w.read(ctx, e, n, finalClient, stale, restored)
	}
	for id := range e.Clients {
		w.write(ctx, e, e.Nodes[id%len(e.Nodes)], id, fmt.Sprintf("%d.%s", id, last))
	}
	for _, n := range e.Nodes {
		w.read(ctx, e, n, finalClient, consistent, 0)
	}
	return nil
}

// unpack returns the keys and the revision of a snapshot file. It parses the file independently of
// package store, following the format that is documented there.
func unpack(snapshot []byte) (entries []Entry, revision uint64, err error) {
	zip, err := gzip.NewReader(bytes.NewReader(snapshot))
	if err != nil {
		return nil, 0, err
	}
	for files := tar.NewReader(zip); ; {
		file, err := files.Next()
		if err != nil {
			return nil, 0, err
		}
		if file.Name == "state.bin" {
			return unpackState(bufio.NewReader(files))
		}
	}
}

func unpackState(r *bufio.Reader) (entries []Entry, revision uint64, err error) {
	if _, err := r.Discard(len("HFSTATE\n")); err != nil {
		return nil, 0, err
	}
	for {
		kind, err := r.ReadByte()
		if err != nil {
			return nil, 0, err
		}
		size, err := binary.ReadUvarint(r)
		if err != nil {
			return nil, 0, err
		}
		body := make([]byte, size)
		if _, err := io.ReadFull(r, body); err != nil {
			return nil, 0, err
		}
		switch kind {
		case 'H':
			var header struct{ Revision uint64 }
			if err := json.Unmarshal(body, &header); err != nil {
				return nil, 0, err
			}
			revision = header.Revision
		case 'R':
			e, err := unpackEntry(body)
			if err != nil {
				return nil, 0, err
			}
			entries = append(entries, e)
		case 'E':
			return entries, revision, nil
		}
	}
}

// unpackEntry decodes a record. It consists of the varints revision, position, creation revision,
// flags and lock index, followed by the length-prefixed session, key and value.
func unpackEntry(body []byte) (e Entry, err error) {
	r := bytes.NewReader(body)
	var k uint64
	for _, n := range []*uint64{&e.ModifyIndex, &k, &e.CreateIndex, &e.Flags, &e.LockIndex} {
		if *n, err = binary.ReadUvarint(r); err != nil {
			return e, err
		}
	}
	var texts [3][]byte
	for i := range texts {
		size, err := binary.ReadUvarint(r)
		if err != nil {
			return e, err
		}
		texts[i] = make([]byte, size)
		if _, err := io.ReadFull(r, texts[i]); err != nil {
			return e, err
		}
	}
	e.Session, e.Key, e.Value = string(texts[0]), string(texts[1]), texts[2]
	return e, nil
}

// Check implements Workload.
func (*Restores) Check(ops []history.Op) []Anomaly {
	found := broken(ops)
	j := &restoreChecker{snapshots: map[int]PairsView{}, writes: map[string]history.Op{}, acknowledged: map[string][]KeyPair{}}
	var acknowledged watermark
	nodes := map[string]*watermark{}
	for _, o := range ops {
		index, decided := o.Out.(uint64)
		if decided {
			acknowledged.add(o.Return, index)
		}
		switch in := o.In.(type) {
		case KeyPair:
			j.writes[in.Value] = o
			if !slices.Contains(j.pairs, in.Pair) {
				j.pairs = append(j.pairs, in.Pair)
			}
			if decided {
				in.Modify = index
				j.acknowledged[in.Pair] = append(j.acknowledged[in.Pair], in)
			}
		case int:
			if o.Outcome != history.Refused {
				j.restores = append(j.restores, o)
			}
		}
		if a, ok := o.Out.(SavedSnapshot); ok {
			j.snapshots[a.Number] = a.PairsView
		}
		if p, ok := o.Out.(PairsView); ok {
			if nodes[o.Incarnation()] == nil {
				nodes[o.Incarnation()] = &watermark{}
			}
			nodes[o.Incarnation()].add(o.Return, p.Applied)
		}
	}
	acknowledged.prepare()
	for _, all := range j.acknowledged {
		slices.SortFunc(all, func(a, b KeyPair) int { return cmp.Compare(a.Modify, b.Modify) })
	}
	for _, f := range nodes {
		f.prepare()
	}
	for _, o := range ops {
		if index, ok := o.Out.(uint64); ok {
			if before, _ := acknowledged.before(o.Call); index <= before {
				found = append(found, anomaly("revision goes back", fmt.Sprintf("index %d was acknowledged before", before), o))
			}
		}
		if o.Name == "wait" && o.Out == false {
			found = append(found, anomaly("not woken", "it waited, and a restore did not wake it", o))
		}
		p, ok := o.Out.(PairsView)
		if a, isSnapshot := o.Out.(SavedSnapshot); isSnapshot {
			p, ok = a.PairsView, true
		}
		if !ok {
			continue
		}
		var must uint64
		switch o.In {
		case consistent, "/v1/snapshot", byDefault:
			must, _ = acknowledged.before(o.Call)
		}
		if f := nodes[o.Incarnation()]; f != nil {
			if before, _ := f.before(o.Call); p.Applied < before {
				found = append(found, anomaly("node goes back", fmt.Sprintf("the node had answered with revision %d", before), o))
			}
		}
		switch {
		case p.Torn != "":
			found = append(found, anomaly("torn", p.Torn, o))
		case p.Applied < must:
			found = append(found, anomaly("read of the past", fmt.Sprintf("index %d was acknowledged before", must), o))
		default:
			found = append(found, j.checkView(o, p)...)
		}
	}
	return found
}

// restoreChecker holds the writes, snapshots and restores of a history.
type restoreChecker struct {
	snapshots    map[int]PairsView
	writes       map[string]history.Op // by value
	acknowledged map[string][]KeyPair  // by pair, sorted by revision
	pairs        []string
	restores     []history.Op // in order, without the rejected ones
}

// checkView checks that every pair in a view has the value that it had at the view's revision.
func (j *restoreChecker) checkView(o history.Op, p PairsView) (found []Anomaly) {
	// Find the last restore that took effect before the view. The variable began is its revision,
	// and base is the snapshot that it restored. The slice others lists later restores whose
	// outcome is unknown.
	var began uint64
	var base PairsView
	var others []history.Op
	for _, r := range j.restores {
		index, known := r.Out.(uint64)
		switch {
		case known && index <= p.Applied:
			began, base, others = index, j.snapshots[r.In.(int)], nil
		case known: // after the view
		case r.Call < o.Return:
			others = append(others, r)
		}
	}
	for _, pair := range j.pairs {
		got, there := p.Pairs[pair]
		var newest KeyPair // the last acknowledged write since the restore
		all := j.acknowledged[pair]
		if n := sort.Search(len(all), func(i int) bool { return all[i].Modify > p.Applied }); n > 0 && all[n-1].Modify > began {
			newest = all[n-1]
		}
		want := newest
		if newest.Modify == 0 {
			want = base.Pairs[pair]
		}
		writer, known := j.writes[got.Value]
		switch {
		case got == want:
			continue
		case there && !known:
			found = append(found, anomaly("out of nothing", fmt.Sprintf("nobody wrote %+v", got), o))
			continue
		case there && writer.Outcome == history.Unknown && got.Modify > max(began, newest.Modify) && got.Modify <= p.Applied:
			continue
		}
		excused := false
		for _, r := range others {
			excused = excused || got == j.snapshots[r.In.(int)].Pairs[pair]
		}
		if !excused {
			found = append(found, anomaly("not the state it says", fmt.Sprintf("pair %s is %+v and was %+v at revision %d, restored at %d", pair, got, want, p.Applied, began), o))
		}
	}
	return found
}
