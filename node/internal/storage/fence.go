package storage

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/nodestatus"
	"github.com/holdfast-db/holdfast/internal/peerproto"
	"github.com/holdfast-db/holdfast/internal/recovery/epochs"
	"github.com/holdfast-db/holdfast/internal/util/retry"
	"github.com/holdfast-db/holdfast/node/internal/core"
)

// Fence stops this node's participation in Raft when a later epoch has begun or its data directory
// is outdated.
type Fence struct {
	*core.Env
	state     core.StateReader
	LogStore  raft.LogStore
	identity  core.Identity
	transport core.Caller
	cluster   *core.ClusterView
	raft      *core.RaftRunner
	localLog  *LocalLog

	mu   sync.Mutex    // held while deciding whether to fence the node
	left chan struct{} // capacity 1; tells Run that the node is fenced

	// heard holds the promotions that peers have reported to a learner, whose disk may not record them.
	heard atomic.Pointer[[]epochs.Fork]
	// reportTurn selects the address that ReportDetached tries next.
	reportTurn atomic.Uint64
}

// HeardForks returns the promotions that peers have reported to this learner since it started.
func (fc *Fence) HeardForks() []epochs.Fork { return core.LoadOrZero(&fc.heard) }

// knownForks returns the promotions that this node has recorded or heard of.
func (fc *Fence) knownForks() []epochs.Fork {
	return epochs.AllForks(fc.identity.Forks(), fc.HeardForks())
}

// cannotFollow returns the reason why this node, whose log the new home site cannot continue, leaves its
// epoch. A learner is marked as outdated, so that its owner replaces the replica as after a disk revert. A
// voter or spare of the old home site is fenced, even if it has been restarted as a learner.
func (fc *Fence) cannotFollow(fork epochs.Fork) error {
	if m, listed := fc.cluster.Member(fc.ID); fc.Cfg.Self.Role == command.RoleLearner && (!listed || !m.Role.MayVote()) {
		why := fmt.Sprintf("%s was promoted to home site (epoch %d) without the latest writes of this learner", fork.Site, fork.Epoch)
		if fork.Succeeds > 0 {
			why = fmt.Sprintf("%s was rebuilt from a backup (epoch %d), and cannot continue the log of this learner", fork.Site, fork.Epoch)
		}
		if fc.ReadOnly != nil {
			return command.ErrNoLeader.With("%s, which must first fetch a new copy of the data", why)
		}
		fc.Facts.Superseded.Store(true)
		return fc.recordOutdated(nodestatus.Outdated{Ahead: true, Why: why})
	}
	_, epoch := fc.identity.Cluster()
	home := fork.Site
	if fork.Contact != "" {
		home += ", rebuilt at " + fork.Contact + ","
	}
	return command.ErrFenced.With("%s has been the home site since %s (epoch %d); %s is still in epoch %d and may have writes that the new home site never received",
		home, fork.At.Format(time.RFC3339), fork.Epoch, fc.Cfg.Self.Name, epoch)
}

// mayFollow reports whether each promotion after epoch has kept all acknowledged writes of this node, whose
// log ends with last. It also compares revisions, because the terms of competing home sites are unrelated.
func (fc *Fence) mayFollow(forks []epochs.Fork, epoch uint64, last Entry) bool {
	return !slices.ContainsFunc(forks, func(f epochs.Fork) bool {
		return f.Epoch > epoch && (!f.Has(last.Index, last.Term) || fc.state.Revision() > f.Revision)
	})
}

// lastEntry returns the last entry on this node's disk.
func (fc *Fence) lastEntry() (Entry, error) {
	if ro := fc.ReadOnly; ro != nil && len(ro.Unapplied) > 0 {
		last := ro.Unapplied[len(ro.Unapplied)-1]
		return Entry{last.Index, last.Term}, nil
	}
	index, term, err := fc.localLog.LastHeld()
	return Entry{index, term}, err
}

// Newer notifies this node of the epochs that another node knows. A new epoch begins each time a
// site is promoted to be the home site. If any of the epochs is later than this node's own, Newer
// stores that fact durably before it returns, and this node no longer votes, leads or accepts
// writes.
func (fc *Fence) Newer(forks []epochs.Fork) {
	fc.mu.Lock()
	defer fc.mu.Unlock()
	_, epoch := fc.identity.Cluster()
	fork, later := epochs.ForkAfter(forks, epoch)
	if !later {
		return
	}
	if fc.Cfg.Self.Role == command.RoleLearner {
		heard := epochs.AllForks(fc.HeardForks(), forks)
		fc.heard.Store(&heard)
	}
	if why := fc.Facts.FencedOff(); why != nil {
		known := fc.identity.Forks()
		all := epochs.AllForks(known, forks)
		// reportLoss needs the newest epoch. After an error, the next handshake tries again.
		if epochs.Latest(all) > epochs.Latest(known) && errors.Is(why, command.ErrFenced) && fc.identity.SetForks(all) == nil {
			if last, err := fc.lastEntry(); err == nil && fc.mayFollow(all, epoch, last) {
				fc.Restart("another voter has reclaimed the cluster")
			}
		}
		return
	}
	// Reject writes before waiting for the disk.
	fc.Facts.Fenced.Store(new(error(command.ErrStopping.With("it is switching to epoch %d, in which %s is the home site", fork.Epoch, fork.Site))))
	if err := fc.identity.SetForks(epochs.AllForks(forks, fc.identity.Forks())); err != nil {
		fc.Log.Error("cannot record that another site was promoted", "error", err)
	}
	if last, err := fc.lastEntry(); err != nil || !fc.mayFollow(forks, epoch, last) {
		fc.Facts.Fenced.Store(new(fc.cannotFollow(fork)))
	} else if fc.ReadOnly != nil {
		fc.Facts.Fenced.Store(new(error(command.ErrNoLeader.With(
			"%s was promoted to home site (epoch %d), and this learner cannot follow it until its data directory is usable", fork.Site, fork.Epoch))))
	}
	fc.Log.Warn("another site was promoted to home site", "site", fork.Site, "epoch", fork.Epoch, "own-epoch", epoch)
	fc.left <- struct{}{} // never blocks: the channel has room for the only send
}

// FollowEpoch runs during startup. If this node has learned of a later epoch, it enters that epoch,
// provided that it has no entries that the new home site lacks. If it has such entries,
// cannotFollow decides what happens to it.
func (fc *Fence) FollowEpoch(ctx context.Context) error {
	_, epoch := fc.identity.Cluster()
	forks := fc.identity.Forks()
	fork, later := epochs.ForkAfter(forks, epoch)
	if !later {
		return nil
	}
	last, err := fc.lastEntry()
	if err != nil {
		return err
	}
	if !fc.mayFollow(forks, epoch, last) {
		why := fc.cannotFollow(fork)
		if errors.Is(why, command.ErrAhead) {
			return &core.Restart{Reason: "this node must rejoin the cluster as a new member", Err: why}
		}
		fc.Facts.Fenced.Store(&why)
		fc.left <- struct{}{}
		return nil
	}
	// The applied entries were committed, so the new home site has them. The rest of the log was
	// either never acknowledged, or is at the new home site too.
	if err := fc.localLog.DropLog(ctx); err != nil {
		return err
	}
	epoch = epochs.Latest(forks)
	if err := fc.identity.EnterEpoch(epoch, false); err != nil {
		return err
	}
	fc.Log.Warn("this node now follows the new home site", "site", fork.Site, "epoch", epoch)
	return nil
}

// FenceAfter calls the function decide, and keeps anything else from fencing this node during the
// call. If the function succeeds, the node is fenced with the given error as the reason, and the
// caller must restart the node.
func (fc *Fence) FenceAfter(why error, decide func() error) error {
	fc.mu.Lock()
	defer fc.mu.Unlock()
	err := decide()
	if err == nil {
		fc.Facts.Fenced.Store(&why)
	}
	return err
}

// MarkAhead marks this node as outdated because its state comes from a history that the cluster has
// lost, and returns the resulting error. A read-only node carries on, because it accepts no entries
// and a restart would not help it.
func (fc *Fence) MarkAhead(why string) error {
	o := nodestatus.Outdated{Ahead: true, Why: why}
	if fc.ReadOnly == nil {
		fc.MarkOutdated(o)
	}
	return o.Err()
}

// MarkOutdated durably records that this node's data directory is outdated, and stops its
// participation under its current ID. The node then restarts and joins the cluster as a new member.
func (fc *Fence) MarkOutdated(o nodestatus.Outdated) {
	fc.mu.Lock()
	defer fc.mu.Unlock()
	if fc.Facts.Fenced.Load() != nil {
		return
	}
	fc.Facts.Fenced.Store(new(o.Err()))
	_ = fc.recordOutdated(o)
	fc.left <- struct{}{} // never blocks: the channel has room for the only send
}

// Halt stops this node from serving until it is restarted, and changes nothing on its disk.
func (fc *Fence) Halt(why, remedy string) {
	fc.mu.Lock()
	defer fc.mu.Unlock()
	reason := *command.ErrNotReady
	reason.Detail, reason.Hint = why+"; "+remedy, ""
	if fc.Facts.Fenced.CompareAndSwap(nil, new(error(&reason))) {
		fc.left <- struct{}{} // never blocks: the channel has room for the only send
	}
}

// recordOutdated stores o for the next start if the disk allows it, and returns o.Err().
func (fc *Fence) recordOutdated(o nodestatus.Outdated) error {
	if err := fc.identity.SetOutdated(o); err != nil {
		fc.Log.Error("cannot record that the data directory is outdated", "error", err)
	}
	return o.Err()
}

// OutdatedBy converts a command.ErrWentBack from a peer into the record that marks this node's data
// directory as outdated.
func OutdatedBy(err error) nodestatus.Outdated {
	if e, ok := errors.AsType[*command.Error](err); ok && e.Detail != "" {
		return nodestatus.Outdated{Why: e.Detail}
	}
	return nodestatus.Outdated{Why: err.Error()}
}

// Run waits until this node stops participating in its epoch, and then shuts down Raft. It restarts
// the node if its data directory is outdated or if it can follow the new home site. Otherwise the
// node stays fenced, and Run tells the other members about the new epoch and the new leader about the lost writes.
func (fc *Fence) Run() {
	select {
	case <-fc.left:
	case <-fc.Ctx.Done():
		return
	}
	fc.cluster.Notify()
	if fc.endOutdated() {
		return
	}
	if errors.Is(fc.Facts.FencedOff(), command.ErrNotReady) { // see Halt
		fc.FenceOff()
		return
	}
	if !errors.Is(fc.Facts.FencedOff(), command.ErrFenced) {
		_ = fc.raft.ShutdownRaft() // do not vote in the old epoch while stopping
		fc.Restart("another site was promoted, and this node is switching to its epoch")
		return
	}
	fc.FenceOff()
	fc.reportAndAnnounce()
}

// RunReadOnly replaces Run on a read-only node. It reports the writes that a promotion has lost at once,
// because the pause of locks may end long before a new copy of the data has arrived.
func (fc *Fence) RunReadOnly() {
	select {
	case <-fc.left:
	case <-fc.Ctx.Done():
		return
	}
	_, epoch := fc.identity.Cluster()
	switch last, err := fc.lastEntry(); {
	case err != nil || epoch == 0:
	case fc.mayFollow(fc.knownForks(), epoch, last):
		fc.Facts.LossReported.Store(true)
	default:
		fc.reportAndAnnounce()
	}
}

// reportAndAnnounce runs reportLoss and announceFork concurrently, and waits for both.
func (fc *Fence) reportAndAnnounce() {
	var reporting sync.WaitGroup
	reporting.Go(fc.reportLoss)
	fc.announceFork()
	reporting.Wait()
}

// endOutdated shuts down Raft and requests a restart if this node's data directory is outdated. It
// reports whether it did.
func (fc *Fence) endOutdated() bool {
	err := fc.Facts.FencedOff()
	if !errors.Is(err, command.ErrWentBack) && !errors.Is(err, command.ErrAhead) {
		return false
	}
	_ = fc.raft.ShutdownRaft() // do not vote while stopping
	fc.Fail(err, false)
	fc.RestartFor(&core.Restart{Reason: "this node must rejoin the cluster as a new member", Err: err})
	return true
}

// FenceOff marks this node as failed, and shuts down its Raft instance permanently.
func (fc *Fence) FenceOff() {
	fc.Fail(fc.Facts.FencedOff(), false)
	_ = fc.raft.ShutdownRaft() // Fail has already logged the reason
}

// announceRetryDelay is the delay between the rounds of announceFork, and the timeout of each of
// its calls.
const announceRetryDelay = time.Second

// announceFork repeats the handshake with every known member until each has learned of the new
// epoch. That way, one contact with the new home site fences all nodes of the old one.
func (fc *Fence) announceFork() {
	_, members, err := fc.cluster.ClusterTable()
	if err != nil {
		fc.Log.Warn("cannot tell the other members about the new home site", "error", err)
		return
	}
	notified := map[string]bool{fc.ID: true}
	for {
		for _, m := range members {
			if notified[m.ID] {
				continue
			}
			fc.transport.Disconnect(m.ID) // only a new connection has a handshake
			ctx, cancel := context.WithTimeout(fc.Ctx, announceRetryDelay)
			_, err := fc.transport.CallAddr(ctx, m.RaftAddr, peerproto.MethodPing, nil)
			cancel()
			notified[m.ID] = err == nil || errors.As(err, new(interface{ OfPeer() bool }))
		}
		unreached := slices.ContainsFunc(members, func(m command.Member) bool { return !notified[m.ID] })
		if !unreached || !retry.Sleep(fc.Ctx, announceRetryDelay) {
			return
		}
	}
}
