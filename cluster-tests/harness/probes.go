package harness

import (
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/cluster-tests/workload"
	"github.com/holdfast-db/holdfast/cmd/holdfast/devtools/bench"
)

// Probes is a set of clients whose requests must never fail, even when the leader changes. Each
// node gets one client of each ProbeKind: a writer, a default reader, a consistent reader, a
// blocking query on the writer's key, and a blocking query on a key that is never written. Each
// client has its own connection and one request in flight.
type Probes struct {
	t    testing.TB
	over atomic.Bool
	wg   sync.WaitGroup
	All  []*Probe
}

// ProbeKind is the kind of request that a probe sends.
type ProbeKind uint8

const (
	Writes ProbeKind = iota
	readsByDefault
	readsConsistently
	WaitsForWrites
	waitsForTimeout
)

func (e ProbeKind) String() string {
	return [...]string{"writes", "default reads", "consistent reads", "queries for what changes", "queries for what does not"}[e]
}

// idleQueryWait is the wait time of the blocking query on the key that is never written.
const idleQueryWait = 2 * time.Second

type Probe struct {
	node *Node
	Kind ProbeKind
	// away is set while the node is being restarted on purpose. A closed connection is then not a
	// failure.
	away atomic.Bool

	mu       sync.Mutex
	answered []time.Time // guarded by mu
	failed   []string    // guarded by mu
}

// StartProbes starts probes at the given nodes.
func (c *Cluster) StartProbes(nodes ...*Node) *Probes {
	c.T.Helper()
	p := &Probes{t: c.T}
	for _, n := range nodes {
		if w := Put(n, "patient/"+n.Name, "first", ""); !w.OK {
			c.T.Fatalf("%+v", w)
		}
		for e := Writes; e <= waitsForTimeout; e++ {
			one := &Probe{node: n, Kind: e}
			p.All = append(p.All, one)
			p.wg.Go(func() { one.work(&p.over) })
		}
	}
	return p
}

func (p *Probe) work(over *atomic.Bool) {
	for !over.Load() {
		if p.away.Load() {
			time.Sleep(5 * time.Millisecond)
			continue
		}
		conn, err := bench.Dial(p.node.HTTP, DialTimeout)
		if err != nil {
			p.lost(fmt.Sprintf("no connection: %v", err), false)
			continue
		}
		for i := 0; !over.Load(); i++ {
			leaving, began := p.away.Load(), time.Now()
			status, err := conn.Do(p.request(i, conn.Index), began.Add(workload.RequestTimeout))
			if err != nil {
				p.lost(err.Error(), !leaving)
				break
			}
			if status != 200 && status != 404 {
				p.lost(fmt.Sprintf("status %d at %s: %.300s", status, began.UTC().Format("15:04:05.000"), conn.Body()), true)
				continue
			}
			p.mu.Lock()
			p.answered = append(p.answered, time.Now())
			p.mu.Unlock()
			if p.Kind != WaitsForWrites {
				time.Sleep(time.Millisecond)
			}
		}
		conn.Close()
	}
}

// lost records a failed request. Failures are ignored while the node is being restarted on purpose,
// unless the parameter mine is true, which means that the node should have served the request
// anyway.
func (p *Probe) lost(what string, mine bool) {
	if !mine && p.away.Load() {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.failed = append(p.failed, what)
}

func (p *Probe) request(i int, index uint64) []byte {
	key := "patient/" + p.node.Name
	switch p.Kind {
	case Writes:
		return PutRequest(key, fmt.Appendf(nil, "%d at %v", i, time.Now()))
	case readsByDefault:
		return GetRequest(key, "")
	case readsConsistently:
		return GetRequest(key, "consistent")
	case WaitsForWrites:
		return GetRequest(key, fmt.Sprintf("index=%d&wait=1s", index))
	}
	return GetRequest("patient/nobody", fmt.Sprintf("index=%d&wait=%v", index, idleQueryWait))
}

// At returns the probes of a node.
func (p *Probes) At(n *Node) []*Probe {
	return slices.DeleteFunc(slices.Clone(p.All), func(o *Probe) bool { return o.node != n })
}

// Leave tells the probes of a node to expect its shutdown, until ComeBack is called.
func (p *Probes) Leave(n *Node)    { p.setAway(n, true) }
func (p *Probes) ComeBack(n *Node) { p.setAway(n, false) }

func (p *Probes) setAway(n *Node, away bool) {
	for _, o := range p.At(n) {
		o.away.Store(away)
	}
}

// AwaitResponses waits until each probe has received the given number of further responses. It
// skips the probes of nodes that are being restarted, and the blocking queries on the key that is
// never written.
func (p *Probes) AwaitResponses(c *Cluster, more int) {
	c.T.Helper()
	count := func(o *Probe) int { o.mu.Lock(); defer o.mu.Unlock(); return len(o.answered) }
	target := map[*Probe]int{}
	for _, o := range p.All {
		if !o.away.Load() && o.Kind != waitsForTimeout {
			target[o] = count(o) + more
		}
	}
	for o, enough := range target {
		c.Wait(30*time.Second, fmt.Sprintf("%s at %s are answered", o.Kind, o.node), func() bool { return count(o) >= enough })
	}
}

// Stop stops the probes and reports their failures as test errors.
func (p *Probes) Stop() {
	p.t.Helper()
	p.over.Store(true)
	p.wg.Wait()
	for _, o := range p.All {
		if len(o.failed) > 0 {
			p.t.Errorf("%d %s at %s failed, the first: %s", len(o.failed), o.Kind, o.node, o.failed[0])
		}
	}
}

// Gap returns the longest interval between consecutive responses that overlaps the period from..to.
func (p *Probe) Gap(from, to time.Time) time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()
	var most time.Duration
	for i := len(p.answered) - 1; i > 0 && !p.answered[i].Before(from); i-- {
		if p.answered[i-1].Before(to) {
			most = max(most, p.answered[i].Sub(p.answered[i-1]))
		}
	}
	return most
}
