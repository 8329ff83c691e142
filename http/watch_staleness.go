package http

import (
	"context"
	"sync"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/retry"
)

// A request with max_stale may wait for minutes. A monitor checks the node's staleness meanwhile, and asks for a
// freshness proof when half of the limit has passed. An idle edge would otherwise get one only every few seconds.

const (
	// stalenessInterval is the time between two checks.
	stalenessInterval = 200 * time.Millisecond
	// proofGrace is how long a proof may take beyond the limit. It keeps a limit below stalenessInterval usable.
	proofGrace = 500 * time.Millisecond
)

// stalenessMonitors holds one monitor for each max_stale of the waiting requests.
type stalenessMonitors struct {
	mu      sync.Mutex
	byLimit map[time.Duration]*stalenessMonitor // guarded by mu
}

// stalenessMonitor's context is canceled with a *tooStaleError when the node has passed the limit.
type stalenessMonitor struct {
	ctx      context.Context
	cancel   context.CancelCauseFunc
	limit    time.Duration
	requests int // guarded by stalenessMonitors.mu
}

// tooStaleError is command.ErrTooStale with the staleness that has caused it.
type tooStaleError struct {
	error
	info command.ReadInfo
}

func (e *tooStaleError) Unwrap() error { return e.error }

// join returns the monitor of a limit, and starts it if necessary. The caller must call leave.
func (all *stalenessMonitors) join(store command.ViewReader, limit time.Duration) *stalenessMonitor {
	all.mu.Lock()
	defer all.mu.Unlock()
	m := all.byLimit[limit]
	if m == nil || m.ctx.Err() != nil {
		m = &stalenessMonitor{limit: limit}
		m.ctx, m.cancel = context.WithCancelCause(context.Background())
		if all.byLimit == nil {
			all.byLimit = map[time.Duration]*stalenessMonitor{}
		}
		all.byLimit[limit] = m
		go m.run(store)
	}
	m.requests++
	return m
}

// leave stops m if no other request uses it. m may be nil.
func (all *stalenessMonitors) leave(m *stalenessMonitor) {
	if m == nil {
		return
	}
	all.mu.Lock()
	defer all.mu.Unlock()
	m.requests--
	if m.requests > 0 {
		return
	}
	m.cancel(nil)
	if all.byLimit[m.limit] == m {
		delete(all.byLimit, m.limit)
	}
}

func (m *stalenessMonitor) run(store command.ViewReader) {
	read := func(ctx context.Context, maxStale time.Duration) command.ReadInfo {
		info, _ := store.Read(ctx, command.ReadOptions{Mode: command.ReadStale, MaxStale: maxStale}, func(command.View) error { return nil })
		return info // A failed read states the staleness too.
	}
	for retry.Sleep(m.ctx, stalenessInterval) {
		info := read(m.ctx, 0)
		if info.StalenessKnown && info.Staleness < m.limit/2 {
			continue
		}
		ctx, cancel := context.WithTimeout(m.ctx, max(m.limit-info.Staleness, 0)+proofGrace)
		read(ctx, max(m.limit/2, 1))
		cancel()
		if info = read(m.ctx, 0); !info.StalenessKnown || info.Staleness > m.limit {
			err := command.ErrTooStale.With("this node's state became older than max_stale, which is %v, while the request was open", m.limit)
			m.cancel(&tooStaleError{err, info})
		}
	}
}
