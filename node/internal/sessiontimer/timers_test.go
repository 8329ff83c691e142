package sessiontimer

import (
	"errors"
	"fmt"
	"maps"
	"runtime"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/logentry"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
)

// fixture runs Timers over sessions that are kept in a map.
type fixture struct {
	*Timers
	t     *testing.T
	began time.Time
	state sync.Mutex
	alive map[string]command.Session // guarded by state
	ended map[string]time.Duration   // guarded by state; time of destruction, since began
	// refuse, if not nil, is the error that Destroy returns. It is guarded by state.
	refuse error
	// takes is the duration of a call of Destroy.
	takes time.Duration
}

// runFixture runs fn with a new fixture in virtual time.
func runFixture(t *testing.T, fn func(s *fixture)) {
	synctest.Test(t, func(t *testing.T) {
		s := &fixture{t: t, began: time.Now(), alive: map[string]command.Session{}, ended: map[string]time.Duration{}}
		s.Timers = New(Config{
			Now: func() time.Duration { return time.Since(s.began) },
			Sessions: func(fn func(command.Session) bool) error {
				s.state.Lock()
				defer s.state.Unlock()
				for _, x := range s.alive {
					fn(x)
				}
				return nil
			},
			Store:  func(uint64, []command.SessionDeadline) error { return nil },
			Stored: func(string) (command.Stamp, error) { return 0, nil },
			Gone:   func(id string) bool { return !s.lives(id) },
			Destroy: func(term uint64, id string) error {
				time.Sleep(s.takes)
				s.state.Lock()
				defer s.state.Unlock()
				if s.refuse == nil {
					delete(s.alive, id)
					s.ended[id] = time.Since(s.began)
					s.apply(term, &command.SessionDestroy{ID: id})
				}
				return s.refuse
			},
		})
		stop := make(chan struct{})
		ended := make(chan struct{})
		go func() {
			s.Run(stop)
			close(ended)
		}()
		fn(s)
		close(stop)
		<-ended
	})
}

// apply reports an applied entry with one command to the timers.
func (s *fixture) apply(term uint64, c command.Command) {
	s.Observe(term, &logentry.Entry{Term: term, Commands: []command.Command{c}}, []command.Result{{OK: true}})
}

func (s *fixture) create(id, ttl string) {
	s.exists(id, ttl)
	s.apply(1, &command.SessionCreate{Session: command.Session{ID: id, TTL: ttl}})
}

// exists adds a session to the state without reporting an entry to the timers.
func (s *fixture) exists(id, ttl string) {
	s.state.Lock()
	defer s.state.Unlock()
	s.alive[id] = command.Session{ID: id, TTL: ttl}
}

func (s *fixture) refuses(err error) {
	s.state.Lock()
	defer s.state.Unlock()
	s.refuse = err
}

// hasEnded returns the time at which each destroyed session was destroyed.
func (s *fixture) hasEnded() map[string]time.Duration {
	s.state.Lock()
	defer s.state.Unlock()
	return maps.Clone(s.ended)
}

// at sleeps until d after the start of the test, and waits for all work that is due by then.
func (s *fixture) at(d time.Duration) {
	synctest.Sleep(time.Until(s.began.Add(d)))
}

func (s *fixture) lives(id string) bool {
	s.state.Lock()
	defer s.state.Unlock()
	_, lives := s.alive[id]
	return lives
}

func (s *fixture) mustRestart(id string, ttl time.Duration) {
	s.t.Helper()
	if closing, err := s.Restart(id, ttl); closing != nil || err != nil {
		s.t.Errorf("renew %s: closing %v, %v", id, closing != nil, err)
	}
}

func TestTimers_ExpireTwoTTLsAfterLastRenewal(t *testing.T) {
	runFixture(t, func(s *fixture) {
		s.Begin(1)
		s.create("left", "10s")
		s.create("renewed", "10s")
		s.create("for ever", "")
		s.create("long", "30s")
		s.at(15 * time.Second)
		s.mustRestart("renewed", 10*time.Second)
		s.at(19_999 * time.Millisecond)
		if ended := s.hasEnded(); len(ended) != 0 {
			t.Errorf("before their time: %v", ended)
		}
		s.at(24 * time.Hour)
		want := map[string]time.Duration{"left": 20 * time.Second, "renewed": 35 * time.Second, "long": time.Minute}
		if ended := s.hasEnded(); !maps.Equal(ended, want) {
			t.Errorf("ended: %v, want %v", ended, want)
		}
	})
}

func TestBegin_GivesEachSessionItsFullTime(t *testing.T) {
	runFixture(t, func(s *fixture) {
		s.Begin(1)
		s.create("a", "10s")
		s.at(19 * time.Second)
		s.End()
		if _, err := s.Restart("a", 10*time.Second); !errors.Is(err, command.ErrNotLeader) {
			t.Errorf("renewed where nobody leads: %v", err)
		}
		s.at(50 * time.Second)
		s.Begin(2)
		s.at(69_999 * time.Millisecond)
		if !s.lives("a") {
			t.Errorf("ended: %v", s.hasEnded())
		}
		s.at(70 * time.Second)
		if s.lives("a") {
			t.Error("it never ends")
		}
	})
}

func TestObserve_RestoreRestartsAllTimers(t *testing.T) {
	runFixture(t, func(s *fixture) {
		s.Begin(1)
		s.create("gone", "10s")
		s.create("kept", "10s")
		s.at(19 * time.Second)
		s.state.Lock()
		delete(s.alive, "gone")
		s.state.Unlock()
		s.exists("archived", "10s")
		s.apply(1, &command.Restore{})
		s.at(time.Hour)
		want := map[string]time.Duration{"kept": 39 * time.Second, "archived": 39 * time.Second}
		if ended := s.hasEnded(); !maps.Equal(ended, want) {
			t.Errorf("ended: %v, want %v", ended, want)
		}
	})
}

func TestObserve_RepeatedCreateDoesNotRenew(t *testing.T) {
	runFixture(t, func(s *fixture) {
		s.Begin(1)
		s.create("a", "10s")
		s.at(10 * time.Second)
		s.create("a", "10s")
		again := &command.Once{Command: &command.SessionCreate{Session: command.Session{ID: "a", TTL: "10s"}}}
		s.apply(1, again)
		s.at(20 * time.Second)
		if s.lives("a") {
			t.Error("it outlived its time")
		}
		s.exists("b", "10s")
		again.Command = &command.SessionCreate{Session: command.Session{ID: "b", TTL: "10s"}}
		s.apply(1, again)
		s.at(40 * time.Second)
		if s.lives("b") {
			t.Error("a session made with an idempotency key never ends")
		}
	})
}

// A leader whose state was repaired by a state transfer may not have seen every entry.
func TestTimers_ExpireSessionFromStateTransfer(t *testing.T) {
	runFixture(t, func(s *fixture) {
		s.Begin(1)
		s.create("a", "10s")
		s.at(5 * time.Second)
		s.exists("copied", "10s")
		s.Observe(1, nil, nil)
		s.at(time.Hour)
		want := map[string]time.Duration{"a": 25 * time.Second, "copied": 25 * time.Second}
		if ended := s.hasEnded(); !maps.Equal(ended, want) {
			t.Errorf("ended: %v, want %v", ended, want)
		}
	})
}

// A repeated create request returns its earlier result, although that session may have ended long
// ago.
func TestObserve_RecreatedSessionGetsFullTime(t *testing.T) {
	runFixture(t, func(s *fixture) {
		s.Begin(1)
		create := &command.SessionCreate{Session: command.Session{ID: "a", TTL: "10s"}}
		s.apply(1, &command.Once{Command: create}) // a repeat; the session does not exist
		s.at(19 * time.Second)
		s.exists("a", "10s")
		s.apply(1, &command.Once{Command: create})
		s.at(38 * time.Second)
		if !s.lives("a") {
			t.Errorf("ended: %v", s.hasEnded())
		}
		s.at(39 * time.Second)
		if s.lives("a") {
			t.Error("it never ends")
		}
	})
}

func TestRestart_DoesNotRenewClosingSession(t *testing.T) {
	runFixture(t, func(s *fixture) {
		s.takes = 3 * time.Second
		s.Begin(1)
		s.create("a", "10s")
		s.at(21 * time.Second)
		closing, err := s.Restart("a", 10*time.Second)
		if closing == nil || err != nil {
			t.Fatalf("renewed although its end is proposed: %v", err)
		}
		<-closing
		if s.lives("a") || time.Since(s.began) != 23*time.Second {
			t.Errorf("told after %v, when it lives: %v", time.Since(s.began), s.lives("a"))
		}
	})
}

func TestTimers_RetryFailedDestroyUnlessRenewed(t *testing.T) {
	runFixture(t, func(s *fixture) {
		s.refuses(command.ErrNotLeader)
		s.Begin(1)
		s.create("renewed", "10s")
		s.create("left", "10s")
		s.at(20 * time.Second)
		s.mustRestart("renewed", 10*time.Second)
		s.refuses(nil)
		s.at(20*time.Second + expiryRetry)
		if s.lives("left") || !s.lives("renewed") {
			t.Errorf("ended: %v", s.hasEnded())
		}
		s.at(40 * time.Second)
		if s.lives("renewed") {
			t.Error("it never ends")
		}
	})
}

func TestTimers_UseNoGoroutinePerSession(t *testing.T) {
	long.Skip(t)
	runFixture(t, func(s *fixture) {
		const many = 100_000
		for i := range many {
			s.exists(fmt.Sprint(i), "10s")
		}
		before := runtime.NumGoroutine()
		s.Begin(1)
		s.at(time.Second)
		if now := runtime.NumGoroutine(); now > before {
			t.Errorf("%d goroutines more", now-before)
		}
		s.mustRestart("0", 10*time.Second)
		s.at(20 * time.Second)
		if ended := s.hasEnded(); len(ended) != many-1 {
			t.Errorf("%d sessions have ended", len(ended))
		}
	})
}
