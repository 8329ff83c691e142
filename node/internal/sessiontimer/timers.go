// Package sessiontimer expires sessions that are not renewed in time.
package sessiontimer

import (
	"container/heap"
	"sync"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/logentry"
)

// A session with a TTL expires when it has not been renewed for twice its TTL. Only the leader
// measures this time, in cluster time. A new leader gives every session its full time, unless its
// deadline is stored (see inherit.go). A session ends only through a SessionDestroy command in the
// log; the passage of time alone changes no node's state.

// expiryFactor is the number of TTLs that a session lasts without a renewal. Clients rely on this
// value: several of them request half of the TTL that they want.
const expiryFactor = 2

const (
	// maxExpiring is the maximum number of sessions that are destroyed concurrently. Concurrent
	// destroys share log entries.
	maxExpiring = 256
	// expiryRetry is the delay before a failed destroy or rebuild is retried.
	expiryRetry = time.Second
)

// Config connects Timers to the replicated state.
type Config struct {
	// Now returns the cluster time. It may stand still.
	Now func() time.Duration
	// Sessions calls fn for each session, until fn returns false.
	Sessions func(fn func(command.Session) bool) error
	// Gone reports whether the session with the given ID does not exist.
	Gone func(id string) bool
	// Destroy destroys a session, if this node is still the leader in term. If it returns nil,
	// Observe has already been called for the command.
	Destroy func(term uint64, id string) error
	// Stored returns the stored deadline of a session, or 0.
	Stored func(id string) (command.Stamp, error)
	// Store commits deadlines and the cluster time, if this node is still the leader in term. It must
	// not return while the command can still be applied under this leader.
	Store func(term uint64, deadlines []command.SessionDeadline) error
}

// New returns stopped timers. The caller must call Run.
func New(cfg Config) *Timers {
	return &Timers{cfg: cfg, kick: make(chan struct{}, 1), current: cfg.Now()}
}

// Timers holds the expiry timers of all sessions on the leader. They share one heap, one goroutine
// and one time.Timer.
type Timers struct {
	cfg  Config
	kick chan struct{} // wakes Run

	mu      sync.Mutex
	term    uint64            // guarded by mu; the term in which this node leads, or 0
	byID    map[string]*timer // guarded by mu; empty while term is 0
	queue   timerQueue        // guarded by mu; the timers in byID that are not closing
	rebuild bool              // guarded by mu; byID must be rebuilt from the state

	// These fields are for stored deadlines, and are guarded by mu.
	previous, current time.Duration // when those terms began, or this process if that was later
	elected           bool          // the pending rebuild is the first of its term
	inheriting        chan struct{} // not nil during that rebuild, and closed after it
	tickAt, tickUntil time.Duration
}

// timer is the timer of one session.
type timer struct {
	id  string
	ttl time.Duration
	due time.Duration // in cluster time
	at  int           // index in the queue
	// closing is created when the session's destruction is proposed, and closed when that proposal
	// has succeeded or failed.
	closing chan struct{}
}

// Begin starts the timers. It is called when this node becomes the leader in term.
func (s *Timers) Begin(term uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.reset(term)
	s.elected = true
}

// End stops all timers. It is called when this node stops leading.
func (s *Timers) End() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.term, s.byID, s.queue, s.rebuild = 0, nil, nil, false
}

// reset discards all timers, except those that are closing in this term, and makes Run rebuild
// them. The caller must hold mu.
func (s *Timers) reset(term uint64) {
	before := s.byID
	s.byID, s.queue, s.rebuild = map[string]*timer{}, nil, true
	for id, t := range before {
		if t.closing != nil && term == s.term {
			s.byID[id] = t
		}
	}
	s.term, s.elected, s.tickUntil = term, false, 0
	s.wake()
}

// wake makes Run check the timers again.
func (s *Timers) wake() {
	select {
	case s.kick <- struct{}{}:
	default:
	}
}

// Restart gives a session its full time again. The caller must then delete its stored deadline. If the
// session is being destroyed, or deadlines are being stored, Restart instead returns a channel that is
// closed when that has succeeded or failed. It returns command.ErrNotLeader if the timers are stopped.
func (s *Timers) Restart(id string, ttl time.Duration) (busy <-chan struct{}, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.term == 0 {
		return nil, command.ErrNotLeader
	}
	if s.inheriting != nil {
		return s.inheriting, nil
	}
	if t := s.byID[id]; t != nil && t.closing != nil {
		return t.closing, nil
	}
	s.set(id, ttl)
	return nil, nil
}

// set starts or restarts a session's timer. The caller must hold mu.
func (s *Timers) set(id string, ttl time.Duration) {
	if ttl <= 0 {
		return
	}
	due := s.cfg.Now() + expiryFactor*ttl
	t := s.byID[id]
	if t == nil {
		t = &timer{id: id, ttl: ttl, due: due}
		s.byID[id] = t
		heap.Push(&s.queue, t)
	} else {
		s.move(t, due)
	}
	if t.at == 0 {
		s.wake()
	}
}

// move changes the due time of a timer that is in the queue. The caller must hold mu.
func (s *Timers) move(t *timer, due time.Duration) {
	t.due = due
	heap.Fix(&s.queue, t.at)
}

// Observe must be called for every applied entry that holds commands, with the entry's Raft term. e
// is nil if the state already contained the entry.
func (s *Timers) Observe(term uint64, e *logentry.Entry, results []command.Result) {
	if e == nil {
		s.replaced() // a state transfer may have brought unknown sessions
		return
	}
	if e.Term != 0 && e.Term != term {
		return
	}
	for i, c := range e.Commands {
		if results[i].Err != nil {
			continue
		}
		switch t := command.TraitsOf(c); {
		case t.CreatesSession != nil:
			// A repeated request gets its earlier result, although the session may have ended since.
			if c.Kind() != command.KindOnce || !s.cfg.Gone(t.CreatesSession.ID) {
				s.created(t.CreatesSession)
			}
		case t.EndsSession != "":
			s.destroyed(t.EndsSession)
		case c.Kind() == command.KindTerm:
			s.termBegan()
		case c.Kind() == command.KindRestore, c.Kind() == command.KindAdvanceRevision:
			s.replaced()
		}
	}
}

func (s *Timers) created(session *command.Session) {
	s.mu.Lock()
	defer s.mu.Unlock()
	// Creating a session that already exists does not renew it.
	if s.term != 0 && s.byID[session.ID] == nil {
		s.set(session.ID, session.Lifetime())
	}
}

func (s *Timers) destroyed(id string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if t := s.byID[id]; t != nil {
		delete(s.byID, id)
		if t.closing == nil {
			heap.Remove(&s.queue, t.at)
		}
	}
}

// replaced gives all sessions their full time after the state has been replaced or rolled back.
func (s *Timers) replaced() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.term != 0 {
		s.reset(s.term)
	}
}

// Run destroys expired sessions until stop is closed.
func (s *Timers) Run(stop <-chan struct{}) {
	timer := time.NewTimer(0)
	defer timer.Stop()
	for {
		select {
		case <-s.kick:
		case <-timer.C:
		case <-stop:
			return
		}
		s.build()
		s.tick()
		term, due := s.take()
		var all sync.WaitGroup
		for _, t := range due {
			all.Go(func() { s.decided(term, t, s.cfg.Destroy(term, t.id)) })
		}
		all.Wait()
		timer.Reset(s.idleTime())
	}
}

// build starts timers for all sessions in the state, if a rebuild is pending.
func (s *Timers) build() {
	s.mu.Lock()
	term, rebuild, elected := s.term, s.rebuild, s.elected
	s.rebuild, s.elected = false, false
	if rebuild && elected {
		s.inheriting = make(chan struct{})
	}
	s.mu.Unlock()
	if !rebuild {
		return
	}
	var started []*timer
	// The term is already set, so Observe handles the sessions that are created during this scan. A
	// session that is destroyed during the scan may get a timer, which is harmless.
	err := s.cfg.Sessions(func(session command.Session) bool {
		s.mu.Lock()
		defer s.mu.Unlock()
		if s.term == term && s.byID[session.ID] == nil && session.Lifetime() > 0 {
			s.set(session.ID, session.Lifetime())
			started = append(started, s.byID[session.ID])
		}
		return s.term == term
	})
	if elected {
		s.inherit(term, started)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.rebuild = s.rebuild || (err != nil && s.term == term)
	if elected {
		close(s.inheriting)
		s.inheriting = nil
	}
}

// take removes up to maxExpiring expired timers from the queue, marks them as closing, and returns
// them.
func (s *Timers) take() (term uint64, due []*timer) {
	s.mu.Lock()
	defer s.mu.Unlock()
	now := s.cfg.Now()
	for len(s.queue) > 0 && s.queue[0].due <= now && len(due) < maxExpiring {
		t := heap.Pop(&s.queue).(*timer)
		t.closing = make(chan struct{})
		due = append(due, t)
	}
	return s.term, due
}

// decided records the result of destroying a session, and wakes the renewals that wait for it. If
// the destroy failed, decided schedules a retry.
func (s *Timers) decided(term uint64, t *timer, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if err != nil && s.term == term && s.byID[t.id] == t {
		again := &timer{id: t.id, ttl: t.ttl, due: s.cfg.Now() + expiryRetry}
		s.byID[t.id] = again
		heap.Push(&s.queue, again)
	}
	close(t.closing)
}

// idleTime returns how long Run can sleep.
func (s *Timers) idleTime() time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case s.rebuild:
		return expiryRetry
	case len(s.queue) == 0:
		return time.Hour // Begin and set wake Run
	}
	next := s.queue[0].due
	if s.ticking() {
		next = min(next, s.tickAt)
	}
	if left := next - s.cfg.Now(); left > 0 {
		return max(left, time.Millisecond) // do not spin while the cluster time stands still
	}
	return 0
}

// timerQueue is a min-heap of timers, ordered by due time.
type timerQueue []*timer

func (q timerQueue) Len() int           { return len(q) }
func (q timerQueue) Less(i, j int) bool { return q[i].due < q[j].due }
func (q timerQueue) Swap(i, j int) {
	q[i], q[j] = q[j], q[i]
	q[i].at, q[j].at = i, j
}

// Push implements heap.Interface.
func (q *timerQueue) Push(x any) {
	t := x.(*timer)
	t.at = len(*q)
	*q = append(*q, t)
}

// Pop implements heap.Interface.
func (q *timerQueue) Pop() any {
	last := len(*q) - 1
	t := (*q)[last]
	(*q)[last] = nil
	*q = (*q)[:last]
	return t
}
