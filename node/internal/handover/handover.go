package handover

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/nodestatus"
	"github.com/holdfast-db/holdfast/internal/peerproto"
	"github.com/holdfast-db/holdfast/internal/util/retry"
	"github.com/holdfast-db/holdfast/node/groupcommit"
	"github.com/holdfast-db/holdfast/node/internal/core"
)

// Timeout is how long a leadership transfer is retried, if an operator or the leader
// priority asked for it.
const Timeout = 3 * time.Second

// ElectionWait is how long a voter is given to respond to TimeoutNow, and then to win the
// election.
const ElectionWait = 300 * time.Millisecond

// BriefTimeout is the timeout of a leadership transfer that is caused by a disk
// problem, a faulty link or a stalled state machine. It limits how long the transfer blocks
// writes.
const BriefTimeout = 2 * time.Second

// yieldTimeout is how long a leader whose state must be replaced tries to transfer leadership.
const yieldTimeout = 5 * time.Second

// Handover transfers leadership, and decides which voters are eligible to lead.
type Handover struct {
	*core.Env
	transport interface {
		core.LinkMonitor
		core.RaftControl
	}
	group   *groupcommit.Group
	cluster *core.ClusterView
	reports *core.Reports
	raft    *core.RaftRunner
	router  *core.Router
	health  *HealthMonitor
	disk    *core.DiskStatus

	// turn is a semaphore of capacity 1 that is held during a leadership transfer.
	turn    chan struct{}
	leaving atomic.Bool   // set by Leave
	Count   atomic.Uint64 // the leadership transfers that have succeeded
}

// TransferLeader transfers leadership to the voter with the given ID or name, or to the best
// candidate if to is empty. It returns when that voter is the leader. Writes that arrive in the
// meantime wait, and are then sent to the new leader.
//
// It returns command.ErrNoTarget if the member may not lead, is not caught up, or did not take
// over, and command.ErrNoLeader if no leader was found.
func (ho *Handover) TransferLeader(ctx context.Context, to string) error {
	_, err := ho.router.AtLeader(ctx, peerproto.MethodHandover, []byte(to), ho.AnswerHandover)
	return err
}

// AnswerHandover serves MethodHandover on the leader.
func (ho *Handover) AnswerHandover(ctx context.Context, to []byte) ([]byte, error) {
	if !ho.cluster.IsLeader() {
		return nil, command.ErrNotLeader
	}
	target, err := ho.resolveTarget(ctx, string(to))
	if err != nil {
		return nil, err
	}
	if target == ho.ID {
		return nil, nil // the target is already the leader
	}
	if others, _ := ho.cluster.Voters(); len(others) == 0 {
		return nil, command.ErrNoTarget.With("there is no other voter")
	}
	ctx, cancel := context.WithTimeout(ctx, Timeout)
	defer cancel()
	ho.Log.Info("transferring leadership at an operator's request", "to", cmp.Or(ho.cluster.NameOf(target), "any voter"))
	return nil, ho.TransferLeadership(ctx, target)
}

// resolveTarget resolves a member's ID or name to the ID of a voter. An empty string means any
// voter, and is returned unchanged. It rejects a member that could not take over at once, because
// Raft would otherwise depose the leader in favor of a learner or of a member that lacks entries.
func (ho *Handover) resolveTarget(ctx context.Context, to string) (id string, err error) {
	if to == "" {
		return "", nil
	}
	// Retry for a while, because a new leader has not received any reports yet.
	for deadline := time.Now().Add(2 * core.ReportGrace); ; {
		h, err := ho.health.LeaderHealth()
		if err != nil {
			return "", err
		}
		i := slices.IndexFunc(h.Members, func(m nodestatus.MemberHealth) bool { return m.ID == to || m.Name == to })
		if i < 0 {
			return "", command.ErrNoTarget.With("id %q was not found in the Raft configuration", to)
		}
		switch m := h.Members[i]; {
		case !m.Voter:
			return "", command.ErrNoTarget.With("%s is not a voter", m.Name)
		case m.Disk == command.DiskFull && ho.disk.Disk().State != command.DiskFull:
			// The target would reject writes and transfer leadership back.
			return "", command.ErrNoTarget.With("the disk of %s is full", m.Name)
		case m.Healthy:
			return m.ID, nil
		case time.Now().After(deadline):
			return "", command.ErrNoTarget.With("%s is not healthy", m.Name)
		}
		if err := core.AwaitRetry(ctx); err != nil {
			return "", err
		}
	}
}

// StepDown transfers leadership to another voter, and returns when there is a new leader. It does
// nothing if this node is not the leader or is the only voter. Writes in flight are finished first.
// Writes that arrive in the meantime wait and are sent to the new leader, so no write fails because
// of the transfer.
func (ho *Handover) StepDown(ctx context.Context) error {
	if !ho.cluster.IsLeader() {
		return nil
	}
	if others, _ := ho.cluster.Voters(); len(others) == 0 {
		return nil // there is no other voter to take over
	}
	if err := ho.disk.RaftStuck(); err != nil {
		return err
	}
	for ho.cluster.IsLeader() {
		if err := ho.TransferLeadership(ctx, ""); !errors.Is(err, command.ErrNotLeader) {
			return err
		}
	}
	return nil // another node has become the leader
}

// YieldLeadership steps down if this node leads and there is another voter. It gives up after
// yieldTimeout.
func (ho *Handover) YieldLeadership(ctx context.Context) error {
	bounded, cancel := context.WithTimeout(ctx, yieldTimeout)
	defer cancel()
	if err := ho.StepDown(bounded); err != nil {
		return fmt.Errorf("transfer leadership: %w", err)
	}
	return nil
}

// Leave transfers leadership away from a node that is about to stop. It also keeps the node from
// being chosen as the leader again while it finishes its remaining work.
func (ho *Handover) Leave(ctx context.Context) error {
	ho.leaving.Store(true)
	return ho.StepDown(ctx)
}

// YieldWithin calls TransferLeadership, and gives up after timeout or when the node stops.
func (ho *Handover) YieldWithin(timeout time.Duration, to string) error {
	ctx, cancel := context.WithTimeout(ho.Ctx, timeout)
	defer cancel()
	return ho.TransferLeadership(ctx, to)
}

// TransferLeadership transfers leadership to the voter with the given ID, or to the best candidate
// if the ID is empty, and returns once that voter leads. No write fails because of the transfer:
// writes in flight finish first, and new writes wait and then go to the new leader.
//
// The target has one election timeout to take over, which a busy voter can miss. The transfer is
// therefore retried until ctx is done, and writes are admitted between the attempts.
//
// It returns command.ErrNotLeader if this node lost leadership for another reason or a different
// voter won, and command.ErrNoTarget if no voter took over.
func (ho *Handover) TransferLeadership(ctx context.Context, to string) error {
	select {
	// Only one transfer runs at a time, because a second one would admit writes again.
	case ho.turn <- struct{}{}:
		defer func() { <-ho.turn }()
	case <-ctx.Done():
		return command.ErrNoTarget.With("another leadership transfer is in progress")
	case <-ho.Ctx.Done():
		return command.ErrStopping
	}
	declined := map[string]bool{}
	for ho.cluster.IsLeader() {
		target := to
		if target == "" {
			target = ho.bestCandidate(declined)
		}
		if target == "" {
			return command.ErrNoTarget.With("there is no other voter")
		}
		err := ho.attempt(ctx, target)
		if err == nil {
			return ho.awaitLeader(ctx, to)
		}
		if !declined[target] {
			ho.Log.Info("leadership transfer failed; retrying", "by", ho.cluster.NameOf(target), "error", err)
		}
		declined[target] = true
		if core.AwaitRetry(ctx) != nil {
			return command.ErrNoTarget.With("%s did not take over leadership: %v", ho.cluster.NameOf(target), err)
		}
	}
	return command.ErrNotLeader
}

// InProgress reports whether a leadership transfer is in progress.
func (ho *Handover) InProgress() bool { return len(ho.turn) > 0 }

// Progress reports whether a leadership transfer is in progress, and how many have succeeded.
func (ho *Handover) Progress() (running bool, finished uint64) {
	running = ho.InProgress() // read first, because a transfer is counted before it ends
	return running, ho.Count.Load()
}

// attempt makes one attempt to transfer leadership to target. If it returns an error, this node
// is still the leader and accepts writes again.
func (ho *Handover) attempt(ctx context.Context, target string) error {
	err := ho.awaitLog(ctx, target) // let the target catch up before blocking writes
	if err == nil {
		err = ho.finishWrites(ctx)
	}
	if err == nil {
		err = ho.electInstead(ctx, target)
	}
	if err == nil || !ho.cluster.IsLeader() {
		ho.Count.Add(1)
		return nil
	}
	ho.group.Unlock()
	return err
}

// finishWrites blocks new writes, and waits until no write is in flight. It stops waiting if the
// state machine is stalled or is waiting for a repair. The writes in flight cannot finish on this
// node then, but their entries are in the log, and the next leader applies them.
func (ho *Handover) finishWrites(ctx context.Context) error {
	idle := ho.group.Lock()
	for {
		changed := ho.cluster.Changes()
		if idle == nil || ho.Facts.RepairAwaited.Load() || ho.Facts.ApplyStalled.Load() {
			return nil
		}
		select {
		case <-idle:
			return nil
		case <-changed:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// electInstead has target elected, and returns once this node is no longer the leader. It waits
// until target has acknowledged the whole log, and then sends it TimeoutNow (Ongaro, Consensus:
// Bridging Theory and Practice, 3.10). The target has one election timeout to take over.
//
// The leadership transfer of hashicorp/raft cannot be used here. If the target does not respond, a
// second transfer to it never finishes. Until it does, Raft rejects every write, even in later
// terms (hashicorp/raft issue 696).
func (ho *Handover) electInstead(ctx context.Context, target string) error {
	if err := ho.awaitLog(ctx, target); err != nil {
		return err
	}
	if err := ho.SendTimeoutNow(target); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, ho.Cfg.Heartbeat)
	defer cancel()
	for {
		changed := ho.cluster.Changes()
		if !ho.cluster.IsLeader() {
			return nil
		}
		if !retry.SleepOr(ctx, core.RetryInterval, changed) {
			return command.ErrPeer.With("it was not elected: %v", ctx.Err())
		}
	}
}

// SendTimeoutNow tells a voter to start an election, and waits up to ElectionWait for its response.
func (ho *Handover) SendTimeoutNow(id string) error {
	req := &raft.TimeoutNowRequest{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte(ho.ID), Addr: []byte(ho.ID)}
	done := make(chan error, 1)
	go func() { // exits when the transport's own timeout expires, at the latest
		var resp raft.TimeoutNowResponse
		done <- ho.transport.TimeoutNow(raft.ServerID(id), raft.ServerAddress(id), req, &resp)
	}()
	select {
	case err := <-done:
		return err
	case <-time.After(ElectionWait):
		return command.ErrPeer.With("no response")
	}
}

// awaitLog waits, for at most Config.Heartbeat, until the voter has acknowledged all entries that
// are in the log now.
func (ho *Handover) awaitLog(ctx context.Context, id string) error {
	ctx, cancel := context.WithTimeout(ctx, ho.Cfg.Heartbeat)
	defer cancel()
	if err := ho.transport.AwaitReplicated(ctx, id, ho.cluster.CurrentTerm(), ho.cluster.LastIndex()); err != nil {
		return command.ErrPeer.With("it has not caught up: %v", err)
	}
	return nil
}

// awaitLeader waits until the leader after a transfer is known. The want argument is the ID of the
// expected leader, or "" to accept any other node. awaitLeader returns nil if the expected voter
// won, command.ErrNotLeader if another voter won, and command.ErrNoLeader if ctx is done first.
func (ho *Handover) awaitLeader(ctx context.Context, want string) error {
	for {
		changed := ho.cluster.Changes()
		switch id := ho.cluster.LeaderID(); {
		case id == "", id == ho.ID && !ho.cluster.IsLeader(): // no leader yet, or stale information
		case id == want, want == "" && id != ho.ID:
			return nil
		default:
			return command.ErrNotLeader.With("%s won the election instead of %s", id, cmp.Or(want, "another voter"))
		}
		if !retry.SleepOr(ctx, core.RetryInterval, changed) {
			return command.ErrNoLeader.With("the leader has stepped down, but no new leader is known yet")
		}
	}
}
