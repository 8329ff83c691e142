// Package tasklease is the holder's side of a task lease, with which the leader lets one node run a
// background task, such as the backup or a job, for the whole cluster.
package tasklease

import (
	"context"
	"sync"
	"time"

	"github.com/holdfast-db/holdfast/command"
)

const (
	// ClaimEvery is the interval at which a node tries to acquire or renew a lease.
	ClaimEvery = time.Second
	// Duration is how long a lease lasts, counted from when the holder sent its claim. During that
	// time, the leader does not move a voter's lease to another voter, and does not move a learner's
	// lease to any node.
	Duration = 5 * time.Second
	// StuckTimeout is how long a holder may make no progress before it lets another node try.
	StuckTimeout = 30 * time.Second
)

// Leader grants and lists task leases.
type Leader interface {
	Claim(ctx context.Context, task string, report []byte) (held bool, err error)
	TaskLeases(ctx context.Context) ([]command.TaskLease, error)
}

// Task describes the work for which a node claims a lease.
type Task struct {
	Name   string
	Leader Leader
	// Eligible reports whether this node may run the task now. It is called before each claim.
	Eligible func() bool
	// OutlastsLeader keeps the task running while no leader responds. Such a task must check
	// Lease.Expired before each step. Any other task stops at the first claim that fails.
	OutlastsLeader bool
}

// Acquire claims the task's lease once. It returns nil unless the leader grants it.
func (t Task) Acquire(ctx context.Context) *Lease {
	if l := (&Lease{task: t}); l.Renew(ctx, nil) && !l.expiry.IsZero() {
		return l
	}
	return nil
}

// Lease is a task lease that this node has acquired. It is safe for concurrent use.
type Lease struct {
	task Task

	mu     sync.Mutex
	expiry time.Time // zero until the leader has granted a claim
}

// Renew claims the lease again, and sends the task's progress report to the leader. It returns false
// if the task must stop.
func (l *Lease) Renew(ctx context.Context, report []byte) bool {
	asked := time.Now()
	if !l.task.Eligible() {
		return false
	}
	if held, err := l.task.Leader.Claim(ctx, l.task.Name, report); !held {
		return err != nil && l.task.OutlastsLeader
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.expiry.IsZero() || time.Now().Before(l.expiry) {
		l.expiry = asked.Add(Duration)
	}
	return true
}

// Expired reports whether the lease has ever run out. A later renewal does not change that, because
// another node may have run the task in between.
func (l *Lease) Expired() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return time.Now().After(l.expiry)
}
