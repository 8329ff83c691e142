package store

import (
	"context"
	"io"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"github.com/holdfast-db/holdfast/command"
)

// State transfers and snapshot files are read page by page while compaction is held, so the state
// file grows by all that is written meanwhile. All holds share one budget: as many bytes of new
// changes as the file had in use when compaction first had to wait. A transfer over a link that is
// at least twice as fast as the writes ends within that.
//
// Beyond the budget, or on a full disk, the holds are overdue. Each stream then writes its rest
// to a temporary file, releases its hold, and is sent from that file at any speed (spill.go). New
// streams wait until compaction has caught up, or overlapping ones could hold it for ever.

const (
	// leastHoldBudget is the budget of a small state file.
	leastHoldBudget = 16 << 20
	// holdWait bounds how long a new stream waits for compaction to catch up.
	holdWait = 5 * time.Second
)

// holdBudget tracks how much has been written while compaction was held.
type holdBudget struct {
	failing atomic.Bool // the last step of compaction failed, so waiting for it is of no use

	mu      sync.Mutex
	overdue context.Context // guarded by mu; ends when the holds become overdue
	expire  context.CancelFunc

	// These belong to checkHolds.
	since   uint64 // meta.ChangeBytes when compaction had last caught up
	limit   uint64 // 0 until compaction has to wait
	catchUp uint64 // the compaction point when the holds became overdue
}

// context returns a context that ends when the holds become overdue, and has ended while they are.
func (b *holdBudget) context() context.Context {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.overdue == nil {
		b.overdue, b.expire = context.WithCancel(context.Background())
	}
	return b.overdue
}

func (b *holdBudget) isOverdue() bool { return b.context().Err() != nil }

// renew starts a new budget at a count of written bytes.
func (b *holdBudget) renew(written uint64) {
	b.since, b.limit = written, 0
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.overdue.Err() != nil {
		b.overdue = nil
	}
}

// checkHolds decides whether the holds on compaction are overdue. One goroutine at a time calls it.
func (s *State) checkHolds() {
	b, target := &s.holds, s.compactTarget()
	written, held := s.current.Load().meta.ChangeBytes, s.copies.held.Load() > 0
	switch {
	case b.isOverdue():
		if s.compactedTo(min(b.catchUp, target)) || !held && b.failing.Load() {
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
		free, size, _ := freeBytes(filepath.Join(s.cfg.Dir, stateName)) // 0 on an error, which readers meet too
		b.limit = uint64(max(size-free, leastHoldBudget))
	}
	if full := s.cfg.Disk.IsFull(); full || written-b.since > b.limit {
		s.log.Info("state transfers and snapshot downloads must release history: each continues from a temporary file, or fails if there is no room",
			"written-mib", (written-b.since)>>20, "limit-mib", b.limit>>20, "disk-full", full)
		b.catchUp = target
		b.expire()
	}
}

// streamHold is the hold on compaction of one stream.
type streamHold struct {
	s          *State
	ctx        context.Context
	overdue    context.Context
	compaction local // as holdCompaction returns it
	// lease, if produce sets it, is how long the hold outlasts the stream unless it becomes overdue.
	lease time.Duration
	out   *spillWriter
}

// writer returns the writer through which the stream must go to w. It is called at most once.
func (h *streamHold) writer(w io.Writer) io.Writer {
	h.out = &spillWriter{ctx: h.ctx, s: h.s, to: w, overdue: h.overdue.Done()}
	return h.out
}

// holdForStream holds compaction while produce writes a stream, and returns when the destination
// has taken all of it. The destination may be as slow as it likes: see the comment at the top.
//
// Errors: those of produce and of the context; command.ErrBusy if compaction is catching up;
// command.ErrDiskFull if the stream was overdue and the disk has no room for its rest.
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
		case <-s.stop:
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
