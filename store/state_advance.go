package store

import (
	"encoding/json"
	"slices"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/recovery/epochs"
	"github.com/holdfast-db/holdfast/internal/util/bytesutil"
	"github.com/holdfast-db/holdfast/store/internal/schema"
)

const (
	// advanceGap is the margin of an AdvanceRevision. It is less than schema.EpochGap, so that a
	// promotion or a rebuild also passes a jump that the surviving data has missed.
	advanceGap = command.MinJump
	// maxJumpTarget keeps revisions exact in JSON numbers.
	maxJumpTarget = 1 << 52
)

// AdvanceRevision applies a command.AdvanceRevision, and reports whether revisions had room for the
// jump. No revision may be pending.
func (b *Batch) AdvanceRevision(after uint64) (ok bool, err error) {
	from := b.Revision()
	// The lost history may have continued after the last revision that is known, so leave a margin.
	jump := (max(after, from)-from)/command.JumpUnit*command.JumpUnit + advanceGap
	if jump%schema.EpochGap == 0 { // the readers of a journal recognize a promotion by such a jump
		jump += command.JumpUnit
	}
	if max(after, from+jump) > maxJumpTarget {
		return false, nil
	}

	rec, _, err := b.Get(schema.LockPauseKey)
	if err != nil {
		return false, err
	}
	earlier := command.DecodeLockPause(rec.Value, b.Cluster().ID)
	// All versions must apply the command alike, so this pause is timed. The leader has made the earlier one indefinite.
	pause := earlier.Next(b.meta.Stamp)
	pause.Length = max(pause.Length, command.MinLockPause) // the cluster's first sessions may have been lost
	if err := b.Scan(SpaceSessions, "", func(rec command.Record) bool {
		s, invalid := schema.SessionOf(&rec)
		pause.Length = max(pause.Length, s.GiveUpTime())
		if invalid != nil {
			pause.Length = max(pause.Length, command.MaxLockPause)
		}
		return true
	}); err != nil {
		return false, err
	}

	if rec, _, err = b.Get(schema.RequiredJournalsKey); err != nil {
		return false, err
	}
	var required []command.JournalRequirement
	_ = json.Unmarshal(rec.Value, &required) // a missing or invalid setting names no journal
	pause.Await(required)
	pause.Until, pause.ExpireThrough, pause.Jumped = b.meta.Stamp+command.Stamp(pause.Length), from, b.meta.Stamp

	_, now := b.Stamp()
	b.meta.Forks = append(slices.Clone(b.meta.Forks), epochs.Fork{Epoch: b.Cluster().Epoch, Revision: from, Begins: from + jump, At: now.UTC(), Advanced: true})
	b.meta.Revision = from + jump - 1 // Step increments it
	b.SetCluster(b.Cluster())         // edges receive the forks with this record

	// The lost history may have had the renewals that deleted these deadlines.
	if err := b.dropSessionDeadlines(); err != nil {
		return false, err
	}
	return true, b.Set(schema.LockPauseKey, bytesutil.MustJSON(pause), 0)
}

// LastJump returns the revision that followed the last jump of revisions, or 0 if there was none.
func (s *State) LastJump() uint64 {
	if forks := s.current.Load().meta.Forks; len(forks) > 0 {
		return forks[len(forks)-1].Begins
	}
	return 0
}

// LineageAsOf is like LineageAt, but for a skipped revision it returns the lineage before the jump. Two
// histories can therefore be compared at any revision.
func (s *State) LineageAsOf(rev uint64) (command.Lineage, error) {
	return s.LineageAt(s.current.Load().meta.AsOf(rev))
}
