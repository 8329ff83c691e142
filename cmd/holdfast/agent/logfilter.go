package agent

import (
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/holdfast-db/holdfast/command"
)

// raftLogger logs the lines of hashicorp/raft at debug level, because the node reports elections and
// unreachable peers itself, once and by name. Only errors that nothing else reports, such as a failed
// write to the Raft log, keep their level.
type raftLogger struct{ hclog.Logger }

// With implements hclog.Logger. Raft derives a logger in this way to report on a snapshot restore.
func (l raftLogger) With(args ...any) hclog.Logger { return raftLogger{l.Logger.With(args...)} }

// Info implements hclog.Logger.
func (l raftLogger) Info(msg string, args ...any) { l.Debug(msg, args...) }

// Warn implements hclog.Logger.
func (l raftLogger) Warn(msg string, args ...any) { l.Debug(msg, args...) }

// Error implements hclog.Logger.
func (l raftLogger) Error(msg string, args ...any) {
	if slices.Contains(routineRaftMessages, msg) || slices.ContainsFunc(args, isRoutineRaftError) {
		l.Debug(msg, args...)
	} else {
		l.Logger.Error(msg, args...)
	}
}

// routineRaftMessages are the errors that hashicorp/raft logs when a peer is unreachable or the leader
// changes.
var routineRaftMessages = []string{
	"failed to appendEntries to",
	"failed to heartbeat to",
	"failed to install snapshot", // followed by "failed to send snapshot to" with the same error
	"failed to make requestVote RPC",
	"failed to pipeline appendEntries",
	"failed to start pipeline replication to",
	"peer has newer term, stopping replication",
}

// isRoutineRaftError reports whether a logged value is an error that a healthy node produces: when it
// stops, or when a peer needs a state transfer instead of log entries.
func isRoutineRaftError(value any) bool {
	err, ok := value.(error)
	routine := []error{raft.ErrLogNotFound, raft.ErrNothingNewToSnapshot, raft.ErrRaftShutdown, raft.ErrTransportShutdown, command.ErrStopping}
	return ok && slices.ContainsFunc(routine, func(target error) bool { return errors.Is(err, target) })
}

// repeatFilter drops warnings that repeat word for word. For example, a follower with a full disk
// rejects a hundred appends per second, and Raft logs each rejection on both the follower and the
// leader.
type repeatFilter struct {
	mu    sync.Mutex
	began time.Time      // start of the current period
	seen  map[string]int // count of each line in the current period
}

// The same warning is shown at most repeatsShown times in each repeatsPeriod.
const (
	repeatsPeriod = 10 * time.Second
	repeatsShown  = 3
)

// exclude implements hclog.LoggerOptions.Exclude.
func (r *repeatFilter) exclude(level hclog.Level, msg string, args ...any) bool {
	if level < hclog.Warn {
		return false
	}
	line := msg + fmt.Sprint(args...)
	r.mu.Lock()
	defer r.mu.Unlock()
	if now := time.Now(); r.seen == nil || now.Sub(r.began) >= repeatsPeriod {
		r.began, r.seen = now, map[string]int{}
	}
	r.seen[line]++
	return r.seen[line] > repeatsShown
}
