package membership

import (
	"context"
	"errors"
	"slices"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/nodestatus"
	"github.com/holdfast-db/holdfast/internal/peerproto"
	"github.com/holdfast-db/holdfast/internal/util/bytesutil"
	"github.com/holdfast-db/holdfast/internal/util/retry"
	"github.com/holdfast-db/holdfast/internal/util/wake"
	"github.com/holdfast-db/holdfast/node/internal/core"
	"github.com/holdfast-db/holdfast/node/internal/request"
	"github.com/holdfast-db/holdfast/node/internal/storage"
)

// Joiner forms a new cluster or joins an existing one, and keeps this node's entry in the members
// table up to date.
type Joiner struct {
	*core.Env
	state     core.StateReader
	identity  core.Identity
	transport interface {
		core.Caller
		core.RaftControl
	}
	cluster *core.ClusterView
	pauser  *core.Pauser
	writes  *request.Proposer
	fence   *storage.Fence
	raft    interface {
		BootstrapCluster(configuration raft.Configuration) raft.Future
		Wait(f raft.Future) error
	}
	roster *Roster

	started     time.Time
	predecessor atomic.Pointer[string] // describes the last call that Mistaken has seen
	caller      atomic.Pointer[string] // the address of the last leader that has called this node's previous identity
	forming     struct {               // locked while this node forms a cluster or makes a promise
		wake.Mutex
		init *command.Init // set once all candidates have promised to join
		at   time.Time     // when init was set, or this node made its promise
	}
	firstVoters addressBook
}

// join is the request that asks the leader to add a member, or to update the member's entry in the
// members table.
type join struct {
	Member     command.Member `json:"member"`
	Datacenter string         `json:"datacenter"`
	// Incarnation identifies the current run of the member's process.
	Incarnation string `json:"incarnation"`
	// HasData is true if the node already has a replica, as after autopilot has removed it.
	HasData bool `json:"has_data,omitempty"`
	// Check makes the request a dry run, which only asks whether the member would be admitted.
	Check bool `json:"check"`
	// Hops is the number of times that the request has been forwarded. It is forwarded at most
	// once.
	Hops int `json:"hops"`
}

// joinRequest returns the join request for this node.
func joinRequest(c *core.Config, hasData bool) join {
	return join{Member: c.Self, Datacenter: c.Datacenter, Incarnation: c.Incarnation, HasData: hasData}
}

// Run makes this node a member, and keeps its entry in the members table up to date. It retries
// until the node stops. If the cluster rejects the node permanently, Run reports a fatal error.
func (jn *Joiner) Run() {
	backoff := retry.Backoff{Min: 100 * time.Millisecond, Max: time.Second}
	pause, logged := 50*time.Millisecond, retry.Repeats{}
	for {
		done, err := jn.joinStep()
		switch {
		case err != nil && jn.mustExit(err):
			jn.Fail(err, true)
			return
		case err != nil:
			text := err.Error()
			if logged.IsNew(err) {
				jn.logWaiting(text)
			}
			jn.Facts.Outside.Store(&text)
			pause = backoff.Next()
		case done:
			jn.Facts.Outside.Store(nil)
			logged = retry.Repeats{}
			pause, backoff.Min = 2*time.Second, backoff.Max // once a member, always retry at the longest delay
			jn.roster.resumeRemovals()
		}
		if !retry.Sleep(jn.Ctx, pause) {
			return
		}
	}
}

// logWaiting logs why the join request has not succeeded. It warns if waiting cannot help, because
// the node's certificate does not allow its role.
func (jn *Joiner) logWaiting(because string) {
	if role := jn.Cfg.Self.Role; role.MayVote() && jn.Cfg.MayVote != nil && jn.Cfg.MayVote() != nil {
		jn.Log.Warn("this node cannot become a voter or spare, because it has only a learner's certificate; "+
			"restart it with the cluster secret in --tls-secret-file, or with --role learner", "role", role, "error", because)
		return
	}
	jn.Log.Info("waiting to join a cluster", "because", because)
}

// permanent reports whether err means that this node can never join the cluster.
//
// An error about the peer, such as that its disk was reverted or that it is in an older epoch,
// says nothing about this node. The same errors about this node are not permanent either: the
// handshake has already reported them to Node.Newer or Node.Refused, which decide what happens
// next. ErrForbidden has the class of a client's error, but AdmitMember also rejects nodes with it.
func permanent(err error) bool {
	var refusal interface{ OfPeer() bool }
	if (errors.As(err, &refusal) && refusal.OfPeer()) || command.ClassOutdated.Has(err) {
		return false
	}
	return command.ClassesCannotJoin.Has(err) || errors.Is(err, command.ErrForbidden)
}

// isFatal reports whether the node has to exit after a request to join has failed with err. Another
// cluster cannot stop a learner that has data, because its site may depend on that data.
func isFatal(c *core.Config, err error, hasData bool) bool {
	return permanent(err) && (c.Self.Role.MayVote() || !hasData || !fromOtherCluster(err))
}

// mustExit is like isFatal, but also spares a learner that its own cluster does not take back.
func (jn *Joiner) mustExit(err error) bool {
	hasData := jn.state.Revision() > 0
	if hasData && !jn.Cfg.Self.Role.MayVote() && !jn.Cfg.DiffersFrom(jn.state.Members()) {
		return permanent(err) && errors.Is(err, command.ErrRemoved)
	}
	return isFatal(&jn.Cfg, err, hasData)
}

// report shows a rejection in this node's status, unless the handshake has done so. peer is an address or an ID.
func (jn *Joiner) report(peer string, err error) {
	if permanent(err) && !fromOtherCluster(err) {
		jn.Facts.NoteRefusal("the cluster", peer, err)
	}
}

// fromOtherCluster reports whether err is a handshake's rejection by a node of another cluster. The
// node's own cluster uses the same code for a wrong datacenter, but not in a handshake.
func fromOtherCluster(err error) bool {
	return errors.Is(err, command.ErrWrongCluster) && errors.As(err, new(interface{ OfPeer() bool }))
}

// joinStep takes the next step toward membership. done is true if the node is a member and its
// entry in the members table needs no update now.
func (jn *Joiner) joinStep() (done bool, err error) {
	ctx, cancel := context.WithTimeout(jn.Ctx, jn.cluster.RemoteTimeout(jn.Cfg.Wait, 8))
	defer cancel()
	if jn.isKnownMember() {
		return true, jn.recheckMembership(ctx)
	}
	if jn.Facts.FencedOff() != nil {
		return false, jn.Facts.FencedOff()
	}
	if cluster, _ := jn.identity.Cluster(); cluster != "" && jn.cluster.LastIndex() > 0 {
		if jn.pauser.Paused() {
			return true, nil // the entry is updated after the node is resumed
		}
		// This node is a member, but its entry is missing or out of date. The leader must correct
		// it.
		if jn.cluster.LeaderID() == jn.ID {
			return false, jn.initCluster(ctx)
		}
		return false, jn.announce(ctx)
	}
	return false, jn.discover(ctx)
}

// IdentityLoop copies the cluster's epoch into this node's stored identity whenever the members
// table changes. A voter does not count in the leader's quorum checks until it has stored the
// epoch. This loop therefore runs separately from Run, which can block for a long time.
func (jn *Joiner) IdentityLoop() {
	for {
		changed, unwatch := jn.state.Watch(command.Target{Kind: command.TargetMembers})
		var again <-chan time.Time
		if err := jn.recordIdentity(); err != nil {
			jn.Log.Warn("cannot record the cluster's epoch; retrying", "error", err)
			again = time.After(time.Second)
		}
		select {
		case <-changed:
		case <-again:
		case <-jn.Ctx.Done():
			unwatch()
			return
		}
		unwatch()
	}
}

// recordIdentity stores the cluster's epoch in this node's identity, if it is higher than the
// stored one. For an initial voter, this makes its promise to join final.
func (jn *Joiner) recordIdentity() error {
	cluster, _, err := jn.cluster.ClusterTable()
	if err != nil {
		return err
	}
	id, epoch := jn.identity.Cluster()
	if cluster.ID == "" || cluster.ID != id || epoch >= cluster.Epoch {
		return nil
	}
	return jn.identity.SetCluster(id, cluster.Epoch)
}

// isKnownMember reports whether this node is in the Raft configuration and has an up-to-date entry
// in the members table. A table from an earlier epoch does not count.
func (jn *Joiner) isKnownMember() bool {
	cluster, members, err := jn.cluster.ClusterTable()
	if err != nil || !slices.Contains(members, jn.Cfg.Self) {
		return false
	}
	if _, epoch := jn.identity.Cluster(); cluster.Epoch < epoch {
		return false
	}
	_, ok := jn.cluster.Server(jn.ID)
	return ok
}

// announce sends this node's join request to the leader. If no leader is known, it tries each of
// KnownAddresses.
func (jn *Joiner) announce(ctx context.Context) error {
	if leader := jn.cluster.LeaderID(); leader != "" {
		_, err := jn.transport.Call(ctx, leader, peerproto.MethodJoin, bytesutil.MustJSON(joinRequest(&jn.Cfg, jn.state.Revision() > 0)))
		jn.report(leader, err)
		return err
	}
	return jn.askKnownAddresses(ctx, jn.mustExit)
}

// askKnownAddresses sends this node's join request to each of KnownAddresses, until it succeeds or
// fails with a final error. It returns the result of the last attempt.
func (jn *Joiner) askKnownAddresses(ctx context.Context, final func(error) bool) error {
	var err error = command.ErrNoLeader
	for addr := range core.LiveFirst(ctx, jn.transport, jn.KnownAddresses()) {
		short, cancel := context.WithTimeout(ctx, core.AnySiteTimeout(jn.transport, time.Second)) // the address may be at a home site that is lost
		_, err = jn.askToJoin(short, addr)
		cancel()
		if err == nil || final(err) {
			return err
		}
	}
	return err
}

// recheckMembership repeats the join request if this node has not heard from a leader for a long
// time. The node may have been removed while it was away, and then no leader would send it the log
// entry that says so. For a node that is still a member, the request changes nothing. The only
// error returned is command.ErrRemoved.
func (jn *Joiner) recheckMembership(ctx context.Context) error {
	since, heard := jn.cluster.LastContact()
	// After a start, a member hears from the leader almost at once, unless it is paused.
	if jn.pauser.Paused() || since < time.Second || (heard && since < jn.cluster.RemoteTimeout(nodestatus.SilentAfter, 2)) {
		return nil
	}
	// Ignore other errors: an unrelated node may have taken over an address.
	removed := func(err error) bool { return errors.Is(err, command.ErrRemoved) }
	if err := jn.askKnownAddresses(ctx, removed); removed(err) {
		return err
	}
	return nil
}

// KnownAddresses returns the addresses at which to look for the cluster: Config.Join, and the
// addresses of the known members. The latter are needed because all addresses in Config.Join may be
// at a home site that is lost.
func (jn *Joiner) KnownAddresses() []string {
	addrs := slices.Clone(jn.Cfg.Join)
	if _, members, err := jn.cluster.ClusterTable(); err == nil {
		for _, m := range members {
			if m.RaftAddr != "" && !slices.Contains(addrs, m.RaftAddr) { // a restored voter has no address at first
				addrs = append(addrs, m.RaftAddr)
			}
		}
	}
	return slices.DeleteFunc(addrs, func(addr string) bool { return addr == jn.Cfg.Self.RaftAddr })
}

// askToJoin sends this node's join request to the leader through the node at addr.
//
// A node learns that its disk was reverted only from a handshake with a node that has detected
// it (see Node.Refused). That handshake may never happen on its own: the node at addr may not know,
// or the connection may be left over from Preflight, whose handshakes are not checked.
// core.Pauser.PingVoters does not help either if this node has a learner's certificate, or if the old
// disk does not list the current voters. The leader therefore names itself in joined.RefusedBy, and
// askToJoin then connects to it.
func (jn *Joiner) askToJoin(ctx context.Context, addr string) (joined, error) {
	answer, err := core.Ask[joined](ctx, jn.transport, addr, peerproto.MethodJoin, joinRequest(&jn.Cfg, jn.state.Revision() > 0))
	jn.report(addr, err)
	if by := answer.RefusedBy; err == nil && by != nil {
		// Call by address first, because an old disk may not know the leader's address.
		if _, err = jn.transport.CallAddr(ctx, by.RaftAddr, peerproto.MethodTerm, nil); err == nil {
			_, err = jn.transport.Call(ctx, by.ID, peerproto.MethodTerm, nil)
		}
	}
	return answer, err
}

// joinAt joins the cluster that the node at addr belongs to.
func (jn *Joiner) joinAt(ctx context.Context, addr string) error {
	answer, err := jn.askToJoin(ctx, addr)
	if err != nil {
		return err
	}
	cluster, _ := jn.identity.Cluster()
	if err := jn.identity.SetCluster(answer.ClusterID, answer.Epoch); err != nil {
		return err
	}
	if cluster == "" {
		jn.Log.Info("joined the cluster", "cluster", answer.ClusterID)
	}
	return nil
}
