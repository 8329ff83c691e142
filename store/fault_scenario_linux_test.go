package store

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/peerproto"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
	"github.com/holdfast-db/holdfast/store/datadir"
	"github.com/holdfast-db/holdfast/store/internal/statefile"
	"github.com/holdfast-db/holdfast/store/raftlog"
	"github.com/holdfast-db/holdfast/store/raftlog/logtest"
)

// scenario is a sequence of steps that a node performs on its data directory, beginning with its
// first start. Tests inject a disk fault or a power loss at any operation, and compare the
// remaining files with what the completed steps guarantee.
type scenario struct {
	steps []step
	// entry returns the command entry at an index.
	entry func(index uint64) scriptEntry

	mu      sync.Mutex
	models  map[uint64]*model
	sources map[uint64]*State
}

func newScenario(entry func(uint64) scriptEntry, steps ...step) *scenario {
	return &scenario{steps: steps, entry: entry, models: map[uint64]*model{}, sources: map[uint64]*State{}}
}

type step struct {
	name string
	do   func(n *testNode) error
	// The function then updates the guaranteed facts to those that hold after the step has
	// succeeded. While the step runs, or if it fails, each fact may have its old value, its new
	// value, or a value in between.
	then func(w *durableFacts)
}

// testNode is a node that runs a scenario.
type testNode struct {
	t        *testing.T
	scenario *scenario
	path     string
	dir      *datadir.Dir
	state    *State
	logs     *raftlog.Logs
	// free makes room on a full disk. It is nil if the disk does not fill up.
	free func()
}

// durableFacts describes the data that is guaranteed to be durable.
type durableFacts struct {
	starts  uint64
	cluster string
	epoch   uint64
	// The state's index is between flushed and applied.
	flushed, applied uint64
	snapshot         uint64 // lower bound on the state's Raft index
	marker           uint64 // lower bound on the marker's index
	// first and last are the lowest and highest index in the log. terms holds the term of each
	// entry.
	first, last uint64
	terms       map[uint64]uint64
	term        uint64
	voteTerm    uint64
	candidate   string
	peer        peerproto.PeerSeen
}

func (w durableFacts) clone() durableFacts {
	terms := map[uint64]uint64{}
	maps.Copy(terms, w.terms)
	w.terms = terms
	return w
}

// facts returns the guarantees before each step and after the last one.
func (l *scenario) facts() []durableFacts {
	all := []durableFacts{{}}
	for _, s := range l.steps {
		w := all[len(all)-1].clone()
		s.then(&w)
		all = append(all, w)
	}
	return all
}

// trial is a testing.TB that collects failures instead of failing the test.
type trial struct {
	testing.TB
	problems []string
}

func (t *trial) Helper()      {}
func (t *trial) Failed() bool { return len(t.problems) > 0 }
func (t *trial) Error(a ...any) {
	t.problems = append(t.problems, strings.TrimSuffix(fmt.Sprintln(a...), "\n"))
}
func (t *trial) Errorf(f string, a ...any) { t.problems = append(t.problems, fmt.Sprintf(f, a...)) }
func (t *trial) Fatal(a ...any)            { t.Error(a...); runtime.Goexit() }
func (t *trial) Fatalf(f string, a ...any) { t.Errorf(f, a...); runtime.Goexit() }

// try runs fn with a trial and returns its failures as an error.
func try(t testing.TB, fn func(t testing.TB)) error {
	trial := &trial{TB: t}
	done := make(chan struct{})
	go func() {
		defer close(done)
		fn(trial)
	}()
	<-done
	if len(trial.problems) > 0 {
		return errors.New(strings.Join(trial.problems, "; "))
	}
	return nil
}

// scenarioSegment is small enough for the log to fill several segments.
const scenarioSegment = 8 << 10

const scenarioEntrySize = 400

// open starts the node on its directory, which may be new.
func (n *testNode) open(kind string) error {
	id, ok, err := datadir.Inspect(n.path)
	if err != nil {
		return fmt.Errorf("inspect: %w", err)
	}
	if !ok {
		id = datadir.Identity{Format: datadir.IdentityFormat, ID: "n1-0123456789abcdef", Name: "n1", Site: "home"}
	}
	if n.dir, err = datadir.Open(n.path, id, nil); err != nil {
		return fmt.Errorf("open directory: %w", err)
	}
	n.dir.SegmentBytes = scenarioSegment
	if n.state, err = OpenState(StateConfig{Dir: n.path, BufferAge: time.Hour, MaxData: 1 << 30, PresentFirst: true}); err != nil {
		return fmt.Errorf("open state: %w", err)
	}
	if n.logs, err = n.dir.OpenLogs(kind); err != nil {
		return fmt.Errorf("open logs: %w", err)
	}
	return nil
}

// close stops the node in any condition, and fails the test if that takes too long.
func (n *testNode) close() error {
	was := *n
	n.logs, n.state, n.dir = nil, nil, nil
	done := make(chan error, 1)
	go func() {
		var errs []error
		if was.logs != nil {
			errs = append(errs, was.logs.Close())
		}
		if was.state != nil {
			errs = append(errs, was.state.Close())
		}
		if was.dir != nil {
			errs = append(errs, was.dir.Close())
		}
		done <- errors.Join(errs...)
	}()
	select {
	case err := <-done:
		return err
	case <-time.After(30 * time.Second):
		n.t.Error("the node cannot be stopped")
		return nil
	}
}

// The following functions return the steps of scenarios.

func start(kind string) step {
	return step{"start with " + kind, func(n *testNode) error { return n.open(kind) }, func(w *durableFacts) { w.starts++ }}
}

func stop() step {
	return step{"stop", (*testNode).close, func(w *durableFacts) { w.flushed, w.marker = w.applied, w.applied }}
}

func join(cluster string, epoch uint64) step {
	return step{fmt.Sprint("note epoch ", epoch), func(n *testNode) error { return n.dir.SetCluster(cluster, epoch) },
		func(w *durableFacts) { w.cluster, w.epoch = cluster, epoch }}
}

func appendLog(first, last, term uint64) step {
	return step{fmt.Sprintf("append %d to %d", first, last), func(n *testNode) error {
		var batch []*raft.Log
		for i := first; i <= last; i++ {
			batch = append(batch, logtest.Entry(i, term, scenarioEntrySize))
		}
		return n.logs.Log.StoreLogs(batch)
	}, func(w *durableFacts) {
		if w.first == 0 {
			w.first = first
		}
		w.last = last
		for i := first; i <= last; i++ {
			w.terms[i] = term
		}
	}}
}

func dropLog(first, last uint64) step {
	return step{fmt.Sprintf("drop %d to %d from the log", first, last),
		func(n *testNode) error { return n.logs.Log.DeleteRange(first, last) },
		func(w *durableFacts) {
			switch {
			case first <= w.first && last >= w.last:
				w.first, w.last = 0, 0
			case first <= w.first:
				w.first = last + 1
			default:
				w.last = first - 1
			}
		}}
}

func newTerm(term uint64) step {
	return step{fmt.Sprint("term ", term), func(n *testNode) error {
		if err := n.logs.Stable.SetUint64([]byte(raftlog.CurrentTermKey), term); err != nil {
			return err
		}
		return n.logs.Err() // a failure to store the term is reported only here
	}, func(w *durableFacts) { w.term = term }}
}

func voteFor(term uint64, candidate string) step {
	return step{"vote for " + candidate, func(n *testNode) error {
		if err := n.logs.Stable.SetUint64([]byte(raftlog.LastVoteTermKey), term); err != nil {
			return err
		}
		return n.logs.Stable.Set([]byte(raftlog.LastVoteCandKey), []byte(candidate))
	}, func(w *durableFacts) { w.voteTerm, w.candidate = term, candidate }}
}

func seePeer(starts uint64) step {
	seen := peerproto.PeerSeen{Starts: starts}
	return step{"see a peer", func(n *testNode) error { return n.logs.SetPeer("peer", seen) }, func(w *durableFacts) { w.peer = seen }}
}

const (
	// initIndex is the index of the entry that creates the cluster.
	initIndex = 1
	// barrier is the index of a Raft barrier, which has no command.
	barrier = 41
)

func apply(last uint64) step {
	return step{fmt.Sprint("apply to ", last), func(n *testNode) error {
		return try(n.t, func(t testing.TB) { n.scenario.apply(t, n.state, last) })
	}, func(w *durableFacts) { w.applied = last }}
}

// apply applies the entries up to index last, in small batches.
func (l *scenario) apply(t testing.TB, s *State, last uint64) {
	t.Helper()
	var batch []scriptEntry
	for index := s.appliedIndex() + 1; index <= last; index++ {
		switch index {
		case initIndex:
			b := s.Begin()
			b.Entry(index, 1, 0, time.Unix(int64(index), 0))
			b.SetCluster(command.Cluster{ID: "c"})
			b.Step()
			if err := b.Publish(); err != nil {
				t.Fatal(err)
			}
		case barrier:
		default:
			batch = append(batch, l.entry(index))
		}
		if len(batch) == 5 || (index == last && len(batch) > 0) {
			applyScript(t, s, batch...)
			batch = nil
		}
	}
}

func flush() step {
	return step{"flush", func(n *testNode) error {
		limit := time.Minute
		if n.free != nil { // the flush may wait for space that never comes
			limit = 4 * spaceRetry
		}
		ctx, cancel := context.WithTimeout(context.Background(), limit)
		defer cancel()
		return n.state.Flush(ctx)
	}, func(w *durableFacts) { w.flushed = w.applied }}
}

func syncMarker() step {
	return step{"sync the marker", func(n *testNode) error { return n.state.marker.Sync() }, func(w *durableFacts) { w.marker = w.applied }}
}

// compact waits up to a second for the flusher to drop obsolete records. It guarantees nothing,
// because compaction pauses for longer than that on a full disk.
func compact() step {
	return step{"compact", func(n *testNode) error {
		deadline := time.Now().Add(time.Second)
		for n.state.compactDue() && n.state.Err() == nil && time.Now().Before(deadline) {
			time.Sleep(time.Millisecond)
		}
		return nil
	}, func(*durableFacts) {}}
}

func takeSnapshot(index uint64) step {
	return step{fmt.Sprint("snapshot at ", index), func(n *testNode) error {
		sink, err := n.state.Snapshots().Create(1, index, 1, raft.Configuration{}, 0, nil)
		if err != nil {
			return err
		}
		return sink.Close()
	}, func(w *durableFacts) { w.snapshot, w.flushed = index, w.applied }}
}

// receiveHalf receives the first half of a full transfer of the state at index.
func receiveHalf(index uint64) step {
	return step{"receive half of a copy", func(n *testNode) error {
		stream := transferFor(n.t, n.scenario.source(n.t, index), n.state.TransferRequest(true))
		_, err := n.state.ReceiveTransfer(context.Background(), bytes.NewReader(stream[:len(stream)/2]))
		if errors.Is(err, io.ErrUnexpectedEOF) {
			return nil
		}
		return err
	}, func(*durableFacts) {}}
}

// receive receives a full transfer, or the rest of one, and announces its Raft snapshot.
func receive(index uint64) step {
	return step{"receive a copy", func(n *testNode) error {
		stream := transferFor(n.t, n.scenario.source(n.t, index), n.state.TransferRequest(true))
		if st, err := n.state.ReceiveTransfer(context.Background(), bytes.NewReader(stream)); err != nil {
			return err
		} else if st.Kind != command.CopyFull {
			n.t.Errorf("received a copy of kind %s", st.Kind)
		}
		return try(n.t, func(t testing.TB) { announce(t, n.state, index, raft.Configuration{}, 0) })
	}, func(*durableFacts) {}}
}

// receiveCurrent is like receive, for a new node that gets the current state first.
func receiveCurrent(index uint64) step {
	return step{"receive the present", func(n *testNode) error {
		stream := transferFor(n.t, n.scenario.source(n.t, index), n.state.TransferRequest(false))
		if _, err := n.state.ReceiveTransfer(context.Background(), bytes.NewReader(stream)); err != nil {
			return err
		}
		return try(n.t, func(t testing.TB) { announce(t, n.state, index, raft.Configuration{}, 0) })
	}, func(*durableFacts) {}}
}

// receivePast backfills the history from a source that is at index.
func receivePast(index uint64) step {
	return step{"receive the past", func(n *testNode) error {
		if n.state.HistoryFrom() == 0 {
			n.t.Error("it is there already")
		}
		return n.state.Backfill(context.Background(), openerFor(n.scenario.source(n.t, index)))
	}, func(*durableFacts) {}}
}

func receiveDelta(index uint64) step {
	return step{"receive a delta", func(n *testNode) error {
		stream := transferFor(n.t, n.scenario.source(n.t, index), n.state.TransferRequest(false))
		if n.free != nil { // writing a delta waits for space indefinitely
			defer time.AfterFunc(time.Second, n.free).Stop()
		}
		st, err := n.state.ReceiveTransfer(context.Background(), bytes.NewReader(stream))
		if err == nil && st.Kind != command.CopyDelta {
			n.t.Errorf("received a copy of kind %s", st.Kind)
		}
		return err
	}, func(w *durableFacts) { w.flushed, w.applied = index, index }}
}

func rewrite() step {
	return step{"rewrite", func(n *testNode) error { return n.state.rewrite() }, func(*durableFacts) {}}
}

func swap(index uint64) step {
	return step{"swap in a copy", func(n *testNode) error { return n.state.InstallTransfer(false) },
		func(w *durableFacts) { w.flushed, w.applied, w.snapshot = index, index, index }}
}

// source returns the state of a peer that is at index.
func (l *scenario) source(t *testing.T, index uint64) *State {
	l.mu.Lock()
	defer l.mu.Unlock()
	if s := l.sources[index]; s != nil {
		return s
	}
	s := alwaysOmitPast(openTestState(t, StateConfig{}))
	t.Cleanup(func() { delete(l.sources, index) }) // runs before the state is closed
	l.apply(t, s, index)
	l.sources[index] = s
	return s
}

// modelAt returns the model of the state at index.
func (l *scenario) modelAt(index uint64) *model {
	l.mu.Lock()
	defer l.mu.Unlock()
	if m := l.models[index]; m != nil {
		return m
	}
	m := newModel()
	for i := uint64(1); i <= index; i++ {
		switch i {
		case initIndex:
			m.past = append(m.past, m.now()) // a revision that changes no key
		case barrier:
		default:
			m.apply(l.entry(i))
		}
	}
	l.models[index] = m
	return m
}

// fullScenario covers everything that a node does to its directory.
func fullScenario() *scenario {
	entry := func(index uint64) scriptEntry {
		e := crashEntry(index)
		for i, c := range e.commands {
			if c.op == "compact" && index > 125 && index <= 140 {
				e.commands[i].op = "none" // the sender of the delta must retain this history
			}
		}
		return e
	}
	return newScenario(entry,
		start(raftlog.WAL), join("c", 1), newTerm(2), voteFor(2, "a"),
		appendLog(1, 20, 2), apply(10), flush(), apply(20), syncMarker(), flush(),
		appendLog(21, 41, 2), apply(40), takeSnapshot(barrier), compact(), dropLog(1, 30),
		appendLog(42, 60, 2), dropLog(50, 60), newTerm(3), voteFor(3, "b"), appendLog(50, 65, 3),
		apply(60), seePeer(1), stop(),
		start(raftlog.WAL), join("c", 2), apply(65), receiveHalf(100), receive(100), swap(100), dropLog(31, 65),
		appendLog(101, 112, 3), apply(110), flush(), stop(),
		start(raftlog.Bolt), appendLog(113, 120, 3), apply(118), flush(), compact(), dropLog(101, 105),
		newTerm(4), voteFor(4, "a"), seePeer(2), dropLog(119, 120), appendLog(119, 121, 4), apply(121), stop(),
		start(raftlog.WAL), appendLog(122, 125, 4), apply(125), receiveDelta(140), apply(143), rewrite(), apply(145), stop(),
	)
}

// newLearnerScenario receives the current state first and backfills the history later.
func newLearnerScenario() *scenario {
	return newScenario(crashEntry,
		start(raftlog.WAL), join("c", 1), receiveCurrent(100), swap(100), appendLog(101, 112, 3), apply(105), flush(), apply(110),
		receivePast(110), apply(111), stop(), start(raftlog.WAL), apply(112), flush(), compact(), stop(),
	)
}

// largeScenario flushes and compacts more than fits into one transaction, so the file is ahead of
// its metadata most of the time.
func largeScenario() *scenario {
	const many = statefile.FlushChanges + 500
	keys := func(first int) (list []string) {
		for i := range many {
			list = append(list, fmt.Sprintf("%06d", (first+i*7919)%(2*many)))
		}
		return list
	}
	entry := func(index uint64) scriptEntry {
		e := scriptEntry{index: index}
		for part := range slices.Chunk(keys(int(index)), 1000) {
			e.commands = append(e.commands, scriptCommand{op: "put", keys: part, val: fmt.Sprint(index)})
		}
		switch index {
		case 3:
			e.commands = append(e.commands, scriptCommand{op: "compact"})
		case 4:
			e.commands = append(e.commands, scriptCommand{op: "tree", keys: []string{"00"}})
		}
		return e
	}
	return newScenario(entry, start(raftlog.Bolt), apply(2), flush(), apply(3), flush(), compact(), receiveDelta(4), rewrite(), stop())
}

// run performs the steps until one fails, and returns the number that succeeded. If after is not
// nil, it is called after each step.
func (n *testNode) run(after func(steps int)) (steps int, err error) {
	for i, s := range n.scenario.steps {
		if err := s.do(n); err != nil {
			return i, fmt.Errorf("%s: %w", s.name, err)
		}
		if after != nil {
			after(i + 1)
		}
	}
	return len(n.scenario.steps), nil
}

// want starts a node in the directory at path and checks its data. The last step may be partly
// done, so the data may match the guarantees from before or after that step.
func (l *scenario) want(t *testing.T, path string, before, after durableFacts) {
	t.Helper()
	n := &testNode{t: t, scenario: l, path: path}
	id, found, err := datadir.Inspect(path)
	if err != nil {
		t.Fatal(err)
	}
	kind := id.LogStore
	if kind == "" {
		kind = raftlog.WAL
	}
	if err := n.open(kind); err != nil {
		t.Fatal(err)
	}
	defer func() {
		if err := n.close(); err != nil {
			t.Error(err)
		}
		if !t.Failed() {
			inspect(t, path)
		}
	}()

	if (!found && before.starts > 0) || id.Starts < before.starts ||
		(id.Epoch != before.epoch && id.Epoch != after.epoch) || (id.ClusterID != before.cluster && id.ClusterID != after.cluster) {
		t.Fatalf("identity %+v, found: %v", id, found)
	}
	n.wantLog(before, after)
	n.wantStable(before, after)

	index, _ := n.state.Applied()
	if (index < before.flushed || index > before.applied) && (index < after.flushed || index > after.applied) {
		t.Fatalf("the state is at %d, not from %d to %d or from %d to %d", index, before.flushed, before.applied, after.flushed, after.applied)
	}
	if n.state.HistoryFrom() > 0 {
		other := l.source(t, index)
		if x, y := allPointers(t, other), allPointers(t, n.state); x != y {
			t.Fatalf("keys differ at %d:\n%s\n%s", index, x, y)
		}
		backfill(t, other, n.state)
	}
	if m := l.modelAt(index); len(m.touched) < 1000 {
		m.check(t, n.state, rand.New(rand.NewPCG(index, 1)))
	} else {
		m.checkContents(t, n.state)
	}
	if known, _ := n.state.Marker(); known < before.marker || known < index {
		t.Fatalf("the marker is at %d, not at %d; the state at %d", known, before.marker, index)
	}
	if list, err := n.state.Snapshots().List(); before.snapshot > 0 && (err != nil || len(list) != 1 || list[0].Index < before.snapshot) {
		t.Fatalf("snapshots %v, %v; the state was to stand for %d", list, err, before.snapshot)
	}
}

// checkContents is a cheaper form of check for large states.
func (m *model) checkContents(t *testing.T, s *State) {
	t.Helper()
	now := uint64(len(m.past) - 1)
	if s.Revision() != now {
		t.Fatalf("revision %d, not %d", s.Revision(), now)
	}
	for _, rev := range []uint64{max(m.oldest, 1), now} {
		var got []command.Record
		err := s.Export(context.Background(), "", rev, func(rec command.Record) error {
			got = append(got, rec)
			return nil
		})
		if now > 0 && (err != nil || !sameRecords(got, m.under(rev, "", ""))) {
			t.Fatalf("the contents at revision %d of %d differ: %v", rev, now, err)
		}
	}
}

func (n *testNode) wantLog(before, after durableFacts) {
	n.t.Helper()
	first, last, err := n.logs.Bounds()
	if err != nil {
		n.t.Fatal(err)
	}
	is := func(w durableFacts) bool { return first == w.first && last == w.last }
	begun := before.first
	if begun == 0 {
		begun = after.first
	}
	if appended := first == begun && last >= before.last && last <= after.last; !is(before) && !is(after) && !appended {
		n.t.Fatalf("the log holds %d to %d, not %d to %d or %d to %d", first, last, before.first, before.last, after.first, after.last)
	}
	for i := first; i <= last && last > 0; i++ {
		var e raft.Log
		if err := n.logs.Log.GetLog(i, &e); err != nil {
			n.t.Fatalf("entry %d of %d to %d: %v", i, first, last, err)
		}
		if (e.Term != before.terms[i] && e.Term != after.terms[i]) || !logtest.Same(&e, logtest.Entry(i, e.Term, scenarioEntrySize)) {
			n.t.Fatalf("entry %d is of term %d, not %d or %d, or damaged", i, e.Term, before.terms[i], after.terms[i])
		}
	}
}

func (n *testNode) wantStable(before, after durableFacts) {
	n.t.Helper()
	absent := func(err error) bool { return err != nil && err.Error() == "not found" }
	term, err := n.logs.Stable.GetUint64([]byte(raftlog.CurrentTermKey))
	if (err != nil && !absent(err)) || (term != before.term && term != after.term) {
		n.t.Fatalf("term %d, %v; not %d or %d", term, err, before.term, after.term)
	}
	voted, candidate := vote(n.logs)
	is := func(w durableFacts) bool { return voted == w.voteTerm && candidate == w.candidate }
	if !is(before) && !is(after) {
		n.t.Fatalf("vote for %q in term %d; not for %q in %d or %q in %d", candidate, voted,
			before.candidate, before.voteTerm, after.candidate, after.voteTerm)
	}
	if seen := n.logs.Peers()["peer"]; seen != before.peer && seen != after.peer {
		n.t.Fatalf("peer seen %v; not %v or %v", seen, before.peer, after.peer)
	}
}

// someOf returns a sorted random sample of the numbers in the range [first, last]. The last
// argument limits the size of the sample, except in a soak run, which gets the whole range.
func someOf(r *rand.Rand, first, last, most int) (list []int) {
	if testing.Short() {
		most = (most + 3) / 4
	}
	n := last - first + 1
	if long.Soaking() || most > n {
		most = n
	}
	list = r.Perm(n)[:most]
	slices.Sort(list)
	for i := range list {
		list[i] += first
	}
	return list
}
