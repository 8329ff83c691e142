// Package workload provides the client workloads that test a cluster, each with a checker for the
// guarantees that it exercises.
//
// A workload uses only the HTTP API, through one http.Client per node. The same code therefore runs
// against processes, containers, and simulated clusters with an in-memory network. A checker sees
// only the history: the requests, their responses, and their times.
//
// The guarantees that the checkers enforce are described in docs/concepts/consistency.md and in the
// comment on each workload type.
package workload

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/holdfast-db/holdfast/cluster-tests/history"
	"github.com/holdfast-db/holdfast/internal/util/retry"
)

// Workload is a set of clients together with the checker for their history. A value is used for
// only one run.
type Workload interface {
	// Name returns a short, constant name. All keys of the workload start with this name and a
	// slash, so that several workloads can share a cluster.
	Name() string
	// Setup prepares the initial state. It is called before any fault is injected.
	Setup(ctx context.Context, e *Env) error
	// Clients runs the clients. It returns after ctx is done and all clients have stopped.
	Clients(ctx context.Context, e *Env)
	// Finish makes the final requests. It is called after all faults are healed and the nodes are
	// in sync.
	Finish(ctx context.Context, e *Env) error
	// Check returns the anomalies in ops, which holds only this workload's requests.
	Check(ops []history.Op) []Anomaly
}

// Anomaly is a violation of a guarantee.
type Anomaly struct {
	Workload string `json:"workload"`
	// Kind is a short name, such as "G-single", "lost update" or "read of the past".
	Kind string `json:"kind"`
	// Text describes the violation for a reader who knows the API.
	Text string `json:"text"`
	// Ops holds the IDs of the requests that show the violation.
	Ops []int `json:"ops"`
}

func (a Anomaly) String() string { return fmt.Sprintf("%s: %s: %s", a.Workload, a.Kind, a.Text) }

// anomaly returns an Anomaly for the given requests, and appends their descriptions to its text.
func anomaly(kind, text string, ops ...history.Op) Anomaly {
	a := Anomaly{Kind: kind, Text: text}
	for _, o := range ops {
		a.Workload = o.Workload
		a.Ops = append(a.Ops, o.ID)
		a.Text += "\n  " + o.String()
	}
	return a
}

// Env is the environment in which workloads run.
type Env struct {
	// Nodes lists all members and then all edges, running or not, in a fixed order.
	Nodes []*Node
	// History records the requests and their outcomes.
	History *history.History
	// Seed determines the random choices of each client, but not their timing.
	Seed uint64
	// Think is the mean time a client waits between two requests.
	Think time.Duration
	// Clients is the approximate number of clients per workload.
	Clients int
	// MayCompact lets a workload drop the history of all workloads.
	MayCompact bool

	mu       sync.Mutex
	inFlight map[*Node]int  // number of requests in flight to each node
	excluded map[*Node]bool // nodes that Pick must not choose
	queue    []*turn        // clients waiting in Pick, in order of arrival
}

// turn is a client that is waiting for one of the given nodes to become available.
type turn struct {
	nodes []*Node
	rand  *rand.Rand
	got   chan *Node // has capacity 1
}

// Rand returns a random source for one client. The same seed, workload and client give the same
// sequence.
func (e *Env) Rand(workload string, client int) *rand.Rand {
	h := e.Seed
	for _, b := range []byte(workload) {
		h = h*1099511628211 + uint64(b)
	}
	return rand.New(rand.NewPCG(h, uint64(client)))
}

// Voters returns the nodes that are voters at the start of the run.
func (e *Env) Voters() []*Node {
	return slices.DeleteFunc(slices.Clone(e.Nodes), func(n *Node) bool { return !n.Voter })
}

// Members returns the nodes that are not edges.
func (e *Env) Members() []*Node { return Members(e.Nodes) }

// Learners returns the nodes that are not voters at the start of the run, including edges.
func (e *Env) Learners() []*Node {
	return slices.DeleteFunc(slices.Clone(e.Nodes), func(n *Node) bool { return n.Voter })
}

// maxPerNode limits the number of clients with a request in flight to one node. A node that hangs
// then blocks only a few clients, and the others continue.
const maxPerNode = 3

// Pick chooses a random node from nodes, and reserves a request slot at it until release is called.
// If all the nodes are busy, clients wait in order of arrival, so that fast clients cannot starve
// slow ones. ok is false if ctx is done.
func (e *Env) Pick(ctx context.Context, r *rand.Rand, nodes []*Node) (n *Node, release func(), ok bool) {
	if ctx.Err() != nil {
		return nil, nil, false
	}
	mine := &turn{nodes: nodes, rand: r, got: make(chan *Node, 1)}
	e.mu.Lock()
	e.queue = append(e.queue, mine)
	e.serve()
	e.mu.Unlock()
	select {
	case n = <-mine.got:
		return n, func() { e.release(n) }, true
	case <-ctx.Done():
	}
	e.mu.Lock()
	e.queue = slices.DeleteFunc(e.queue, func(o *turn) bool { return o == mine })
	e.mu.Unlock()
	select {
	case n = <-mine.got:
		e.release(n)
	default:
	}
	return nil, nil, false
}

func (e *Env) release(n *Node) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.inFlight[n]--
	e.serve()
}

// serve assigns available nodes to the waiting clients, in order. The caller holds mu.
func (e *Env) serve() {
	if e.inFlight == nil {
		e.inFlight = map[*Node]int{}
	}
	e.queue = slices.DeleteFunc(e.queue, func(t *turn) bool {
		free := slices.DeleteFunc(slices.Clone(t.nodes), func(n *Node) bool { return e.excluded[n] || e.inFlight[n] >= maxPerNode })
		if len(free) == 0 {
			return false
		}
		n := free[t.rand.IntN(len(free))]
		e.inFlight[n]++
		t.got <- n
		return true
	})
}

// Exclude stops Pick from choosing a node. It returns when the node's request slots have all been
// released, or when ctx is done.
func (e *Env) Exclude(ctx context.Context, n *Node) {
	for e.leave(n) > 0 && ctx.Err() == nil {
		retry.Sleep(ctx, 5*time.Millisecond)
	}
}

func (e *Env) leave(n *Node) (asked int) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.excluded == nil {
		e.excluded = map[*Node]bool{}
	}
	e.excluded[n] = true
	return e.inFlight[n]
}

// Include lets Pick choose an excluded node again.
func (e *Env) Include(n *Node) {
	e.mu.Lock()
	defer e.mu.Unlock()
	delete(e.excluded, n)
	e.serve()
}

// Pause waits for a client's think time, a random duration between zero and twice Think.
func (e *Env) Pause(ctx context.Context, r *rand.Rand) {
	if e.Think > 0 {
		retry.Sleep(ctx, time.Duration(r.Int64N(int64(2*e.Think))))
	}
}

// loop runs one client until ctx is done. It repeatedly picks one of nodes and calls request with a
// sequence number that starts at 0. After an undecided request it adds a short pause, so that
// instant failures do not make the client spin.
func (e *Env) loop(ctx context.Context, r *rand.Rand, nodes []*Node, request func(n *Node, seq int) (decided bool)) {
	for seq := 0; ; seq++ {
		n, release, ok := e.Pick(ctx, r, nodes)
		if !ok {
			return
		}
		decided := request(n, seq)
		release()
		if !decided {
			retry.Sleep(ctx, 5*time.Millisecond)
		}
		e.Pause(ctx, r)
	}
}

// slowPace is the pause that loopSlowly adds to the think time.
const slowPace = 100 * time.Millisecond

// loopSlowly is like loop over all nodes, for a client that needs only a few requests a second.
func (e *Env) loopSlowly(ctx context.Context, r *rand.Rand, request func(n *Node, seq int)) {
	for seq := 0; retry.Sleep(ctx, slowPace); seq++ {
		n, release, ok := e.Pick(ctx, r, e.Nodes)
		if !ok {
			return
		}
		request(n, seq)
		release()
		e.Pause(ctx, r)
	}
}

// each runs n clients concurrently, numbered from 0, and waits for all of them.
func (e *Env) each(n int, client func(id int)) {
	var running sync.WaitGroup
	for id := range n {
		running.Go(func() { client(id) })
	}
	running.Wait()
}

// All returns a new instance of every workload that runs on any cluster.
func All() []Workload {
	return []Workload{
		NewSet(), NewRegister(), NewJournal(), NewCounter(), NewCausal(), NewAppend(), NewBank(), NewLongFork(), NewDeploys(),
		NewLocks(), NewQueues(), NewSemaphores(), NewWatches(), NewFeeds(), NewExpiry(), NewIncrements(), NewBackups(), NewRestores(),
	}
}

// Alone reports whether a workload must have a cluster to itself, because it violates the
// guarantees that other workloads check. Such a workload has an Alone method that returns true.
func Alone(w Workload) bool {
	a, ok := w.(interface{ Alone() bool })
	return ok && a.Alone()
}

// Run is a set of workloads running against one cluster.
type Run struct {
	env       *Env
	workloads []Workload
	end       context.CancelFunc
	running   sync.WaitGroup
}

// Start sets up the workloads one after another, and then starts their clients.
func Start(ctx context.Context, e *Env, workloads ...Workload) (*Run, error) {
	for _, w := range workloads {
		if err := w.Setup(ctx, e); err != nil {
			return nil, fmt.Errorf("set up %s: %w", w.Name(), err)
		}
	}
	for _, n := range e.Nodes {
		n.history.Store(e.History)
	}
	r := &Run{env: e, workloads: workloads}
	ctx, r.end = context.WithCancel(ctx)
	for _, w := range workloads {
		r.running.Go(func() { w.Clients(ctx, e) })
	}
	return r, nil
}

// Stop stops the clients, and waits until their requests in flight have finished.
func (r *Run) Stop() {
	r.end()
	r.running.Wait()
	for _, n := range r.env.Nodes {
		n.history.Store(nil)
	}
}

// Names returns the names of the workloads that Verify checks.
func (r *Run) Names() (names []string) {
	for _, w := range r.workloads {
		names = append(names, w.Name())
	}
	return names
}

// Verify calls Finish on each workload and returns all anomalies. The cluster must be healed and in
// sync. An error means that the final requests failed.
func (r *Run) Verify(ctx context.Context) ([]Anomaly, error) {
	for _, w := range r.workloads {
		if err := w.Finish(ctx, r.env); err != nil {
			return r.Check(), fmt.Errorf("last reads of %s: %w", w.Name(), err)
		}
	}
	return r.Check(), nil
}

// Rewound tells the run that the cluster has legitimately lost writes, for example through a
// restore. Only the workloads whose guarantees still hold are then checked.
func (r *Run) Rewound() {
	r.workloads = slices.DeleteFunc(slices.Clone(r.workloads), func(w Workload) bool {
		b, ok := w.(*Backups)
		if ok {
			b.rewound = true
		}
		_, subsets := w.(*Subsets)
		return !ok && !subsets
	})
}

// Check returns the anomalies in the history recorded so far.
func (r *Run) Check() (found []Anomaly) {
	for _, w := range r.workloads {
		shown, ops := map[string]int{}, r.env.History.Ops(w.Name())
		for _, a := range append(w.Check(ops), turnedAway(ops)...) {
			shown[a.Kind]++
			if shown[a.Kind] > maxAnomalies {
				continue
			}
			a.Workload = w.Name()
			found = append(found, a)
		}
	}
	return found
}

// maxAnomalies limits the reported anomalies of one kind per workload, because a single lost write
// may be missed by a thousand reads.
const maxAnomalies = 5
