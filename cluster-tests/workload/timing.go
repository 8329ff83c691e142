package workload

import (
	"cmp"
	"math"
	"slices"
	"sort"
	"time"

	"github.com/holdfast-db/holdfast/cluster-tests/history"
)

// watermark records the highest value, such as a revision, that had been reached at each point in
// time.
type watermark struct {
	steps []step
}

type step struct {
	at    time.Duration
	reach uint64
}

func (f *watermark) add(at time.Duration, reach uint64) { f.steps = append(f.steps, step{at, reach}) }

// prepare must be called after the last add and before any query.
func (f *watermark) prepare() {
	slices.SortFunc(f.steps, func(a, b step) int { return cmp.Compare(a.at, b.at) })
	for i := 1; i < len(f.steps); i++ {
		f.steps[i].reach = max(f.steps[i].reach, f.steps[i-1].reach)
	}
}

// before returns the highest value reached before the given time, and the time of the last sample
// before then.
func (f *watermark) before(at time.Duration) (reach uint64, since time.Duration) {
	i := sort.Search(len(f.steps), func(i int) bool { return f.steps[i].at >= at })
	if i == 0 {
		return 0, 0
	}
	return f.steps[i-1].reach, f.steps[i-1].at
}

// first returns the time at which a value was first reached, or math.MaxInt64 if it never was.
func (f *watermark) first(reach uint64) time.Duration {
	i := sort.Search(len(f.steps), func(i int) bool { return f.steps[i].reach >= reach })
	if i == len(f.steps) {
		return math.MaxInt64
	}
	return f.steps[i].at
}

// nodeResponses records the timing and revisions of one node's responses.
type nodeResponses struct {
	applied watermark
	// calls is sorted by call time. After prepare, the ret field of each element is the earliest
	// return time of that request or any later one.
	calls []period
}

type period struct{ call, ret time.Duration }

func (s *nodeResponses) add(o history.Op, applied uint64) {
	s.applied.add(o.Return, applied)
	s.calls = append(s.calls, period{o.Call, o.Return})
}

func (s *nodeResponses) prepare() {
	s.applied.prepare()
	slices.SortFunc(s.calls, func(a, b period) int { return cmp.Compare(a.call, b.call) })
	for i := len(s.calls) - 2; i >= 0; i-- {
		s.calls[i].ret = min(s.calls[i].ret, s.calls[i+1].ret)
	}
}

// firstResponseAfter returns the time of the earliest response to a request sent at or after the
// given time, or math.MaxInt64 if there is none.
func (s *nodeResponses) firstResponseAfter(at time.Duration) time.Duration {
	i := sort.Search(len(s.calls), func(i int) bool { return s.calls[i].call >= at })
	if i == len(s.calls) {
		return math.MaxInt64
	}
	return s.calls[i].ret
}

// indexTimes bounds the time at which each index was created, using the requests whose responses
// contained an index.
type indexTimes struct {
	indexes []uint64
	// These slices run parallel to indexes. begun[i] is the latest call time of any request that
	// returned indexes[i] or a lower index. seen[i] is the earliest time of any response with
	// indexes[i] or a higher index.
	begun, seen []time.Duration
}

// newIndexTimes builds the bounds from the decided requests for which the function index returns
// true.
func newIndexTimes(ops []history.Op, index func(history.Op) (uint64, bool)) *indexTimes {
	type at struct {
		index     uint64
		call, ret time.Duration
	}
	var all []at
	for _, o := range ops {
		if i, ok := index(o); ok && o.Outcome == history.Decided {
			all = append(all, at{i, o.Call, o.Return})
		}
	}
	slices.SortFunc(all, func(a, b at) int { return cmp.Compare(a.index, b.index) })
	c := &indexTimes{}
	for i, a := range all {
		begun := a.call
		if i > 0 {
			begun = max(begun, c.begun[i-1])
		}
		c.indexes, c.begun, c.seen = append(c.indexes, a.index), append(c.begun, begun), append(c.seen, a.ret)
	}
	for i := len(all) - 2; i >= 0; i-- {
		c.seen[i] = min(c.seen[i], c.seen[i+1])
	}
	return c
}

// notBefore returns a lower bound for the time at which an index was created: the latest call of a
// request that returned a lower index.
func (c *indexTimes) notBefore(index uint64) time.Duration {
	i, _ := slices.BinarySearch(c.indexes, index) // the first element that is not lower
	if i == 0 {
		return 0
	}
	return c.begun[i-1]
}

// notAfter returns an upper bound for the time at which an index was created: the earliest response
// with that or a higher index. ok is false if there was no such response.
func (c *indexTimes) notAfter(index uint64) (at time.Duration, ok bool) {
	i, _ := slices.BinarySearch(c.indexes, index)
	if i == len(c.indexes) {
		return 0, false
	}
	return c.seen[i], true
}
