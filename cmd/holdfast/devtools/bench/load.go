package bench

import (
	"context"
	"math"
	"sync"
	"time"

	"github.com/holdfast-db/holdfast/internal/util/problem"
	"github.com/holdfast-db/holdfast/internal/util/retry"
)

// retryPause is the delay before a failed connection is dialed again.
const retryPause = 100 * time.Millisecond

// peer is a connection to one server that reconnects after an error.
type peer struct {
	at      address
	dialect dialect
	conn    *Conn       // nil while disconnected
	unbind  func() bool // stops conn from being closed when the context is done
}

// peer returns a new, unconnected peer for the i-th connection.
func (r *run) peer(i int) *peer {
	at := r.servers[i%len(r.servers)]
	return &peer{at: at, dialect: r.product.dialect(fields(at.host, r.product.tokenField, r.cfg.Token))}
}

// connect dials the server unless p is already connected. The connection is closed when ctx is
// done.
func (p *peer) connect(ctx context.Context, deadline time.Time) error {
	if p.conn != nil {
		return nil
	}
	c, err := dial(p.at, deadline)
	if err != nil {
		return err
	}
	p.conn = c
	p.unbind = context.AfterFunc(ctx, func() { _ = c.Close() })
	return nil
}

func (p *peer) lost() bool { return p.conn == nil }

func (p *peer) close() {
	if p.conn != nil {
		p.unbind()
		_ = p.conn.Close()
		p.conn = nil
	}
}

// do encodes and executes a request.
func (p *peer) do(ctx context.Context, r *request, timeout time.Duration) outcome {
	return p.send(ctx, p.dialect.bytes(r), r, timeout)
}

// send executes a request that is already encoded.
func (p *peer) send(ctx context.Context, bytes []byte, r *request, timeout time.Duration) outcome {
	deadline := time.Now().Add(timeout)
	if err := p.connect(ctx, deadline); err != nil {
		return outcome{failure: failureOf(err)}
	}
	status, err := p.conn.Do(bytes, deadline)
	if err != nil {
		p.close()
		return outcome{failure: failureOf(err), unknown: r.op.writes()}
	}
	v := p.dialect.classify(r, status, p.conn.body)
	if p.conn.head.closes {
		p.close()
	}
	return v
}

// connection sends the requests of the i-th connection until the run is over.
func (r *run) connection(ctx context.Context, i int) {
	p, s := r.doer(i), r.load.stream(i)
	defer p.close()
	turn := r.closedTurn
	if r.turns != nil {
		turn = r.openTurn
	}
	for {
		due, ok := turn()
		if !ok || ctx.Err() != nil {
			return
		}
		q := s.next()
		marked := r.acks != nil && q.op.writes()
		if marked {
			r.acks.begin(q.mark)
		}
		v := p.do(ctx, q, r.cfg.Timeout)
		now := r.now()
		if ctx.Err() != nil {
			return // the run was canceled, so this is not the server's failure
		}
		if marked && v.failure == "" {
			r.acks.acknowledged(q.mark, now)
			r.fanOut.expect(q)
		}
		counted := r.measures(due)
		r.seen.note(q.op.String(), now-due, v, counted, r.inTime(now, counted))
		if v.failure != "" && p.lost() {
			retry.Sleep(ctx, retryPause)
		}
	}
}

// measures reports whether a request due at the given time is inside the measured interval.
func (r *run) measures(due time.Duration) bool {
	return int64(due) >= r.begin.Load() && int64(due) < r.end.Load()
}

// inTime reports whether a completed request counts toward throughput. In a run with a fixed
// duration, its completion time, passed as now, must be inside the measured interval. In a run with
// a fixed number of requests, the result is the counted parameter, which says whether the request
// is one of those measured.
func (r *run) inTime(now time.Duration, counted bool) bool {
	if r.cfg.Count > 0 {
		return counted
	}
	return r.measures(now)
}

// closedTurn returns the due time of a connection's next request in a closed loop, which is always
// the current time. ok is false if the run has no more requests.
func (r *run) closedTurn() (due time.Duration, ok bool) {
	due = r.now()
	switch {
	case int64(due) < r.begin.Load():
		return due, true
	case r.cfg.Count > 0:
		return due, r.left.Add(-1) >= 0
	default:
		return due, int64(due) < r.end.Load()
	}
}

// openTurn waits until the next request of an open loop is due, and claims it for this connection.
func (r *run) openTurn() (due time.Duration, ok bool) {
	due, ok = <-r.turns
	return due, ok
}

// pace sends the due time of each request of an open loop to an idle connection. A request is never
// handed out early. It is handed out late if all connections are busy.
func (r *run) pace(ctx context.Context) {
	defer close(r.turns)
	p := newPacer()
	defer p.end()
	warm := r.begin.Load() != math.MaxInt64
	for n := 0; ; n++ {
		if begin := r.begin.Load(); !warm && begin != math.MaxInt64 {
			warm, n = true, max(n, r.dueBefore(begin)) // drop the backlog of the warm-up
		}
		due := r.dueTime(n)
		for now := r.now(); now < due; now = r.now() {
			p.wait(min(due-now, longestWait))
			select {
			case <-r.over:
				return
			case <-ctx.Done():
				return
			default:
			}
		}
		if int64(due) >= r.end.Load() {
			return
		}
		if r.cfg.Count > 0 && int64(due) >= r.begin.Load() && r.left.Add(-1) < 0 {
			return
		}
		select {
		case r.turns <- due:
		case <-ctx.Done():
			return
		case <-r.over:
			r.unsent = int64(r.dueBefore(r.end.Load()) - max(n, r.dueBefore(r.begin.Load())))
			return
		}
	}
}

// longestWait is the longest time that pace sleeps before it checks whether the run is over.
const longestWait = 50 * time.Millisecond

// dueTime returns the time at which the n-th request of an open loop is due.
func (r *run) dueTime(n int) time.Duration {
	return r.base + time.Duration(float64(n)/r.cfg.Rate*float64(time.Second))
}

// dueBefore returns the number of requests of an open loop that are due before end.
func (r *run) dueBefore(end int64) int {
	return int(math.Ceil(float64(end-int64(r.base)) * r.cfg.Rate / float64(time.Second)))
}

// maxConnecting limits the number of watchers that connect at the same time. The benchmark measures
// established watches, not a burst of new ones.
const maxConnecting = 200

// startWatchers starts the watchers and returns when all of their watches are established.
func (r *run) startWatchers(ctx context.Context, all *sync.WaitGroup) error {
	if r.cfg.Watchers == 0 {
		return nil
	}
	r.acks = newAcks(r.cfg.Connections)
	if r.cfg.WatchBy.needsLibrary() {
		return r.startFanOut(ctx, all)
	}
	ready := make(chan error, maxConnecting)
	for i := range r.cfg.Watchers + maxConnecting {
		if i >= maxConnecting { // wait for an earlier watcher to become ready
			select {
			case err := <-ready:
				if err != nil {
					return problem.New("check why the server rejects the request", "cannot watch for changes: %w", err)
				}
			case <-ctx.Done():
				return ctx.Err()
			}
		}
		if i < r.cfg.Watchers {
			w := &watcher{run: r, p: r.peer(i), key: r.load.appendKey(nil, r.load.keyOfRank(uint64(i)%r.load.keys))}
			all.Go(func() {
				var once sync.Once
				w.watch(ctx, func(err error) { once.Do(func() { ready <- err }) })
			})
		}
	}
	return nil
}

// noteWatch records the delay of a watch notification, or the error that a watcher got instead.
func (r *run) noteWatch(v outcome, delay time.Duration) {
	counted := r.measures(r.now())
	r.seen.note(watchRow, delay, v, counted, counted)
}
