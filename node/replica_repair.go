package node

import (
	"context"
	"errors"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/retry"
)

const (
	healPause    = time.Second // before the second try, doubled for each further one
	healMaxPause = 30 * time.Second
	// rangeTries is how often a copy of what is damaged is tried before a full one.
	rangeTries = 3
	// healHandOver bounds how long a leader that must replace its contents tries to
	// hand over.
	healHandOver = 5 * time.Second
)

// repairLoop replaces contents that are damaged or differ from the leader's by those
// of another member.
func (n *Node) repairLoop() {
	for { // the first pass repairs corruption that was found before Start
		backoff := retry.Backoff{Min: healPause, Max: healMaxPause}
		for failed := 0; ; failed++ {
			err := n.repair(n.ctx, failed >= rangeTries)
			if err == nil {
				break
			}
			delay := backoff.Next()
			n.log.Warn("contents are not repaired yet", "error", err, "again-in", delay)
			if !retry.Sleep(n.ctx, delay) {
				return
			}
		}
		select {
		case <-n.parts.State.DamageFound():
		case <-n.repairNeeded:
		case <-n.ctx.Done():
			return
		}
	}
}

// repair does what there is to do. With full it replaces damaged contents as a
// whole.
func (n *Node) repair(ctx context.Context, full bool) error {
	switch d := n.currentDivergence(); {
	case d != nil:
		return n.repairDivergence(ctx, d)
	case n.outvoted():
		n.log.Error("contents differ from those of most voters: handing over")
		return n.yieldLeadership(ctx)
	case len(n.parts.State.Damaged()) > 0:
		return n.repairDamage(ctx, full)
	}
	return nil
}

// repairDivergence replaces this node's contents by the leader's, once it is settled
// whose are right.
func (n *Node) repairDivergence(ctx context.Context, d *divergence) error {
	if n.isLeader() {
		err := n.yieldLeadership(ctx)
		if err == nil && n.isLeader() {
			n.clearDivergence(d) // the only voter there is: its contents are the cluster's
		}
		return err
	}
	leader := n.leaderID()
	if leader == "" {
		return command.ErrNoLeader
	}
	if !d.located {
		if err := n.findFirst(ctx, d, leader); err != nil {
			n.log.Warn("it cannot be told where the contents began to differ", "error", err)
		}
		d.located = true
		if !d.settled.Load() {
			n.log.Warn("contents differ from the leader's, and the voters have not decided whose are right", "from-revision", d.first.Load())
		}
	}
	if !d.settled.Load() {
		return nil // the next probe brings a verdict
	}
	n.log.Warn("replacing contents that differ from the leader's", "from-revision", d.first.Load(), "leader", leader)
	if err := n.replaceState(ctx, leader); err != nil {
		return err
	}
	n.clearDivergence(d)
	return nil
}

// repairDamage takes what is damaged from other members, or everything when that
// does not help: at once when one has answered and none of those within reach had it.
func (n *Node) repairDamage(ctx context.Context, full bool) error {
	var problem error = errors.New("there is no other member")
	if !full {
		for _, from := range n.sources() {
			if full && !n.parts.Transport.Link(from).Connected {
				continue // a site that is cut off would only take time
			}
			problem = n.takeMissing(ctx, from)
			if problem == nil && len(n.parts.State.Damaged()) == 0 {
				return nil
			}
			full = full || n.unmended(problem)
		}
	}
	if !full {
		return problem
	}
	// The contents of a leader are exchanged only when nobody else can lead.
	if err := n.yieldLeadership(ctx); err != nil {
		return err
	}
	n.log.Warn("replacing contents that are damaged")
	for _, from := range n.sources() {
		if problem = n.replaceState(ctx, from); problem == nil {
			return nil
		}
	}
	return problem
}

// requestRepair makes the healing loop look.
func (n *Node) requestRepair() {
	select {
	case n.repairNeeded <- struct{}{}:
	default:
	}
}
