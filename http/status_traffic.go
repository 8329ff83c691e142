package http

import (
	"math"
	nethttp "net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/holdfast-db/holdfast/internal/util/retry"
)

// The node keeps an hour of traffic samples in memory, so that the web UI can show charts without
// a monitoring system. The histogram in /metrics cannot replace them: it has no history, and it
// includes the time that blocking queries wait.
const (
	trafficEvery   = 10 * time.Second
	trafficSamples = int(time.Hour / trafficEvery)

	// Latencies are counted in buckets that grow by 9 %, from a microsecond to about two minutes.
	bucketsPerDoubling = 8
	latencyBuckets     = 27 * bucketsPerDoubling
)

// trafficSample describes the API requests that ended during one interval.
type trafficSample struct {
	Time     int64   // the end of the interval (Unix time)
	Seconds  float64 // the length of the interval
	Requests uint64
	Errors   uint64  // the requests with a status of 500 or above, unless they were canceled
	Timed    uint64  // the requests that the percentiles cover
	P50, P99 float64 // in seconds, or 0 if Timed is 0
}

// traffic counts the requests of the current interval, and keeps the samples of earlier ones.
type traffic struct {
	requests, errors atomic.Uint64
	latencies        [latencyBuckets]atomic.Uint64

	mu      sync.Mutex
	samples []trafficSample // oldest first
}

// recorder returns the function that counts a finished request of a route. Only requests for keys
// and transactions are timed, and only if they did not ask to wait. The duration of the others
// depends on what the client asked for, and says little about the node.
func (t *traffic) recorder(rt route) func(x *Exchange, took time.Duration) {
	if !strings.HasPrefix(rt.path, "/v1/") {
		return func(*Exchange, time.Duration) {}
	}
	timed := strings.HasPrefix(rt.path, keyPath) || rt.path == "/v1/txn"
	return func(x *Exchange, took time.Duration) {
		t.requests.Add(1)
		// Canceled requests and writes over a quota also get such a status, but the node has not failed.
		if x.finalStatus() >= nethttp.StatusInternalServerError && !x.overQuota && x.Context().Err() == nil {
			t.errors.Add(1)
		}
		if index, _ := x.Query.Index(); timed && index == 0 && !x.awaitsReplication() {
			t.addLatency(took)
		}
	}
}

func (t *traffic) addLatency(took time.Duration) {
	bucket := int(math.Log2(float64(max(took.Microseconds(), 1))) * bucketsPerDoubling)
	t.latencies[min(bucket, latencyBuckets-1)].Add(1)
}

// sample ends the current interval, which lasted from start to end.
func (t *traffic) sample(start, end time.Time) {
	s := trafficSample{Time: end.Unix(), Seconds: end.Sub(start).Seconds(), Errors: t.errors.Swap(0), Requests: t.requests.Swap(0)}
	var upTo [latencyBuckets]uint64 // the number of requests in each bucket and those below it
	for i := range upTo {
		s.Timed += t.latencies[i].Swap(0)
		upTo[i] = s.Timed
	}
	percentile := func(p uint64) float64 {
		bucket, _ := slices.BinarySearch(upTo[:], (s.Timed*p+99)/100)
		return math.Ceil(math.Exp2(float64(bucket+1)/bucketsPerDoubling)) / 1e6 // the bucket's upper bound
	}
	if s.Timed > 0 {
		s.P50, s.P99 = percentile(50), percentile(99)
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.samples = append(t.samples[max(0, len(t.samples)+1-trafficSamples):], s)
}

// history returns a copy of the samples, which is never nil.
func (t *traffic) history() []trafficSample {
	t.mu.Lock()
	defer t.mu.Unlock()
	return append([]trafficSample{}, t.samples...)
}

// sampleTraffic takes samples until the server stops.
func (s *Server) sampleTraffic() {
	start := time.Now()
	for retry.Sleep(s.stopping, trafficEvery) {
		end := time.Now()
		s.traffic.sample(start, end)
		start = end
	}
}

// getTraffic serves GET /v1/agent/traffic.
func (s *Server) getTraffic(x *Exchange) error {
	return x.ReplyValue(struct {
		Node    string
		Samples []trafficSample
	}{s.status.Status().Name, s.traffic.history()})
}
