package display

import (
	"cmp"
	"slices"

	"github.com/holdfast-db/holdfast/command"
)

// InSync is the state of a healthy node or journal.
const InSync = "in sync"

// staleSeconds is the staleness above which a node has a problem, as in the alerting rules.
const staleSeconds = 30

// IsStale reports whether a staleness in seconds is too high, or negative, which means unknown.
func IsStale(seconds float64) bool { return seconds < 0 || seconds > staleSeconds }

// State returns the text that people read for the state of a replica or journal.
func State(state string) string {
	if state == command.ReplicaCaughtUp {
		return InSync
	}
	return state
}

// Role returns a node's configured role. It marks the leader, and a node whose vote does not match its role.
func Role(role command.Role, votes, leads bool) string {
	switch {
	case leads:
		return string(role) + " (leader)"
	case votes && role != command.RoleVoter:
		return string(role) + " (voting)"
	case !votes && role == command.RoleVoter:
		return string(role) + " (not voting)"
	}
	return string(role)
}

// MemberState returns the state of a member. The API reports the role in its place unless it knows of
// a fault in replication, which is not enough to call the member in sync.
func MemberState(s command.Server) string {
	switch {
	case !slices.Contains([]string{"leader", "voter", "spare", "learner"}, s.State):
		return cmp.Or(s.State, "unknown")
	case s.Disk.Down():
		return string(s.Disk)
	case s.Lag.Stalled > 0:
		return "stalled"
	case s.Degraded != "":
		return "degraded"
	case s.Problem != "" || s.Disk == command.DiskFull:
		return "faulty"
	case s.Lag.Seconds < 0:
		return "unknown"
	case IsStale(s.Lag.Seconds):
		return "stale"
	}
	return InSync
}
