package remotecopy

import (
	"cmp"
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/retry"
)

const (
	measureEvery = time.Second
	// measurementTTL is how long a measurement stays valid while the source does not respond.
	measurementTTL = 5 * time.Second
)

// meter measures the lag of a mirror. It reads the source's history independently of the mirror,
// because the lag matters most when the mirror is stalled. It counts each change only once.
type meter struct {
	mu      sync.Mutex
	applied HistoryPoint // the target's position, or zero if unknown
	// pending holds the ranges of history between applied and counted.
	pending []pendingRange
	counted HistoryPoint
	// measured is the last time at which the meter had counted all changes in the source's history.
	// caughtUp is the last time at which the target had applied all of them.
	measured, caughtUp time.Time
	// complete is the same time as m.measured, except that it is not reset when a measurement
	// fails.
	complete time.Time
	// incompleteSince is when the target first rejected a key that it still lacks, or zero.
	incompleteSince time.Time
	// progressed is when applied or keysDone last grew.
	progressed time.Time
	keysDone   uint64
	note       string
	// verified is the value that Changes.Interruptions had when the target was last found to match
	// the source's history. A different value means that the source may have been restored from a
	// backup since then.
	verified atomic.Uint64
}

type pendingRange struct {
	end     command.Position
	changes int
	since   time.Time
}

// setApplied records the position that the target has reached.
func (m *meter) setApplied(at HistoryPoint) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if at.Before(m.applied.Position) {
		m.pending, m.counted, m.measured = nil, at, time.Time{}
	}
	if m.applied.Before(at.Position) {
		m.progressed = time.Now()
	}
	m.applied = at
	if m.counted.Before(at.Position) {
		m.counted = at
	}
	for len(m.pending) > 0 && !at.Before(m.pending[0].end) {
		m.caughtUp, m.pending = m.pending[0].since, m.pending[1:]
	}
}

// setCaughtUp records that the target has all changes that the source had at the given time.
func (m *meter) setCaughtUp(at time.Time) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.caughtUp, m.complete, m.progressed = at, at, time.Now()
}

// setIncomplete records whether the target lacks keys because it has rejected them.
func (m *meter) setIncomplete(incomplete bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if !incomplete {
		m.incompleteSince = time.Time{}
	} else if m.incompleteSince.IsZero() {
		m.incompleteSince = time.Now()
	}
}

func (m *meter) isIncomplete() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return !m.incompleteSince.IsZero()
}

// stalled reports whether the lag has reached StallTimeout and the mirror has also made no progress
// for StallTimeout. The mirror makes progress when the target's position changes, or when it writes
// or compares keys. keysDone is the number of keys that it has written or compared so far.
func (m *meter) stalled(keysDone uint64) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	if keysDone != m.keysDone {
		m.keysDone, m.progressed = keysDone, time.Now()
	}
	return m.lagLocked().Seconds >= StallTimeout.Seconds() && time.Since(m.progressed) >= StallTimeout
}

func (m *meter) setNote(note string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.note = note
}

func (m *meter) run(ctx context.Context, source Store) {
	for retry.Sleep(ctx, measureEvery) {
		for m.count(ctx, source) {
		}
	}
}

// count counts the changes in the next range of the source's history, and reports whether more
// follow.
func (m *meter) count(ctx context.Context, source Store) (more bool) {
	m.mu.Lock()
	after, asked := m.counted, time.Now()
	m.mu.Unlock()
	if after.Revision == 0 {
		return false
	}
	c, err := source.Changes(ctx, ChangeQuery{After: after, CountOnly: true})

	m.mu.Lock()
	defer m.mu.Unlock()
	if err != nil || m.counted.Before(after.Position) {
		m.measured = time.Time{}
		return false
	}
	if m.counted.Before(c.Reached.Position) {
		m.counted = c.Reached
		if c.Count > 0 {
			m.pending = append(m.pending, pendingRange{c.Reached.Position, c.Count, cmp.Or(c.First, m.complete, asked)})
		}
	}
	if c.More {
		return true
	}
	if m.needsVerification(&c) {
		c.Unconfirmed, c.AsOf = true, time.Time{}
	}
	asOf := asked
	m.measured = asked
	if c.Unconfirmed {
		m.measured, asOf = time.Time{}, c.AsOf
	}
	if asOf.After(m.complete) {
		m.complete = asOf
	}
	if len(m.pending) == 0 && asOf.After(m.caughtUp) {
		m.caughtUp = asOf
	}
	return false
}

// needsVerification reports whether the source may have been restored since the target was last
// verified against it.
func (m *meter) needsVerification(c *Changes) bool {
	return c.Interruptions != 0 && c.Interruptions != m.verified.Load()
}

func (m *meter) status() (lag command.MirrorLag, note string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	lag = m.lagLocked()
	if !m.incompleteSince.IsZero() {
		lag.Changes, lag.Seconds = -1, max(lag.Seconds, time.Since(m.incompleteSince).Seconds())
	}
	return lag, m.note
}

// lagLocked returns the lag behind the source's history, ignoring rejected keys. The caller must
// hold m.mu.
func (m *meter) lagLocked() (lag command.MirrorLag) {
	lag.Revision = m.applied.Revision
	switch {
	case time.Since(m.measured) > measurementTTL:
		lag.Changes, lag.Seconds = -1, time.Since(cmp.Or(m.caughtUp, time.Now())).Seconds()
	case len(m.pending) > 0:
		lag.Seconds = time.Since(m.pending[0].since).Seconds()
		for _, s := range m.pending {
			lag.Changes += int64(s.changes)
		}
	}
	lag.Seconds = max(lag.Seconds, 0) // the source's clock may be ahead
	return lag
}
