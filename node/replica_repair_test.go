package node_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/logentry"
	"github.com/holdfast-db/holdfast/internal/nodestatus"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
	"github.com/holdfast-db/holdfast/node"
	"github.com/holdfast-db/holdfast/store/datadir"
	"github.com/holdfast-db/holdfast/store/raftlog"
)

// faultyFSM simulates a bug or a faulty CPU. In every command that it applies, it replaces the
// bytes of its said field with those of its heard field.
type faultyFSM struct {
	node.FSM
	said, heard []byte
}

func (f *faultyFSM) ApplyBatch(logs []*raft.Log) []any {
	for i, l := range logs {
		if l.Type == raft.LogCommand && bytes.Contains(l.Data, f.said) {
			wrong := *l
			wrong.Data = bytes.ReplaceAll(l.Data, f.said, f.heard)
			wrong.Extensions = logentry.Seal(wrong.Data)
			logs[i] = &wrong
		}
	}
	return f.FSM.ApplyBatch(logs)
}

// slowTransfers is a transport that blocks state transfers until the gate is open.
type slowTransfers struct {
	node.Transport
	gate *gate
}

func (s slowTransfers) FetchTransfer(ctx context.Context, to string, req []byte) (io.ReadCloser, error) {
	s.gate.pass()
	return s.Transport.FetchTransfer(ctx, to, req)
}

// lateTransfers is a state that completes a state transfer only after it has applied ten more
// entries.
type lateTransfers struct{ node.State }

func (s lateTransfers) ReceiveTransfer(ctx context.Context, r io.Reader) (command.CatchUp, error) {
	c, err := s.State.ReceiveTransfer(ctx, r)
	applied, _ := s.Applied()
	if err == nil {
		err = s.WaitApplied(ctx, applied+10)
	}
	return c, err
}

// injectDivergence makes the member, from its next start, apply the value "right" as "wrong".
// Closing the returned gate blocks its repair.
func (m *member) injectDivergence() (repair *gate) {
	m.wrapFSM = func(f node.FSM) node.FSM {
		return &faultyFSM{FSM: f, said: []byte("right"), heard: []byte("wrong")}
	}
	m.wrapState = func(s node.State) node.State { return lateTransfers{s} }
	repair = &gate{}
	m.wrapTransport = func(tr node.Transport) node.Transport { return slowTransfers{tr, repair} }
	m.t.Cleanup(repair.open)
	return repair
}

func (m *member) clearFaults() { m.wrapFSM, m.wrapState, m.wrapTransport = nil, nil, nil }

func TestDivergence_MemberRejectsReadsAndRepairsItself(t *testing.T) {
	long.Skip(t)
	t.Parallel()
	c := newCluster(t, nil)
	learner := c.add("e1", "east", command.RoleLearner)
	for role, pick := range map[command.Role]func() *member{
		command.RoleLearner: func() *member { return learner },
		command.RoleVoter:   func() *member { return c.followers()[0] },
	} {
		t.Run(string(role), func(t *testing.T) {
			m := pick()
			m.stop()
			repair := m.injectDivergence()
			repair.close()
			m.start()
			c.awaitInSync()
			for i := range 20 {
				c.write("before", fmt.Sprint(i))
			}
			key := "by a " + string(role)
			c.write(key, "right")
			first := c.leader().state.Revision()
			for i := range 20 {
				c.write("after", fmt.Sprint(i))
			}
			eventually(t, "it finds out from where on it differs", func() bool {
				s := m.replica.ReplicaStatus()
				return s.Status == "diverged" && s.Diverged == first
			})
			for _, o := range []command.ReadOptions{{}, {Mode: command.ReadStale}, {Mode: command.ReadConsistent}, {Mode: command.ReadStale, MaxStale: time.Hour}} {
				if v, err := m.read(key, o); !errors.Is(err, command.ErrDiverged) {
					t.Errorf("read %+v of wrong contents: %q, %v", o, v, err)
				}
			}
			eventually(t, "it is settled who is right", func() bool { return !m.n.Load().MayLead() })
			if s := m.n.Load().Status(); s.Ready || s.Degraded == "" {
				t.Errorf("it calls itself ready, or not degraded: %+v", s)
			}
			eventually(t, "the leader reports it as unhealthy", func() bool {
				h, err := c.leader().n.Load().Health(t.Context())
				return err == nil && !h.Healthy && slices.ContainsFunc(h.Members, func(x nodestatus.MemberHealth) bool {
					return x.ID == m.id.ID && !x.Healthy && strings.Contains(x.UnhealthyBecause, "diverged")
				})
			})
			eventually(t, "the list of sites shows it as diverged", func() bool {
				sites, _, _ := c.leader().n.Load().Sites(t.Context())
				return slices.ContainsFunc(sites, func(site command.Site) bool {
					return slices.ContainsFunc(site.Servers, func(s command.Server) bool {
						return s.ID == m.id.ID && s.State == "diverged" && strings.Contains(s.Degraded, "diverged")
					})
				})
			})
			if m == learner {
				if all, err := c.leader().n.Load().Replicas(t.Context()); err != nil || len(all) != 1 || all[0].Status != "diverged" {
					t.Errorf("the leader's list of replicas: %+v, %v", all, err)
				}
			}

			// Writes continue during the repair, so some of them must be applied on top of the
			// state transfer.
			ctx, cancel := context.WithCancel(t.Context())
			var wg sync.WaitGroup
			for w := range 4 {
				wg.Go(func() {
					for i := 0; ctx.Err() == nil; i++ {
						_, _ = c.leader().put(fmt.Sprint("load", w), fmt.Sprint(i))
					}
				})
			}
			repair.open()
			eventually(t, "it is repaired", func() bool { return m.replica.ReplicaStatus().Diverged == 0 })
			cancel()
			wg.Wait()
			c.awaitInSync()
			if v, err := m.read(key, command.ReadOptions{Mode: command.ReadStale}); err != nil || v != "right" {
				t.Errorf("after the repair: %q, %v", v, err)
			}
			if got := m.replica.ReplicaStatus().LastCatchUp; got.Kind != command.CopyFull {
				t.Errorf("it was repaired by %+v", got)
			}
			eventually(t, "the cluster is healthy again", func() bool {
				h, err := c.leader().n.Load().Health(t.Context())
				return err == nil && h.Healthy
			})
			m.stop()
			m.clearFaults()
			m.start()
			c.awaitInSync()
		})
	}
}

func TestDivergence_IsRememberedAfterARestart(t *testing.T) {
	simulated(t, func(t *testing.T) {
		c := newCluster(t, nil)
		e1 := c.add("e1", "east", command.RoleLearner)
		e1.stop()
		repair := e1.injectDivergence()
		repair.close()
		e1.start()
		c.awaitInSync()
		eventually(t, "e1 has a freshness proof", func() bool { return !e1.state.LastFresh().IsZero() })
		c.write("k", "right")
		eventually(t, "the divergence is recorded", func() bool { return e1.disk.Diverged() != 0 })
		for _, name := range home {
			c.members[name].stop()
		}
		repair.open()
		e1.stop()
		e1.clearFaults()
		e1.start()
		stale := command.ReadOptions{Mode: command.ReadStale}
		if v, err := e1.read("k", stale); !errors.Is(err, command.ErrDiverged) {
			t.Errorf("without a leader: %q, %v", v, err)
		}
		// An operator who has lost all other nodes removes the record.
		e1.stop()
		if err := os.Remove(filepath.Join(e1.dir, datadir.DivergedFile)); err != nil {
			t.Fatal(err)
		}
		e1.start()
		if v, err := e1.read("k", stale); err != nil || v != "wrong" {
			t.Errorf("without the record: %q, %v", v, err)
		}
		e1.stop()
		if err := os.WriteFile(filepath.Join(e1.dir, datadir.DivergedFile), nil, datadir.FileMode); err != nil {
			t.Fatal(err)
		}
		e1.start()
		for _, name := range home {
			c.members[name].start()
		}
		eventually(t, "the record is removed", func() bool { return e1.disk.Diverged() == 0 })
		if v, err := e1.read("k", stale); err != nil || v != "right" {
			t.Errorf("after the repair: %q, %v", v, err)
		}
	})
}

// A leader with a wrong state must not spread it, so members trust the leader only if a majority
// agrees with it.
func TestDivergence_LeaderStepsDownAndIsRepaired(t *testing.T) {
	simulated(t, func(t *testing.T) {
		c := newCluster(t, nil)
		former := c.leader()
		for _, m := range c.members {
			m.stop()
			if m == former {
				m.injectDivergence()
			}
			m.start()
		}
		eventually(t, "it leads again", func() bool {
			leader := c.leader()
			if leader == former {
				return true
			}
			_ = leader.n.Load().Raft().LeadershipTransferToServer(raft.ServerID(former.id.ID), raft.ServerAddress(former.id.ID)).Error()
			return false
		})
		ctx, cancel := context.WithCancel(t.Context())
		var wg sync.WaitGroup
		wg.Go(func() {
			for i := 0; ctx.Err() == nil; i++ {
				_, _ = former.put("load", fmt.Sprint(i))
			}
		})
		c.write("a", "right")
		eventually(t, "another leads", func() bool { return c.leader() != former })
		eventually(t, "it is repaired", func() bool {
			v, err := former.read("a", command.ReadOptions{Mode: command.ReadConsistent})
			return err == nil && v == "right"
		})
		cancel()
		wg.Wait()
		c.awaitInSync()
		for name, m := range c.members {
			if v, err := m.read("a", command.ReadOptions{Mode: command.ReadConsistent}); err != nil || v != "right" {
				t.Errorf("at %s: %q, %v", name, v, err)
			}
		}
	})
}

// corruptState is a state that reports a corrupt range until a state transfer repairs it. If
// stubborn is set, only a full transfer does.
type corruptState struct {
	node.State
	found    chan struct{}
	stubborn bool
	dropped  bool // the other members no longer have the corrupt range
	bad      atomic.Bool
	copies   atomic.Int64 // number of partial transfers received
	swapped  func()       // called when a full transfer is installed
}

func (s *corruptState) Corruptions() []command.Corruption {
	if s.bad.Load() {
		return []command.Corruption{{Table: "history", From: "a", To: "b", Problem: "checksum"}}
	}
	return s.State.Corruptions()
}

func (s *corruptState) CorruptionFound() <-chan struct{} { return s.found }

func (s *corruptState) ReceiveTransfer(ctx context.Context, r io.Reader) (command.CatchUp, error) {
	c, err := s.State.ReceiveTransfer(ctx, r)
	if err == nil && c.Kind != command.CopyFull {
		s.copies.Add(1)
		if s.dropped {
			return c, command.ErrNotRepaired
		}
		s.bad.CompareAndSwap(!s.stubborn, false)
	}
	return c, err
}

func (s *corruptState) InstallTransfer(force bool) error {
	if force {
		s.swapped()
	}
	err := s.State.InstallTransfer(force)
	if err == nil {
		s.bad.Store(false)
	}
	return err
}

// corrupt marks the state as corrupt, and notifies the node.
func (s *corruptState) corrupt() {
	s.bad.Store(true)
	s.found <- struct{}{}
}

// corruptibleCluster starts three voters whose states can be marked as corrupt. The returned gate
// blocks their state transfers.
func corruptibleCluster(t *testing.T, stubborn bool) (*cluster, map[*member]*corruptState, *gate) {
	c := &cluster{t: t, members: map[string]*member{}}
	states := map[*member]*corruptState{}
	repair := &gate{}
	t.Cleanup(repair.open)
	for _, m := range c.firstVoters() {
		s := &corruptState{stubborn: stubborn, found: make(chan struct{}, 1), swapped: func() {}}
		states[m] = s
		m.wrapState = func(inner node.State) node.State { s.State = inner; return s }
		m.wrapTransport = func(tr node.Transport) node.Transport { return slowTransfers{tr, repair} }
	}
	for _, m := range c.members {
		m.start()
	}
	for _, m := range c.members {
		m.waitJoined()
	}
	return c, states, repair
}

func TestRepair_FetchesCorruptRangeWhileServingReads(t *testing.T) {
	simulated(t, func(t *testing.T) {
		c, states, repair := corruptibleCluster(t, false)
		c.write("a", "1")
		c.awaitInSync()
		for what, m := range map[string]*member{"a follower": c.followers()[0], "the leader": c.leader()} {
			repair.close()
			states[m].corrupt()
			if s := m.replica.ReplicaStatus(); s.Status != "damaged" || len(s.Damaged) != 1 {
				t.Errorf("%s: %+v", what, s)
			}
			if v, err := m.read("a", command.ReadOptions{Mode: command.ReadStale}); err != nil || v != "1" {
				t.Errorf("%s answers %q, %v", what, v, err)
			}
			repair.open()
			eventually(t, what+" is repaired", func() bool { return m.replica.ReplicaStatus().Status == "level" })
			if n := states[m].copies.Load(); n != 1 {
				t.Errorf("%s took %d copies", what, n)
			}
		}
	})
}

func TestRepair_StepsDownBeforeFullTransfer(t *testing.T) {
	simulated(t, func(t *testing.T) {
		c, states, _ := corruptibleCluster(t, true)
		c.write("a", "1")
		c.awaitInSync()
		m := c.leader()
		swaps := 0
		states[m].swapped = func() {
			swaps++
			if m.n.Load().Raft().State() == raft.Leader {
				t.Error("the state of a leader was exchanged")
			}
		}
		states[m].corrupt()
		eventually(t, "it is repaired", func() bool { return m.replica.ReplicaStatus().Status == "level" })
		if swaps != 1 || states[m].copies.Load() == 0 {
			t.Errorf("%d exchanges after %d partial copies", swaps, states[m].copies.Load())
		}
		c.write("a", "2")
		c.awaitInSync()
		if v, err := m.read("a", command.ReadOptions{Mode: command.ReadConsistent}); err != nil || v != "2" {
			t.Errorf("%q, %v", v, err)
		}
	})
}

func TestRepair_UsesFullTransferAtOnceIfNoPeerHasRange(t *testing.T) {
	simulated(t, func(t *testing.T) {
		c, states, _ := corruptibleCluster(t, false)
		c.write("a", "1")
		c.awaitInSync()
		away := c.followers()[0]
		for _, s := range states {
			s.dropped = true
		}
		for _, what := range []string{"a follower", "the leader", "the leader, with another voter away"} {
			m := c.leader()
			asks := int64(2)
			switch what {
			case "a follower":
				m = c.followers()[0]
			case "the leader, with another voter away":
				if away == m {
					away = c.followers()[0]
				}
				away.stop()
				asks = 1
			}
			states[m].swapped = func() {
				if m.n.Load().Raft().State() == raft.Leader {
					t.Errorf("%s: the state of a leader was exchanged", what)
				}
			}
			states[m].copies.Store(0)
			began := time.Now()
			states[m].corrupt()
			eventually(t, what+" is repaired", func() bool { return m.replica.ReplicaStatus().Status == "level" })
			if took, n := time.Since(began), states[m].copies.Load(); took > time.Second || n != asks {
				t.Errorf("%s: after %v, and %d questions, want %d", what, took, n, asks)
			}
		}
		away.start()
		c.awaitInSync()
	})
}

// needsAll is a state machine that applies nothing while the state is corrupt.
type needsAll struct {
	node.FSM
	state *corruptState
}

func (f needsAll) ApplyBatch(logs []*raft.Log) []any {
	if f.state.bad.Load() {
		return slices.Repeat([]any{error(command.ErrCorrupt)}, len(logs))
	}
	return f.FSM.ApplyBatch(logs)
}

func TestNew_UsesFullTransferIfNoPeerHasRange(t *testing.T) {
	simulated(t, func(t *testing.T) {
		c, states, _ := corruptibleCluster(t, false)
		c.write("a", "1")
		c.awaitInSync()
		m := c.followers()[0]
		m.stop()
		revert := m.keepState()
		m.start()
		c.write("a", "2")
		c.awaitInSync()
		m.stop()
		revert() // the member must now replay its log
		s := states[m]
		s.dropped = true
		s.bad.Store(true)
		m.wrapFSM = func(f node.FSM) node.FSM { return needsAll{f, s} }
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
		defer cancel()
		if err := m.tryStart(ctx); err != nil {
			t.Fatal(err, errors.Join(m.tr.Close(), m.state.Close(), m.logs.Close(), m.disk.Close()))
		}
		c.awaitInSync()
		if v, err := m.read("a", command.ReadOptions{Mode: command.ReadStale}); err != nil || v != "2" {
			t.Errorf("%q, %v", v, err)
		}
	})
}

func TestCompactor_EnforcesHistoryRetention(t *testing.T) {
	simulated(t, func(t *testing.T) {
		const keep = 50
		c := newCluster(t, func(cfg *node.Config) {
			cfg.History = command.Retention{Age: time.Millisecond, Changes: keep, Bytes: 1 << 20}
		})
		learner := c.add("e1", "east", command.RoleLearner)
		for i := range 3 * keep {
			c.write("a", fmt.Sprint(i))
		}
		eventually(t, "all forget what is beyond it", func() bool {
			for _, m := range c.members {
				if m.state.Revision()-m.state.OldestRevision() > keep+keep/4 {
					return false
				}
			}
			return true
		})
		c.awaitInSync()
		oldest := learner.state.OldestRevision()
		if kept := learner.state.Revision() - oldest; kept < keep {
			t.Errorf("%d revisions are left, want %d", kept, keep)
		}
		info, err := learner.replica.Read(t.Context(), command.ReadOptions{}, func(v command.View) error {
			_, err := v.GetAt("a", oldest-1)
			return err
		})
		if !errors.Is(err, command.ErrCompacted) || info.Oldest < oldest {
			t.Errorf("a read below the oldest revision %d: %+v, %v", oldest, info, err)
		}
	})
}

func TestMaxData_RejectsOnlyNewPuts(t *testing.T) {
	simulated(t, func(t *testing.T) {
		const limit = 100 << 10
		c := newCluster(t, func(cfg *node.Config) { cfg.MaxData = limit })
		learner := c.add("e1", "east", command.RoleLearner)
		value := string(make([]byte, 1<<10))
		for name, m := range map[string]*member{"the leader": c.leader(), "a learner": learner} {
			once := &command.Once{Key: "key-" + m.name, Retention: time.Hour, Limit: 1 << 20, Command: &command.Put{Key: "k-once", Value: []byte(m.name)}}
			first, err := m.n.Load().Propose(t.Context(), once)
			if err != nil {
				t.Fatal(err)
			}
			for i := 0; err == nil && i < 2*limit/len(value); i++ {
				_, err = m.put(fmt.Sprint("k", i), value)
			}
			if !errors.Is(err, command.ErrDataFull) {
				t.Errorf("beyond the limit, through %s: %v", name, err)
			}
			if size := c.leader().state.DataBytes(); size < limit || size > limit+2*uint64(len(value)) {
				t.Errorf("refused at %d bytes", size)
			}
			if _, err := m.n.Load().Propose(t.Context(), &command.PutMany{KVs: []command.KV{{Key: "k0"}}}); !errors.Is(err, command.ErrDataFull) {
				t.Errorf("a put of many, through %s: %v", name, err)
			}
			// A repeat of a write that has already been applied must get its original result.
			if again, err := m.n.Load().Propose(t.Context(), once); err != nil || again.Revision != first.Revision {
				t.Errorf("a repeat, through %s: %+v, %v; first %+v", name, again, err, first)
			}
			other := *once
			other.Key = "another"
			if _, err := m.n.Load().Propose(t.Context(), &other); !errors.Is(err, command.ErrDataFull) {
				t.Errorf("a put with another key, through %s: %v", name, err)
			}
			if _, err := m.n.Load().Propose(t.Context(), &command.DeleteTree{Prefix: "k"}); err != nil {
				t.Errorf("a delete, through %s: %v", name, err)
			}
			if _, err := m.put("k0", value); err != nil {
				t.Errorf("a put once there is room, through %s: %v", name, err)
			}
		}
	})
}

// SetAside moves the stopped member's state file away, as is done with a corrupt file.
func (m *member) SetAside() {
	m.t.Helper()
	d, err := datadir.Open(m.dir, m.id, nil)
	if err == nil {
		_, err = d.SetStateAside()
	}
	if err == nil {
		err = d.Close()
	}
	if err != nil {
		m.t.Fatal(err)
	}
}

func TestNew_RecoversLostStateFromTransferAndLog(t *testing.T) {
	long.Skip(t)
	simulated(t, func(t *testing.T) {
		c := newCluster(t, func(cfg *node.Config) { cfg.LogRetention = 1 })
		for _, m := range c.members {
			m.stop()
			m.logStore = raftlog.Bolt // deleted entries become unreadable immediately
			m.start()
		}
		for i := range 600 {
			c.write(fmt.Sprint("k", i%20), fmt.Sprint(i))
		}
		f := c.followers()[0]
		c.awaitInSync()
		if err := f.n.Load().Raft().Snapshot().Error(); err != nil {
			t.Fatal(err)
		}
		c.write("last", "1")
		c.awaitInSync()
		before := f.n.Load().Status()
		f.stop()
		f.SetAside()
		f.start()
		if s := f.n.Load().Status(); s.Revision < before.Revision || (s.Ready && s.Cluster.ID == "") {
			t.Errorf("it takes part with %+v, before it had revision %d", s, before.Revision)
		}
		c.write("more", "1")
		c.awaitInSync()
		eventually(t, "it votes", f.n.Load().MayLead)
	})
}

func TestNew_RebuildsLostStateFromCompleteLog(t *testing.T) {
	simulated(t, func(t *testing.T) {
		c := &cluster{t: t, members: map[string]*member{}}
		m := c.prepare("n1", "home", command.RoleVoter, nil)
		m.cfg.BootstrapExpect = 1
		m.start()
		m.waitJoined()
		for i := range 200 {
			c.write(fmt.Sprint("k", i%20), fmt.Sprint(i))
		}
		before := m.n.Load().Status()
		m.stop()
		m.SetAside()
		m.start()
		c.leader()
		if s := m.n.Load().Status(); s.Revision != before.Revision || s.Lineage != before.Lineage {
			t.Errorf("revision %d, before it was %d", s.Revision, before.Revision)
		}
	})
}

// A log that ends before the last applied entry has lost acknowledged entries. That is true whether
// the state is missing or merely older.
func TestNew_RejectsLogThatEndsBeforeCommitMarker(t *testing.T) {
	for _, lost := range []string{"the state, and the end of the log", "the end of the log"} {
		t.Run(lost, func(t *testing.T) {
			simulated(t, func(t *testing.T) {
				c := newCluster(t, nil)
				f := c.followers()[0]
				c.write("a", "first")
				c.awaitInSync()
				f.stop()
				revert := f.keepState()
				f.start()
				for i := range 20 {
					c.write("a", fmt.Sprint(i))
				}
				c.awaitInSync()
				f.stop()
				if lost == "the end of the log" {
					revert()
				} else {
					f.SetAside()
				}
				d, err := datadir.Open(f.dir, f.id, nil)
				if err != nil {
					t.Fatal(err)
				}
				logs, err := d.OpenLogs(f.logStore)
				if err != nil {
					t.Fatal(err)
				}
				_, last, err := logs.Bounds()
				if err == nil {
					err = logs.Log.DeleteRange(last-5, last)
				}
				if err := errors.Join(err, logs.Close(), d.Close()); err != nil {
					t.Fatal(err)
				}
				if err := f.tryStart(t.Context()); !errors.Is(err, command.ErrWentBack) {
					t.Errorf("it starts: %v", err)
				}
				if err := errors.Join(f.tr.Close(), f.state.Close(), f.logs.Close(), f.disk.Close()); err != nil {
					t.Error(err)
				}
			})
		})
	}
}

func TestSites_ShowsCorruptionUntilItIsRepaired(t *testing.T) {
	simulated(t, func(t *testing.T) {
		c, states, repair := corruptibleCluster(t, false)
		c.awaitInSync()
		asked := c.followers()[1]
		for _, m := range []*member{c.followers()[0], c.leader()} {
			listed := func(corrupt bool) bool {
				sites, _, err := asked.n.Load().Sites(t.Context())
				return err == nil && slices.ContainsFunc(sites[0].Servers, func(s command.Server) bool {
					return s.ID == m.id.ID && strings.Contains(s.Problem, "corrupt") == corrupt
				})
			}
			repair.close()
			states[m].corrupt()
			eventually(t, "the corruption is listed", func() bool { return listed(true) })
			repair.open()
			eventually(t, "the corruption is no longer listed", func() bool { return listed(false) })
		}
	})
}
