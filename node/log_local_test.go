package node_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
	"github.com/holdfast-db/holdfast/node"
	"github.com/holdfast-db/holdfast/store/datadir"
	"github.com/holdfast-db/holdfast/store/raftlog"
)

// replaceLog replaces a stopped member's log with entries of the given term, starting at the given
// index. No other member has those entries.
func (m *member) replaceLog(from, term uint64, entries int) {
	m.t.Helper()
	disk, err := datadir.Open(m.dir, m.id, hclog.NewNullLogger())
	if err != nil {
		m.t.Fatal(err)
	}
	logs, err := disk.OpenLogs(m.logStore)
	if err != nil {
		m.t.Fatal(err)
	}
	if err := logs.Reset(); err != nil {
		m.t.Fatal(err)
	}
	for i := range uint64(entries) {
		if err := logs.Log.StoreLog(&raft.Log{Index: from + i, Term: term, Type: raft.LogNoop}); err != nil {
			m.t.Fatal(err)
		}
	}
	if err := logs.Close(); err != nil {
		m.t.Fatal(err)
	}
	if err := disk.Close(); err != nil {
		m.t.Fatal(err)
	}
}

// abandoned stops a learner that is caught up, and replaces its log. The new log starts with
// entries that were never committed, as can happen after a state transfer. A later leader has
// different entries at those indexes.
func (c *cluster) abandoned(m *member, entries int) {
	c.t.Helper()
	c.awaitInSync()
	former := c.leader()
	term := former.n.Load().Raft().CurrentTerm()
	m.stop()
	end, _ := m.state.Applied()
	if err := former.n.Load().StepDown(c.timeoutContext()); err != nil {
		c.t.Fatal(err)
	}
	c.leader().mustPut("after", "1")
	m.replaceLog(end+1, term, entries)
}

// Raft looks for the previous entry of an AppendEntries request only in the log and at the end of
// the snapshot. If the log starts with an uncommitted entry, the previous entry is in neither.
func TestLearner_CatchesUpWhenLogStartsWithUncommittedEntry(t *testing.T) {
	for _, logStore := range []string{raftlog.WAL, raftlog.Bolt} {
		t.Run(logStore, func(t *testing.T) {
			simulated(t, func(t *testing.T) {
				c := newCluster(t, nil)
				e := c.prepare("e1", "east", command.RoleLearner, nil)
				e.logStore = logStore
				e.start()
				e.waitJoined()
				c.abandoned(e, 3)
				e.start()
				c.awaitInSync()
			})
		})
	}
}

// The state holds only committed entries. A log that conflicts with it is not part of any leader's
// history, and must not be replicated if this member ever becomes the leader.
func TestNew_DropsLogThatConflictsWithState(t *testing.T) {
	simulated(t, func(t *testing.T) {
		const term = 1 // no cluster commits a write before term 2
		c := newCluster(t, nil)
		e := c.add("e1", "east", command.RoleLearner)
		c.awaitInSync()
		e.stop()
		end, _ := e.state.Applied()
		e.replaceLog(end, term, 3)
		e.start()
		c.leader().mustPut("after", "1")
		c.awaitInSync()
		if got, there := e.logs.EntryTerm(end); there && got == term {
			t.Errorf("entry %d, which the state has, is of term %d in the log", end, got)
		}
	})
}

// A state transfer that is installed while Raft runs may end in the middle of uncommitted entries.
// Appending after it would keep the earlier uncommitted entries, which this member could later
// replicate to others.
func TestHoldsEntry_IsFalseWhenLogConflictsWithState(t *testing.T) {
	simulated(t, func(t *testing.T) {
		c := newCluster(t, nil)
		e := c.prepare("e1", "east", command.RoleLearner, nil)
		e.noHoldsEntry = true
		e.start()
		e.waitJoined()
		c.abandoned(e, 20)
		e.start()
		if err := c.leader().n.Load().OfferTransfer(c.timeoutContext(), e.id.ID); err != nil {
			t.Fatal(err)
		}
		index, term := e.state.Applied()
		if other, there := e.logs.EntryTerm(index); !there || other == term {
			t.Fatalf("the copy ends with entry %d of term %d, the log has it of term %d: %v", index, term, other, there)
		}
		if e.n.Load().HoldsEntry(index, term) {
			t.Errorf("the log is to go on behind entry %d, and has another one there", index)
		}
	})
}

// older is a transport that rejects MethodRestart, like a leader of an older release that never
// asks a member to restart.
type older struct{ node.Transport }

func (o older) Call(ctx context.Context, to string, method uint8, req []byte) ([]byte, error) {
	const methodRestart = 60
	if method == methodRestart {
		return nil, command.ErrInvalidCommand
	}
	return o.Transport.Call(ctx, to, method, req)
}

// A leader that no longer has the entries that a member needs sends it a snapshot. If the member's
// log has uncommitted entries beyond the snapshot, Raft keeps treating the last of them as the end
// of the log.
func TestStateTransfer_RestartsMemberWhoseLogExtendsPastIt(t *testing.T) {
	long.Skip(t)
	for _, logStore := range []string{raftlog.WAL, raftlog.Bolt} {
		t.Run(logStore, func(t *testing.T) {
			simulated(t, func(t *testing.T) {
				c := newClusterOf(t, func(cfg *node.Config) { cfg.LogRetention = 1 }, func(m *member) {
					m.logStore = raftlog.Bolt // deleted entries become unreadable immediately
					m.wrapTransport = func(tr node.Transport) node.Transport { return older{tr} }
				})
				e := c.prepare("e1", "east", command.RoleLearner, nil)
				e.logStore = logStore
				e.start()
				e.waitJoined()
				const abandoned, writes = 500, 300
				c.abandoned(e, abandoned)
				for i := range writes {
					c.write("k", fmt.Sprint(i))
				}
				c.awaitInSync()
				end, _ := e.state.Applied()
				for _, m := range c.followersOf(e) {
					if err := m.n.Load().Raft().Snapshot().Error(); err != nil {
						t.Fatal(err)
					}
					if first, last, err := m.logs.Bounds(); err != nil || first <= end+1 || last >= end+abandoned {
						t.Fatalf("%s has entries %d to %d, %v; the learner's state ends with %d", m.name, first, last, err, end)
					}
				}
				if err := c.leader().n.Load().StepDown(c.timeoutContext()); err != nil { // the new leader has sent it nothing yet
					t.Fatal(err)
				}
				c.leader()
				e.start()
				select {
				case err := <-e.n.Load().Fatal():
					if !errors.As(err, new(*node.Restart)) {
						t.Fatal(err)
					}
				case <-time.After(testTimeout):
					t.Fatal("it does not start again")
				}
				e.stop()
				e.start()
				c.write("after", "2")
				eventually(t, "it has the leader's log", func() bool {
					_, last, err := e.logs.Bounds()
					return err == nil && last == c.leader().n.Load().Raft().LastIndex()
				})
			})
		})
	}
}

// At each start, the node looks up the state's last entry in the log. It does not need that entry,
// so corruption there must not be an error.
func TestNew_ToleratesCorruptLastAppliedEntry(t *testing.T) {
	for _, logStore := range []string{raftlog.WAL, raftlog.Bolt} {
		t.Run(logStore, func(t *testing.T) {
			simulated(t, func(t *testing.T) {
				c := newClusterOf(t, nil, func(m *member) { m.logStore = logStore })
				f := c.followers()[0]
				mark := strings.Repeat("the last one", 10)
				c.write("a", mark)
				c.awaitInSync()
				f.stop()
				revert := f.keepState()
				f.start()
				for i := range 50 {
					c.write("a", fmt.Sprint(i))
				}
				c.awaitInSync()
				f.stop()
				revert()
				found := false
				err := filepath.WalkDir(f.dir, func(path string, e fs.DirEntry, err error) error {
					if err != nil || e.IsDir() || strings.HasPrefix(e.Name(), "state.db") {
						return err
					}
					b, err := os.ReadFile(path)
					if at := bytes.Index(b, []byte(mark)); err == nil && at >= 0 {
						found, b[at] = true, 'T'
						err = os.WriteFile(path, b, 0o600)
					}
					return err
				})
				if err != nil || !found {
					t.Fatalf("the entry is found: %v, %v", found, err)
				}
				f.start()
				if err := f.logs.Err(); err != nil {
					t.Error(err)
				}
				c.write("a", "after")
				c.awaitInSync()
			})
		})
	}
}
