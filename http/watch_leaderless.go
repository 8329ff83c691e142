package http

import (
	"time"

	"github.com/holdfast-db/holdfast/internal/util/retry"
)

const (
	// leaderlessAfter is how long a node must be without a leader before it wakes the blocking
	// queries that need one. A normal election finishes sooner.
	leaderlessAfter = 3 * time.Second
	// leaderlessEvery is how often the node checks whether it has a leader.
	leaderlessEvery = time.Second
	// cutOffAfter is the silence of the leader after which a node counts as cut off. It leaves the holder of a session
	// with Consul's default TTL time to retry and to stop before that expires.
	cutOffAfter = 10 * time.Second
)

func (s *Server) knowsLeader() bool { return s.status.Status().Leader != "" }

// watchLeader signals s.leaderless while the node has been without a leader for leaderlessAfter. A
// learner serves other reads without a leader, so it only signals s.unconfirmed. It runs until the server stops.
func (s *Server) watchLeader() {
	seen := time.Now()
	retry.Every(s.stopping, leaderlessEvery, func() {
		st := s.status.Status()
		if st.Leader == "" && st.LastContact >= cutOffAfter {
			s.unconfirmed.Notify()
		}
		if st.Leader != "" || st.State == "Learner" {
			seen = time.Now()
		} else if time.Since(seen) >= leaderlessAfter {
			s.leaderless.Notify()
			s.unconfirmed.Notify()
		}
	})
}
