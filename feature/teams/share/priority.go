package share

import (
	"context"
	"runtime/metrics"
	"sync"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/fair"
	"github.com/holdfast-db/holdfast/internal/util/retry"
)

const (
	// tolerated is the delay that a team may cause before it must pause. One request counts for at most
	// perRequest, and the sum fades at 1/fading of real time, so occasional requests never cause a pause.
	tolerated  = 20 * time.Millisecond
	perRequest = 12 * time.Millisecond
	fading     = 8
	// cpuWait is the average wait for a busy CPU, which is half of the Go scheduler's time slice.
	cpuWait = 5 * time.Millisecond
	// quiet is the time without a request of another team that ends a pause early.
	quiet = 20 * time.Millisecond
)

// The lengths of a pause. A short one protects most requests of a busy team, and a long one 99% of them.
const (
	ShortPause = 100 * time.Millisecond
	LongPause  = 2 * time.Second
)

// Priority pauses a team's large work while that keeps other teams' requests queueing for the log or the CPUs.
// Reordering a queue would not be enough, because a large step cannot be interrupted once it has begun.
// The zero value is ready to use.
type Priority struct {
	mu      sync.Mutex
	workers map[command.Owner]*worker
	writing fair.Pool[command.Owner] // small writes in progress
	usual   time.Duration            // about the median time of a small write beside no large work
}

// worker is a team that is doing large work.
type worker struct {
	running  int           // steps in progress
	worked   time.Time     // when the last step ended
	caused   time.Duration // the delay of others, as of causedAt
	causedAt time.Time
	othersAt time.Time // the last request of another team
	pausedAt time.Time // zero unless the team must pause
}

// IsLarge reports whether c may take much longer to commit than an ordinary write.
func IsLarge(c command.Command) bool {
	const bytesPerOp = LargestUrgent / 100
	size := -bytesPerOp
	for op := range command.Ops(c) {
		if size += bytesPerOp + len(op.Key) + len(op.Value); size > LargestUrgent || op.Verb == command.VerbDeleteTree || op.Verb == command.VerbGetTree {
			return true
		}
	}
	s := command.TraitsOf(c).CreatesSession
	return s != nil && len(s.Name) > LargestUrgent
}

// BeginLargeWork marks the start of one step of an expensive request. The step lasts until the caller calls end.
// A step must not wait for its client.
func (p *Priority) BeginLargeWork(team command.Owner) (end func()) {
	p.mu.Lock()
	defer p.mu.Unlock()
	w := p.workers[team]
	if w == nil {
		if p.workers == nil {
			p.workers = map[command.Owner]*worker{}
		}
		w = &worker{}
		p.workers[team] = w
	}
	w.running++
	return func() {
		p.mu.Lock()
		defer p.mu.Unlock()
		w.running, w.worked = w.running-1, time.Now()
	}
}

// BeginSmall marks a small write at the leader. The caller must pass the result to EndSmall.
func (p *Priority) BeginSmall(team command.Owner) time.Time {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.writing.Add(team, 1)
	return time.Now()
}

// EndSmall records how long a small write has taken. Anything above twice the usual time counts as queueing.
func (p *Priority) EndSmall(team command.Owner, began time.Time) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.writing.Add(team, -1)
	switch took := time.Since(began); {
	case p.observe(team, began, func() time.Duration { return took - 2*p.usual }):
	case p.usual == 0:
		p.usual = took
	case took > p.usual:
		p.usual += p.usual / 8
	default:
		p.usual -= p.usual / 9
	}
}

// Arrive records a request for data.
func (p *Priority) Arrive(team command.Owner, now time.Time) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(p.workers) > 0 {
		p.observe(team, now.Add(-cpuWait), cpuDelay)
	}
}

// cpuDelay returns cpuWait if no CPU is idle. A request's own wait cannot be timed, because it is over before the node sees it.
func cpuDelay() time.Duration {
	s := []metrics.Sample{{Name: "/sched/goroutines/running:goroutines"}, {Name: "/sched/goroutines/runnable:goroutines"}, {Name: "/sched/gomaxprocs:threads"}}
	metrics.Read(s)
	if s[0].Value.Uint64()+s[1].Value.Uint64() < s[2].Value.Uint64() {
		return 0
	}
	return cpuWait
}

// observe attributes the delay of an operation to the other teams that have done large work since it began.
// It reports whether there was any large work. The caller must hold mu.
func (p *Priority) observe(team command.Owner, began time.Time, delay func() time.Duration) (overlapped bool) {
	now := time.Now()
	for other, w := range p.workers {
		worked := w.running > 0 || w.worked.After(began)
		overlapped = overlapped || worked
		if !worked && now.Sub(w.worked) > tolerated*fading && now.Sub(w.pausedAt) > LongPause {
			delete(p.workers, other)
		} else if other != team {
			w.othersAt = now
			if worked && w.pausedAt.IsZero() {
				w.blame(delay(), now)
			}
		}
	}
	return overlapped
}

func (w *worker) blame(delay time.Duration, now time.Time) {
	passed := now.Sub(w.causedAt)
	if delay = min(delay, passed); delay > 0 { // concurrent delays count once
		w.caused, w.causedAt = max(w.caused-(passed-delay)/fading, 0)+min(delay, perRequest), now
	}
	if w.caused > tolerated {
		w.caused, w.pausedAt = 0, now
	}
}

// Wait blocks until the team's current pause of the given length ends, ctx is done, or a nonzero limit has passed.
// Wait reports whether there was a pause, after which the caller must repeat its checks of tokens and staleness.
func (p *Priority) Wait(ctx context.Context, team command.Owner, length, limit time.Duration) (paused bool) {
	left := p.pauseLeft(team, length)
	if limit > 0 {
		left = min(left, limit)
	}
	paused = left > 0
	for end := time.Now().Add(left); left > 0 && retry.Sleep(ctx, min(left, quiet/2)); {
		left = min(p.pauseLeft(team, length), time.Until(end))
	}
	return paused
}

func (p *Priority) pauseLeft(team command.Owner, length time.Duration) time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()
	w := p.workers[team]
	if w == nil {
		return 0
	}
	left := length - time.Since(w.pausedAt)
	if left <= 0 || (time.Since(w.othersAt) >= quiet && p.writing.Total() == p.writing.Of(team)) {
		w.pausedAt = time.Time{}
		return 0
	}
	return left
}
