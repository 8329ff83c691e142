package client

import (
	"cmp"
	"crypto/tls"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"
)

// repeatCauseAfter is how long an earlier cause of an outage must be back before it is reported again. Causes
// that alternate are therefore reported once each.
const repeatCauseAfter = 3 * time.Second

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
	// OtherCluster is a comma-separated list of the addresses that the client skips because they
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

// healthReporter combines the health of a client's trackers, and reports when the worst changes.
type healthReporter struct {
	report       func(FollowerHealth) // nil if Config.OnHealth is
	rightsLost   func(prefix string)  // Config.OnRightsLost
	rightsGained func(prefix string)  // Config.OnRightsGained

	mu       sync.Mutex
	problems map[*tracker]FollowerHealth // guarded by mu, like all that follows
	reported int                         // the severity of the last report
	causes   []string                    // the causes that were reported with that severity, the latest one last
	cause    string                      // of the last failure
	since    time.Time                   // when the failures began to have that cause
}

func (r *healthReporter) set(f *tracker, h FollowerHealth) {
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
	if !h.OK() {
		worst = h // among equals, it is the latest
	}
	for _, problem := range r.problems {
		if problem.severity() > worst.severity() {
			worst = problem
		}
	}

	cause := causeOf(worst.Err)
	if cause != r.cause {
		r.cause, r.since = cause, time.Now()
	}
	switch at := slices.Index(r.causes, cause); {
	case worst.severity() != r.reported:
		r.reported, r.causes = worst.severity(), nil
	case worst.Err == nil:
		return
	case at < 0: // a new cause
	case at == len(r.causes)-1 || time.Since(r.since) < repeatCauseAfter:
		return
	default:
		r.causes = slices.Delete(r.causes, at, at+1)
	}
	r.causes = append(r.causes, cause)
	r.report(worst)
}

// causeOf returns a text that is equal for failures with the same cause. Unlike an error's message, it has no addresses or durations.
func causeOf(err error) string {
	if unreachable, ok := errors.AsType[*UnreachableError](err); ok {
		var causes []string
		for _, t := range unreachable.Tries {
			causes = append(causes, causeOf(t.Err))
		}
		slices.Sort(causes)
		return strings.Join(slices.Compact(causes), ",")
	}
	if e, ok := errors.AsType[*Error](err); ok {
		return cmp.Or(e.Code, strconv.Itoa(e.Status))
	}
	if e, ok := errors.AsType[*tls.CertificateVerificationError](err); ok {
		return fmt.Sprintf("%T", e.Err)
	}
	switch {
	case errors.As(err, new(*net.DNSError)):
		return "lookup"
	case errors.As(err, new(*fs.PathError)):
		return "file"
	case errors.Is(err, http.ErrSchemeMismatch):
		return "no TLS"
	case errors.Is(err, syscall.ECONNREFUSED):
		return "refused"
	}
	return alertOf(err) // It is empty for timeouts and broken connections, which alternate in one outage.
}

// forget drops the problem of a tracker that has ended. That is no recovery, so it reports nothing.
func (r *healthReporter) forget(f *tracker) {
	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.problems, f)
}
