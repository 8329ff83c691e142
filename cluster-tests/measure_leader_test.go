package clustertests

import (
	"flag"
	"fmt"
	"io"
	"net/http"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/internal/devtools/bench"
)

var roundsFlag = flag.Int("measure-leader-rounds", 10, "how often TestMeasureLeader takes the leader away in each way")

// TestMeasureLeader measures how long no write is acknowledged when the leader is killed, paused,
// or asked to transfer leadership. Run it with make bench-leader. The other products that are
// installed take turns at the same test on the same machine, with their default settings.
//
// The load is open-loop: a write starts every 5 ms at each remaining node, regardless of earlier
// writes. A gap is therefore caused by the system, and not by a client that waits for a response
// that never comes.
func TestMeasureLeader(t *testing.T) {
	requireMeasureFlag(t, "make bench-leader")
	all, absent := products(voters)
	for _, a := range absent {
		t.Log("left out: ", a)
	}
	systems := map[string]system{}
	for _, p := range all {
		systems[p.name] = p.start(t)
	}
	r := &report{t: t, data: "a small write every 5 ms at each node that is left"}
	defer r.print()
	r.columns("system", "leader is", "median", "least", "most", "failed writes", "of")
	for _, how := range []string{"killed", "paused", "handed over"} {
		gaps, failed := map[string][]time.Duration{}, map[string]int{}
		for range *roundsFlag {
			for _, p := range all {
				gap, lost := measureLeaderLoss(t, systems[p.name], how)
				gaps[p.name], failed[p.name] = append(gaps[p.name], gap), failed[p.name]+lost
				t.Logf("%s, leader %s: %v without an acknowledged write, %d writes failed", p.name, how, gap, lost)
			}
		}
		for _, p := range all {
			r.row(p.name, how, median(gaps[p.name]), slices.Min(gaps[p.name]), slices.Max(gaps[p.name]), failed[p.name], len(gaps[p.name]))
		}
	}
}

// measureLeaderLoss disrupts the leader once under a write load. It returns the longest interval
// between two acknowledgements that ends after the disruption began, and the number of failed
// writes. Writes go to the followers, and also to the leader if the disruption is a leadership
// transfer.
func measureLeaderLoss(t *testing.T, s system, how string) (gap time.Duration, failed int) {
	leader := s.leader()
	var nodes []int
	for n := range 3 {
		if n != leader || how == "handed over" {
			nodes = append(nodes, n)
		}
	}
	load := startLoad(s, nodes)
	load.await(t, 100)
	at := time.Now()
	s.disrupt(leader, (leader+1)%3, how)
	load.awaitAfter(t, at, 100)
	acks, failed := load.end()
	s.restore(leader, how)
	return longestGap(acks, at), failed
}

// load writes to some nodes until end is called.
type load struct {
	target bench.Target
	client *http.Client
	stop   chan struct{}
	wg     sync.WaitGroup

	mu     sync.Mutex
	acks   []time.Time // guarded by mu
	failed int         // guarded by mu
}

func startLoad(s system, nodes []int) *load {
	l := &load{target: s.target(), stop: make(chan struct{}), client: &http.Client{
		Timeout: 10 * time.Second, Transport: &http.Transport{MaxIdleConnsPerHost: 1000},
	}}
	for _, n := range nodes {
		l.wg.Go(func() {
			tick := time.NewTicker(5 * time.Millisecond)
			defer tick.Stop()
			for i := 0; ; i++ {
				select {
				case <-tick.C:
				case <-l.stop:
					return
				}
				r := s.put(n, fmt.Sprintf("leader/%d/%d", n, i%1000), time.Now().String())
				l.wg.Go(func() { l.write(r) })
			}
		})
	}
	return l
}

func (l *load) write(r *http.Request) {
	resp, err := l.client.Do(r)
	var body []byte
	if err == nil {
		body, err = io.ReadAll(resp.Body)
		resp.Body.Close()
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if err != nil || !l.target.Acknowledges(resp.StatusCode, body) {
		l.failed++
		return
	}
	l.acks = append(l.acks, time.Now())
}

// await waits until there are n acknowledgements.
func (l *load) await(t *testing.T, n int) { l.awaitAfter(t, time.Time{}, n) }

func (l *load) awaitAfter(t *testing.T, at time.Time, n int) {
	t.Helper()
	if !eventually(30*time.Second, func() bool {
		l.mu.Lock()
		defer l.mu.Unlock()
		after := 0
		for i := len(l.acks) - 1; i >= 0 && l.acks[i].After(at); i-- {
			after++
		}
		return after >= n
	}) {
		t.Fatal("no writes are acknowledged")
	}
}

// end stops the load, waits for writes in flight, and returns the results.
func (l *load) end() (acks []time.Time, failed int) {
	close(l.stop)
	l.wg.Wait()
	l.client.CloseIdleConnections()
	return l.acks, l.failed
}
