package store

import (
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/recovery/epochs"
	"github.com/holdfast-db/holdfast/store/internal/schema"
	"github.com/holdfast-db/holdfast/store/restore"
)

func TestRebuiltRevision_PassesEarlierRebuilds(t *testing.T) {
	saved := time.Date(2027, 1, 1, 0, 0, 0, 0, time.UTC)
	now := saved.Add(time.Hour)
	first := restore.RebuiltRevision(15, saved, now)
	for _, source := range []uint64{15, first, 1 << 50} {
		if a, b := restore.RebuiltRevision(source, saved, now), restore.RebuiltRevision(source, saved, now.Add(time.Second)); b < a+100_000 {
			t.Errorf("rebuilds from revision %d begin at %d, and a second later at %d", source, a, b)
		}
	}
	if got := restore.RebuiltRevision(20, now, now.Add(time.Second)); got < first+100_000 {
		t.Errorf("a rebuild from a newer source begins at %d, after one at %d", got, first)
	}
	for _, wrong := range []time.Time{{}, time.Unix(0, 0), now.AddDate(5000, 0, 0)} {
		for _, got := range []uint64{restore.RebuiltRevision(15, saved, wrong), restore.RebuiltRevision(15, wrong, now)} {
			if got < 15+schema.EpochGap || got > maxJumpTarget/2 {
				t.Errorf("with a clock at %v, a rebuild begins at %d", wrong, got)
			}
		}
	}
}

func TestRecovery_PassesALostAdvance(t *testing.T) {
	saved := time.Date(2027, 1, 1, 0, 0, 0, 0, time.UTC)
	for _, start := range []uint64{0, restore.RebuiltRevision(15, saved, saved)} { // behind the clock, and ahead of it
		for _, age := range []time.Duration{time.Minute, 24 * time.Hour, 1000 * 24 * time.Hour} {
			s, _ := promotable(t)
			inOneEntry(t, s, func(b *Batch) { _, _ = b.AdvanceRevision(start) })
			advance := func(now time.Time) uint64 {
				b := s.Begin()
				defer b.Discard()
				outages := command.Outages{{Revision: b.Revision(), From: saved.UnixNano()}}
				if ok, err := b.AdvanceRevision(outages.RecoveryFloor(b.Revision(), now, now)); !ok || err != nil {
					t.Fatal(ok, err)
				}
				return b.meta.Revision
			}
			inOneEntry(t, s, func(b *Batch) {
				for _, m := range b.Members() {
					m.Level = command.ProtocolFleets
					b.SetMember(m)
				}
			})
			lost, now := advance(saved.Add(age))+1e6, saved.Add(age+30*time.Second)
			b := s.Begin()
			b.meta.Wall = saved.UnixNano()
			promoted := b.Revision() + b.epochJump(epochs.EpochStart{Fork: epochs.Fork{Epoch: 2, At: now}, Voter: "e1"})
			b.Discard()
			if again, rebuilt := advance(now), restore.RebuiltRevision(s.Revision(), saved, now); again <= lost || promoted <= again || rebuilt <= promoted {
				t.Errorf("%v after %d: lost %d, advanced to %d, promoted at %d, rebuilt at %d", age, start, lost, again, promoted, rebuilt)
			}
		}
	}
}
