package client

import (
	"errors"
	"slices"
	"sync"
)

// FollowerHealth tells whether a client's caches, watches, locks and calls of [Client.Follow] are up
// to date. See Config.OnHealth.
type FollowerHealth struct {
	// Err is set if no server serves one of them. The client keeps retrying.
	Err error
	// Stale is set if one of them uses a node whose staleness is unknown or above [StalenessLimit],
	// because no other server is fresher. The keys are then those of that node's replica.
	Stale bool
	// Meta names that node and gives its staleness, if Stale is set.
	Meta Meta
	// OtherCluster is a comma-separated list of the addresses that the followers skip because they
	// belong to another cluster. It is set only together with Stale.
	OtherCluster string
}

// OK reports whether there is no problem.
func (h FollowerHealth) OK() bool { return h.Err == nil && !h.Stale }

// severity orders the states of health.
func (h FollowerHealth) severity() int {
	switch {
	case h.Err != nil:
		return 2
	case h.Stale:
		return 1
	}
	return 0
}

// healthReporter combines the health of a client's followers, and reports when the worst changes.
type healthReporter struct {
	report       func(FollowerHealth) // nil if Config.OnHealth is
	rightsLost   func(prefix string)  // Config.OnRightsLost
	rightsGained func(prefix string)  // Config.OnRightsGained

	mu       sync.Mutex
	problems map[*follower]FollowerHealth // guarded by mu
	reported int                          // the severity of the last report; guarded by mu
	causes   []string                     // the error codes that were reported with that severity; guarded by mu
}

func (r *healthReporter) set(f *follower, h FollowerHealth) {
	if r.report == nil {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if h.OK() {
		delete(r.problems, f)
	} else {
		r.problems[f] = h
	}
	var worst FollowerHealth
	for _, problem := range r.problems {
		if problem.severity() > worst.severity() {
			worst = problem
		}
	}
	var cause string // empty if no node has responded
	if e, ok := errors.AsType[*Error](worst.Err); ok {
		cause = e.Code
	}
	if worst.severity() != r.reported {
		r.reported, r.causes = worst.severity(), nil
	} else if worst.Err == nil || slices.Contains(r.causes, cause) {
		return
	}
	r.causes = append(r.causes, cause)
	r.report(worst)
}

// forget drops the problem of a follower that has ended. That is no recovery, so it reports nothing.
func (r *healthReporter) forget(f *follower) {
	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.problems, f)
}
