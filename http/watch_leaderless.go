package http

import (
	"time"

	"github.com/holdfast-db/holdfast/internal/util/retry"
)

const (
	// leaderlessAfter is how long a node knows no leader until queries that wait for
	// what the leader says are read anew. An election is over sooner.
	leaderlessAfter = 3 * time.Second
	// leaderlessEvery is how often it is looked for.
	leaderlessEvery = time.Second
)

func (s *Server) knowsLeader() bool { return s.status.Status().Leader != "" }

// watchLeader runs until the server stops. A learner answers without a leader.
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
