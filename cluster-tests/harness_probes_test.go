package clustertests

import (
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/cluster-tests/workload"
	"github.com/holdfast-db/holdfast/internal/devtools/bench"
)

// probes is a set of clients whose requests must never fail, even when the leader changes. Each
// node gets one client of each probeKind: a writer, a default reader, a consistent reader, a
// blocking query on the writer's key, and a blocking query on a key that is never written. Each
// client has its own connection and one request in flight.
type probes struct {
	t    testing.TB
	over atomic.Bool
	wg   sync.WaitGroup
	all  []*probe

	mu     sync.Mutex
	stalls []span // guarded by mu; periods in which this process did not run
}

// noteStalls records the periods in which the test process itself is stalled, so that they are not
// counted as latency of a node.
func (p *probes) noteStalls() {
	tick := time.NewTicker(10 * time.Millisecond)
	defer tick.Stop()
	for s := (span{ended: time.Now()}); !p.over.Load(); {
		<-tick.C
		if s = (span{s.ended, time.Now()}); s.took() > 250*time.Millisecond {
			p.mu.Lock()
			p.stalls = append(p.stalls, s)
			p.mu.Unlock()
		}
	}
}

// without returns the duration of s, minus the time during which s overlaps the given spans. The
// given spans must not overlap each other.
func (s span) without(others []span) time.Duration {
	left := s.took()
	for _, o := range others {
		left -= max(min(o.ended.Sub(s.began), s.took())-max(o.began.Sub(s.began), 0), 0)
	}
	return left
}

// probeKind is the kind of request that a probe sends.
type probeKind uint8

const (
	writes probeKind = iota
	readsByDefault
	readsConsistently
	waitsForWrites
	waitsForTimeout
)

func (e probeKind) String() string {
	return [...]string{"writes", "default reads", "consistent reads", "queries for what changes", "queries for what does not"}[e]
}

// idleQueryWait is the wait time of the blocking query on the key that is never written.
const idleQueryWait = 2 * time.Second

type probe struct {
	node *node
	kind probeKind
	// away is set while the node is being restarted on purpose. A closed connection is then not a
	// failure.
	away atomic.Bool

	mu       sync.Mutex
	answered []span   // guarded by mu
	failed   []string // guarded by mu
}

// span is a period of time, usually that of one request.
type span struct{ began, ended time.Time }

func (s span) took() time.Duration { return s.ended.Sub(s.began) }

// startProbes starts probes at the given nodes.
func (c *cluster) startProbes(nodes ...*node) *probes {
	c.t.Helper()
	p := &probes{t: c.t}
	p.wg.Go(p.noteStalls)
	for _, n := range nodes {
		if w := put(n, "patient/"+n.name, "first", ""); !w.ok {
			c.t.Fatalf("%+v", w)
		}
		for e := writes; e <= waitsForTimeout; e++ {
			one := &probe{node: n, kind: e}
			p.all = append(p.all, one)
			p.wg.Go(func() { one.work(&p.over) })
		}
	}
	return p
}

func (p *probe) work(over *atomic.Bool) {
	for !over.Load() {
		if p.away.Load() {
			time.Sleep(5 * time.Millisecond)
			continue
		}
		conn, err := bench.Dial(p.node.http, dialTimeout)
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
			p.answered = append(p.answered, span{began, time.Now()})
			p.mu.Unlock()
			if p.kind != waitsForWrites {
				time.Sleep(time.Millisecond)
			}
		}
		conn.Close()
	}
}

// lost records a failed request. Failures are ignored while the node is being restarted on purpose,
// unless the parameter mine is true, which means that the node should have served the request
// anyway.
func (p *probe) lost(what string, mine bool) {
	if !mine && p.away.Load() {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.failed = append(p.failed, what)
}

func (p *probe) request(i int, index uint64) []byte {
	key := "patient/" + p.node.name
	switch p.kind {
	case writes:
		return putRequest(key, fmt.Appendf(nil, "%d at %v", i, time.Now()))
	case readsByDefault:
		return getRequest(key, "")
	case readsConsistently:
		return getRequest(key, "consistent")
	case waitsForWrites:
		return getRequest(key, fmt.Sprintf("index=%d&wait=1s", index))
	}
	return getRequest("patient/nobody", fmt.Sprintf("index=%d&wait=%v", index, idleQueryWait))
}

// at returns the probes of a node.
func (p *probes) at(n *node) []*probe {
	return slices.DeleteFunc(slices.Clone(p.all), func(o *probe) bool { return o.node != n })
}

// leave tells the probes of a node to expect its shutdown, until comeBack is called.
func (p *probes) leave(n *node)    { p.setAway(n, true) }
func (p *probes) comeBack(n *node) { p.setAway(n, false) }

func (p *probes) setAway(n *node, away bool) {
	for _, o := range p.at(n) {
		o.away.Store(away)
	}
}

// awaitResponses waits until each probe has received the given number of further responses. It
// skips the probes of nodes that are being restarted, and the blocking queries on the key that is
// never written.
func (p *probes) awaitResponses(c *cluster, more int) {
	c.t.Helper()
	count := func(o *probe) int { o.mu.Lock(); defer o.mu.Unlock(); return len(o.answered) }
	target := map[*probe]int{}
	for _, o := range p.all {
		if !o.away.Load() && o.kind != waitsForTimeout {
			target[o] = count(o) + more
		}
	}
	for o, enough := range target {
		c.wait(30*time.Second, fmt.Sprintf("%s at %s are answered", o.kind, o.node), func() bool { return count(o) >= enough })
	}
}

// stop stops the probes and reports their failures as test errors.
func (p *probes) stop() {
	p.t.Helper()
	p.over.Store(true)
	p.wg.Wait()
	for _, o := range p.all {
		if len(o.failed) > 0 {
			p.t.Errorf("%d %s at %s failed, the first: %s", len(o.failed), o.kind, o.node, o.failed[0])
		}
	}
}

// longest returns the duration of the slowest request that overlapped the period from..to, not
// counting stalls. It returns 0 if there was none.
func (p *probe) longest(from, to time.Time, stalls ...span) time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()
	var most time.Duration
	for i := len(p.answered) - 1; i >= 0 && !p.answered[i].ended.Before(from); i-- {
		if s := p.answered[i]; s.began.Before(to) {
			most = max(most, s.without(stalls))
		}
	}
	return most
}

// gap returns the longest interval between consecutive responses that overlaps the period from..to.
func (p *probe) gap(from, to time.Time) time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()
	var most time.Duration
	for i := len(p.answered) - 1; i > 0 && !p.answered[i].ended.Before(from); i-- {
		if p.answered[i-1].ended.Before(to) {
			most = max(most, p.answered[i].ended.Sub(p.answered[i-1].ended))
		}
	}
	return most
}
