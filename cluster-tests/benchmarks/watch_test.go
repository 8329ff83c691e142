package benchmarks

import (
	"errors"
	"fmt"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/cluster-tests/harness"
	"github.com/holdfast-db/holdfast/cmd/holdfast/devtools/bench"
)

const (
	idleWatchers   = 10_000
	idleEvery      = 4 * time.Millisecond // interval between new watchers
	busyWatchers   = 100
	busyWrites     = 500 // per second
	busyKeys       = 100 // under the watched prefix
	busyWriters    = 8
	busyTime       = 10 * time.Second
	settleWatchers = 45 * time.Second // for the GC to run and return memory to the system
)

// TestMeasureWatch measures the cost of blocking queries and how fast they return after a write.
// Run it with make bench-watch.
func TestMeasureWatch(t *testing.T) {
	requireMeasureFlag(t, "make bench-watch")
	eachReport(t, map[string]func(*testing.T, *report){"idle": measureIdleWatchers, "busy": measureBusyWatchers})
}

// measureIdleWatchers measures a node's memory per idle blocking query, and its CPU use while the
// queries wait.
func measureIdleWatchers(t *testing.T, r *report) {
	r.columns("waiting", "watched", "KiB each at first", "KiB each at rest", "processor ms per s")
	for watched, query := range map[string]string{"a key": "", "a prefix": "recurse&"} {
		t.Run(watched, func(t *testing.T) {
			c, n := startVoters(t, harness.LoneVoter)
			index := uint64(0)
			for i := range idleWatchers / 100 { // the other watchers wait for keys that do not exist
				w := harness.Put(n, fmt.Sprintf("idle/%05d/k", i), "x", "")
				if !w.OK {
					t.Fatalf("%+v", w)
				}
				index = max(index, w.Revision)
			}
			arrives := time.NewTicker(idleEvery)
			defer arrives.Stop()
			first, rest, used := idle(c, n, func(i int) []byte {
				<-arrives.C
				return harness.GetRequest(fmt.Sprintf("idle/%05d/k", i), fmt.Sprintf("%sindex=%d", query, index))
			})
			r.row(idleWatchers, watched, first, rest, used)
		})
	}
}

// idle opens idleWatchers connections to a node and sends one request on each. It returns the
// memory per connection in KiB, both right away and after the node has settled, and the node's CPU
// use while idle, in milliseconds per second.
func idle(c *harness.Cluster, n *harness.Node, request func(i int) []byte) (first, rest string, used float64) {
	c.T.Helper()
	time.Sleep(settleWatchers / 3)
	m := watchMemory(c, n)
	before := m.sample()
	for i := range idleWatchers {
		r := request(i)
		conn, err := net.Dial("tcp", n.HTTP)
		if err == nil {
			_, err = conn.Write(r)
		}
		if err != nil {
			c.T.Fatal(err)
		}
		defer conn.Close()
	}
	c.Wait(time.Minute, "all wait", func() bool { return c.RequestsInFlight(n) > idleWatchers })
	each := func() string { return fmt.Sprintf("%.1f", float64(m.sample()-before)/idleWatchers/1024) }
	first = each()
	began := processorTime(c, n)
	time.Sleep(settleWatchers)
	return first, each(), millis(processorTime(c, n)-began) / settleWatchers.Seconds()
}

// measureBusyWatchers measures the time from sending a write until each watcher of the prefix has
// seen that write or a later one.
func measureBusyWatchers(t *testing.T, r *report) {
	r.columns("watchers", "writes per s", "watched", "mode", "replies per s", "p50", "p99", "most")
	for _, query := range []struct{ watched, mode string }{{"recurse", ""}, {"recurse", "stale"}, {"keys", ""}} {
		t.Run(query.watched+query.mode, func(t *testing.T) {
			c := harness.StartCluster(t, harness.Voters)
			for i := range busyKeys {
				if w := harness.Put(c.Nodes[0], fmt.Sprintf("busy/%03d", i), "x", ""); !w.OK {
					t.Fatalf("%+v", w)
				}
			}
			type seen struct {
				index uint64
				at    time.Time
			}
			var (
				over           atomic.Bool
				mu             sync.Mutex
				sent           []seen // guarded by mu
				failed         []error
				all            [busyWatchers][]seen
				watch, writing sync.WaitGroup
			)
			fail := func(err error) {
				mu.Lock()
				defer mu.Unlock()
				failed = append(failed, err)
			}
			for i := range all {
				watch.Go(func() {
					conn, err := bench.Dial(c.Nodes[i%len(c.Nodes)].HTTP, harness.DialTimeout)
					if err != nil {
						fail(err)
						return
					}
					defer conn.Close()
					for index := uint64(0); !over.Load(); index = conn.Index {
						if _, err := conn.Do(harness.GetRequest("busy/", fmt.Sprintf("%s&%s&wait=2s&index=%d", query.watched, query.mode, index)), time.Time{}); err != nil {
							fail(err)
							return
						}
						all[i] = append(all[i], seen{conn.Index, time.Now()})
					}
				})
			}
			began := time.Now()
			for i := range busyWriters {
				writing.Go(func() {
					conn, err := bench.Dial(c.Nodes[i%len(c.Nodes)].HTTP, harness.DialTimeout)
					if err != nil {
						fail(err)
						return
					}
					defer conn.Close()
					for n := i; n < busyWrites*int(busyTime/time.Second); n += busyWriters {
						time.Sleep(time.Until(began.Add(time.Duration(n) * time.Second / busyWrites)))
						at := time.Now()
						if _, err := conn.Do(harness.PutRequest(fmt.Sprintf("busy/%03d", n%busyKeys), fmt.Append(nil, n)), time.Time{}); err != nil {
							fail(err)
							return
						}
						mu.Lock()
						sent = append(sent, seen{conn.Index, at})
						mu.Unlock()
					}
				})
			}
			writing.Wait()
			took := time.Since(began)
			over.Store(true)
			watch.Wait()
			if err := errors.Join(failed...); err != nil {
				t.Fatal(err)
			}
			slices.SortFunc(sent, func(a, b seen) int { return int(a.index) - int(b.index) })
			var delays []time.Duration
			replies := 0
			for _, replied := range all {
				replies += len(replied)
				next := 0
				for _, w := range sent {
					for next < len(replied) && replied[next].index < w.index {
						next++
					}
					if next == len(replied) {
						break // the watcher stopped before the last writes
					}
					delays = append(delays, replied[next].at.Sub(w.at))
				}
			}
			if len(delays) < len(sent)*busyWatchers*9/10 {
				t.Fatalf("%d of %d writes were seen by the watchers", len(delays), len(sent)*busyWatchers)
			}
			slices.Sort(delays)
			r.row(busyWatchers, float64(len(sent))/took.Seconds(), query.watched, "mode "+query.mode, float64(replies)/took.Seconds(),
				delays[len(delays)/2], delays[len(delays)*99/100], delays[len(delays)-1])
		})
	}
}
