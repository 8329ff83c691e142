// Package sessiontimer expires sessions that are not renewed in time.
package sessiontimer

import (
	"container/heap"
	"sync"
	"time"

	"github.com/holdfast-db/holdfast/command"
)

// A session with a TTL ends when nobody has renewed it for twice as long. Only
// the leader measures that, by its steady clock, and it knows of no renewal
// before its own time: so when it begins to lead each session has the full time
// again. What ends a session is a SessionDestroy in the log; by itself the
// passing of time changes nothing on any node.

// expiryFactor is how many TTLs a session lives without a renewal. Clients know of
// it: several ask for half the TTL they want.
const expiryFactor = 2

const (
	// maxExpiring bounds the sessions that are being destroyed at a time. They
	// share log entries.
	maxExpiring = 256
	// expiryRetry is the pause before what failed is tried again.
	expiryRetry = time.Second
)

// Config connects Timers to the replicated state.
type Config struct {
	// Now reads a monotonic clock.
	Now func() time.Duration
	// Sessions calls fn for each session there is.
	Sessions func(fn func(command.Session) bool) error
	// Gone reports whether there is no session of an id.
	Gone func(id string) bool
	// Destroy ends a session, if this node still leads in that term. When it
	// returns nil, observe has been told.
	Destroy func(term uint64, id string) error
}

// New returns stopped timers. The caller must call Run.
func New(cfg Config) *Timers { return &Timers{cfg: cfg, kick: make(chan struct{}, 1)} }

// Timers are the timers of all sessions, on the leader: one heap, one
// goroutine, one timer.
type Timers struct {
	cfg  Config
	kick chan struct{} // holds one: run is to look again

	mu      sync.Mutex
	term    uint64            // guarded by mu; in which this node leads, or 0
	byID    map[string]*timer // guarded by mu; empty while term is 0
	queue   timerQueue        // guarded by mu; all of byID but those that are closing
	rebuild bool              // guarded by mu; byID is not complete
}

// timer is the timer of one session.
type timer struct {
	id  string
	ttl time.Duration
	due time.Duration // by the steady clock
	at  int           // its place in the queue
	// closing is not nil once the session's end is proposed, and closed when that
	// is decided.
	closing chan struct{}
}

// Begin starts the timers of all sessions in full.
func (s *Timers) Begin(term uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.reset(term)
}

// End stops all timers.
func (s *Timers) End() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.term, s.byID, s.queue, s.rebuild = 0, nil, nil, false
}

// reset forgets all timers, but for sessions that are closing in this term; run
// builds them anew. Called with mu held.
func (s *Timers) reset(term uint64) {
	before := s.byID
	s.byID, s.queue, s.rebuild = map[string]*timer{}, nil, true
	for id, t := range before {
		if t.closing != nil && term == s.term {
			s.byID[id] = t
		}
	}
	s.term = term
	s.wake()
}

// wake makes run look again.
func (s *Timers) wake() {
	select {
	case s.kick <- struct{}{}:
	default:
	}
}

// Restart gives a session its full time again. closing is not nil when its end is
// proposed, and it has none any more: it is closed when that is decided.
func (s *Timers) Restart(id string, ttl time.Duration) (closing <-chan struct{}, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.term == 0 {
		return nil, command.ErrNotLeader
	}
	if t := s.byID[id]; t != nil && t.closing != nil {
		return t.closing, nil
	}
	s.set(id, ttl)
	return nil, nil
}

// set starts a timer in full, or starts it again. Called with mu held.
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
		t.due = due
		heap.Fix(&s.queue, t.at)
	}
	if t.at == 0 {
		s.wake()
	}
}

// Observe is told of every entry of commands that is applied, with the term it
// stands in.
func (s *Timers) Observe(term uint64, e *command.Entry, results []command.Result) {
	if e == nil {
		s.replaced() // by a copy, and what came with it is not known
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
		case c.Kind() == command.KindRestore:
			s.replaced()
		}
	}
}

func (s *Timers) created(session *command.Session) {
	s.mu.Lock()
	defer s.mu.Unlock()
	// Creating one that there is already is no renewal.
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

// replaced gives all sessions of a state that took the place of another their full
// time.
func (s *Timers) replaced() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.term != 0 {
		s.reset(s.term)
	}
}

// Run ends sessions whose time is over, until stop is closed.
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
		term, due := s.take()
		var all sync.WaitGroup
		for _, t := range due {
			all.Go(func() { s.decided(term, t, s.cfg.Destroy(term, t.id)) })
		}
		all.Wait()
		timer.Reset(s.idleTime())
	}
}

// build starts the timers of the sessions there are, when that is still to be
// done.
func (s *Timers) build() {
	s.mu.Lock()
	term, rebuild := s.term, s.rebuild
	s.rebuild = false
	s.mu.Unlock()
	if !rebuild {
		return
	}
	// Sessions that are created meanwhile are told of, since the term is set. One
	// that is destroyed meanwhile may get a timer, which ends nothing.
	err := s.cfg.Sessions(func(session command.Session) bool {
		s.mu.Lock()
		defer s.mu.Unlock()
		if s.term == term && s.byID[session.ID] == nil {
			s.set(session.ID, session.Lifetime())
		}
		return s.term == term
	})
	if err != nil {
		s.mu.Lock()
		s.rebuild = s.rebuild || s.term == term
		s.mu.Unlock()
	}
}

// take removes sessions whose time is over from the queue: from now on they are
// closing.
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

// decided wakes who waits for the end of a session. If it has not ended, it is
// tried again.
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

// idleTime is how long there is nothing to do.
func (s *Timers) idleTime() time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case s.rebuild:
		return expiryRetry
	case len(s.queue) == 0:
		return time.Hour // begin and set tell of what comes
	}
	return max(s.queue[0].due-s.cfg.Now(), 0)
}

// timerQueue is a heap of timers, the first one due on top.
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
