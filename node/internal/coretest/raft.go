package coretest

import (
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/holdfast-db/holdfast/internal/logentry"
)

// Raft replaces hashicorp/raft. It commits and applies each entry at once, and changes its state only
// when the test says so. Methods without a comment are those of core.RaftRunner.
type Raft struct {
	// Uncommitted is the number of entries that the log pretends to have after the commit index.
	Uncommitted Value[uint64]
	// Contact is the result of LastContact. Set updates it.
	Contact Value[time.Time]

	node     *Node
	applying sync.Mutex // held while an entry is committed
	role     Value[role]
	last     Value[raft.Log]
	servers  Value[[]raft.Server]
}

type role struct {
	state  raft.RaftState
	term   uint64
	leader string
}

// Set changes only Raft's own state. [Node.Lead] and [Node.Follow] also do the work of the leader loop.
func (r *Raft) Set(state raft.RaftState, term uint64, leader string) {
	r.role.Set(role{state, term, leader})
	if leader != "" {
		r.Contact.Set(time.Now())
	}
	r.node.core.Cluster.Notify()
}

// Commit appends and applies an entry, whether or not this node leads.
func (r *Raft) Commit(entry []byte) raft.ApplyFuture {
	r.applying.Lock()
	defer r.applying.Unlock()
	return r.commit(raft.Log{Data: entry, Extensions: logentry.Seal(entry)})
}

func (r *Raft) commit(l raft.Log) future {
	applied, _ := r.node.Store.Applied() // a state transfer may have passed the log
	l.Index, l.Term, l.AppendedAt = max(r.CommitIndex(), applied)+1, r.CurrentTerm(), time.Now()
	err := r.node.Logs.StoreLog(&l)
	r.last.Set(l)
	return future{err: err, index: l.Index, response: r.node.Parts.FSM.ApplyBatch([]*raft.Log{&l})[0]}
}

// reconfigure commits a configuration in which the given servers take the place of the server id.
func (r *Raft) reconfigure(id raft.ServerID, with ...raft.Server) future {
	r.applying.Lock()
	defer r.applying.Unlock()
	servers := r.servers.Get()
	if i := slices.IndexFunc(servers, func(s raft.Server) bool { return s.ID == id }); i >= 0 {
		servers = slices.Concat(servers[:i], with, servers[i+1:])
	} else {
		servers = slices.Concat(servers, with)
	}
	r.servers.Set(servers)
	return r.commit(raft.Log{Type: raft.LogConfiguration, Data: raft.EncodeConfiguration(raft.Configuration{Servers: servers})})
}

func (r *Raft) setServer(s raft.Server) future { return r.reconfigure(s.ID, s) }

func (r *Raft) Apply(entry []byte) raft.ApplyFuture {
	if r.State() != raft.Leader {
		return future{err: raft.ErrNotLeader}
	}
	return r.Commit(entry)
}

func (r *Raft) AddVoter(id raft.ServerID, addr raft.ServerAddress, _ uint64, _ time.Duration) raft.IndexFuture {
	return r.setServer(raft.Server{ID: id, Address: addr, Suffrage: raft.Voter})
}

func (r *Raft) AddNonvoter(id raft.ServerID, addr raft.ServerAddress, _ uint64, _ time.Duration) raft.IndexFuture {
	if r.node.core.Cluster.IsVoter(string(id)) {
		return r.AddVoter(id, addr, 0, 0) // a voter keeps its vote
	}
	return r.setServer(raft.Server{ID: id, Address: addr, Suffrage: raft.Nonvoter})
}

func (r *Raft) DemoteVoter(id raft.ServerID, _ uint64, _ time.Duration) raft.IndexFuture {
	return r.setServer(raft.Server{ID: id, Address: raft.ServerAddress(id), Suffrage: raft.Nonvoter})
}

func (r *Raft) RemoveServer(id raft.ServerID, _ uint64, _ time.Duration) raft.IndexFuture {
	return r.reconfigure(id)
}

func (r *Raft) LeadershipTransferToServer(id raft.ServerID, _ raft.ServerAddress) raft.Future {
	r.node.Follow(string(id))
	return future{}
}

func (r *Raft) Running() bool              { return true }
func (r *Raft) Wait(f raft.Future) error   { return f.Error() }
func (r *Raft) LeaderCh() <-chan bool      { return nil }
func (r *Raft) State() raft.RaftState      { return r.role.Get().state }
func (r *Raft) CurrentTerm() uint64        { return r.role.Get().term }
func (r *Raft) Leader() raft.ServerAddress { return raft.ServerAddress(r.role.Get().leader) }
func (r *Raft) LastIndex() uint64          { return r.CommitIndex() + r.Uncommitted.Get() }
func (r *Raft) CommitIndex() uint64        { return r.last.Get().Index }
func (r *Raft) AppliedIndex() uint64       { return r.CommitIndex() }
func (r *Raft) LastContact() time.Time     { return r.Contact.Get() }

func (r *Raft) GetConfiguration() raft.ConfigurationFuture { return future{servers: r.servers.Get()} }

func (r *Raft) LeaderWithID() (raft.ServerAddress, raft.ServerID) {
	leader := r.Leader()
	return leader, raft.ServerID(leader)
}

func (r *Raft) Stats() map[string]string {
	return map[string]string{"last_log_index": fmt.Sprint(r.LastIndex()), "last_log_term": fmt.Sprint(r.last.Get().Term)}
}

// future is a completed Raft future of any kind.
type future struct {
	err      error
	index    uint64
	response any
	servers  []raft.Server
}

func (f future) Error() error                      { return f.err }
func (f future) Index() uint64                     { return f.index }
func (f future) Response() any                     { return f.response }
func (f future) Configuration() raft.Configuration { return raft.Configuration{Servers: f.servers} }
