package node

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/retry"
)

// fencing is why a node that learned of a later epoch takes part no longer.
type fencing struct{ err error }

// fencedOff is why this node does not take part in its epoch any more, nil while it does.
func (n *Node) fencedOff() error {
	if p := n.fencedBecause.Load(); p != nil {
		return p.err
	}
	return nil
}

func (n *Node) fencedBy(fork command.Fork) error {
	_, epoch := n.parts.Identity.Cluster()
	return command.ErrFenced.With("%s is home since %s, in epoch %d; %s lives in epoch %d and holds what that home never saw",
		fork.Site, fork.At.Format(time.RFC3339), fork.Epoch, n.cfg.Self.Name, epoch)
}

// Newer is told of the epochs that another node knows. If this node lives in an
// earlier one, that is durable on return, and it votes, leads and writes no more.
func (n *Node) Newer(forks []command.Fork) {
	n.learning.Lock()
	defer n.learning.Unlock()
	_, epoch := n.parts.Identity.Cluster()
	fork, later := command.ForkAfter(forks, epoch)
	if !later || n.fencedBecause.Load() != nil {
		return
	}
	index, term, err := n.lastHeld()
	p := &fencing{n.fencedBy(fork)}
	follows := err == nil && fork.Has(index, term)
	if follows {
		p.err = command.ErrStopping.With("it enters epoch %d, in which %s is home", fork.Epoch, fork.Site)
	}
	n.fencedBecause.Store(p)
	if err := n.parts.Identity.SetForks(command.AllForks(forks, n.parts.Identity.Forks())); err != nil {
		n.log.Error("it is not noted that another site has become home", "error", err)
	}
	n.log.Warn("another site has become home", "site", fork.Site, "epoch", fork.Epoch, "own-epoch", epoch)
	n.left <- struct{}{} // has room: it is sent once
}

// followEpoch enters a later epoch that this node has learned of, if it holds nothing that
// the home of that epoch lacks; else it is noted to be fenced.
func (n *Node) followEpoch(ctx context.Context) error {
	_, epoch := n.parts.Identity.Cluster()
	forks := n.parts.Identity.Forks()
	fork, later := command.ForkAfter(forks, epoch)
	if !later {
		return nil
	}
	index, term, err := n.lastHeld()
	if err != nil {
		return err
	}
	if !fork.Has(index, term) {
		n.fencedBecause.Store(&fencing{n.fencedBy(fork)})
		n.left <- struct{}{}
		return nil
	}
	// What was applied was committed, so it is part of what the new home has; the rest
	// of the log was never acknowledged, or is there as well.
	if err := n.dropLog(ctx); err != nil {
		return err
	}
	for _, f := range forks {
		epoch = max(epoch, f.Epoch)
	}
	if err := n.parts.Identity.EnterEpoch(epoch, false); err != nil {
		return err
	}
	n.log.Warn("this node follows a new home", "site", fork.Site, "epoch", epoch)
	return nil
}

// fenceAfter calls decide while nothing else can fence this node. If decide succeeds, the node is
// fenced for the reason why, and the caller must restart it.
func (n *Node) fenceAfter(why error, decide func() error) error {
	n.learning.Lock()
	defer n.learning.Unlock()
	err := decide()
	if err == nil {
		n.fencedBecause.Store(&fencing{why})
	}
	return err
}

// checkAhead is told that this node had applied an entry before it asked the leader for its
// commit index, which is lower. All that was ever committed is in a leader's log and below
// that index; so what this node holds is of another past.
func (n *Node) checkAhead(applied uint64, p ReadIndex) error {
	o := command.Outdated{Ahead: true, Why: fmt.Sprintf("%s has applied entry %d, and the cluster has come to entry %d", n.cfg.Self.Name, applied, p.Index)}
	n.markOutdated(o)
	return o.Err()
}

// markOutdated ends this node's part as the member it is, durably on return. It is started again,
// and enters the cluster as a new one.
func (n *Node) markOutdated(o command.Outdated) {
	n.learning.Lock()
	defer n.learning.Unlock()
	if n.fencedBecause.Load() != nil {
		return
	}
	n.fencedBecause.Store(&fencing{o.Err()})
	if err := n.parts.Identity.SetOutdated(o); err != nil {
		n.log.Error("it is not noted that the data directory is outdated", "error", err)
	}
	n.left <- struct{}{} // has room: it is sent once
}

// outdatedBy is what command.ErrWentBack says of this node's data directory.
func outdatedBy(err error) command.Outdated {
	var e *command.Error
	if errors.As(err, &e) && e.Detail != "" {
		return command.Outdated{Why: e.Detail}
	}
	return command.Outdated{Why: err.Error()}
}

// fenceLoop waits until this node takes part no longer, since another site has become
// home. Who follows the new home starts again.
func (n *Node) fenceLoop() {
	select {
	case <-n.left:
	case <-n.ctx.Done():
		return
	}
	n.notify()
	if n.endOutdated() {
		return
	}
	if !errors.Is(n.fencedOff(), command.ErrFenced) {
		_ = n.shutdownRaft() // no vote in an epoch that is over, while it stops
		n.Restart("another site has become home, and this node enters its epoch")
		return
	}
	n.fenceOff()
	n.announceFork()
}

// endOutdated ends the run of a node whose data directory is outdated.
func (n *Node) endOutdated() bool {
	err := n.fencedOff()
	if !errors.Is(err, command.ErrWentBack) && !errors.Is(err, command.ErrAhead) {
		return false
	}
	_ = n.shutdownRaft() // it must not vote while it stops
	n.Fail(err, false)
	n.restart(&Restart{Reason: "it is to enter the cluster as a new member", Err: err})
	return true
}

// fenceOff ends this node's part in Raft for good.
func (n *Node) fenceOff() {
	n.Fail(n.fencedOff(), false)
	_ = n.shutdownRaft() // Fail has said why
}

// tellPause is between two tries to reach who has not been told.
const tellPause = time.Second

// announceFork introduces this node to all members it knows, anew, until each has
// heard, so that one contact with the new home fences all of the old one.
func (n *Node) announceFork() {
	_, members, err := n.clusterTable()
	if err != nil {
		n.log.Warn("the other members are not told of the new home", "error", err)
		return
	}
	told := map[string]bool{n.id: true}
	for {
		for _, m := range members {
			if told[m.ID] {
				continue
			}
			n.parts.Transport.Disconnect(m.ID) // an introduction comes first on a connection
			ctx, cancel := context.WithTimeout(n.ctx, tellPause)
			_, err := n.parts.Transport.CallAddr(ctx, m.RaftAddr, methodPing, nil)
			cancel()
			var refused interface{ OfPeer() bool }
			told[m.ID] = err == nil || errors.As(err, &refused)
		}
		if len(told) > len(members) {
			return
		}
		if !retry.Sleep(n.ctx, tellPause) {
			return
		}
	}
}
