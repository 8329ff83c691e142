package http

import (
	"strings"
	"time"

	"github.com/holdfast-db/holdfast/command"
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
		if s.cutOff.Store(isCutOff(&st)); s.cutOff.Load() {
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

func isCutOff(st *command.NodeStatus) bool { return st.LastContact >= cutOffAfter+2*st.RoundTrip }

// readTarget is like Store.Read. While the node is cut off, a consistent read of a lock fails without waiting for a
// leader. Consul's clients ignore failed renewals, and give up a lock only after several such reads have failed.
func (x *exchange) readTarget(t command.Target, o command.ReadOptions, evaluate func(command.View) error) (command.ReadInfo, error) {
	if o.Mode == command.ReadConsistent && x.s.cutOff.Load() && !x.s.knowsLeader() {
		var rec command.Record
		info, _ := x.store.Read(x.r.Context(), command.ReadOptions{Mode: command.ReadStale}, func(v command.View) (err error) {
			key := t.Key
			if t.Kind == command.TargetPrefix {
				key = strings.TrimSuffix(key, "/") + command.SemaphoreSuffix
			}
			rec, err = v.Get(key)
			return err // the consistent read reports it
		})
		if rec.Flags == command.ConsulLockFlags && rec.Session != "" || rec.Flags == command.ConsulSemaphoreFlags {
			return info, command.ErrNoLeader
		}
	}
	return x.store.Read(x.r.Context(), o, evaluate)
}
