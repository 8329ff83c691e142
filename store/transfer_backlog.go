package store

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/retry"
	"github.com/holdfast-db/holdfast/store/internal/schema"
	"github.com/holdfast-db/holdfast/store/internal/transfer"
)

// A learner's backlog is the history that it has missed. If most of the backlog has been overwritten,
// the learner gets the current state first, as a new learner does (see transfer_current.go). That
// transfer reuses the learner's own records, and the backfill begins with the learner's own history,
// so little more than the backlog crosses the link.

const (
	minDeferredBacklog = 256 << 10
	// positionBytes estimates the size of a reused record in an abridged page.
	positionBytes = 4
	// The learner copies its state on disk, which is about diskSpeedup times as fast as a slow link.
	// The link may be fast, so maxExtraCopy limits how many bytes more than a delta that may cost.
	diskSpeedup  = 256
	maxExtraCopy = 256 << 20
	// Those copies may write wearRate bytes per second on average, and may be ahead of that rate by
	// wearCredit. Sustained overwrites therefore cannot wear out a flash card.
	wearRate   = 64 << 10
	wearCredit = time.Hour
)

// addWear accounts for bytes that a deferred backlog has cost. It advances the time until which the
// allowance of wearRate is used up.
func (s *State) addWear(bytes int64) {
	from := time.Now()
	if worn := s.transfers.worn.Load(); worn != nil && worn.After(from) {
		from = *worn
	}
	s.transfers.worn.Store(new(from.Add(time.Duration(bytes) * (time.Second / wearRate))))
}

// mayDeferBacklog returns the value of transfer.Request.Defer.
func (s *State) mayDeferBacklog() bool {
	if worn := s.transfers.worn.Load(); worn != nil && time.Until(*worn) > wearCredit {
		return false
	}
	eligible := s.cfg.PresentFirst && s.cfg.MaxDelta == 0 && s.Revision() > 0 && len(s.Corruptions()) == 0
	if !eligible {
		return false
	}
	journalsCanWait := s.transfers.feeds.canWait.Load() || !s.FeedsJournal()
	return journalsCanWait && s.transfers.noSpace.Load() == nil && s.checkRoom(2*s.fileBytes.Load()) == nil
}

// BacklogBytes returns the size of the retained changes after a revision, or 0 if they cannot be read.
func (s *State) BacklogBytes(revision uint64) uint64 {
	v, err := s.view()
	if err != nil {
		return 0
	}
	defer v.Close()
	if revision = max(revision, v.floor); revision >= v.Revision() {
		return 0
	}
	backlog, _, _ := v.transferSizes(revision)
	return backlog
}

var errBacklogCurrent = errors.New("too much of the backlog is current")

// DefersBacklog reports whether a learner at the given revision and lineage should get the current
// state before its backlog. It may read the whole backlog.
func (s *State) DefersBacklog(revision uint64, lineage command.Lineage) (bool, error) {
	if !s.continues(revision, lineage) || s.HistoryFrom() > 0 {
		return false, nil
	}
	ver := s.current.Load()
	m, source := &ver.meta, pageSource{view: s.view, origin: ver.file.Origin}
	if revision >= m.Revision {
		return false, nil
	}
	var backlog, full uint64
	err := source.read(func(v *View) (err error) {
		backlog, full, err = v.transferSizes(revision)
		return err
	})
	if err != nil || backlog < minDeferredBacklog || full > min(backlog*diskSpeedup, backlog*deltaWeight+maxExtraCopy) {
		return false, err
	}
	current := m.Keys * positionBytes
	source.out = historyFunc(func(page []byte) error {
		n, err := s.currentBytes(page)
		if current += n; err == nil && current > backlog/pastFactor {
			return errBacklogCurrent
		}
		return err
	})
	if err = source.history(schema.Position{Rev: revision + 1}, m.Revision); errors.Is(err, errBacklogCurrent) {
		return false, nil
	}
	return err == nil, err
}

// endsAt reports whether a transfer that has reached m should end there, because the changes that were
// made meanwhile are a backlog that the next transfer can defer.
func (c *transferSender) endsAt(m *schema.Meta) bool {
	if c.shared == 0 {
		return false
	}
	deferred, _ := c.s.DefersBacklog(m.Revision, command.Lineage(m.Lineage)) // sending the changes reports the error
	return deferred
}

// continues reports whether the retained history includes the given revision and lineage.
func (s *State) continues(revision uint64, lineage command.Lineage) bool {
	own, err := s.LineageAt(revision)
	return err == nil && own == lineage && revision >= max(s.OldestRevision(), 1)
}

// currentBytes returns the size of the changes in a history page that are the last of their keys.
func (s *State) currentBytes(page []byte) (n uint64, err error) {
	v, err := s.view()
	if err != nil {
		return 0, err
	}
	defer v.Close()
	err = schema.EachChange(page, func(at schema.Position, enc []byte) error {
		var c schema.Change
		if err := c.Decode(at, enc, ""); err != nil || c.Table != schema.TableKV {
			return err
		}
		l, ok, err := v.find(c.Rec.Key, true)
		if ok && l.at == at {
			n += uint64(len(enc))
		}
		return err
	})
	return n, err
}

// keepPast copies the history that this state shares with the sender of h into a partial backfill,
// before the transfer replaces this state. Backfill resumes it as if a peer had sent that part. If this
// state is being backfilled, keepPast keeps that backfill, and moves its end to the new floor.
func (s *State) keepPast(ctx context.Context, h *transfer.Header) error {
	for !s.transfers.rewriting.TryLock() { // only local work remains after suspendBackfill
		if !retry.Sleep(ctx, 10*time.Millisecond) {
			return ctx.Err()
		}
	}
	defer s.transfers.rewriting.Unlock()
	origin := s.current.Load().file.Origin
	compaction, release := s.holdCompaction()
	defer release()
	if compaction.Floor > 0 {
		if b := s.transfers.past; b != nil && b.From.Revision == compaction.Floor && compaction.Floor <= min(h.Shared, h.Revision) {
			b.From.Revision, b.From.Lineage = h.Revision, h.Lineage
		}
		return nil
	}
	s.dropPast()
	b, err := s.newPastBuilder(&transfer.Header{Revision: h.Revision, Lineage: h.Lineage, Shared: h.Shared, Compaction: compaction})
	if err != nil {
		return err
	}
	source := pageSource{origin: origin, out: b, view: func() (*View, error) {
		if err := cmp.Or(ctx.Err(), s.checkRoom(0)); err != nil {
			return nil, err
		}
		return s.view()
	}}
	b.Start()
	err = source.history(schema.Position{}, min(h.Shared, h.Revision))
	if err = cmp.Or(err, b.Drain(), s.usable()); err != nil {
		b.Discard()
		return err
	}
	s.transfers.past = b
	return nil
}

// dropUnusedPast discards a partial backfill unless it ends at the state file's floor.
func (s *State) dropUnusedPast() {
	if !s.transfers.rewriting.TryLock() {
		return // Backfill cleans up
	}
	defer s.transfers.rewriting.Unlock()
	if b := s.transfers.past; b != nil && b.From.Revision != s.current.Load().file.Local().Floor {
		s.dropPast()
	}
}

// skipsGap reports whether a reader of the changes under prefix can skip from the given position to the
// end of the floor, because the history that has not been backfilled has none of them. The file proves
// that: it has each key's last change up to the floor, even a delete, unless that is compacted.
func (v *View) skipsGap(prefix string, from schema.Position) (bool, error) {
	// The gap is made of changes of keys, so a scan on behalf of a reader of all keys would be wasted.
	if prefix == "" || from.Rev > v.floor || from.Rev <= max(v.OldestRevision(), v.Restored()) {
		return false, nil
	}
	unchanged, back := true, v.lookback(v.floor)
	err := v.scan(prefix, "", true, func(key string, l located) (bool, error) {
		l, ok, err := back.find(key, l)
		unchanged = !ok || l.at.Less(from)
		return unchanged, err
	})
	return unchanged && err == nil, err
}
