package node_test

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
	"github.com/holdfast-db/holdfast/node"
)

func (m *member) wantRenewal(id string, want error) {
	m.t.Helper()
	if _, err := m.n.Load().RenewSession(m.t.Context(), id); !errors.Is(err, want) {
		m.t.Errorf("the renewal of %q returned %v, want %v", id, err, want)
	}
}

func TestSession_IsNotRenewedAfterAJumpOfRevisions(t *testing.T) {
	long.Skip(t)
	simulated(t, func(t *testing.T) {
		c := newCluster(t, nil)
		m := c.leader()
		old := m.session("old", 10*time.Second)
		m.session("no TTL", 0)
		jumped := time.Now()
		if _, err := m.n.Load().Propose(t.Context(), &command.AdvanceRevision{}); err != nil {
			t.Fatal(err)
		}
		m.session("new", time.Minute)
		for range 2 { // a restore makes no difference
			m.wantRenewal("old", command.ErrSessionNotFound)
			m.wantRenewal("no TTL", nil)
			m.wantRenewal("new", nil)
			if _, err := m.restore(m.snapshotFile()); err != nil {
				t.Fatal(err)
			}
		}
		m.sessionEnds(old)
		if d := time.Since(jumped); d < 2*old.Lifetime() {
			t.Errorf("the session kept its locks for only %v", d)
		}
	})
}

func TestSession_IsNotRenewedAfterARestoreThatMayHaveLostItsLocks(t *testing.T) {
	simulated(t, func(t *testing.T) {
		c := &cluster{t: t, members: map[string]*member{}}
		for _, m := range c.firstVoters() {
			m.wrapState = func(s node.State) node.State {
				return lockStateHook{spoolHook{s, func() {}}, func() error {
					if id, _ := s.Restored(); id != "" {
						return command.ErrStopping
					}
					return nil
				}}
			}
		}
		for _, m := range c.members {
			m.start()
		}
		for _, m := range c.members {
			m.waitJoined()
		}
		m := c.leader()
		m.session("old", time.Minute)
		if _, err := m.restore(m.snapshotFile()); err != nil {
			t.Fatal(err)
		}
		m.wantRenewal("old", command.ErrSessionNotFound)
		m.session("new", time.Minute)
		m.wantRenewal("new", nil)
		c.awaitInSync()
	})
}

func TestLockPause_UsesATTLThatAnyWitnessKnows(t *testing.T) {
	edge := command.Witness{Name: "edge", Site: "shop", Revision: 100, Locks: []command.WitnessedLock{{Key: []byte("k"), Revision: 99, Session: command.Session{ID: "s"}, Unknown: true}}}
	learner := command.Witness{Name: "learner", Revision: 100, Locks: []command.WitnessedLock{{Key: []byte("k"), Revision: 99, Session: command.Session{ID: "s", TTL: "1m"}}}}
	for _, order := range [][]command.Witness{{edge}, {edge, learner}, {learner, edge}} {
		t.Run(fmt.Sprint(order[0].Name, len(order)), func(t *testing.T) {
			simulated(t, func(t *testing.T) {
				c := newCluster(t, nil)
				c.propose(&command.AdvanceRevision{})
				c.endLockPause()
				for _, w := range order {
					if err := c.leader().n.Load().ReportWitness(t.Context(), w); err != nil {
						t.Fatal(err)
					}
				}
				if p := c.lockPause(); p.End("k") < command.Stamp(time.Minute) || (p.End("k") >= command.Never) != (len(order) == 1) {
					t.Errorf("after %d reports, beginning with the %s: %+v", len(order), order[0].Name, p)
				}
			})
		})
	}
}
