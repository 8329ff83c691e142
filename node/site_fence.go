package node

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/retry"
)

// fencing is why a node that learned of a later epoch takes part no longer.
type fencing struct{ err error }

// fence stops this node's participation in Raft when a later epoch has begun or its data directory
// is outdated.
type fence struct {
	*env
	identity  Identity
	transport Caller
	cluster   *clusterView
	raft      interface{ shutdownRaft() error }
	localLog  interface {
		dropLog(ctx context.Context) error
		lastHeld() (index, term uint64, err error)
	}

	// fencedBecause is why this node takes part in its epoch no longer, nil while it does: see
	// Newer.
	fencedBecause atomic.Pointer[fencing]
	mu            sync.Mutex    // held while that is decided
	left          chan struct{} // holds one: told once it is so
}

// fencedOff is why this node does not take part in its epoch any more, nil while it does.
func (fc *fence) fencedOff() error {
	if p := fc.fencedBecause.Load(); p != nil {
		return p.err
	}
	return nil
}

func (fc *fence) fencedBy(fork command.Fork) error {
	_, epoch := fc.identity.Cluster()
	return command.ErrFenced.With("%s is home since %s, in epoch %d; %s lives in epoch %d and holds what that home never saw",
		fork.Site, fork.At.Format(time.RFC3339), fork.Epoch, fc.cfg.Self.Name, epoch)
}

// Newer implements [Node.Newer].
func (fc *fence) Newer(forks []command.Fork) {
	fc.mu.Lock()
	defer fc.mu.Unlock()
	_, epoch := fc.identity.Cluster()
	fork, later := command.ForkAfter(forks, epoch)
	if !later || fc.fencedBecause.Load() != nil {
		return
	}
	index, term, err := fc.localLog.lastHeld()
	p := &fencing{fc.fencedBy(fork)}
	follows := err == nil && fork.Has(index, term)
	if follows {
		p.err = command.ErrStopping.With("it enters epoch %d, in which %s is home", fork.Epoch, fork.Site)
	}
	fc.fencedBecause.Store(p)
	if err := fc.identity.SetForks(command.AllForks(forks, fc.identity.Forks())); err != nil {
		fc.log.Error("it is not noted that another site has become home", "error", err)
	}
	fc.log.Warn("another site has become home", "site", fork.Site, "epoch", fork.Epoch, "own-epoch", epoch)
	fc.left <- struct{}{} // has room: it is sent once
}

// followEpoch enters a later epoch that this node has learned of, if it holds nothing that
// the home of that epoch lacks; else it is noted to be fenced.
func (fc *fence) followEpoch(ctx context.Context) error {
	_, epoch := fc.identity.Cluster()
	forks := fc.identity.Forks()
	fork, later := command.ForkAfter(forks, epoch)
	if !later {
		return nil
	}
	index, term, err := fc.localLog.lastHeld()
	if err != nil {
		return err
	}
	if !fork.Has(index, term) {
		fc.fencedBecause.Store(&fencing{fc.fencedBy(fork)})
		fc.left <- struct{}{}
		return nil
	}
	// What was applied was committed, so it is part of what the new home has; the rest
	// of the log was never acknowledged, or is there as well.
	if err := fc.localLog.dropLog(ctx); err != nil {
		return err
	}
	for _, f := range forks {
		epoch = max(epoch, f.Epoch)
	}
	if err := fc.identity.EnterEpoch(epoch, false); err != nil {
		return err
	}
	fc.log.Warn("this node follows a new home", "site", fork.Site, "epoch", epoch)
	return nil
}

// fenceAfter calls decide while nothing else can fence this node. If decide succeeds, the node is
// fenced for the reason why, and the caller must restart it.
func (fc *fence) fenceAfter(why error, decide func() error) error {
	fc.mu.Lock()
	defer fc.mu.Unlock()
	err := decide()
	if err == nil {
		fc.fencedBecause.Store(&fencing{why})
	}
	return err
}

// checkAhead is told that this node had applied an entry before it asked the leader for its
// commit index, which is lower. All that was ever committed is in a leader's log and below
// that index; so what this node holds is of another past.
func (fc *fence) checkAhead(applied uint64, p ReadIndex) error {
	o := command.Outdated{Ahead: true, Why: fmt.Sprintf("%s has applied entry %d, and the cluster has come to entry %d", fc.cfg.Self.Name, applied, p.Index)}
	fc.markOutdated(o)
	return o.Err()
}

// markOutdated ends this node's part as the member it is, durably on return. It is started again,
// and enters the cluster as a new one.
func (fc *fence) markOutdated(o command.Outdated) {
	fc.mu.Lock()
	defer fc.mu.Unlock()
	if fc.fencedBecause.Load() != nil {
		return
	}
	fc.fencedBecause.Store(&fencing{o.Err()})
	if err := fc.identity.SetOutdated(o); err != nil {
		fc.log.Error("it is not noted that the data directory is outdated", "error", err)
	}
	fc.left <- struct{}{} // has room: it is sent once
}

// outdatedBy is what command.ErrWentBack says of this node's data directory.
func outdatedBy(err error) command.Outdated {
	var e *command.Error
	if errors.As(err, &e) && e.Detail != "" {
		return command.Outdated{Why: e.Detail}
	}
	return command.Outdated{Why: err.Error()}
}

// run waits until this node takes part no longer, since another site has become
// home. Who follows the new home starts again.
func (fc *fence) run() {
	select {
	case <-fc.left:
	case <-fc.ctx.Done():
		return
	}
	fc.cluster.notify()
	if fc.endOutdated() {
		return
	}
	if !errors.Is(fc.fencedOff(), command.ErrFenced) {
		_ = fc.raft.shutdownRaft() // no vote in an epoch that is over, while it stops
		fc.Restart("another site has become home, and this node enters its epoch")
		return
	}
	fc.fenceOff()
	fc.announceFork()
}

// endOutdated ends the run of a node whose data directory is outdated.
func (fc *fence) endOutdated() bool {
	err := fc.fencedOff()
	if !errors.Is(err, command.ErrWentBack) && !errors.Is(err, command.ErrAhead) {
		return false
	}
	_ = fc.raft.shutdownRaft() // it must not vote while it stops
	fc.Fail(err, false)
	fc.restart(&Restart{Reason: "it is to enter the cluster as a new member", Err: err})
	return true
}

// fenceOff ends this node's part in Raft for good.
func (fc *fence) fenceOff() {
	fc.Fail(fc.fencedOff(), false)
	_ = fc.raft.shutdownRaft() // Fail has said why
}

// announceRetryDelay is between two tries to reach who has not been told.
const announceRetryDelay = time.Second

// announceFork introduces this node to all members it knows, anew, until each has
// heard, so that one contact with the new home fences all of the old one.
func (fc *fence) announceFork() {
	_, members, err := fc.cluster.clusterTable()
	if err != nil {
		fc.log.Warn("the other members are not told of the new home", "error", err)
		return
	}
	notified := map[string]bool{fc.id: true}
	for {
		for _, m := range members {
			if notified[m.ID] {
				continue
			}
			fc.transport.Disconnect(m.ID) // an introduction comes first on a connection
			ctx, cancel := context.WithTimeout(fc.ctx, announceRetryDelay)
			_, err := fc.transport.CallAddr(ctx, m.RaftAddr, methodPing, nil)
			cancel()
			var refused interface{ OfPeer() bool }
			notified[m.ID] = err == nil || errors.As(err, &refused)
		}
		if len(notified) > len(members) {
			return
		}
		if !retry.Sleep(fc.ctx, announceRetryDelay) {
			return
		}
	}
}
