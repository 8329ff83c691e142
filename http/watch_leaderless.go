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
)

func (s *Server) knowsLeader() bool { return s.status.Status().Leader != "" }

// watchLeader signals s.leaderless while the node has been without a leader for leaderlessAfter. It
// never signals on a learner, which serves reads without a leader. It runs until the server stops.
func (s *Server) watchLeader() {
	seen := time.Now()
	retry.Every(s.stopping, leaderlessEvery, func() {
		if s.knowsLeader() || s.status.Status().State == "Learner" {
			seen = time.Now()
		} else if time.Since(seen) >= leaderlessAfter {
			s.leaderless.Notify()
		}
	})
}
