package edge

import (
	"cmp"
	"errors"
	"fmt"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/edges/protocol"
	"github.com/holdfast-db/holdfast/store/disk"
	"github.com/holdfast-db/holdfast/transport"
)

// repeatAfter is how long a lasting failure to connect goes unlogged unless its cause changes.
const repeatAfter = 10 * time.Minute

// statusLog records the events of an edge for its status, and logs each of them once.
type statusLog struct {
	log     hclog.Logger
	started time.Time

	mu sync.Mutex // guards the fields below
	// path names the nodes above the edge. It is empty while the edge has no path to a member, and
	// pathless is then the time since which it has had none.
	path       string
	pathless   time.Time
	isCaughtUp bool
	// failures counts the rounds of dialing that have failed in a row, and failure is the last one's error.
	failures uint64
	failure  error
	loggedAt time.Time
	// writeError is that of the last write, and diskError that of the last check of the disk.
	writeError, diskError error
	lastCatchUp           command.CatchUp
	compared              time.Time // zero until the data is found equal to an upstream's
}

func (s *statusLog) start(log hclog.Logger) {
	s.log, s.started, s.pathless = log, time.Now(), time.Now()
}

// rerouted records the current upstream, which may be nil.
func (s *statusLog) rerouted(u *uplink) {
	var r protocol.Route
	if u != nil && u.currentRoute().Home {
		r = u.currentRoute()
	}
	path := strings.Join(r.Path, " -> ")
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case path == s.path:
		return
	case path == "":
		s.pathless, s.isCaughtUp = time.Now(), false
	case s.failures > 0:
		s.log.Info("this edge is connected to the cluster again", "path", path, "after", time.Since(s.pathless).Round(time.Second))
	default:
		s.log.Info("following the cluster", "path", path)
	}
	s.path = path
	if path != "" {
		s.failures, s.failure = 0, nil
	}
}

// lost records that following an upstream has ended with err.
func (s *statusLog) lost(name string, err error) {
	level := hclog.Info
	if isRefusal(err) && !errors.Is(err, command.ErrStopping) && !errors.Is(err, command.ErrNotReady) {
		level = hclog.Warn
	}
	s.log.Log(level, "lost the upstream; looking for another", "upstream", name, "reason", linkCause(err))
}

// linkCause returns the text of an error from a call, without the words about writes with which the
// error of a broken link begins.
func linkCause(err error) string {
	return strings.ReplaceAll(err.Error(), command.ErrOutcomeUnknown.Message+": ", "")
}

// failed records that no member could be reached, or that none has admitted the edge.
func (s *statusLog) failed(err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	refusal, was := refusalIn(err), refusalIn(s.failure)
	s.failures, s.failure = s.failures+1, err
	if s.failures > 1 && refusal == was && time.Since(s.loggedAt) < repeatAfter {
		return
	}
	s.loggedAt = time.Now()
	switch coded, ok := errors.AsType[*command.Error](err); {
	case refusal == "":
		s.log.Warn("this edge is cut off from the cluster; retrying", "error", err)
	case ok:
		s.log.Error("the cluster does not admit this edge; retrying", "error", err, "remedy", coded.Hint)
	default:
		s.log.Error("the cluster does not admit this edge; retrying", "error", err)
	}
}

// refusalIn returns the text of err if another node has rejected this one, and otherwise "". A node that
// cannot read its own state has not decided anything about this edge.
func refusalIn(err error) string {
	if refused, ok := errors.AsType[*transport.RefusedError](err); ok && !errors.Is(refused.Err, command.ErrCorrupt) {
		return refused.Err.Error()
	}
	return ""
}

// lastFailure returns the error of the last round of dialing, or nil if that has succeeded.
func (s *statusLog) lastFailure() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.failure
}

// cutOffFor returns for how long the edge has had no path to a member.
func (s *statusLog) cutOffFor() time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.path != "" {
		return 0
	}
	return time.Since(s.pathless)
}

// resumed restarts the time for which the edge has had no path, because a pause explains that.
func (s *statusLog) resumed() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.pathless = time.Now()
}

func (s *statusLog) whyCutOff() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	if refusal := refusalIn(s.failure); refusal != "" {
		return "the cluster does not admit this edge: " + refusal
	}
	const cutOff = "this site is cut off from the home site"
	if refused, ok := errors.AsType[*transport.RefusedError](s.failure); ok && refused.ByPeer {
		return fmt.Sprintf("%s, and %s cannot feed this edge, because the replica of %[2]s is corrupt", cutOff, refused.Peer)
	}
	return cutOff
}

// noteWrite records that a write to the replica has failed, or that writes work again.
func (s *statusLog) noteWrite(err error) { s.noteFault(&s.writeError, err) }

// noteDisk records the result of a check of the disk, and reports whether the disk has failed or
// recovered since the last one.
func (s *statusLog) noteDisk(err error) (changed bool) { return s.noteFault(&s.diskError, err) }

func (s *statusLog) noteFault(field *error, err error) (changed bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	was := s.faultLocked()
	*field = err
	switch is := s.faultLocked(); {
	case is != nil && was == nil:
		s.log.Error("cannot write to the data directory; serving the data that this edge has", "error", err)
	case is == nil && was != nil:
		s.log.Info("the data directory can be written again")
	default:
		return false
	}
	return true
}

func (s *statusLog) faultLocked() error { return cmp.Or(s.writeError, s.diskError) }

func (s *statusLog) writeProblem() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	if err := s.faultLocked(); disk.Full(err) {
		// The remedy precedes the error, because an upstream shortens a long report.
		return fmt.Sprintf("%s (free some space, narrow the site policy, or shorten its --history-age): %v", command.EdgeCannotWrite, err)
	} else if err != nil {
		return fmt.Sprintf("%s: %v", command.EdgeCannotWrite, err)
	}
	return ""
}

func (s *statusLog) diskState() command.DiskState {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch err := s.faultLocked(); {
	case err == nil:
		return command.DiskOK
	case errors.Is(err, syscall.ENOSPC), errors.Is(err, syscall.EDQUOT), errors.Is(err, command.ErrDiskFull):
		return command.DiskFull
	}
	return command.DiskFailed
}

func (s *statusLog) setCaughtUp(caughtUp bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.isCaughtUp = caughtUp
}

func (s *statusLog) caughtUp(c command.CatchUp) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.lastCatchUp = c
}

// verified records that the data was found equal to an upstream's.
func (s *statusLog) verified() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.compared = time.Now()
}

// lastCompared returns the time of the last call of verified, or of the edge's start.
func (s *statusLog) lastCompared() time.Time {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.compared.IsZero() {
		return s.started
	}
	return s.compared
}

// fill sets the fields of a status that s records, and reports whether the edge has caught up.
func (s *statusLog) fill(status *command.ReplicaStatus) (caughtUp bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	status.FailedRequests, status.Refused, status.LastCatchUp, status.Edge.Verified = s.failures, refusalIn(s.failure), s.lastCatchUp, s.compared
	// Degraded describes a refusal.
	if _, refused := errors.AsType[*transport.RefusedError](s.failure); s.failure != nil && !refused && s.path == "" {
		status.Edge.ConnectError = linkCause(s.failure)
	}
	return s.isCaughtUp
}
