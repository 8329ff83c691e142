package store

import (
	"testing"

	"github.com/holdfast-db/holdfast/internal/testutil/faultfs"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
	"github.com/holdfast-db/holdfast/store/raftlog"
)

// A restarted node sees the unsynced writes of its killed predecessor in the page cache, and Raft
// then relies on that data. The node must therefore sync the data when it starts.
func TestRestart_MakesUnsyncedWritesDurable(t *testing.T) {
	long.Skip(t)
	for _, kind := range []string{raftlog.WAL, raftlog.Bolt} {
		for _, unfinished := range []step{appendLog(6, 6, 1), voteFor(7, "n3"), flush()} {
			t.Run(kind+"/"+unfinished.name, func(t *testing.T) {
				killed := killedInEachSync(t, kind, unfinished)
				if len(killed) == 0 {
					t.Error("nothing was synced")
				}
				for i, disk := range killed {
					found, ops := factsAtStart(t, disk, kind)
					if left, _ := factsAtStart(t, disk.Crash(ops, 0), kind); left != found {
						t.Errorf("killed in sync %d, a start finds %+v; a loss of power then leaves %+v", i, found, left)
					}
				}
			})
		}
	}
}

// killedInEachSync simulates killing the process during each sync of the given step. It returns one
// disk for each sync, in the condition in which the kill leaves it.
func killedInEachSync(t *testing.T, kind string, unfinished step) (killed []*faultfs.FS) {
	for ops := 1; ; ops++ {
		disk := faultfs.Mount(t)
		n := &testNode{t: t, scenario: fullScenario(), path: disk.Path()}
		for _, s := range []step{start(kind), appendLog(1, 5, 1), voteFor(6, "n2"), apply(3), flush(), apply(5)} {
			if err := s.do(n); err != nil {
				t.Fatal(err)
			}
		}
		began := disk.Ops()
		disk.Fail(faultfs.Fault{At: began + ops, Only: faultfs.Fsync, Hang: true})
		done := make(chan error, 1)
		go func() { done <- unfinished.do(n) }()
		var err error
		ended := false
		eventually(t, "the step hangs or ends", func() bool {
			select {
			case err = <-done:
				ended = true
			default:
			}
			return ended || disk.Hanging()
		})
		if !ended {
			killed = append(killed, disk.Copy())
			ops = len(disk.Trace()) - began // skip ahead to the next sync
		}
		disk.Heal()
		if !ended {
			err = <-done
		}
		if err != nil {
			t.Fatal(err)
		}
		if err := n.close(); err != nil {
			t.Error(err)
		}
		if ended {
			return killed
		}
	}
}

// raftFacts holds the data that Raft relies on: the end of its log, its vote and its snapshot
// index.
type raftFacts struct {
	last, voteTerm uint64
	candidate      string
	snapshot       uint64
}

// factsAtStart starts a node on disk. It returns the data that Raft sees, and the number of disk
// operations after the start.
func factsAtStart(t *testing.T, disk *faultfs.FS, kind string) (p raftFacts, ops int) {
	t.Helper()
	n := &testNode{t: t, scenario: fullScenario(), path: disk.Path()}
	if err := start(kind).do(n); err != nil {
		t.Fatal(err)
	}
	defer func() {
		if err := n.close(); err != nil {
			t.Error(err)
		}
	}()
	ops = disk.Ops()
	_, last, err := n.logs.Bounds()
	if err != nil {
		t.Fatal(err)
	}
	term, err := n.logs.Stable.GetUint64([]byte(raftlog.LastVoteTermKey))
	if err != nil {
		t.Fatal(err)
	}
	candidate, err := n.logs.Stable.Get([]byte(raftlog.LastVoteCandKey))
	if err != nil {
		t.Fatal(err)
	}
	return raftFacts{last, term, string(candidate), n.state.Stats().DurableIndex}, ops
}
