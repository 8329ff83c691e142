package store

import (
	"bytes"
	"context"
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/recovery/epochs"
	"github.com/holdfast-db/holdfast/internal/util/bytesutil"
	"github.com/holdfast-db/holdfast/store/internal/schema"
)

// promotable returns two equal states of a cluster that has two voters and two learners.
func promotable(t *testing.T) (seed, other *State) {
	t.Helper()
	seed, other = openTestState(t, StateConfig{}), openTestState(t, StateConfig{})
	for _, s := range []*State{seed, other} {
		inOneEntry(t, s, func(b *Batch) {
			b.SetCluster(command.Cluster{ID: "c", HomeSite: "home", Epoch: 1})
			for _, m := range []command.Member{{ID: "h1", Role: command.RoleVoter}, {ID: "h2", Role: command.RoleVoter}, {ID: "e1", Role: command.RoleLearner}, {ID: "w1", Role: command.RoleLearner}} {
				m.Name, m.Site = m.ID, "home"
				b.SetMember(m)
			}
		})
		b := s.Begin()
		b.Configuration(b.Applied()+1, 1, raft.Configuration{Servers: []raft.Server{
			{ID: "h1", Suffrage: raft.Voter}, {ID: "h2", Suffrage: raft.Voter}, {ID: "e1", Suffrage: raft.Nonvoter}, {ID: "w1", Suffrage: raft.Nonvoter},
		}})
		if err := b.Publish(); err != nil {
			t.Fatal(err)
		}
		for _, v := range []string{"1", "2", "3"} {
			putKey(t, s, "a", v)
		}
		putKey(t, s, "gone", "x")
		deleteKey(t, s, "gone")
	}
	return seed, other
}

func beginEpoch(t *testing.T, s *State) epochs.Fork {
	t.Helper()
	applied, term := s.Applied()
	e := epochs.EpochStart{Fork: epochs.Fork{Epoch: s.Head().Cluster.Epoch + 1, Site: "east", Index: applied, Term: term, At: time.Unix(99, 0)}, Term: term + 1, Voter: "e1"}
	if err := s.BeginEpoch(t.Context(), e); err != nil {
		t.Fatal(err)
	}
	forks := s.Forks()
	return forks[len(forks)-1]
}

func TestBeginEpoch_KeepsDataAndChangesHome(t *testing.T) {
	s, _ := promotable(t)
	before, at := s.Head(), s.Revision()
	f := beginEpoch(t, s)
	check := func(s *State) {
		t.Helper()
		h := s.Head()
		if h.Cluster.Epoch != 2 || h.Cluster.HomeSite != "east" || h.Cluster.ID != "c" || h.Revision != at+schema.EpochGap || h.Applied != before.Applied+2 {
			t.Errorf("the head is %+v", h)
		}
		if f.Revision != at || f.Lineage != before.Lineage || f.Begins != h.Revision {
			t.Errorf("the fork is %+v", f)
		}
		var ids []string
		for _, m := range s.Members() {
			ids = append(ids, m.ID+" "+string(m.Role))
		}
		if len(ids) != 2 || ids[0] != "e1 voter" || ids[1] != "w1 learner" {
			t.Errorf("members are %q", ids)
		}
		conf, index := s.Configuration()
		if index != h.Applied || len(conf.Servers) != 2 || conf.Servers[0].ID != "e1" || conf.Servers[0].Suffrage != raft.Voter || conf.Servers[1].Suffrage != raft.Nonvoter {
			t.Errorf("configuration %d is %+v", index, conf)
		}
		v := mustView(t, s)
		defer v.Close()
		rec, err := v.Get("a")
		wantValue(t, rec, err, "3")
		rec, err = v.GetAt("a", rec.ModifyRevision-1)
		wantValue(t, rec, err, "2")
	}
	check(s)
	s = reopen(t, s)
	check(s)
	// Repeat the call, as a node does if it crashed before recording the epoch in its identity.
	if err := s.BeginEpoch(t.Context(), epochs.EpochStart{Fork: f, Term: 9, Voter: "e1"}); err != nil {
		t.Fatal(err)
	}
	check(s)
	if rev := putKey(t, s, "a", "4"); rev != f.Begins+1 {
		t.Errorf("the first write has revision %d, want %d", rev, f.Begins+1)
	}
}

func TestBeginEpoch_CrashBeforeFlushLeavesOldEpoch(t *testing.T) {
	s, _ := promotable(t)
	mustFlush(t, s)
	before := s.Head()
	applied, term := s.Applied()
	if err := s.beginEpoch(epochs.EpochStart{Fork: epochs.Fork{Epoch: 2, Site: "east", Index: applied, Term: term}, Term: term + 1, Voter: "e1"}); err != nil {
		t.Fatal(err)
	}
	crashed := openTestState(t, StateConfig{Dir: copyOfFiles(t, s)})
	if h := crashed.Head(); h != before || len(crashed.Forks()) > 0 {
		t.Errorf("it is %+v", h)
	}
	if marker, _ := crashed.Marker(); marker != applied {
		t.Errorf("the marker is at entry %d and the log ends at entry %d, so the node would take itself for outdated", marker, applied)
	}
	beginEpoch(t, crashed)
}

func TestBeginEpoch_SkipsRevisionsOfLostEpoch(t *testing.T) {
	between, after := promotable(t) // after never learns anything about between's epoch
	beginEpoch(t, between)
	lost := putKey(t, between, "a", "given by the home that was lost")
	applied, term := after.Applied()
	e := epochs.EpochStart{Fork: epochs.Fork{Epoch: 3, Site: "east", Index: applied, Term: term}, Term: term + 1, Voter: "e1"}
	if err := after.BeginEpoch(t.Context(), e); err != nil {
		t.Fatal(err)
	}
	if begins := after.Forks()[0].Begins; begins <= lost || begins < lost+schema.EpochGap/2 {
		t.Errorf("epoch 3 begins with revision %d, epoch 2 had come to %d", begins, lost)
	}
}

func TestBeginEpoch_FailedFlushLeavesMarkerWithinLog(t *testing.T) {
	s, _ := promotable(t)
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	applied, term := s.Applied()
	e := epochs.EpochStart{Fork: epochs.Fork{Epoch: 2, Site: "east", Index: applied, Term: term}, Term: term + 1, Voter: "e1"}
	s.flushing.Lock()
	err := s.BeginEpoch(ctx, e)
	s.flushing.Unlock()
	if !errors.Is(err, context.Canceled) {
		t.Fatalf("got %v, want a cancellation", err)
	}
	// The flush continues in the background, and may or may not finish before the crash.
	crashed := openTestState(t, StateConfig{Dir: copyOfFiles(t, s)})
	inFile, _ := crashed.Applied()
	if marker, _ := crashed.Marker(); marker > max(applied, inFile) {
		t.Errorf("the marker is at entry %d, but the log ends at entry %d and the state file at entry %d", marker, applied, inFile)
	}
	beginEpoch(t, s)
}

func TestTransfer_CarriesNewEpoch(t *testing.T) {
	seed, other := promotable(t)
	// The second state never applies this entry. At most it would have the entry in its log.
	putKey(t, seed, "a", "tail")
	f := beginEpoch(t, seed)
	for i := range 20 {
		putKey(t, seed, "b", string(rune('a'+i)))
	}
	if stats := syncState(t, seed, other); stats.Kind != command.CopyDelta {
		t.Errorf("it took a %s copy", stats.Kind)
	}
	wantEqual(t, seed, other)
	if forks := other.Forks(); len(forks) != 1 || !epochs.SameFork(forks[0], f) {
		t.Errorf("it knows of the forks %+v", forks)
	}
	fresh := openTestState(t, StateConfig{})
	if stats := syncState(t, seed, fresh); stats.Kind != command.CopyFull {
		t.Errorf("an empty one took a %s copy", stats.Kind)
	}
	wantEqual(t, seed, fresh)
}

// wantEqual is like wantSame, for states whose revisions have gaps.
func wantEqual(t *testing.T, from, to *State) {
	t.Helper()
	if x, y := string(bytesutil.MustJSON(from.current.Load().meta)), string(bytesutil.MustJSON(to.current.Load().meta)); x != y {
		t.Errorf("states differ:\n%s\n%s", x, y)
	}
	if !bytes.Equal(history(t, from), history(t, to)) {
		t.Error("history differs")
	}
}

func TestView_RejectsRevisionsBetweenEpochs(t *testing.T) {
	s, _ := promotable(t)
	f := beginEpoch(t, s)
	putKey(t, s, "a", "4")
	v := mustView(t, s)
	defer v.Close()
	for _, rev := range []uint64{f.Revision + 1, f.Revision + 77, f.Begins - 1} {
		if _, err := v.GetAt("a", rev); !errors.Is(err, command.ErrCompacted) {
			t.Errorf("revision %d: %v", rev, err)
		}
		if err := v.ChangesAfter("", command.Position{Revision: rev, K: 3}, s.Revision(), func(command.Change) bool { return true }); !errors.Is(err, command.ErrCompacted) {
			t.Errorf("changes after %d: %v", rev, err)
		}
		if _, err := s.LineageAt(rev); !errors.Is(err, command.ErrCompacted) {
			t.Errorf("lineage at %d: %v", rev, err)
		}
	}
	var seen []uint64
	if err := v.ChangesAfter("", command.Position{}, s.Revision(), func(c command.Change) bool {
		seen = append(seen, c.At.Revision)
		return true
	}); err != nil || len(seen) != 6 || seen[5] != f.Begins+1 {
		t.Errorf("all changes: %v, %v", seen, err)
	}
	after := 0
	if err := v.ChangesAfter("", command.Position{Revision: f.Revision, K: 1 << 31}, s.Revision(), func(command.Change) bool { after++; return true }); err != nil || after != 1 {
		t.Errorf("%d changes after the fork, %v", after, err)
	}
	if len(s.Corruptions()) > 0 {
		t.Errorf("damaged: %+v", s.Corruptions())
	}
}

// A reader that walks the history in steps must cross the gaps between epochs, wherever it starts
// and however many epochs were lost.
func TestReach_StepsAcrossEpochs(t *testing.T) {
	s, _ := promotable(t)
	beginEpoch(t, s)
	putKey(t, s, "a", "4")
	applied, term := s.Applied()
	last := epochs.Fork{Epoch: 4, Site: "east", Index: applied, Term: term} // epoch 3 was lost
	if err := s.BeginEpoch(t.Context(), epochs.EpochStart{Fork: last, Term: term + 1, Voter: "e1"}); err != nil {
		t.Fatal(err)
	}
	putKey(t, s, "a", "5")
	v := mustView(t, s)
	defer v.Close()
	for most := uint64(1); most < 12; most++ {
		for after := uint64(0); after <= s.Forks()[0].Revision; after++ {
			var whole, stepped []uint64
			take := func(to *[]uint64) func(command.Change) bool {
				return func(c command.Change) bool { *to = append(*to, c.At.Revision); return true }
			}
			if err := v.ChangesAfter("", command.EndOf(after), s.Revision(), take(&whole)); err != nil {
				t.Fatal(err)
			}
			steps := 0
			for at := after; at < s.Revision(); steps++ {
				to := min(v.Reach(at, most), s.Revision())
				if err := v.ChangesAfter("", command.EndOf(at), to, take(&stepped)); err != nil || to <= at || steps > 30 {
					t.Fatalf("from %d to %d: %v", at, to, err)
				}
				at = to
			}
			if !slices.Equal(whole, stepped) {
				t.Errorf("behind %d in steps of %d: %v, want %v", after, most, stepped, whole)
			}
		}
	}
	if len(s.Corruptions()) > 0 {
		t.Errorf("damaged: %+v", s.Corruptions())
	}
}

func TestCompaction_CrossesEpochs(t *testing.T) {
	s, _ := promotable(t)
	f := beginEpoch(t, s)
	for _, v := range []string{"4", "5", "6"} {
		putKey(t, s, "a", v)
	}
	if at, err := s.HistoryStart(command.Retention{Age: 1, Changes: 4, Bytes: 1 << 20}); err != nil || at != f.Begins {
		t.Errorf("history of four changes begins at %d, %v; want %d", at, err, f.Begins)
	}
	for _, target := range []uint64{f.Revision - 1, f.Revision, f.Begins, f.Begins + 2} {
		inOneEntry(t, s, func(b *Batch) { b.Compact(target) })
		mustFlush(t, s)
		eventually(t, "compaction", func() bool { return !s.compactDue() })
		if at, err := s.HistoryStart(command.Retention{Age: time.Hour, Changes: 100, Bytes: 1 << 20}); err != nil || at != target {
			t.Errorf("at %d history begins at %d, %v", target, at, err)
		}
		var stream bytes.Buffer
		if err := s.WriteTransfer(context.Background(), nil, &stream); err != nil {
			t.Errorf("at %d: %v", target, err)
		}
		wantValidAfterCrash(t, s)
	}
	if len(s.Corruptions()) > 0 {
		t.Errorf("damaged: %+v", s.Corruptions())
	}
}
