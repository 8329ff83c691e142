package node_test

import (
	"strings"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
	"github.com/holdfast-db/holdfast/node"
)

func TestCompaction_WaitsForAWorkingJournalUpToTheSizeLimit(t *testing.T) {
	long.Skip(t)
	long.LeaveToSoak(t)
	for name, tc := range map[string]struct {
		valueBytes int
		problem    string
		kept       bool
	}{
		"slow":                  {valueBytes: 1, kept: true},
		"failing":               {valueBytes: 1, problem: "no space left"},
		"beyond the size limit": {valueBytes: 100 << 10},
	} {
		t.Run(name, func(t *testing.T) {
			simulated(t, func(t *testing.T) {
				c := newCluster(t, func(cfg *node.Config) {
					cfg.History = command.Retention{Age: 5 * time.Second, Changes: 2, Bytes: 1 << 20}
				})
				leader := c.leader()
				at, err := leader.state.PointOf(leader.state.Revision())
				for i := 0; i < 80 && err == nil; i++ { // each acknowledgement is a long poll of a second
					_, err = leader.n.Load().AckJournal(t.Context(), "j", command.JournalAck{Location: "/journal", Durable: at, Problem: tc.problem})
					c.write("k", strings.Repeat("x", tc.valueBytes+i))
				}
				if oldest := leader.state.OldestRevision(); err != nil || (oldest <= at.Revision) != tc.kept {
					t.Errorf("history begins at %d, and the journal is at %d: %v", oldest, at.Revision, err)
				}
				time.Sleep(time.Minute) // virtual time
				eventually(t, "the silent journal is no longer awaited", func() bool { return leader.state.OldestRevision() > at.Revision })
			})
		})
	}
}

// A journal that follows a learner's replay reports a problem whenever it has to wait, and may be before the leader's history.
func TestCompaction_WaitsForAJournalThatAdvancesDespiteProblems(t *testing.T) {
	long.Skip(t)
	simulated(t, func(t *testing.T) {
		c := newCluster(t, func(cfg *node.Config) {
			cfg.History = command.Retention{Age: 5 * time.Second, Changes: 2, Bytes: 1 << 20}
		})
		leader := c.leader()
		for i := range uint64(80) {
			ack := command.JournalAck{Location: "/journal", Durable: command.PointInTime{Revision: i + 1}, Problem: "too stale"}
			if _, err := leader.n.Load().AckJournal(t.Context(), "j", ack); err != nil {
				t.Fatal(err)
			}
			for j := range 3 {
				c.write("k", strings.Repeat("x", j))
			}
		}
		if oldest := leader.state.OldestRevision(); oldest > 80 {
			t.Errorf("history begins at %d, after the journal's position", oldest)
		}
	})
}

// A journal that follows a slow learner can be silent or stalled for a while, above all during an election.
func TestCompaction_WaitsForAJournalThroughAnInterruption(t *testing.T) {
	long.Skip(t)
	for name, election := range map[string]bool{"same leader": false, "new leader": true} {
		t.Run(name, func(t *testing.T) {
			simulated(t, func(t *testing.T) {
				c := newCluster(t, func(cfg *node.Config) {
					cfg.History = command.Retention{Age: 5 * time.Second, Changes: 2, Bytes: 1 << 20}
				})
				leader := c.leader()
				at, err := leader.state.PointOf(leader.state.Revision())
				if err == nil {
					_, err = leader.n.Load().AckJournal(t.Context(), "j", command.JournalAck{Location: "/journal", Durable: at})
				}
				if err != nil {
					t.Fatal(err)
				}
				if election {
					leader.stop()
					leader = c.leader()
				}
				for i := range 30 {
					c.write("k", strings.Repeat("x", i))
					time.Sleep(time.Second) // virtual time
				}
				if oldest := leader.state.OldestRevision(); oldest > at.Revision {
					t.Errorf("history begins at %d, and the journal is at %d", oldest, at.Revision)
				}
			})
		})
	}
}
