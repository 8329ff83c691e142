//go:build linux

package sim

import (
	"net/http"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/internal/testutil/seed"
)

// withVotersAndLearner runs a test with three voters and a learner, which is the last member.
func withVotersAndLearner(t *testing.T, scene func(s *side)) {
	withPair(t, plan{seed: seed.Value(), voters: 3, sites: map[string]int{"east": 1}}, plan{}, func(_ *testing.T, s, _ *side) { scene(s) })
}

// wantWithin sends a request for a key to a member, and checks the status and the time that it takes.
func (s *side) wantWithin(limit time.Duration, status int, m *member, method, query string) {
	s.t.Helper()
	began := time.Now()
	response, err := s.client(m).Do(s.ctx, method, "/v1/kv/k?"+query, nil)
	if took := time.Since(began); err != nil || response.Status != status || took > limit {
		s.t.Errorf("%s ?%s at %s: status %d after %v, want %d within %v: %v", method, query, m.Name, response.Status, took, status, limit, err)
	}
}

// The tests with real processes show that these requests succeed. This one limits their delay.
func TestLeaderChange_DelaysRequestsBriefly(t *testing.T) {
	t.Parallel()
	const planned, unplanned = time.Second, 2 * time.Second
	for _, c := range []struct {
		name   string
		limit  time.Duration
		change func(s *side, leader *member, others []*member)
	}{
		{"transferred", planned, func(s *side, _ *member, others []*member) { s.must(s.Transfer(s.ctx, others[0].Name)) }},
		{"stopped", planned, func(s *side, leader *member, _ []*member) { s.must(s.stop(leader)) }},
		{"killed", unplanned, func(s *side, leader *member, _ []*member) { s.must(s.kill(leader)) }},
		{"restarted", unplanned, func(s *side, leader *member, _ []*member) { s.must(s.kill(leader)); s.start(leader) }},
		{"paused", unplanned, func(s *side, leader *member, _ []*member) { s.must(s.Pause(s.ctx, leader.Name)) }},
		{"cut off", unplanned, func(s *side, leader *member, others []*member) { s.net.Block(apart([]*member{leader}, others)) }},
	} {
		t.Run(c.name, func(t *testing.T) {
			withVotersAndLearner(t, func(s *side) {
				leader, ok := s.Leader(s.ctx)
				if !ok {
					s.t.Fatal("the cluster has no leader")
				}
				others := slices.DeleteFunc(slices.Clone(s.members), func(m *member) bool { return m.Name == leader })
				var clients sync.WaitGroup
				defer clients.Wait()
				for _, m := range others {
					clients.Go(func() {
						for end := time.Now().Add(5 * time.Second); time.Now().Before(end); time.Sleep(50 * time.Millisecond) {
							s.wantWithin(c.limit, http.StatusOK, m, http.MethodPut, "")
							s.wantWithin(c.limit, http.StatusOK, m, http.MethodGet, "consistent")
						}
					})
				}
				time.Sleep(2 * time.Second)
				c.change(s, s.member(leader), others)
			})
		})
	}
}

func TestIsolatedNode_RejectsRequestsInTime(t *testing.T) {
	t.Parallel()
	withVotersAndLearner(t, func(s *side) {
		s.net.Block(apart(s.members, s.members))
		time.Sleep(5 * time.Second)
		for _, m := range s.members {
			s.wantWithin(9*time.Second, http.StatusInternalServerError, m, http.MethodPut, "")
			s.wantWithin(9*time.Second, http.StatusInternalServerError, m, http.MethodGet, "consistent")
			s.wantWithin(9*time.Second, http.StatusServiceUnavailable, m, http.MethodGet, "max_stale=1ms")
		}
	})
}

func TestPausedLearner_RejectsFreshReadsAtOnce(t *testing.T) {
	t.Parallel()
	withVotersAndLearner(t, func(s *side) {
		learner := s.members[3]
		_, err := s.do(s.ctx, learner, http.MethodPut, "/v1/replica/pause", nil)
		s.must(err)
		for _, query := range []string{"consistent", "stale&min_index=1000000&wait=1m", "max_stale=1ms"} {
			s.wantWithin(time.Second, http.StatusServiceUnavailable, learner, http.MethodGet, query)
		}
	})
}
