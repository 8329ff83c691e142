package bench

import (
	"maps"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/HdrHistogram/hdrhistogram-go"
)

// stats holds the latencies and errors of one kind of request.
type stats struct {
	latency *hdrhistogram.Histogram // successful requests only
	inTime  int64                   // successful requests that completed in the measured interval
	failed  map[string]int64        // number of failures by label
	unknown int64                   // failed writes that may have been applied
}

// newStats returns empty statistics. Latencies are stored in nanoseconds with three significant
// digits, from 100 ns to one hour.
func newStats() *stats {
	return &stats{latency: hdrhistogram.New(100, int64(time.Hour), 3), failed: map[string]int64{}}
}

// maxFailureKinds limits the number of distinct error labels. Further ones are counted as "others".
const maxFailureKinds = 20

func (t *stats) fail(v outcome) {
	if _, known := t.failed[v.failure]; !known && len(t.failed) >= maxFailureKinds {
		v.failure = "others"
	}
	t.failed[v.failure]++
	if v.unknown {
		t.unknown++
	}
}

func (t *stats) add(o *stats) {
	t.latency.Merge(o.latency)
	t.inTime += o.inTime
	for failure, n := range o.failed {
		t.failed[failure] += n
	}
	t.unknown += o.unknown
}

// watchRow is the name of the result row for watch notifications.
const watchRow = "watch"

// record collects the statistics of a run. All connections share it: on a machine with few CPUs,
// one lock held for about 50 ns is cheaper than merging many records of 200 KiB each.
type record struct {
	mu     sync.Mutex
	kinds  map[string]*stats // by Op name or watchRow
	recent *stats            // all requests since the last call to progress
}

func newRecord(mix Mix, watchers bool) *record {
	r := &record{kinds: map[string]*stats{}, recent: newStats()}
	for op := range mix {
		r.kinds[op.String()] = newStats()
	}
	if watchers {
		r.kinds[watchRow] = newStats()
	}
	return r
}

// note records the outcome of a request or a watch notification. If counted is true, its latency or
// error is included in the result. If inTime is true, it counts toward throughput.
func (r *record) note(kind string, took time.Duration, v outcome, counted, inTime bool) {
	took = min(took, time.Hour)
	r.mu.Lock()
	defer r.mu.Unlock()
	t := r.kinds[kind]
	if v.failure != "" {
		if counted {
			t.fail(v)
		}
		r.recent.fail(v)
		return
	}
	if counted {
		_ = t.latency.RecordValue(int64(took)) // cannot fail, because took is in range
	}
	if inTime {
		t.inTime++
	}
	if kind != watchRow {
		_ = r.recent.latency.RecordValue(int64(took))
	}
}

// Progress is a progress report of a running benchmark.
type Progress struct {
	Elapsed   time.Duration // since the load began
	WarmingUp bool
	PerSecond float64 // successful requests per second since the last report
	P50, P99  time.Duration
	Errors    int64
}

// progress returns the statistics collected since the previous call, and resets them. The argument
// is the time that has passed since the previous call.
func (r *record) progress(since time.Duration) Progress {
	r.mu.Lock()
	defer r.mu.Unlock()
	h := r.recent.latency
	m := Progress{
		PerSecond: float64(h.TotalCount()) / since.Seconds(),
		P50:       time.Duration(h.ValueAtPercentile(50)), P99: time.Duration(h.ValueAtPercentile(99)),
	}
	for _, n := range r.recent.failed {
		m.Errors += n
	}
	h.Reset()
	clear(r.recent.failed)
	return m
}

// Result holds the settings and measurements of a run.
type Result struct {
	Target       Target
	Addresses    []string
	Connections  int
	Rate         float64 `json:",omitempty"` // target requests per second; 0 for a closed loop
	Keys         int
	Distribution Distribution
	ValueSize    int
	TxnOps       int     `json:",omitempty"`
	Watchers     int     `json:",omitempty"`
	WatchBy      WatchBy `json:",omitempty"`
	Seed         uint64
	Seconds      float64 // length of the measured interval
	Interrupted  bool    `json:",omitempty"`
	// Operations has one row per kind of request, sorted by name. They are followed by the row
	// "all" if there is more than one kind, and by the row "watch" if there were watchers.
	Operations []Operation
	// Unsent is the number of requests of an open loop that were due but never sent, because all
	// connections were waiting for responses until the run ended. They are not included in any
	// latency.
	Unsent int64
	Server CPU
	Client CPU // this process
}

// Operation holds the measurements for one kind of request.
type Operation struct {
	Name         string
	Count        int64   // successful requests
	PerSecond    float64 // counts only requests that completed in the measured interval
	Milliseconds Latency
	Errors       map[string]int64 `json:",omitempty"` // by kind
	// OutcomeUnknown is the number of failed writes that may still have been applied.
	OutcomeUnknown int64
}

// Latency summarizes the latencies of successful requests. For watchers, the latency is the time
// from the acknowledgment of a write to its notification, or 0 if the notification came first.
type Latency struct{ Mean, P50, P90, P99, P999, Max float64 }

// CPU is the CPU time used during the measured interval.
type CPU struct {
	// MicrosecondsPerOperation is nil if the CPU time of any server is unknown, or if no request
	// succeeded.
	MicrosecondsPerOperation *float64
	// Problems explains why the CPU time could not be read.
	Problems []string `json:",omitempty"`
}

// AllRow is the name of the result row that sums up all kinds of requests.
const AllRow = "all"

// operations returns the result rows for a measured interval of the given length.
func (r *record) operations(seconds float64) []Operation {
	r.mu.Lock()
	defer r.mu.Unlock()
	var rows []Operation
	all, requests := newStats(), 0
	for _, name := range slices.Sorted(maps.Keys(r.kinds)) {
		if name != watchRow {
			rows = append(rows, r.kinds[name].operation(name, seconds))
			all.add(r.kinds[name])
			requests++
		}
	}
	if requests > 1 {
		rows = append(rows, all.operation(AllRow, seconds))
	}
	if w := r.kinds[watchRow]; w != nil {
		rows = append(rows, w.operation(watchRow, seconds))
	}
	return rows
}

// perSecond returns the throughput of all kinds of requests together.
func (r *record) perSecond(seconds float64) float64 {
	r.mu.Lock()
	defer r.mu.Unlock()
	var n int64
	for name, t := range r.kinds {
		if name != watchRow {
			n += t.inTime
		}
	}
	return float64(n) / seconds
}

func (t *stats) operation(name string, seconds float64) Operation {
	at := func(percent float64) float64 { return millis(float64(t.latency.ValueAtPercentile(percent))) }
	o := Operation{
		Name: name, Count: t.latency.TotalCount(), Errors: maps.Clone(t.failed), OutcomeUnknown: t.unknown,
		Milliseconds: Latency{
			Mean: millis(t.latency.Mean()), P50: at(50), P90: at(90), P99: at(99), P999: at(99.9), Max: millis(float64(t.latency.Max())),
		},
	}
	if seconds > 0 {
		o.PerSecond = float64(t.inTime) / seconds
	}
	return o
}

// millis converts nanoseconds to milliseconds, truncated to whole microseconds.
func millis(nanoseconds float64) float64 {
	return math.Trunc(nanoseconds/float64(time.Microsecond)) / 1000
}
