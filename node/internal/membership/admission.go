package membership

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/peerproto"
	"github.com/holdfast-db/holdfast/node/internal/core"
	"github.com/holdfast-db/holdfast/node/internal/handover"
	"github.com/holdfast-db/holdfast/node/internal/request"
)

// Roster runs on the leader, and adds and removes members, one at a time.
type Roster struct {
	*core.Env
	state     core.StateReader
	logs      core.Logs
	transport core.Caller
	cluster   *core.ClusterView
	reports   *core.Reports
	reads     *request.Reader
	writes    *request.Proposer
	handover  *handover.Handover
	health    handover.HealthSource
	raft      interface {
		AddNonvoter(id raft.ServerID, address raft.ServerAddress, prevIndex uint64, timeout time.Duration) raft.IndexFuture
		RemoveServer(id raft.ServerID, prevIndex uint64, timeout time.Duration) raft.IndexFuture
		Wait(f raft.Future) error
	}
	router *core.Router

	turn chan struct{} // semaphore of capacity 1; see lockMembers
}

// joined is the response to a join request.
type joined struct {
	ClusterID string `json:"cluster_id"`
	Epoch     uint64 `json:"epoch"`
	// RefusedBy identifies the leader if the leader has detected that the requesting node's disk
	// was rolled back. It is nil otherwise.
	RefusedBy *command.Member `json:"refused_by,omitempty"`
}

// handleJoin adds a member to the cluster, or updates its entry in the members table. A node that
// is not the leader forwards the request to the leader.
func (ro *Roster) handleJoin(ctx context.Context, j join) (joined, error) {
	if !ro.cluster.IsLeader() {
		leader := ro.cluster.LeaderID()
		if leader == "" || j.Hops > 0 {
			return joined{}, command.ErrNoLeader
		}
		j.Hops++
		answer, err := core.AskMember[joined](ctx, ro.transport, leader, peerproto.MethodJoin, j)
		if errors.As(err, new(interface{ OfPeer() bool })) {
			// The handshake between this node and the leader was rejected. Hide that error, or the
			// joining node would conclude that it was rejected itself, and exit.
			return joined{}, command.ErrNoLeader.With("%v", err)
		}
		return answer, err
	}

	unlock, err := ro.lockMembers(ctx)
	if err != nil {
		return joined{}, err
	}
	defer unlock()
	unlockName, err := ro.Fleet.LockName(ctx, j.Member.Name)
	if err != nil {
		return joined{}, err
	}
	defer unlockName()

	cluster, members, err := ro.cluster.ClusterTable()
	if err != nil {
		return joined{}, err
	}
	if cluster.ID == "" {
		return joined{}, command.ErrNoLeader.With("the cluster is still forming")
	}
	former, err := ro.admit(ctx, j, cluster, members)
	if err != nil {
		if ro.Cfg.Rejected != nil && !j.HasData && !core.IsRetryable(err) {
			ro.Cfg.Rejected(j.Member.Name, j.Member.Site, err)
		}
		return joined{}, err
	}

	answer := joined{ClusterID: cluster.ID, Epoch: cluster.Epoch}
	if j.Check {
		return answer, nil
	}
	if ro.logs.Peers()[j.Member.ID].WentBack != "" {
		answer.RefusedBy = &ro.Cfg.Self
		return answer, nil
	}
	return answer, ro.add(ctx, j.Member, former)
}

// lockMembers acquires the membership lock, and returns the function that releases it. Membership
// changes run one at a time, because each one is decided from the current members.
func (ro *Roster) lockMembers(ctx context.Context) (unlock func(), err error) {
	select {
	case ro.turn <- struct{}{}:
		return func() { <-ro.turn }, nil
	case <-ctx.Done():
		return nil, ctx.Err()
	case <-ro.Ctx.Done():
		return nil, command.ErrStopping
	}
}

// admit returns an error if the node that sent j may not be a member. If the node replaces a dead
// member of the same name, former is the ID of that member.
func (ro *Roster) admit(ctx context.Context, j join, cluster command.Cluster, members []command.Member) (former string, err error) {
	m := j.Member
	switch removed, err := ro.cluster.IsRemoved(m.ID); {
	case err != nil:
		return "", err
	case removed:
		return "", command.ErrRemoved.With("%s", m.Name)
	}

	if j.Datacenter != cluster.Datacenter {
		return "", command.ErrWrongCluster.With("the cluster's datacenter is %s, but %s was started with datacenter %s",
			cluster.Datacenter, m.Name, j.Datacenter)
	}
	if m.Role.MayVote() && m.Site != cluster.HomeSite {
		return "", command.ErrNotHome.With("%s is at site %s, but the home site is %s", m.Name, m.Site, cluster.HomeSite)
	}
	if err := command.CheckProtocol(m.Name, m.Level, ro.state.ProtocolUsed()); err != nil {
		return "", err
	}

	// An existing member already holds all keys, and must still be able to update its entry.
	if !slices.ContainsFunc(members, func(old command.Member) bool { return old.ID == m.ID && old.Name == m.Name && old.Site == m.Site }) {
		if err := ro.Fleet.AdmitMember(m, j.HasData); err != nil {
			return "", err
		}
	}

	for _, old := range members {
		// The same ID at the same address is the member itself. The same ID at another address
		// means that the member has moved, or that its data directory was copied. Two processes
		// with one ID could vote twice, so the old process must be gone.
		if old.Name != m.Name || (old.ID == m.ID && old.RaftAddr == m.RaftAddr) {
			continue
		}
		if m.ID == ro.ID && j.Incarnation == ro.Cfg.Incarnation { // it will update its own entry
			return "", command.ErrNoLeader.With("%s was elected while its request to join was under way", m.Name)
		}

		short, cancel := context.WithTimeout(ctx, time.Second+4*ro.transport.RoundTrip(old.ID))
		there, err := core.Ask[core.Pong](short, ro.transport, old.RaftAddr, peerproto.MethodPing, nil)
		cancel()
		alive := err == nil && there.ID == old.ID && there.Incarnation != j.Incarnation
		if old.ID == ro.ID || alive {
			return "", command.ErrNameInUse.With("%s is already running at %s", old.Name, old.RaftAddr)
		}
		if old.ID != m.ID && old.Site != m.Site { // it may only be cut off, and its site depends on it
			return "", command.ErrNameInUse.With("%s is a member at site %s; to move the name, run holdfast operator remove-peer first", old.Name, old.Site)
		}
		if old.ID != m.ID {
			former = old.ID
		}
	}
	return former, nil
}

// add puts m into the members table and the Raft configuration. If former is set, add first removes
// that member permanently, so that its ID can never vote again.
//
// add never changes who votes; autopilot does that later. A new member therefore starts as a
// non-voter, and a voter that has asked to become a learner keeps its vote for a moment.
func (ro *Roster) add(ctx context.Context, m command.Member, former string) error {
	if former != "" {
		if err := ro.checkQuorumWithout(ctx, former); err != nil {
			return err
		}
		ro.Log.Info("replacing a member with a new node of the same name", "name", m.Name, "former", former, "now", m.ID)
		if _, err := ro.writes.Propose(ctx, &command.MemberRemove{ID: former, Permanent: true}); err != nil {
			return err
		}
		if err := ro.removeFormerMembers(ctx); err != nil {
			return err
		}
	}
	_, members, err := ro.cluster.ClusterTable()
	if err != nil {
		return err
	}
	if !slices.Contains(members, m) {
		if err := ro.setMember(ctx, m); err != nil {
			return err
		}
	}
	if _, ok := ro.cluster.Server(m.ID); ok {
		return nil
	}
	ro.Log.Info("adding a member", "name", m.Name, "site", m.Site, "role", m.Role, "id", m.ID)
	return core.RaftError(ro.raft.Wait(ro.raft.AddNonvoter(raft.ServerID(m.ID), raft.ServerAddress(m.ID), 0, ro.Cfg.Wait)))
}

// AnswerJoin serves MethodJoin. A node with a learner's certificate may send the request only for
// itself, and only to join as a learner.
func (ro *Roster) AnswerJoin(ctx context.Context, from command.Hello, req []byte) ([]byte, error) {
	return core.AnswerWith(ctx, req, func(ctx context.Context, j join) (joined, error) {
		m := j.Member
		forItself := m.ID == from.ID && m.Name == from.Name && m.Site == from.Site
		if from.MayOnlyLearn && (!forItself || m.Role != command.RoleLearner) {
			if m.ID == from.ID && m.Role != command.RoleLearner {
				return joined{}, command.ErrWrongCertificate.With("%s has a learner's certificate and cannot join as a %s: give it the cluster secret",
					from.Name, m.Role)
			}
			return joined{}, command.ErrWrongCertificate.With("%s cannot forward the join request of %s, a %s at site %s: join through a voter",
				from.Name, m.Name, m.Role, m.Site)
		}
		return ro.handleJoin(ctx, j)
	})
}

// setMember adds or updates an entry in the members table. It returns the errors of Propose, or
// command.ErrRemoved if the member was permanently removed.
func (ro *Roster) setMember(ctx context.Context, m command.Member) error {
	res, err := ro.writes.Propose(ctx, &command.MemberSet{Member: m})
	return cmp.Or(err, res.Err)
}
