package http

import (
	"context"
	nethttp "net/http"
	"sync/atomic"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/httpwire/heartbeat"
	"github.com/holdfast-db/holdfast/internal/httpwire/multiplex"
	"github.com/holdfast-db/holdfast/internal/util/retry"
	"github.com/holdfast-db/holdfast/internal/util/wake"
)

// A node is stranded if it has been unready or without a leader for longer than an election takes. A stranded voter
// dismisses the clients that need current data, because a load balancer only routes new connections. Being cut off
// is normal for a learner or an edge, so it only tells the Go client, which may have somewhere better to go.

const (
	// strandedAfter is the time since the last successful check at which a node is stranded. It is also
	// the least time between two dismissals of a client, which prevents a storm of reconnections.
	strandedAfter = 2 * time.Second
	// readinessInterval is the time between two checks.
	readinessInterval = 500 * time.Millisecond
	// cutOffAfter is the silence of the leader after which a node counts as cut off. It leaves the holder of a session
	// with Consul's default TTL time to retry and to stop before that expires.
	cutOffAfter = 10 * time.Second
)

// readiness holds the results of watchReadiness.
type readiness struct {
	readyVoter atomic.Bool
	stranded   atomic.Bool
	dismissing atomic.Bool // the node is a stranded voter

	// becameStranded is notified once for each outage, and dismissal repeatedly while dismissing is set.
	becameStranded, dismissal wake.Signal
	// cutOff wakes consistent queries at a learner or an edge. A query that kept waiting would imply that nothing has changed.
	cutOff wake.Signal
}

func (s *Server) knowsLeader() bool { return s.status.Status().Leader != "" }

// watchReadiness updates s.readiness until the server stops.
func (s *Server) watchReadiness() {
	r := &s.readiness
	failures := 0 // counted instead of timed, because this process may have been paused
	var dismissed time.Time
	hadLeader := false
	retry.Every(s.stopping, readinessInterval, func() {
		st := s.status.Status()
		failures++
		if st.Ready && st.Leader != "" {
			failures = 0
		}
		r.readyVoter.Store(failures == 0 && st.State != "Learner")
		stranded := failures >= int((strandedAfter+2*st.RoundTrip)/readinessInterval)
		wasStranded := r.stranded.Swap(stranded)
		r.dismissing.Store(stranded && !st.Ready && st.State != "Learner")
		if wasStranded && !hadLeader && st.LeaderID != "" {
			dismissed = time.Now() // Reads work again, and the node needs a moment to count as ready.
		}
		hadLeader = st.LeaderID != ""
		if r.dismissing.Load() && time.Since(dismissed) >= strandedAfter {
			dismissed = time.Now()
			r.dismissal.Notify()
		}
		if stranded && !wasStranded {
			r.becameStranded.Notify()
		}
		if st.Leader == "" && st.LastContact >= cutOffAfter {
			r.cutOff.Notify()
		}
	})
}

// dismissal returns a channel that is closed when a request that waits in the given mode must end with the
// result of dismiss. A stale read ends only if it passes its max_stale.
func (x *Exchange) dismissal(mode command.ReadMode) <-chan struct{} {
	switch {
	case mode != command.ReadStale:
		return x.s.readiness.dismissal.Wait()
	case x.maxStale == 0:
		return nil
	case x.staleness == nil:
		x.staleness = x.s.stalenessMonitors.join(x.s.unguarded, x.maxStale)
	}
	return x.staleness.ctx.Done()
}

// dismiss closes the connection after this response, and returns the error for a dismissed request.
// Other requests on the same connection may finish.
func (x *Exchange) dismiss() error {
	if shared, ok := x.Writer.(*multiplex.Response); ok {
		shared.Dismiss()
	} else {
		x.SetHeader("Connection", "close")
	}
	if x.staleness != nil {
		return context.Cause(x.staleness.ctx)
	}
	return command.ErrNoLeader
}

// noteStranded tells the Go client if the node is stranded, and dismisses any client that a stranded voter has failed.
func (x *Exchange) noteStranded(status int) {
	r := &x.s.readiness
	// The client repeats a refused request only if it is told, so a node that has just recovered must still tell it.
	mayHaveRefused := x.beganStranded && status >= nethttp.StatusInternalServerError
	if !r.stranded.Load() && !mayHaveRefused {
		return
	}
	if x.ifStranded != "" {
		x.SetHeader(heartbeat.HeaderStranded, "true")
	}
	conn, ok := x.Context().Value(connectionKey{}).(*countedConn)
	if ok && status >= nethttp.StatusInternalServerError && r.dismissing.Load() && time.Since(conn.opened) >= strandedAfter {
		_ = x.dismiss() // the response has its own error
	}
}

// goesElsewhere reports whether the node is stranded, and the client would rather try another than wait for a leader.
func (x *Exchange) goesElsewhere() bool {
	return x.ifStranded == heartbeat.Refuse && x.s.readiness.stranded.Load()
}

// leaderLoss returns a channel that is closed when a waiting read must be repeated, because the node has lost its leader.
// It is nil if the read does not depend on that.
func (x *Exchange) leaderLoss(mode command.ReadMode) <-chan struct{} {
	if x.ifStranded == heartbeat.Refuse && mode != command.ReadDefault {
		return x.s.readiness.becameStranded.Wait()
	}
	if mode == command.ReadConsistent {
		return x.s.readiness.cutOff.Wait()
	}
	return nil
}

// refusesRead reports whether a read needs a leader, and its client goes elsewhere for that. A request with
// another method than GET may have written something already, so that it must not be repeated.
func (x *Exchange) refusesRead(o command.ReadOptions) bool {
	if !x.goesElsewhere() || x.Request.Method != nethttp.MethodGet || x.Writer.Written() {
		return false
	}
	return o.Mode == command.ReadConsistent || (o.Mode == command.ReadDefault && x.s.readiness.dismissing.Load())
}
