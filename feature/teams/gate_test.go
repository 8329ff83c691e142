package teams

import (
	"errors"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/teams/share"
	"github.com/holdfast-db/holdfast/fsm"
	"github.com/holdfast-db/holdfast/internal/logentry"
	"github.com/holdfast-db/holdfast/node"
	"github.com/holdfast-db/holdfast/store"
)

// testLeader is a gate in front of a real store and state machine, in virtual time.
type testLeader struct {
	leader
	node.SystemClock
	gate    *gate
	machine raft.BatchingFSM
	index   uint64
	began   time.Time
	results map[string]bool
}

func (l *testLeader) Stamp() (command.Stamp, time.Time) {
	return command.Stamp(time.Since(l.began)), time.Now()
}
func (l *testLeader) HasResultOf(key string) bool { return l.results[key] }

func withLeader(t *testing.T, test func(*testing.T, *testLeader)) {
	synctest.Test(t, func(t *testing.T) {
		state, err := store.OpenState(store.StateConfig{Dir: t.TempDir(), MaxData: 1 << 28})
		if err != nil {
			t.Fatal(err)
		}
		defer func() { _ = state.Close() }()
		l := &testLeader{machine: fsm.New(state, func(err error) { t.Error(err) }), began: time.Now().Add(-time.Hour), results: map[string]bool{}}
		cfg := node.Config{History: node.DefaultHistory, Wait: node.DefaultWait, Clock: l}
		l.gate = newGate(l, cfg, Config{State: state, OnceBytes: 16 << 10}, &share.Priority{})
		l.apply(t, command.Append(nil, &command.Init{
			Cluster: command.Cluster{ID: "c", Datacenter: "dc1", HomeSite: "home", Epoch: 1},
			Members: []command.Member{{ID: "n1", Name: "n1", Site: "home", Role: command.RoleVoter, RaftAddr: "n1.test:8300", Level: command.Protocol}},
		}))
		test(t, l)
	})
}

func (l *testLeader) apply(t *testing.T, encoded []byte) {
	entry := append(logentry.NewEntry(0), encoded...)
	stamp, wall := l.Stamp()
	logentry.SetTime(entry, stamp, wall)
	logentry.SetTerm(entry, 1)
	l.index++
	results := l.machine.ApplyBatch([]*raft.Log{{Index: l.index, Term: 1, Data: entry, Extensions: logentry.Seal(entry)}})
	if err := results[0].([]command.Result)[0].Err; err != nil {
		t.Fatal(err)
	}
}

func writeOf(token byte, c command.Command) node.Write {
	author := &command.Author{Accessor: command.UUID{15: token}}
	return node.Write{Command: c, Author: author, Encoded: command.AppendProposal(nil, &command.Proposal{Author: author.Encode(), Command: c})}
}

func TestGate_LeavesRoomForTheResultsOfOtherTokens(t *testing.T) {
	withLeader(t, func(t *testing.T, l *testLeader) {
		write := func(token byte, i int) error {
			c := &command.Once{Key: fmt.Sprint(token, i), Retention: time.Hour, Limit: 1 << 20, Command: &command.Put{Key: "k"}}
			w := writeOf(token, c)
			w.Once, w.Command = c.Key, c.Command
			h, err := l.gate.reserve(t.Context(), &w)
			if err == nil {
				l.apply(t, w.Encoded)
				l.results[c.Key] = true
				h.Release(nil)
			}
			return err
		}
		var err error
		for i := 0; i < 1000 && err == nil; i++ {
			err = write(1, i)
		}
		if retry, other := write(1, 0), write(2, 0); !errors.Is(err, command.ErrOnceFull) || retry != nil || other != nil {
			t.Errorf("the last write got %v, a retry %v, and another token %v", err, retry, other)
		}
	})
}

func TestGate_AdmitsADueHeartbeatWithALongTTL(t *testing.T) {
	withLeader(t, func(t *testing.T, l *testLeader) {
		heartbeat := &command.Put{Key: "k", TTL: 3 * time.Minute}
		l.apply(t, command.Append(nil, heartbeat))
		_ = l.gate.small.Wait(t.Context(), time.Hour)
		admits := func(c command.Command) bool { return l.gate.awaitHistory(t.Context(), &node.Write{Command: c}) }
		early := admits(heartbeat)
		time.Sleep(time.Minute)
		if due, keyless := admits(heartbeat), admits(&command.SessionCreate{}); early || !due || keyless {
			t.Errorf("admitted an early heartbeat: %t, a due one: %t, a write without keys: %t", early, due, keyless)
		}
	})
}

func TestGate_AdmitsAPutWithoutAllocating(t *testing.T) {
	withLeader(t, func(t *testing.T, l *testLeader) {
		w := writeOf(1, &command.Put{Key: "k"})
		if n := testing.AllocsPerRun(100, func() {
			_, h, _ := l.gate.Admit(t.Context(), w)
			h.Release(nil)
		}); n > 0 {
			t.Errorf("got %v allocations", n)
		}
	})
}
