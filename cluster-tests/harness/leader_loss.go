package harness

import (
	"fmt"
	"io"
	"net/http"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/cmd/holdfast/devtools/bench"
)

// longestGap returns the longest interval between consecutive acknowledgements, considering only
// intervals that end after the given time. It sorts acks.
func longestGap(acks []time.Time, at time.Time) (gap time.Duration) {
	slices.SortFunc(acks, time.Time.Compare)
	for i, ack := range acks[1:] {
		if ack.After(at) {
			gap = max(gap, ack.Sub(acks[i]))
		}
	}
	return gap
}

// MeasureLeaderLoss disrupts the leader once under a write load. It returns the longest interval
// between two acknowledgements that ends after the disruption began, and the number of failed
// writes. Writes go to the followers, and also to the leader if the disruption is a leadership
// transfer.
func MeasureLeaderLoss(t *testing.T, s System, how string) (gap time.Duration, failed int) {
	leader := s.Leader()
	var nodes []int
	for n := range 3 {
		if n != leader || how == "handed over" {
			nodes = append(nodes, n)
		}
	}
	load := StartLoad(s, nodes)
	load.Await(t, 100)
	at := time.Now()
	s.Disrupt(leader, (leader+1)%3, how)
	load.AwaitAfter(t, at, 100)
	acks, failed := load.End()
	s.Restore(leader, how)
	return longestGap(acks, at), failed
}

// Load writes to some nodes until end is called.
type Load struct {
	target bench.Target
	client *http.Client
	stop   chan struct{}
	wg     sync.WaitGroup

	mu     sync.Mutex
	acks   []time.Time // guarded by mu
	failed int         // guarded by mu
}

func StartLoad(s System, nodes []int) *Load {
	l := &Load{target: s.Target(), stop: make(chan struct{}), client: &http.Client{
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
				r := s.Put(n, fmt.Sprintf("leader/%d/%d", n, i%1000), time.Now().String())
				l.wg.Go(func() { l.write(r) })
			}
		})
	}
	return l
}

func (l *Load) write(r *http.Request) {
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

// Await waits until there are n acknowledgements.
func (l *Load) Await(t *testing.T, n int) { l.AwaitAfter(t, time.Time{}, n) }

func (l *Load) AwaitAfter(t *testing.T, at time.Time, n int) {
	t.Helper()
	if !Eventually(30*time.Second, func() bool {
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

// End stops the load, waits for writes in flight, and returns the results.
func (l *Load) End() (acks []time.Time, failed int) {
	close(l.stop)
	l.wg.Wait()
	l.client.CloseIdleConnections()
	return l.acks, l.failed
}
