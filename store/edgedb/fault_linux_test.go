package edgedb

import (
	"fmt"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/testutil/faultfs"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
	"github.com/holdfast-db/holdfast/internal/testutil/seed"
)

// durableSteps are writes that each change the replica and sync it.
var durableSteps = []func(*Replica) error{
	func(r *Replica) error { return r.Apply(Update{Head: headAt(1), Catalog: subsetDiff("a", "b")}) },
	func(r *Replica) error { return r.Adopt(headAt(1), command.Subset{"a", "b"}) },
	func(r *Replica) error { return r.Apply(next(r, numbered("a", 30, strings.Repeat("v", 200))...)) },
	func(r *Replica) error {
		s, err := r.BeginSync()
		if err != nil {
			return err
		}
		defer s.Close()
		if err := s.Add([]command.Change{set(3, 0, "b", "fetched")}); err != nil {
			return err
		}
		return s.Commit(headAt(3), command.Subset{"a", "b"})
	},
	func(r *Replica) error { return r.Apply(next(r, "b", "applied")) },
	func(r *Replica) error { return r.Adopt(headAt(4), command.Subset{"b"}) },
	func(r *Replica) error { return r.Apply(next(r, "b", "last")) },
}

func summary(t *testing.T, r *Replica) string {
	s := r.State()
	return fmt.Sprint(s.Head, s.Held, s.Generation, s.Catalog.Digest(), contents(t, r))
}

// keysSummary is like summary, but leaves out the catalog, which takes effect even if a write fails.
func keysSummary(t *testing.T, r *Replica) string {
	s := r.State()
	return fmt.Sprint(s.Head.WithCatalogOf(Head{}), s.Held, s.Generation, contents(t, r))
}

// summaryAfterPowerLoss opens what a power loss after the given number of operations leaves.
func summaryAfterPowerLoss(t *testing.T, disk *faultfs.FS, ops int, seed uint64) string {
	left := disk.Crash(ops, seed)
	defer left.Close()
	r := open(t, left.Path())
	defer r.Close()
	return summary(t, r)
}

// runDurableSteps returns the summary and the number of operations at the start and after each step.
func runDurableSteps(t *testing.T, disk *faultfs.FS) (summaries []string, ops []int) {
	r := open(t, disk.Path())
	defer r.Close()
	summaries, ops = []string{summary(t, r)}, []int{disk.Ops()}
	for _, step := range durableSteps {
		must(t, step(r))
		summaries, ops = append(summaries, summary(t, r)), append(ops, disk.Ops())
	}
	return summaries, ops
}

func TestReplica_SurvivesAPowerLossAtAnyPoint(t *testing.T) {
	long.Skip(t)
	disk := faultfs.Mount(t)
	summaries, ops := runDurableSteps(t, disk)
	for at := range ops[len(ops)-1] + 1 {
		running, done := slices.BinarySearch(ops, at)
		for _, seed := range []uint64{0, uint64(at) + seed.Value()} {
			if got := summaryAfterPowerLoss(t, disk, at, seed); got != summaries[running] && (done || got != summaries[max(running-1, 0)]) {
				t.Fatalf("power loss after %d operations, in step %d, with seed %d: %.200s", at, running, seed, got)
			}
		}
	}
}

func TestReplica_RecoversFromAnyFailedOperation(t *testing.T) {
	long.Skip(t)
	long.LeaveToSoak(t)
	summaries, ops := runDurableSteps(t, faultfs.Mount(t))
	for _, errno := range []syscall.Errno{syscall.ENOSPC, syscall.EIO} {
		for at := ops[0] + 1; at <= ops[len(ops)-1]; at++ {
			disk := faultfs.Mount(t)
			r := open(t, disk.Path())
			disk.Fail(faultfs.Fault{At: at, Err: errno})
			for _, step := range durableSteps {
				before := keysSummary(t, r)
				if err := step(r); err != nil {
					if keysSummary(t, r) != before || r.Corruptions() != nil {
						t.Fatalf("%v in operation %s has changed the replica: %v", errno, disk.Met(), err)
					}
					if err := step(r); err != nil {
						t.Fatalf("after %v in operation %s: %v", errno, disk.Met(), err)
					}
				}
			}
			if last := summaries[len(durableSteps)]; summary(t, r) != last || summaryAfterPowerLoss(t, disk, -1, 0) != last {
				t.Fatalf("wrong data after %v in operation %s", errno, disk.Met())
			}
			_ = r.Close()
			disk.Close()
		}
	}
}

func TestReplica_DoesNotSyncAHeadOrAProof(t *testing.T) {
	disk := faultfs.Mount(t)
	r := openHolding(t, disk.Path(), "")
	r.RecordFresh(time.Unix(99, 0)) // only the first proof is synced
	before := disk.Ops()
	must(t, r.Apply(Update{Head: Head{Revision: 9, Oldest: 9}}))
	r.RecordFresh(time.Unix(100, 0))
	ops := disk.Trace()[before:]
	if len(ops) != 2 || slices.ContainsFunc(ops, func(op string) bool { return !strings.Contains(op, "write") }) {
		t.Errorf("operations %q", ops)
	}

	disk.Fail(faultfs.Fault{At: disk.Ops() + 1, Err: syscall.ENOSPC})
	wantError(t, r.Apply(next(r)), syscall.ENOSPC)
	if rev := r.State().Head.Revision; rev != 9 {
		t.Errorf("revision %d after a failed write", rev)
	}
}
