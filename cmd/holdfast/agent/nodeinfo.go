package agent

import (
	"context"
	"sync"
	"sync/atomic"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/homeclock"
	"github.com/holdfast-db/holdfast/internal/peerproto"
	"github.com/holdfast-db/holdfast/internal/recovery/epochs"
	"github.com/holdfast-db/holdfast/node"
	"github.com/holdfast-db/holdfast/store"
	"github.com/holdfast-db/holdfast/store/datadir"
	"github.com/holdfast-db/holdfast/store/edgedb"
	"github.com/holdfast-db/holdfast/store/raftlog"
)

// nodeInfo gives the transport information about the node. The transport starts first, so the
// fields are set one by one during startup, and every method must work without them.
type nodeInfo struct {
	identity    datadir.Identity
	incarnation string
	self        command.Member
	// replacing is set if the node only fetches a new copy of the data, which any later epoch may supply.
	replacing bool
	disk      atomic.Pointer[openDisk]
	node      atomic.Pointer[node.Node]
	// replica is set on an edge, which has neither disk nor node.
	replica atomic.Pointer[edgedb.Replica]
	// certificates is nil without TLS, and until the certificates are set up.
	certificates atomic.Pointer[certificates]
	// clock is nil on a voter or a spare, and until the identity is known.
	clock atomic.Pointer[homeclock.Clock]

	reportedEpoch atomic.Uint64 // the latest epoch that a peer has reported through Newer

	met *metAddresses

	learning sync.Mutex
	learned  []epochs.Fork // guarded by learning: forks reported before the node existed
}

type openDisk struct {
	dir   *datadir.Dir
	state *store.State
	logs  *raftlog.Logs // nil in a read-only run
}

// localState is the state of a member or the replica of an edge.
type localState interface {
	View() (command.View, error)
	SettingsChanged() uint64
}

// state returns the node's state, or nil if it is not open yet.
func (a *nodeInfo) state() localState {
	if d := a.disk.Load(); d != nil {
		return d.state
	}
	if r := a.replica.Load(); r != nil {
		return edgeState{r}
	}
	return nil
}

type edgeState struct{ *edgedb.Replica }

func (s edgeState) View() (command.View, error) {
	v, err := s.Replica.View()
	if err != nil {
		return nil, err
	}
	return v, nil
}

// read calls fn with a view of the state, unless the state is not open yet.
func (a *nodeInfo) read(fn func(command.View) error) error {
	state := a.state()
	if state == nil {
		return nil
	}
	view, err := state.View()
	if err != nil {
		return err
	}
	defer view.Close()
	return fn(view)
}

// Hello returns the node's current handshake message. Before the disk is open and in a read-only run,
// Starts is 0, which tells peers that the node only queries them and does not take part.
func (a *nodeInfo) Hello() command.Hello {
	h := command.Hello{
		ClusterID: a.identity.ClusterID, Epoch: a.identity.Epoch, Level: command.Protocol,
		ID: a.self.ID, Name: a.self.Name, Site: a.self.Site, RaftAddr: a.self.RaftAddr, Incarnation: a.incarnation, TLS: a.certificates.Load().present(),
	}
	if a.replacing {
		h.Epoch = max(h.Epoch, a.reportedEpoch.Load())
	}
	d := a.disk.Load()
	if d == nil || d.logs == nil {
		return h
	}
	id := d.dir.Identity()
	h.ClusterID, h.Epoch, h.Starts = id.ClusterID, id.Epoch, id.Starts
	h.Applied, _ = d.state.Applied()
	if !id.Predecessor.Replaced { // otherwise the members of that cluster would yield to a restored node
		h.Revision = d.state.Revision()
	}
	if n := a.node.Load(); n != nil {
		h.Leads = n.IsLeader()
	}
	h.LastIndex = h.Applied
	if _, last, err := d.logs.Bounds(); err == nil {
		h.LastIndex = max(last, h.Applied)
	}
	return h
}

// Forks returns the starting points of all epochs that this node knows.
func (a *nodeInfo) Forks() []epochs.Fork {
	d := a.disk.Load()
	if d == nil {
		return a.identity.Forks
	}
	forks := epochs.AllForks(d.state.Forks(), d.dir.Identity().Forks)
	if n := a.node.Load(); n != nil {
		return epochs.AllForks(forks, n.HeardForks())
	}
	return forks
}

// Newer passes a peer's report of later epochs to the node, or saves it until the node exists.
func (a *nodeInfo) Newer(forks []epochs.Fork) {
	a.learning.Lock()
	defer a.learning.Unlock()
	for _, f := range forks {
		a.reportedEpoch.Store(max(a.reportedEpoch.Load(), f.Epoch))
	}
	if n := a.node.Load(); n != nil {
		n.Newer(forks)
	} else if len(forks) > len(a.learned) {
		a.learned = forks
	}
}

// setNode makes n the node that serves the transport's calls, and passes it the forks that were
// reported earlier.
func (a *nodeInfo) setNode(n *node.Node) {
	a.learning.Lock()
	defer a.learning.Unlock()
	a.node.Store(n)
	n.Newer(a.learned)
}

func (a *nodeInfo) Resolve(id string) (addr string, ok bool) {
	if d := a.disk.Load(); d != nil {
		for _, m := range d.state.Members() {
			if m.ID == id {
				return m.RaftAddr, true
			}
		}
	}
	return "", false
}

func (a *nodeInfo) Check(peer command.Hello) error {
	if n := a.node.Load(); n != nil {
		if err := n.Check(peer); err != nil {
			return err
		}
	}
	mayBeVoter := peer.Starts > 0 && !peer.MayOnlyLearn
	if a.self.Role == command.RoleLearner && peer.ClusterID != "" && peer.ClusterID == a.identity.ClusterID && mayBeVoter {
		a.met.add(peer.RaftAddr)
	}
	return nil
}

func (a *nodeInfo) CheckProtocol(peer command.Hello) error {
	var used uint32
	if d := a.disk.Load(); d != nil && d.state != nil {
		used = d.state.ProtocolUsed()
	}
	return command.CheckProtocol(peer.Name, peer.Level, used)
}

func (a *nodeInfo) Refused(by command.Hello, reason error) {
	if n := a.node.Load(); n != nil {
		n.Refused(by, reason)
	}
}

func (a *nodeInfo) Mistaken(by command.Hello, want string, votes bool) {
	if n := a.node.Load(); n != nil {
		n.Mistaken(by, want, votes)
	}
}

func (a *nodeInfo) MayStand() bool {
	n := a.node.Load()
	return n != nil && n.MayStand()
}

func (a *nodeInfo) Votes(id string) bool {
	n := a.node.Load()
	return n == nil || n.IsVoter(id)
}

func (a *nodeInfo) Paused() bool {
	n := a.node.Load()
	return n != nil && n.Paused()
}

func (a *nodeInfo) BeforeAppend(leader string, term uint64) error {
	n := a.node.Load()
	if n == nil {
		return command.ErrNotReady
	}
	return n.BeforeAppend(leader, term)
}

func (a *nodeInfo) Condition() peerproto.Condition {
	if n := a.node.Load(); n != nil {
		return n.Condition()
	}
	return peerproto.Condition{}
}

func (a *nodeInfo) Muted() bool {
	n := a.node.Load()
	return n != nil && n.Muted()
}

func (a *nodeInfo) EntryTerm(index uint64) (term uint64, ok bool) {
	if d := a.disk.Load(); d != nil && d.logs != nil {
		return d.logs.EntryTerm(index)
	}
	return 0, false
}

func (a *nodeInfo) HoldsEntry(index, term uint64) bool {
	n := a.node.Load()
	return n != nil && n.HoldsEntry(index, term)
}

func (a *nodeInfo) InTerm(term uint64, fn func()) bool {
	d := a.disk.Load()
	return d != nil && d.logs != nil && d.logs.InTerm(term, fn)
}

func (a *nodeInfo) BeforeInstall(ctx context.Context, to string) error {
	n := a.node.Load()
	if n == nil {
		return command.ErrStopping
	}
	return n.OfferTransfer(ctx, to)
}
