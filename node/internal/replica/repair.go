package replica

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/retry"
	"github.com/holdfast-db/holdfast/node/internal/core"
	"github.com/holdfast-db/holdfast/node/internal/handover"
)

const (
	repairRetryDelay    = time.Second // doubles after each failed attempt
	repairMaxRetryDelay = 30 * time.Second
	// rangeTries is the number of refused attempts to fetch only the corrupt ranges before falling back
	// to a full state transfer. An attempt that reaches no member does not count.
	rangeTries = 3
)

// Repairer replaces corrupt or diverged state with that of another member.
type Repairer struct {
	*core.Env
	state     core.StateReader
	identity  core.Identity
	transport core.LinkMonitor
	cluster   *core.ClusterView
	handover  *handover.Handover
	verifier  *Verifier
	transfers *StateTransfer

	repairNeeded <-chan struct{} // the verifier posts its requests here
	refusals     int             // refused attempts of the current repair; used only by Run
}

// Run repairs the state whenever it is found to be corrupt or to differ from the leader's. It
// returns when the node stops.
func (rp *Repairer) Run() {
	for { // the first pass repairs corruption that was found before Start
		backoff := retry.Backoff{Min: repairRetryDelay, Max: repairMaxRetryDelay}
		for rp.refusals = 0; ; {
			rp.recordDivergence()
			err := rp.repair(rp.Ctx)
			rp.recordDivergence()
			if err == nil {
				break
			}
			delay := backoff.Next()
			rp.Log.Warn("cannot repair the replica; retrying", "error", err, "again-in", delay)
			if !retry.Sleep(rp.Ctx, delay) {
				return
			}
		}
		select {
		case <-rp.state.CorruptionFound():
		case <-rp.repairNeeded:
		case <-rp.Ctx.Done():
			return
		}
	}
}

// recordDivergence stores whether the state is known to differ from the leader's, so that a node
// that restarts without a leader does not serve it.
func (rp *Repairer) recordDivergence() {
	revision := rp.Facts.Diverged()
	if revision == rp.identity.Diverged() {
		return
	}
	if err := rp.identity.SetDiverged(revision); err != nil {
		rp.Log.Warn("cannot record whether the replica has diverged", "error", err)
	}
}

// repair makes one attempt at whichever repair is needed.
func (rp *Repairer) repair(ctx context.Context) error {
	switch d := rp.verifier.currentDivergence(); {
	case d != nil:
		return rp.repairDivergence(ctx, d)
	case rp.verifier.outvoted():
		rp.Log.Error("this replica has diverged from a majority of the voters; transferring leadership")
		return rp.handover.YieldLeadership(ctx)
	case len(rp.state.Corruptions()) > 0:
		return rp.repairCorruption(ctx)
	}
	return nil
}

// repairDivergence replaces this node's state with the leader's, once a majority of the voters
// agrees with the leader. If this node is the leader, it transfers leadership instead.
func (rp *Repairer) repairDivergence(ctx context.Context, d *core.Divergence) error {
	if rp.cluster.IsLeader() {
		err := rp.handover.YieldLeadership(ctx)
		if err == nil && rp.cluster.IsLeader() {
			rp.verifier.clearDivergence(d) // it is the only voter, so its state is authoritative
		}
		return err
	}
	leader := rp.cluster.LeaderID()
	if leader == "" {
		return command.ErrNoLeader
	}
	if !d.Located {
		if err := rp.verifier.findFirst(ctx, d, leader); err != nil {
			if !errors.Is(err, command.ErrCorrupt) { // setAside would miss the earlier changes
				return fmt.Errorf("find the revision at which the replica diverged: %w", err)
			}
			rp.Log.Warn("cannot find the revision at which the replica diverged", "error", err)
		}
		d.Located = true
		if !d.Confirmed.Load() {
			rp.Log.Warn("this replica differs from the leader's; waiting for the voters to decide which is correct", "from-revision", d.First.Load())
		}
	}
	if !d.Confirmed.Load() {
		return nil // the next probe brings a new comparison
	}
	if err := rp.verifier.setAside(ctx, d); err != nil {
		return err
	}
	rp.Log.Warn("replacing the diverged replica with the leader's", "from-revision", d.First.Load(), "leader", leader)
	if err := rp.transfers.replaceState(ctx, leader); err != nil {
		return err
	}
	rp.verifier.clearDivergence(d)
	return nil
}

// repairCorruption fetches the corrupt ranges from other members. It replaces the whole state
// instead if a member responded but none of the reachable members had the ranges, or if the members
// keep refusing. Every attempt asks for the ranges first, because another member may be reachable now.
func (rp *Repairer) repairCorruption(ctx context.Context) error {
	var problem error = errors.New("there is no other member")
	full, refused := false, false
	for from := range retry.Candidates(rp.cluster.Sources) {
		if full && !rp.transport.Link(from).Connected {
			continue // do not wait for a site that is cut off
		}
		problem = rp.transfers.FetchMissing(ctx, from)
		if problem == nil && len(rp.state.Corruptions()) == 0 {
			return nil
		}
		full = full || rp.transfers.repairFailed(problem)
		refused = refused || (errors.As(problem, new(*command.Error)) && !LinkFailed(problem))
	}
	if refused {
		rp.refusals++
		full = full || rp.refusals > rangeTries
	}
	if !full {
		return problem
	}
	// Replace a leader's state only if no other voter can lead.
	if err := rp.handover.YieldLeadership(ctx); err != nil {
		return err
	}
	rp.Log.Warn("repairing corrupt data from another member")
	for from := range retry.Candidates(rp.cluster.Sources) {
		if problem = rp.transfers.replaceState(ctx, from); problem == nil {
			return nil
		}
	}
	return problem
}
