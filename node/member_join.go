package node

import (
	"context"
	"errors"
	"slices"
	"time"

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

// membership makes this node a member and keeps what the members table says of
// it true. It tries for ever, unless the cluster refuses for good: then the
// node ends.
func (n *Node) membership() {
	backoff := retry.Backoff{Min: 100 * time.Millisecond, Max: time.Second}
	pause, told := 50*time.Millisecond, ""
	for {
		done, err := n.enterCluster()
		switch {
		case err != nil && permanent(err):
			n.Fail(err, true)
			return
		case err != nil:
			text := err.Error()
			if text != told {
				n.log.Info("not a member yet", "because", text)
				told = text
			}
			n.outside.Store(&text)
			pause = backoff.Next()
		case done:
			n.outside.Store(nil)
			pause, backoff.Min = 2*time.Second, backoff.Max // a member retries no faster than that
			n.goOnRemoving()
		}
		if !retry.Sleep(n.ctx, pause) {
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

// enterCluster takes the next step towards membership. done: the node is a member and
// the members table is right about it.
func (n *Node) enterCluster() (done bool, err error) {
	ctx, cancel := context.WithTimeout(n.ctx, n.remoteTimeout(n.cfg.Wait, 8))
	defer cancel()
	if n.isKnownMember() {
		return true, n.recheckMembership(ctx)
	}
	if n.fencedOff() != nil {
		return false, n.fencedOff()
	}
	if cluster, _ := n.parts.Identity.Cluster(); cluster != "" && n.raft.LastIndex() > 0 {
		if n.Paused() {
			return true, nil // what others know of it is put right when it is resumed
		}
		// A member whose entry is missing or out of date: the leader will put
		// it right.
		if n.leaderID() == n.id {
			return false, n.initCluster(ctx)
		}
		return false, n.announce(ctx)
	}
	return false, n.discover(ctx)
}

// identityLoop keeps the identity's epoch that of the cluster. It is a loop of its own:
// until a voter has the epoch of a cluster that has come to be, no leadership round
// counts it, and the way into the cluster may take long.
func (n *Node) identityLoop() {
	for {
		changed, unwatch := n.parts.State.Watch(command.Target{Kind: command.TargetMembers})
		var again <-chan time.Time
		if err := n.recordIdentity(); err != nil {
			n.log.Warn("the cluster's epoch is not recorded yet", "error", err)
			again = time.After(time.Second)
		}
		select {
		case <-changed:
		case <-again:
		case <-n.ctx.Done():
			unwatch()
			return
		}
		unwatch()
	}
}

// recordIdentity makes a promise final once the cluster exists, and follows its
// epoch.
func (n *Node) recordIdentity() error {
	cluster, _, err := n.clusterTable()
	if err != nil {
		return err
	}
	id, epoch := n.parts.Identity.Cluster()
	if cluster.ID == "" || cluster.ID != id || epoch >= cluster.Epoch {
		return nil
	}
	return n.parts.Identity.SetCluster(id, cluster.Epoch)
}

// isKnownMember reports whether the members table has this node as it is, and the Raft
// configuration has it at all. A table of an earlier epoch says nothing.
func (n *Node) isKnownMember() bool {
	cluster, members, err := n.clusterTable()
	if err != nil || !slices.Contains(members, n.cfg.Self) {
		return false
	}
	if _, epoch := n.parts.Identity.Cluster(); cluster.Epoch < epoch {
		return false
	}
	_, ok := n.server(n.id)
	return ok
}

// entry is the member's entry in the members table, as it asks for it.
func (c *Config) entry() join {
	return join{Member: c.Self, Datacenter: c.Datacenter, Incarnation: c.Incarnation}
}

// announce sends the member's entry to the leader, by the way the node knows
// it or by the addresses of Config.Join.
func (n *Node) announce(ctx context.Context) error {
	if leader := n.leaderID(); leader != "" {
		_, err := n.parts.Transport.Call(ctx, leader, methodJoin, mustEncode(n.cfg.entry()))
		return err
	}
	var err error = command.ErrNoLeader
	for _, addr := range n.knownAddresses() {
		short, cancel := context.WithTimeout(ctx, anySiteTimeout(n.parts.Transport, time.Second)) // it may be at a home that is no more
		_, err = n.askToJoin(short, addr)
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
func (n *Node) recheckMembership(ctx context.Context) error {
	// After a start whoever is a member is heard at once, unless it is paused.
	if since, heard := n.LastContact(); n.Paused() || since < time.Second || heard && since < n.remoteTimeout(command.SilentAfter, 2) {
		return nil
	}
	for _, addr := range n.knownAddresses() {
		short, cancel := context.WithTimeout(ctx, anySiteTimeout(n.parts.Transport, time.Second))
		_, err := n.askToJoin(short, addr)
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
func (n *Node) knownAddresses() []string {
	addrs := slices.Clone(n.cfg.Join)
	if _, members, err := n.clusterTable(); err == nil {
		for _, m := range members {
			if !slices.Contains(addrs, m.RaftAddr) {
				addrs = append(addrs, m.RaftAddr)
			}
		}
	}
	return slices.DeleteFunc(addrs, func(addr string) bool { return addr == n.cfg.Self.RaftAddr })
}

// askToJoin sends the member's entry to the leader by way of the node at addr.
//
// A node hears that its disk went back only when it connects to who knows that (Refused). The node at addr may not know
// it, and the connection may be that of Preflight, which nobody has judged. Nor does pingVoters get as far with a
// learner's certificate, or reach voters that the disk does not know. So the leader says when it is to be called.
func (n *Node) askToJoin(ctx context.Context, addr string) (joined, error) {
	answer, err := ask[joined](ctx, n.parts.Transport, addr, methodJoin, n.cfg.entry())
	if by := answer.RefusedBy; err == nil && by != nil {
		// By its address first, which an old disk may not have.
		if _, err = n.parts.Transport.CallAddr(ctx, by.RaftAddr, methodTerm, nil); err == nil {
			_, err = n.parts.Transport.Call(ctx, by.ID, methodTerm, nil)
		}
	}
	return answer, err
}

// joinAt enters the cluster that the node at addr belongs to.
func (n *Node) joinAt(ctx context.Context, addr string) error {
	answer, err := n.askToJoin(ctx, addr)
	if err != nil {
		return err
	}
	cluster, _ := n.parts.Identity.Cluster()
	if err := n.parts.Identity.SetCluster(answer.ClusterID, answer.Epoch); err != nil {
		return err
	}
	if cluster == "" {
		n.log.Info("joined the cluster", "cluster", answer.ClusterID)
	}
	return nil
}

// whyOutside returns why this node is not a member yet, or "" if it is one.
func (n *Node) whyOutside() string {
	if why := n.outside.Load(); why != nil {
		return *why
	}
	return ""
}
