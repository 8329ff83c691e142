package node_test

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/nodestatus"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
	"github.com/holdfast-db/holdfast/internal/testutil/simnet"
	"github.com/holdfast-db/holdfast/node"
)

// Rejected writes take space in the log, but leave nothing in the state.
func TestShortcuts_SendDeltaIfLogIsMuchLarger(t *testing.T) {
	simulated(t, func(t *testing.T) {
		c := newCluster(t, nil)
		e := c.add("e1", "east", command.RoleLearner)
		c.write("k", "before")
		c.awaitInSync()
		if err := e.n.Load().Pause(t.Context()); err != nil {
			t.Fatal(err)
		}
		value := make([]byte, 128<<10)
		for range 100 {
			c.propose(&command.Put{Key: "k", Value: value, Mode: command.PutCAS, Index: 1 << 40})
		}
		c.write("k", "after")
		if err := c.leader().n.Load().Raft().Snapshot().Error(); err != nil {
			t.Fatal(err)
		}
		c.sees(e, "the leader sees that it is paused", func(r command.Replica) bool { return r.Status == "paused" })
		if err := e.replica.Resume(t.Context()); err != nil {
			t.Fatal(err)
		}
		if got := e.tookCopy(); got.Kind != command.CopyDelta || got.Bytes > 1<<20 {
			t.Errorf("it took %+v, and lacked one change", got)
		}
		c.awaitInSync()
		c.write("k", "later")
		c.awaitInSync()
		if v, err := e.read("k", command.ReadOptions{Mode: command.ReadStale}); err != nil || v != "later" {
			t.Errorf("%q, %v", v, err)
		}
		// The state and the log must also be consistent after a restart.
		e.stop()
		e.start()
		c.write("k", "last")
		c.awaitInSync()
	})
}

// measuredPace is a transport that reports a fixed replication rate.
type measuredPace struct {
	node.Transport
	pace float64
}

func (m measuredPace) Link(id string) nodestatus.Link {
	l := m.Transport.Link(id)
	l.Bandwidth = m.pace
	return l
}

func TestShortcuts_DeferOverwrittenValuesOnlyOnSlowLink(t *testing.T) {
	long.Skip(t)
	long.LeaveToSoak(t)
	for name, tc := range map[string]struct {
		pace     float64
		history  uint64 // the retention in bytes, if it is not the default
		feeder   string // the learner from which a journal has been written
		moved    bool   // that journal is now written from the leader
		deferred bool
	}{
		"slow":                             {pace: 32e3, deferred: true},
		"fast":                             {pace: 10e6},
		"journal":                          {pace: 32e3, history: 16 << 20, feeder: "e1"},
		"journal at another learner":       {pace: 32e3, history: 16 << 20, feeder: "w1"},
		"journal has left another learner": {pace: 32e3, history: 16 << 20, feeder: "w1", moved: true, deferred: true},
		"journal with ample history":       {pace: 32e3, feeder: "e1", deferred: true},
		"short history":                    {pace: 32e3, history: 8 << 20, deferred: true},
		"beyond the history":               {pace: 32e3, history: 4 << 20, deferred: true},
	} {
		t.Run(name, func(t *testing.T) {
			simulated(t, func(t *testing.T) {
				c := newClusterOf(t, nil, func(m *member) {
					m.wrapTransport = func(tr node.Transport) node.Transport { return measuredPace{tr, tc.pace} }
					if tc.history > 0 {
						m.cfg.History = command.Retention{Age: time.Hour, Changes: 1000, Bytes: tc.history}
					}
				})
				e := c.add("e1", "east", command.RoleLearner)
				c.write("k", "before")
				c.awaitInSync()
				if tc.feeder != "" {
					feeder := e
					if tc.feeder != "e1" {
						feeder = c.add(tc.feeder, "west", command.RoleLearner)
					}
					ackJournalAtLeader(t, c)
					feeder.state.NoteJournal("j")
					feeder.stop()
					feeder.start()
					c.awaitInSync()
					time.Sleep(5 * time.Second) // in virtual time, for a report
					if feeder != e {
						feeder.stop()
					}
				}
				if err := e.n.Load().Pause(t.Context()); err != nil {
					t.Fatal(err)
				}
				for i := range 100 {
					c.write("hot", fmt.Sprint(i, strings.Repeat("x", 64<<10)))
				}
				time.Sleep(time.Minute) // for a compaction
				if err := c.leader().n.Load().Raft().Snapshot().Error(); err != nil && !errors.Is(err, raft.ErrNothingNewToSnapshot) {
					t.Fatal(err)
				}
				eventually(t, "the leader sees that it is paused", func() bool {
					all, _ := c.leader().n.Load().Replicas(t.Context())
					return slices.ContainsFunc(all, func(r command.Replica) bool { return r.Status == "paused" })
				})
				// Without latency, the whole log could arrive before the learner's first report.
				c.network().SetLink(e.name, simnet.Link{Latency: 200 * time.Millisecond})
				if tc.moved {
					ackJournalAtLeader(t, c)
				}
				if err := e.replica.Resume(t.Context()); err != nil {
					t.Fatal(err)
				}
				c.awaitInSync()
				got := e.n.Load().CatchUp()
				if replayed := e.logs.Bytes(0, e.n.Load().Raft().LastIndex()); (replayed < 4<<20) != tc.deferred || got.Bytes > 256<<10 {
					t.Errorf("it caught up by %+v and %d bytes of the log", got, replayed)
				}
				eventually(t, "the history is complete", e.state.Backfilled)
				e.stop()
				e.start()
				c.write("k", "after")
				c.awaitInSync()
			})
		})
	}
}

// ackJournalAtLeader reports that the journal j has stored the leader's revision.
func ackJournalAtLeader(t *testing.T, c *cluster) {
	t.Helper()
	leader := c.leader()
	at, err := leader.state.PointOf(leader.state.Revision())
	if err == nil {
		_, err = leader.n.Load().AckJournal(t.Context(), "j", command.JournalAck{Location: "/journal", Durable: at})
	}
	if err != nil {
		t.Fatal(err)
	}
}
