package proxy_test

import (
	"strings"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/internal/testutil/agenttest"
)

func (st *stream) holds() bool { return time.Now().UnixMilli() < st.last().Until }

// promised returns the latest Until of all lines.
func (st *stream) promised() (until int64) {
	for _, l := range st.lines() {
		until = max(until, l.Until)
	}
	return until
}

func TestLock_IsHeldWhileTheRequestIsOpen(t *testing.T) {
	agenttest.Simulate(t, func(w *agenttest.World) {
		n := w.StartHome(1)
		s := startProxy(w, "app", n)
		defer s.stop()
		const lock = "/v1/proxy/lock/leader"
		first, leaver, second := s.stream("POST", lock), s.stream("POST", lock), s.stream("POST", lock)
		leaver.close()
		s.expect(s.do("POST", lock+"?try", "", "Accept", "application/json"), 409, "key_locked")
		s.expect(s.do("POST", lock+"?ttl=soon", ""), 400, "Invalid ttl")
		s.expect(s.do("POST", lock+"?ttl=1ms", ""), 500, "TTL")
		agenttest.Throughout(time.Minute, time.Second/2, func() {
			if !first.holds() || second.holds() {
				t.Fatalf("the holder has %+v, and the waiter %+v", first.last(), second.last())
			}
		})

		first.close()
		w.Within(100*time.Millisecond, "the waiter has the lock", second.holds)
		if second.last().Fence <= first.last().Fence {
			t.Errorf("the fencing token %d follows %d", second.last().Fence, first.last().Fence)
		}
		second.close()
		w.Within(time.Second, "no session is left", func() bool { return s.do("GET", "/v1/session/list", "").body == "[]" })
	})
}

func TestLock_SurvivesAFailover(t *testing.T) {
	underEachFault(t, func(s *site, _ []*agenttest.Host, _ string, fail func()) {
		st := s.stream("POST", "/v1/proxy/lock/leader")
		fail()
		agenttest.Throughout(time.Minute, time.Second/2, func() {
			if !st.holds() {
				s.Fatalf("the holder has %+v", st.last())
			}
		})
	})
}

func TestLock_EndsBeforeAnotherGetsIt(t *testing.T) {
	for cause, end := range map[string]func(s *site){
		"within the TTL": func(s *site) { s.Cut([]*agenttest.Host{s.host}, s.Voters) },
		"stopping":       func(s *site) { go s.stop() },
		"lock was lost":  func(s *site) { s.do("DELETE", "/v1/kv/leader", "") },
	} {
		t.Run(cause, func(t *testing.T) {
			agenttest.Simulate(t, func(w *agenttest.World) {
				n := w.StartHome(1)
				a, b := startProxy(w, "a", n), startProxy(w, "b", n)
				defer a.stop()
				defer b.stop()
				const lock = "/v1/proxy/lock/leader?ttl=5s&lock_delay=0s"
				first, second := a.stream("POST", lock), b.stream("POST", lock)
				end(a)
				w.Within(20*time.Second, "the waiter has the lock", second.holds)
				if early := first.promised() - time.Now().UnixMilli(); !first.hasEnded() || early > 0 || first.holds() {
					t.Errorf("the lock was promised for another %d ms, and the stream has ended: %v", early, first.hasEnded())
				}
				if why := first.last().Error; !strings.Contains(why, cause) {
					t.Errorf("the last line says %q", why)
				}
			})
		})
	}
}
