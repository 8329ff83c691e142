package store

import (
	"context"
	"io"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/store/datadir"
	"github.com/holdfast-db/holdfast/store/internal/pages"
	"github.com/holdfast-db/holdfast/store/internal/schema"
)

// State transfers and snapshot files are read page by page while compaction is held, so the state
// file grows by everything that is written meanwhile. All holds share one budget of new changes,
// equal to the bytes that the file had in use when compaction first had to wait. A transfer over a
// link that is at least twice as fast as the writes finishes within that budget.
//
// When the budget is exceeded or the disk is full, the holds are overdue. Each stream then writes
// its remainder to a temporary file, releases its hold, and is sent from that file at any speed
// (see spillWriter). New streams wait until compaction has caught up, because overlapping streams
// could otherwise hold it forever.

const (
	// minHoldBudget is the budget of a small state file.
	minHoldBudget = 16 << 20
	// holdWait limits how long a new state transfer or snapshot download waits for compaction to
	// catch up before it may pause compaction again.
	holdWait = 5 * time.Second
)

// holdBudget tracks how much has been written while compaction was paused by holdCompaction. When
// too much has been written, the holds are overdue and must be released.
type holdBudget struct {
	failing atomic.Bool // the last compaction step failed, so do not wait for compaction

	mu      sync.Mutex
	overdue context.Context // guarded by mu; cancelled when the holds become overdue
	expire  context.CancelFunc

	// Only checkHolds uses these fields.
	since   uint64 // Meta.ChangeBytes when compaction last caught up
	limit   uint64 // 0 until compaction has to wait
	catchUp uint64 // the compaction point when the holds became overdue
}

// context returns a context that is cancelled when the holds on compaction become overdue, which
// tells the streams to release them. If the holds are already overdue, the context is already
// cancelled.
func (b *holdBudget) context() context.Context {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.overdue == nil {
		b.overdue, b.expire = context.WithCancel(context.Background())
	}
	return b.overdue
}

func (b *holdBudget) isOverdue() bool { return b.context().Err() != nil }

// renew resets the budget after compaction has caught up. The caller passes the current value of
// Meta.ChangeBytes, from which further writes are counted.
func (b *holdBudget) renew(written uint64) {
	b.since, b.limit = written, 0
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.overdue.Err() != nil {
		b.overdue = nil
	}
}

// checkHolds decides whether running streams have paused compaction for too long, and if so marks
// their holds as overdue. Only one goroutine at a time may call it.
func (s *State) checkHolds() {
	b, target := &s.holds, s.compactTarget()
	written, held := s.current.Load().meta.ChangeBytes, s.transfers.holds.Load() > 0
	switch {
	case b.isOverdue():
		if s.compactedTo(min(b.catchUp, target)) || (!held && b.failing.Load()) {
			b.renew(written)
		}
		return
	case s.compactedTo(target) || written < b.since || b.since == 0:
		b.renew(written)
		return
	case !held:
		return
	}
	if b.limit == 0 {
		free, size, _ := pages.FreeBytes(filepath.Join(s.cfg.Dir, datadir.StateFile)) // 0 on an error, which readers will report
		b.limit = uint64(max(size-free, minHoldBudget))
	}
	if full := s.cfg.Disk.IsFull(); full || written-b.since > b.limit {
		s.log.Info("state transfers and snapshot downloads must release history: each continues from a temporary file, or fails if there is no room",
			"written-mib", (written-b.since)>>20, "limit-mib", b.limit>>20, "disk-full", full)
		b.catchUp = target
		b.expire()
	}
}

// streamHold is one stream's hold on compaction.
type streamHold struct {
	s          *State
	ctx        context.Context
	overdue    context.Context
	compaction schema.Local // as returned by holdCompaction
	// lease is how long compaction stays paused after the stream has ended, so that an interrupted
	// transfer can be resumed. The function that writes the stream may set it. The pause ends early
	// if the hold becomes overdue.
	lease time.Duration
	out   *spillWriter
}

// writer wraps the destination w. The stream must be written to the result. writer may be called at
// most once.
func (h *streamHold) writer(w io.Writer) io.Writer {
	h.out = &spillWriter{ctx: h.ctx, s: h.s, to: w, overdue: h.overdue.Done()}
	return h.out
}

// holdForStream holds compaction while produce writes a stream, and returns when the destination
// has accepted all of it. The destination may be arbitrarily slow, as the comment at the top of
// this file explains.
//
// It passes on errors from produce and the context. It returns command.ErrBusy if compaction is
// still catching up, and command.ErrDiskFull if the stream became overdue and the disk has no room
// for its remainder.
func (s *State) holdForStream(ctx context.Context, produce func(*streamHold) error) (err error) {
	h := &streamHold{s: s, ctx: ctx, overdue: s.holds.context()}
	for began := time.Now(); h.overdue.Err() != nil; h.overdue = s.holds.context() {
		if time.Since(began) > holdWait {
			return command.ErrBusy.With("this node is compacting the history that earlier transfers held")
		}
		select {
		case <-time.After(reclaimPeriod / 4):
		case <-ctx.Done():
			return ctx.Err()
		case <-s.ctx.Done():
			return command.ErrStopping
		}
	}
	var release func()
	h.compaction, release = s.holdCompaction()
	defer func() {
		if h.lease > 0 {
			lease, cancel := context.WithTimeout(h.overdue, h.lease)
			context.AfterFunc(lease, func() { cancel(); release() })
		} else {
			release()
		}
		if h.out != nil {
			err = h.out.finish(err)
		}
	}()
	return produce(h)
}
