package coretest

import (
	"context"
	"reflect"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/fsm"
	"github.com/holdfast-db/holdfast/internal/logentry"
	"github.com/holdfast-db/holdfast/internal/nodestatus"
	"github.com/holdfast-db/holdfast/node/groupcommit"
	"github.com/holdfast-db/holdfast/node/internal/core"
	"github.com/holdfast-db/holdfast/store"
)

// Node is the surroundings of a layer under test: a real store and state machine, and fakes for all
// other parts. It starts as the voter n1, which leads the voters n2 and n3 in term 1. None of the
// layer's background loops is running.
type Node struct {
	*core.Env
	Parts core.Parts
	// Callbacks do nothing by default. A test may set AdmitWrite and StateJumped after the assembly.
	Callbacks core.Callbacks

	Store     *store.State
	Raft      *Raft
	Logs      *Logs
	Transport *Transport
	Identity  *Identity
	Disk      *Disk

	t    *testing.T
	core *core.Layer
}

// layer is a pointer to the Layer type of any package.
type layer[L any] interface {
	*L
	Assemble(*core.Env, core.Parts, core.Callbacks)
}

// Run runs test in virtual time, on a layer from [New].
func Run[L any, P layer[L]](t *testing.T, test func(t *testing.T, n *Node, l P), before ...func(*Node)) {
	synctest.Test(t, func(t *testing.T) {
		n, l := New[L, P](t, before...)
		test(t, n, l)
	})
}

// New assembles a layer on a new Node, which stops when the test ends. The before functions may
// change the configuration and the parts first.
func New[L any, P layer[L]](t *testing.T, before ...func(*Node)) (*Node, P) {
	t.Helper()
	n, l := open(t), P(new(L))
	for _, change := range before {
		change(n)
	}
	n.ID = n.Cfg.Self.ID
	up := n.Callbacks
	up.StateJumped = func(index uint64) { n.Callbacks.StateJumped(index) }
	l.Assemble(n.Env, n.Parts, up)

	lowest := reflect.ValueOf(l).Elem()
	for lowest.Type() != reflect.TypeFor[core.Layer]() {
		lowest = lowest.FieldByName("Layer")
	}
	n.core = lowest.Addr().Interface().(*core.Layer)
	n.replaceRaft()
	n.form()
	return n, l
}

// open creates the parts of a node.
func open(t *testing.T) *Node {
	cfg := core.Config{Self: Voter("n1"), Home: true, Datacenter: "dc1", Clock: virtualClock{time.Now().Add(-time.Hour)}}
	Must(t, cfg.Validate())
	state, err := store.OpenState(store.StateConfig{Dir: t.TempDir(), MaxData: 1 << 28})
	Must(t, err)
	n := &Node{
		Env: core.NewEnv(cfg), Store: state, Logs: &Logs{InmemStore: raft.NewInmemStore()}, Transport: &Transport{},
		Identity: &Identity{cluster: ClusterID, epoch: 1}, Disk: &Disk{}, t: t,
		Callbacks: core.Callbacks{AdmitWrite: func(groupcommit.Write) error { return nil }, StateJumped: func(uint64) {}},
	}
	n.Disk.Status.Set(nodestatus.Disk{State: command.DiskOK, Free: 1 << 40, Reserve: 1 << 20})
	n.Raft = &Raft{node: n}
	n.Parts = core.Parts{
		State: state, FSM: fsm.New(state, func(err error) { t.Errorf("the state machine failed: %v", err) }),
		Log: n.Logs, Stable: n.Logs, Logs: n.Logs, Snapshots: state.Snapshots(), Identity: n.Identity, Transport: n.Transport, Disk: n.Disk,
	}
	t.Cleanup(func() {
		n.Cancel()
		n.Loops.Wait()
		Must(t, state.Close())
	})
	return n
}

// replaceRaft connects the view of the cluster and group commit to n.Raft. Components that call
// core.RaftRunner directly get an instance that has already shut down, as on a read-only node.
func (n *Node) replaceRaft() {
	n.core.Cluster.RaftState = n.Raft
	*n.core.Group = *groupcommit.New(groupcommit.Config{
		Apply: n.Raft.Apply, Stamp: n.core.Cluster.Stamp, MaxInFlight: n.Cfg.InFlight,
		Admit: func(w groupcommit.Write) error { return n.Callbacks.AdmitWrite(w) },
	})
	cfg, empty := raft.DefaultConfig(), raft.NewInmemStore()
	cfg.LocalID, cfg.Logger, cfg.NoLegacyTelemetry = raft.ServerID(n.ID), n.Cfg.RaftLog, true
	_, nowhere := raft.NewInmemTransport("")
	stopped, err := raft.NewRaft(cfg, n.Parts.FSM, empty, empty, raft.NewDiscardSnapshotStore(), nowhere)
	Must(n.t, err)
	Must(n.t, stopped.Shutdown().Error())
	n.core.Raft.Raft = stopped
	n.Spawn(n.core.Raft.RaftLog.Run)
	context.AfterFunc(n.Ctx, n.core.Raft.RaftLog.Stop)
}

// ClusterID is the ID of the cluster of every Node.
const ClusterID = "test-cluster"

// form records the cluster. This node leads if it is a voter, and otherwise follows n2.
func (n *Node) form() {
	members := []command.Member{n.Cfg.Self, Voter("n2"), Voter("n3")}
	n.Lead()
	for _, m := range members {
		n.configure(m)
	}
	n.Apply(&command.Init{Cluster: command.Cluster{ID: ClusterID, Datacenter: n.Cfg.Datacenter, HomeSite: "home", Epoch: 1}, Members: members})
	if n.Cfg.Self.Role != command.RoleVoter {
		n.Follow("n2")
	}
}

// Voter returns the record of a voter at the home site, whose name is its ID.
func Voter(id string) command.Member {
	return command.Member{ID: id, Name: id, Site: "home", Role: command.RoleVoter, RaftAddr: id + ".test:8300", Level: command.Protocol}
}

// Learner is like Voter, for a learner at a site.
func Learner(id, site string) command.Member {
	m := Voter(id)
	m.Role, m.Site = command.RoleLearner, site
	return m
}

// AsLearner is an argument for [New] that makes n1 a learner at the site east.
func AsLearner(n *Node) { n.Cfg.Self, n.Cfg.Home = Learner("n1", "east"), false }

// SetMember adds or replaces a member, both in the state and in Raft's configuration.
func (n *Node) SetMember(m command.Member) {
	n.t.Helper()
	n.Apply(&command.MemberSet{Member: m})
	n.configure(m)
}

func (n *Node) configure(m command.Member) {
	suffrage := raft.Nonvoter
	if m.Role == command.RoleVoter {
		suffrage = raft.Voter
	}
	n.Raft.setServer(raft.Server{ID: raft.ServerID(m.ID), Address: raft.ServerAddress(m.ID), Suffrage: suffrage})
}

// Lead makes this node the leader of the next term, with the term's first entry applied and cluster time running.
func (n *Node) Lead() {
	term, cluster := n.Raft.CurrentTerm()+1, &n.core.Cluster
	n.Raft.Set(raft.Leader, term, n.ID)
	n.Apply(&command.Term{})
	n.core.Group.Lead(term)
	base, _ := n.Store.Stamp()
	cluster.Service.Confirm(n.Cfg.Clock.Monotonic(), 1000*time.Hour)
	cluster.SetTenure(cluster.NewTenure(term, base))
	cluster.Notify()
}

// Follow makes this node a follower of leader in the next term. An empty leader is an unknown one.
func (n *Node) Follow(leader string) {
	n.core.Group.End()
	n.core.Cluster.SetTenure(nil)
	n.Raft.Set(raft.Follower, n.Raft.CurrentTerm()+1, leader)
}

// Apply commits c as if the current leader had proposed it, without any gate. The test fails if
// the state machine rejects c.
func (n *Node) Apply(c command.Command) command.Result {
	n.t.Helper()
	entry := command.Append(logentry.NewEntry(0), c)
	stamp, wall := n.core.Cluster.Stamp()
	logentry.SetTime(entry, stamp, wall)
	logentry.SetTerm(entry, n.Raft.CurrentTerm())
	result := n.Raft.Commit(entry).Response().([]command.Result)[0]
	Must(n.t, result.Err)
	return result
}

// Put applies a put, and returns its revision.
func (n *Node) Put(key, value string) uint64 {
	n.t.Helper()
	return n.Apply(&command.Put{Key: key, Value: []byte(value)}).Revision
}

// Get returns the record of a key, or the zero value.
func (n *Node) Get(key string) command.Record {
	n.t.Helper()
	rec, err := core.ReadRecord(n.Parts.State, key)
	Must(n.t, err)
	return rec
}

// Report records that a member has just reported to be healthy and in sync, except for the given changes.
func (n *Node) Report(id string, changes ...func(*core.Report)) {
	applied, term := n.Store.Applied()
	r := core.Report{Revision: n.Store.Revision(), Applied: applied, LastIndex: n.Raft.LastIndex(), LastTerm: term, Disk: command.DiskOK}
	for _, change := range changes {
		change(&r)
	}
	n.core.Reports.Record(id, r, core.Equal, n.Cfg.Clock.Monotonic(), applied)
}
