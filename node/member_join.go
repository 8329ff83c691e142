package node

import (
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/retry"
)

// join asks the leader to add a member, or to update what the members table
// says of it.
type join struct {
	Member     command.Member `json:"member"`
	Datacenter string         `json:"datacenter"`
	// Incarnation is that of the member's process.
	Incarnation string `json:"incarnation"`
	// Check only asks whether the member would be let in.
	Check bool `json:"check"`
	// Hops counts the nodes the request passed; a non-leader passes it on once.
	Hops int `json:"hops"`
}

// joiner forms a new cluster or joins an existing one, and keeps this node's entry in the members
// table up to date.
type joiner struct {
	*env
	state     StateReader
	identity  Identity
	transport interface {
		Caller
		RaftControl
	}
	cluster *clusterView
	pauser  interface{ Paused() bool }
	writes  interface {
		Propose(ctx context.Context, c command.Command) (command.Result, error)
	}
	fence interface{ fencedOff() error }
	raft  interface {
		BootstrapCluster(configuration raft.Configuration) raft.Future
		wait(f raft.Future) error
	}
	roster interface {
		resumeRemovals()
		setMember(ctx context.Context, m command.Member) error
	}

	outside atomic.Pointer[string] // why this node is no member yet; nil when it is one
	forming struct {               // guards the forming of a cluster by this node
		sync.Mutex
		init *command.Init // set once all have promised
	}
	firstVoters addressBook
}

// run makes this node a member and keeps what the members table says of
// it true. It tries for ever, unless the cluster refuses for good: then the
// node ends.
func (jn *joiner) run() {
	backoff := retry.Backoff{Min: 100 * time.Millisecond, Max: time.Second}
	pause, logged := 50*time.Millisecond, ""
	for {
		done, err := jn.joinStep()
		switch {
		case err != nil && permanent(err):
			jn.Fail(err, true)
			return
		case err != nil:
			text := err.Error()
			if text != logged {
				jn.log.Info("not a member yet", "because", text)
				logged = text
			}
			jn.outside.Store(&text)
			pause = backoff.Next()
		case done:
			jn.outside.Store(nil)
			pause, backoff.Min = 2*time.Second, backoff.Max // a member retries no faster than that
			jn.roster.resumeRemovals()
		}
		if !retry.Sleep(jn.ctx, pause) {
			return
		}
	}
}

// permanent reports whether err means that this node can never enter. An error
// that speaks of the peer (one that is rolled back, or of an older epoch) says
// nothing about this node. That this node is of an older epoch, or its disk went back, it has
// learned with the refusal (Newer, Refused), and what follows is no matter of joining.
func permanent(err error) bool {
	var refusal interface{ OfPeer() bool }
	if errors.As(err, &refusal) && refusal.OfPeer() || errors.Is(err, command.ErrStaleEpoch) || errors.Is(err, command.ErrWentBack) {
		return false
	}
	return command.Permanent(err)
}

// joinStep takes the next step towards membership. done: the node is a member and
// the members table is right about it.
func (jn *joiner) joinStep() (done bool, err error) {
	ctx, cancel := context.WithTimeout(jn.ctx, jn.cluster.remoteTimeout(jn.cfg.Wait, 8))
	defer cancel()
	if jn.isKnownMember() {
		return true, jn.recheckMembership(ctx)
	}
	if jn.fence.fencedOff() != nil {
		return false, jn.fence.fencedOff()
	}
	if cluster, _ := jn.identity.Cluster(); cluster != "" && jn.cluster.LastIndex() > 0 {
		if jn.pauser.Paused() {
			return true, nil // what others know of it is put right when it is resumed
		}
		// A member whose entry is missing or out of date: the leader will put
		// it right.
		if jn.cluster.leaderID() == jn.id {
			return false, jn.initCluster(ctx)
		}
		return false, jn.announce(ctx)
	}
	return false, jn.discover(ctx)
}

// identityLoop keeps the identity's epoch that of the cluster. It is a loop of its own:
// until a voter has the epoch of a cluster that has come to be, no leadership round
// counts it, and the way into the cluster may take long.
func (jn *joiner) identityLoop() {
	for {
		changed, unwatch := jn.state.Watch(command.Target{Kind: command.TargetMembers})
		var again <-chan time.Time
		if err := jn.recordIdentity(); err != nil {
			jn.log.Warn("the cluster's epoch is not recorded yet", "error", err)
			again = time.After(time.Second)
		}
		select {
		case <-changed:
		case <-again:
		case <-jn.ctx.Done():
			unwatch()
			return
		}
		unwatch()
	}
}

// recordIdentity makes a promise final once the cluster exists, and follows its
// epoch.
func (jn *joiner) recordIdentity() error {
	cluster, _, err := jn.cluster.clusterTable()
	if err != nil {
		return err
	}
	id, epoch := jn.identity.Cluster()
	if cluster.ID == "" || cluster.ID != id || epoch >= cluster.Epoch {
		return nil
	}
	return jn.identity.SetCluster(id, cluster.Epoch)
}

// isKnownMember reports whether the members table has this node as it is, and the Raft
// configuration has it at all. A table of an earlier epoch says nothing.
func (jn *joiner) isKnownMember() bool {
	cluster, members, err := jn.cluster.clusterTable()
	if err != nil || !slices.Contains(members, jn.cfg.Self) {
		return false
	}
	if _, epoch := jn.identity.Cluster(); cluster.Epoch < epoch {
		return false
	}
	_, ok := jn.cluster.server(jn.id)
	return ok
}

// entry is the member's entry in the members table, as it asks for it.
func (c *Config) entry() join {
	return join{Member: c.Self, Datacenter: c.Datacenter, Incarnation: c.Incarnation}
}

// announce sends the member's entry to the leader, by the way the node knows
// it or by the addresses of Config.Join.
func (jn *joiner) announce(ctx context.Context) error {
	if leader := jn.cluster.leaderID(); leader != "" {
		_, err := jn.transport.Call(ctx, leader, methodJoin, mustEncode(jn.cfg.entry()))
		return err
	}
	var err error = command.ErrNoLeader
	for _, addr := range jn.knownAddresses() {
		short, cancel := context.WithTimeout(ctx, anySiteTimeout(jn.transport, time.Second)) // it may be at a home that is no more
		_, err = jn.askToJoin(short, addr)
		cancel()
		if err == nil || permanent(err) {
			return err
		}
	}
	return err
}

// recheckMembership asks to be let in again when no leader has been heard for long: a member
// that was away may have been removed meanwhile, and nobody sends it the log that
// says so. Who still is a member changes nothing by asking. Errors: command.ErrRemoved.
func (jn *joiner) recheckMembership(ctx context.Context) error {
	// After a start whoever is a member is heard at once, unless it is paused.
	if since, heard := jn.cluster.LastContact(); jn.pauser.Paused() || since < time.Second || heard && since < jn.cluster.remoteTimeout(command.SilentAfter, 2) {
		return nil
	}
	for _, addr := range jn.knownAddresses() {
		short, cancel := context.WithTimeout(ctx, anySiteTimeout(jn.transport, time.Second))
		_, err := jn.askToJoin(short, addr)
		cancel()
		// What else is said may be by a stranger that has the address now.
		if err == nil || errors.Is(err, command.ErrRemoved) {
			return err
		}
	}
	return nil
}

// knownAddresses are the addresses at which to look for the cluster: those the node was
// given, and those of the members it knows, since all of the first may be at a home
// that is no more.
func (jn *joiner) knownAddresses() []string {
	addrs := slices.Clone(jn.cfg.Join)
	if _, members, err := jn.cluster.clusterTable(); err == nil {
		for _, m := range members {
			if !slices.Contains(addrs, m.RaftAddr) {
				addrs = append(addrs, m.RaftAddr)
			}
		}
	}
	return slices.DeleteFunc(addrs, func(addr string) bool { return addr == jn.cfg.Self.RaftAddr })
}

// askToJoin sends the member's entry to the leader by way of the node at addr.
//
// A node hears that its disk went back only when it connects to who knows that (Refused). The node at addr may not know
// it, and the connection may be that of Preflight, which nobody has judged. Nor does pingVoters get as far with a
// learner's certificate, or reach voters that the disk does not know. So the leader says when it is to be called.
func (jn *joiner) askToJoin(ctx context.Context, addr string) (joined, error) {
	answer, err := ask[joined](ctx, jn.transport, addr, methodJoin, jn.cfg.entry())
	if by := answer.RefusedBy; err == nil && by != nil {
		// By its address first, which an old disk may not have.
		if _, err = jn.transport.CallAddr(ctx, by.RaftAddr, methodTerm, nil); err == nil {
			_, err = jn.transport.Call(ctx, by.ID, methodTerm, nil)
		}
	}
	return answer, err
}

// joinAt enters the cluster that the node at addr belongs to.
func (jn *joiner) joinAt(ctx context.Context, addr string) error {
	answer, err := jn.askToJoin(ctx, addr)
	if err != nil {
		return err
	}
	cluster, _ := jn.identity.Cluster()
	if err := jn.identity.SetCluster(answer.ClusterID, answer.Epoch); err != nil {
		return err
	}
	if cluster == "" {
		jn.log.Info("joined the cluster", "cluster", answer.ClusterID)
	}
	return nil
}

// whyOutside returns why this node is not a member yet, or "" if it is one.
func (jn *joiner) whyOutside() string {
	if why := jn.outside.Load(); why != nil {
		return *why
	}
	return ""
}
