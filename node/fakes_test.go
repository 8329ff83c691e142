package node

import (
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
)

// testEnv returns the environment for a component that is tested without a node.
func testEnv(cfg Config) *env {
	cfg.Clock, cfg.Log = virtualClock{time.Now()}, hclog.NewNullLogger()
	return newEnv(cfg)
}

// fixedRaft is a Raft instance that stays in one state, in term 1. It has no configuration.
type fixedRaft struct {
	raftState
	state raft.RaftState
}

func (r fixedRaft) State() raft.RaftState { return r.state }
func (fixedRaft) CurrentTerm() uint64     { return 1 }

// appliedTerm is a state machine that has applied the first entry of a term.
type appliedTerm struct {
	FSM
	term uint64
}

func (f appliedTerm) Term() uint64 { return f.term }

// testCluster returns the clusterView of a node that is in the given Raft state in term 1. The
// applied argument is the latest term whose first entry the node has applied.
func testCluster(state raft.RaftState, applied uint64) *clusterView {
	return &testCore(testEnv(Config{}), Parts{FSM: appliedTerm{term: applied}}, fixedRaft{state: state}).cluster
}

// virtualClock is a Clock for tests in virtual time. They must not use SystemClock, whose cached
// offset assumes real time.
type virtualClock struct{ began time.Time }

func (c virtualClock) Steady() time.Duration { return time.Since(c.began) }

func (virtualClock) Wall() time.Time { return time.Now() }

// testCore assembles the core layer on the parts that a test needs, with r in place of a Raft instance.
func testCore(e *env, p Parts, r raftState) *coreLayer {
	if p.Logs == nil {
		p.Logs = struct{ Logs }{}
	}
	l := &coreLayer{}
	l.Assemble(e, p, Callbacks{})
	l.cluster.raftState = r
	return l
}
