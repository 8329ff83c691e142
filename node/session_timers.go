package node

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

// sessionTimers are the timers of all sessions, on the leader: one heap, one
// goroutine, one timer.
type sessionTimers struct {
	steady func() time.Duration
	// sessions calls fn for each session there is.
	sessions func(fn func(command.Session) bool) error
	// gone reports whether there is no session of an id.
	gone func(id string) bool
	// destroy ends a session, if this node still leads in that term. When it
	// returns nil, observe has been told.
	destroy func(term uint64, id string) error
	kick    chan struct{} // holds one: run is to look again

	mu      sync.Mutex
	term    uint64                   // guarded by mu; in which this node leads, or 0
	byID    map[string]*sessionTimer // guarded by mu; empty while term is 0
	queue   sessionQueue             // guarded by mu; all of byID but those that are closing
	rebuild bool                     // guarded by mu; byID is not complete
}

// sessionTimer is the timer of one session.
type sessionTimer struct {
	id  string
	ttl time.Duration
	due time.Duration // by the steady clock
	at  int           // its place in the queue
	// closing is not nil once the session's end is proposed, and closed when that
	// is decided.
	closing chan struct{}
}

// begin starts the timers of all sessions in full.
func (s *sessionTimers) begin(term uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.reset(term)
}

// end stops all timers.
func (s *sessionTimers) end() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.term, s.byID, s.queue, s.rebuild = 0, nil, nil, false
}

// reset forgets all timers, but for sessions that are closing in this term; run
// builds them anew. Called with mu held.
func (s *sessionTimers) reset(term uint64) {
	before := s.byID
	s.byID, s.queue, s.rebuild = map[string]*sessionTimer{}, nil, true
	for id, t := range before {
		if t.closing != nil && term == s.term {
			s.byID[id] = t
		}
	}
	s.term = term
	s.look()
}

// look makes run look again.
func (s *sessionTimers) look() {
	select {
	case s.kick <- struct{}{}:
	default:
	}
}

// restart gives a session its full time again. closing is not nil when its end is
// proposed, and it has none any more: it is closed when that is decided.
func (s *sessionTimers) restart(id string, ttl time.Duration) (closing <-chan struct{}, err error) {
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
func (s *sessionTimers) set(id string, ttl time.Duration) {
	if ttl <= 0 {
		return
	}
	due := s.steady() + expiryFactor*ttl
	t := s.byID[id]
	if t == nil {
		t = &sessionTimer{id: id, ttl: ttl, due: due}
		s.byID[id] = t
		heap.Push(&s.queue, t)
	} else {
		t.due = due
		heap.Fix(&s.queue, t.at)
	}
	if t.at == 0 {
		s.look()
	}
}

// observe is told of every entry of commands that is applied, with the term it
// stands in.
func (s *sessionTimers) observe(term uint64, e *command.Entry, results []command.Result) {
	if e == nil {
		s.replaced() // by a copy, and what came with it is not known
		return
	}
	if e.Term != 0 && e.Term != term {
		return
	}
	for i, c := range e.Commands {
		once, isOnce := c.(*command.Once)
		if isOnce {
			c = once.Command
		}
		if results[i].Err != nil {
			continue
		}
		switch c := c.(type) {
		case *command.SessionCreate:
			// The result may be that of an earlier time, and the session have ended.
			if !isOnce || !s.gone(c.Session.ID) {
				s.created(&c.Session)
			}
		case *command.SessionDestroy:
			s.destroyed(c.ID)
		case *command.Restore:
			s.replaced()
		}
	}
}

func (s *sessionTimers) created(session *command.Session) {
	s.mu.Lock()
	defer s.mu.Unlock()
	// Creating one that there is already is no renewal.
	if s.term != 0 && s.byID[session.ID] == nil {
		s.set(session.ID, session.Lifetime())
	}
}

func (s *sessionTimers) destroyed(id string) {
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
func (s *sessionTimers) replaced() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.term != 0 {
		s.reset(s.term)
	}
}

// run ends sessions whose time is over, until stop is closed.
func (s *sessionTimers) run(stop <-chan struct{}) {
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
			all.Go(func() { s.decided(term, t, s.destroy(term, t.id)) })
		}
		all.Wait()
		timer.Reset(s.pause())
	}
}

// build starts the timers of the sessions there are, when that is still to be
// done.
func (s *sessionTimers) build() {
	s.mu.Lock()
	term, rebuild := s.term, s.rebuild
	s.rebuild = false
	s.mu.Unlock()
	if !rebuild {
		return
	}
	// Sessions that are created meanwhile are told of, since the term is set. One
	// that is destroyed meanwhile may get a timer, which ends nothing.
	err := s.sessions(func(session command.Session) bool {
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
func (s *sessionTimers) take() (term uint64, due []*sessionTimer) {
	s.mu.Lock()
	defer s.mu.Unlock()
	now := s.steady()
	for len(s.queue) > 0 && s.queue[0].due <= now && len(due) < maxExpiring {
		t := heap.Pop(&s.queue).(*sessionTimer)
		t.closing = make(chan struct{})
		due = append(due, t)
	}
	return s.term, due
}

// decided wakes who waits for the end of a session. If it has not ended, it is
// tried again.
func (s *sessionTimers) decided(term uint64, t *sessionTimer, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if err != nil && s.term == term && s.byID[t.id] == t {
		again := &sessionTimer{id: t.id, ttl: t.ttl, due: s.steady() + expiryRetry}
		s.byID[t.id] = again
		heap.Push(&s.queue, again)
	}
	close(t.closing)
}

// pause is how long there is nothing to do.
func (s *sessionTimers) pause() time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case s.rebuild:
		return expiryRetry
	case len(s.queue) == 0:
		return time.Hour // begin and set tell of what comes
	}
	return max(s.queue[0].due-s.steady(), 0)
}

// sessionQueue is a heap of timers, the first one due on top.
type sessionQueue []*sessionTimer

func (q sessionQueue) Len() int           { return len(q) }
func (q sessionQueue) Less(i, j int) bool { return q[i].due < q[j].due }
func (q sessionQueue) Swap(i, j int) {
	q[i], q[j] = q[j], q[i]
	q[i].at, q[j].at = i, j
}

// Push implements heap.Interface.
func (q *sessionQueue) Push(x any) {
	t := x.(*sessionTimer)
	t.at = len(*q)
	*q = append(*q, t)
}

// Pop implements heap.Interface.
func (q *sessionQueue) Pop() any {
	last := len(*q) - 1
	t := (*q)[last]
	(*q)[last] = nil
	*q = (*q)[:last]
	return t
}
