package move

import (
	"cmp"
	"context"
	"sync"
	"time"

	"github.com/holdfast-db/holdfast/command"
)

const (
	measureEvery = time.Second
	// measureLasts is how long a measurement counts while the source does not answer.
	measureLasts = 5 * time.Second
)

// meter measures the lag of a mirror. It reads the source's history by itself, since the mirror stands still just when
// its lag matters, and counts each change once.
type meter struct {
	mu      sync.Mutex
	applied Position // zero: not known
	// pending are the stretches of history from applied to counted.
	pending []stretch
	counted Position
	// measured is when counted was last the end of history, and levelled when applied was.
	measured, levelled time.Time
	note               string
}

type stretch struct {
	end     command.Position
	changes int
	since   time.Time
}

// reach notes where the target is.
func (m *meter) reach(at Position) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if at.Before(m.applied.Position) {
		m.pending, m.counted, m.measured = nil, at, time.Time{}
	}
	if m.applied = at; m.counted.Before(at.Position) {
		m.counted = at
	}
	for len(m.pending) > 0 && !at.Before(m.pending[0].end) {
		m.levelled, m.pending = m.pending[0].since, m.pending[1:]
	}
}

// level notes that the target has all that the source had at some time.
func (m *meter) level(at time.Time) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.levelled = at
}

func (m *meter) explain(note string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.note = note
}

func (m *meter) run(ctx context.Context, source Store) {
	for Sleep(ctx, measureEvery) == nil {
		for m.count(ctx, source) {
		}
	}
}

// count counts the next stretch, and reports whether another follows.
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
		if m.counted = c.Reached; c.Count > 0 {
			m.pending = append(m.pending, stretch{c.Reached.Position, c.Count, cmp.Or(c.First, asked)})
		}
	}
	if !c.More {
		if m.measured = asked; len(m.pending) == 0 {
			m.levelled = asked
		}
	}
	return c.More
}

func (m *meter) status() (lag command.MirrorLag, note string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	lag.Revision = m.applied.Revision
	switch {
	case time.Since(m.measured) > measureLasts:
		lag.Changes, lag.Seconds = -1, time.Since(cmp.Or(m.levelled, time.Now())).Seconds()
	case len(m.pending) > 0:
		lag.Seconds = time.Since(m.pending[0].since).Seconds()
		for _, s := range m.pending {
			lag.Changes += int64(s.changes)
		}
	}
	lag.Seconds = max(lag.Seconds, 0) // the source's clock may be ahead
	return lag, m.note
}
