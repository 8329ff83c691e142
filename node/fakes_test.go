package node

import (
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/node/groupcommit"
)

// testEnv returns the environment for a component that is tested without a node.
func testEnv(cfg Config) *env {
	cfg.Clock, cfg.Log = virtualClock{time.Now()}, hclog.NewNullLogger()
	return newEnv(cfg)
}

// roomyDisk is a healthy disk without a reserve, which admits every write.
type roomyDisk struct{}

func (roomyDisk) Disk() command.Disk                 { return command.Disk{State: command.DiskOK} }
func (roomyDisk) checkWrite(groupcommit.Write) error { return nil }
func (roomyDisk) quorumFree(d command.Disk) uint64   { return d.Free }
func (roomyDisk) usableFree() uint64                 { return 0 }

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
	return &clusterView{env: testEnv(Config{}), raftState: fixedRaft{state: state}, fsm: appliedTerm{term: applied}}
}
