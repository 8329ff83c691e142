// Package coretest assembles the layers of a node for tests that need no cluster. Most tests start with [Run].
package coretest

import (
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/holdfast-db/holdfast/node/internal/core"
)

// Env returns the environment for a component that is tested without a node.
func Env(cfg core.Config) *core.Env {
	cfg.Clock, cfg.Log = virtualClock{time.Now()}, hclog.NewNullLogger()
	return core.NewEnv(cfg)
}

// fixedRaft is a Raft instance that stays in one state, in term 1. It has no configuration.
type fixedRaft struct {
	core.RaftState
	state raft.RaftState
}

func (r fixedRaft) State() raft.RaftState { return r.state }
func (fixedRaft) CurrentTerm() uint64     { return 1 }

// appliedTerm is a state machine that has applied the first entry of a term.
type appliedTerm struct {
	core.FSM
	term uint64
}

func (f appliedTerm) Term() uint64 { return f.term }

// Cluster returns the ClusterView of a node that is in the given Raft state in term 1. The
// applied argument is the latest term whose first entry the node has applied.
func Cluster(state raft.RaftState, applied uint64) *core.ClusterView {
	return &Layer(Env(core.Config{}), core.Parts{FSM: appliedTerm{term: applied}}, fixedRaft{state: state}).Cluster
}

// virtualClock is a Clock for tests in virtual time. They must not use SystemClock, whose cached
// offset assumes real time.
type virtualClock struct{ began time.Time }

func (c virtualClock) Steady() time.Duration { return time.Since(c.began) }

func (virtualClock) Wall() time.Time { return time.Now() }

// Layer assembles the core layer on the parts that a test needs, with r in place of a Raft instance.
func Layer(e *core.Env, p core.Parts, r core.RaftState) *core.Layer {
	if p.Logs == nil {
		p.Logs = struct{ core.Logs }{}
	}
	l := &core.Layer{}
	l.Assemble(e, p, core.Callbacks{})
	l.Cluster.RaftState = r
	return l
}
