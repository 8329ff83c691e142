package node

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/retry"
)

// An epoch of the cluster begins when a site is made the new home, since the old one
// is lost. Nobody is there to decide it in the log: the seed, one node of that site,
// begins it in its own state, behind the last entry of its log, drops that log, and is
// the only voter. All of that happens at a start, before there is a Raft.
//
// Whoever lives in an earlier epoch learns of it at the first contact, since every
// introduction names the epochs that its sender knows, and stops taking part at once.
// Has it nothing that the new home lacks, it drops its log, too, and enters the epoch
// at a start in the same process; what is left of its state is a prefix of the seed's.
// Else it is fenced: it serves stale reads and waits for its operator.

// catchUpTimeout bounds how long a seed tries to get what the member has whose log goes
// furthest. After that it is again what it was.
const catchUpTimeout = time.Minute

// enterEpoch takes the node into the epoch that it was ordered, or has learned, to enter. It
// is a step of New: the log has been applied up to the commit marker.
func (pm *promotion) enterEpoch(ctx context.Context) error {
	switch p := pm.identity.Promotion(); {
	case p == nil:
		return pm.fence.followEpoch(ctx)
	case !p.Sealed:
		if err := pm.catchUpWith(ctx, *p); err != nil {
			pm.log.Error("the promotion is given up: this node could not get what goes furthest", "from", p.Source, "error", err)
			return pm.identity.SetPromotion(nil)
		}
		if err := pm.sealPromotion(*p); err != nil {
			return err
		}
		return &Restart{Reason: "it has all that the new home is to go on with"}
	default:
		return pm.becomeHome(ctx, *p)
	}
}

// sealPromotion makes a promotion one that is completed, whatever happens. The log ends where
// it says.
func (pm *promotion) sealPromotion(p command.Promotion) error {
	p.Sealed, p.Committed = true, pm.state.Revision()
	return pm.identity.SetPromotion(&p)
}

// becomeHome begins the epoch here. After a crash at any point it does the rest. A seed
// that was away when it was to begin, and meets a home that began meanwhile, gives up.
func (pm *promotion) becomeHome(ctx context.Context, p command.Promotion) error {
	if cluster, members, err := pm.cluster.clusterTable(); err != nil {
		return err
	} else if cluster.Epoch < p.Epoch {
		if pm.isSuperseded(ctx, members) {
			pm.log.Error("the promotion is given up: another site has become home meanwhile", "epoch", p.Epoch)
			if err := pm.identity.SetPromotion(nil); err != nil {
				return err
			}
			return &Restart{Reason: "another site has become home meanwhile"}
		}
		if err := pm.beginEpoch(ctx, p); err != nil {
			return fmt.Errorf("begin epoch %d: %w", p.Epoch, err)
		}
	}
	if err := pm.localLog.dropStaleLog(); err != nil {
		return err
	}
	_, term, err := pm.localLog.lastHeld()
	if err != nil {
		return err
	}
	// No vote was given above it, and none will be below.
	if voted, err := pm.stable.GetUint64(stableTerm); err != nil || voted < term {
		if err := pm.stable.SetUint64(stableTerm, term); err != nil {
			return err
		}
	}
	if err := pm.identity.EnterEpoch(p.Epoch, true); err != nil {
		return err
	}
	pm.log.Warn("this node is the seed of a new home", "site", pm.cfg.Self.Site, "epoch", p.Epoch, "revision", pm.state.Revision())
	return nil
}

// isSuperseded reports whether a member that can be reached lives in a later epoch.
func (pm *promotion) isSuperseded(ctx context.Context, members []command.Member) bool {
	ctx, cancel := context.WithTimeout(ctx, anySiteTimeout(pm.transport, reachLimit))
	defer cancel()
	later := fanOut(members, func(m command.Member) bool {
		if m.ID == pm.id {
			return false
		}
		_, err := pm.transport.CallAddr(ctx, m.RaftAddr, methodPing, nil)
		var refusal interface{ OfPeer() bool }
		refused := errors.As(err, &refusal) && !refusal.OfPeer()
		var unconfirmed *command.UnconfirmedError
		if errors.As(err, &unconfirmed) { // A learner's word is enough to give up, which is safer than a second home.
			err = unconfirmed.Claim
		}
		return refused && errors.Is(err, command.ErrStaleEpoch)
	})
	for range members {
		if <-later {
			return true
		}
	}
	return false
}

// stableTerm is Raft's own name for the current term.
var stableTerm = []byte("CurrentTerm")

// beginEpoch applies all of the log, also what is not known to be committed, since it
// may have been acknowledged, and begins the epoch behind it.
func (pm *promotion) beginEpoch(ctx context.Context, p command.Promotion) error {
	index, term, err := pm.localLog.lastHeld()
	if err != nil {
		return err
	}
	if err := pm.localLog.applyLog(index); err != nil {
		return err
	}
	highest := term
	if voted, err := pm.stable.GetUint64(stableTerm); err == nil {
		highest = max(highest, voted)
	}
	ctx, cancel := context.WithTimeout(ctx, flushLimit)
	defer cancel()
	return pm.state.BeginEpoch(ctx, command.EpochStart{
		Fork: command.Fork{
			Epoch: p.Epoch, Site: pm.cfg.Self.Site, Index: index, Term: term, Committed: p.Committed, At: pm.cfg.Clock.Wall().UTC(),
		},
		Term: highest + 1, Voter: pm.id,
	})
}

// catchUpWith makes this node's log end as the one of p's source does. What comes is what
// its leader would have sent, so a node that goes no further is still what it was.
func (pm *promotion) catchUpWith(ctx context.Context, p command.Promotion) error {
	ctx, cancel := context.WithTimeout(ctx, catchUpTimeout)
	defer cancel()
	index, term, err := pm.localLog.lastHeld()
	if err != nil || index == p.Index && term == p.Term {
		return err
	}
	for {
		err := pm.takeTail(ctx, p)
		if err == nil {
			break
		}
		if errors.Is(err, command.ErrStaleEpoch) {
			return err // the source follows another home
		}
		pm.log.Warn("what goes furthest is not here yet", "from", p.Source, "error", err)
		if !retry.Sleep(ctx, time.Second) {
			return err
		}
	}
	index, term, err = pm.localLog.lastHeld()
	if err == nil && (index != p.Index || term != p.Term) {
		err = fmt.Errorf("%s ended with entry %d of term %d, now this log ends with %d of term %d", p.Source, p.Index, p.Term, index, term)
	}
	return err
}

// takeTail puts the source's log in the place of this node's, behind what the state
// stands for, with a copy first when the source's log does not reach back that far.
func (pm *promotion) takeTail(ctx context.Context, p command.Promotion) error {
	holds, err := pm.localLog.lastHeldIndex()
	if err != nil {
		return err
	}
	page, err := ask[tailPage](ctx, pm.transport, p.SourceAddr, methodTail, committedTail{From: holds + 1})
	if err != nil {
		return err
	}
	if page.First > holds+1 || page.Last < holds+1 && p.Index > holds {
		if err := pm.transfers.repairFrom(ctx, p.SourceAddr, false); err != nil {
			return err
		}
		if err := pm.localLog.dropStaleLog(); err != nil {
			return err
		}
		if holds, err = pm.localLog.lastHeldIndex(); err != nil {
			return err
		}
		if page, err = ask[tailPage](ctx, pm.transport, p.SourceAddr, methodTail, committedTail{From: holds + 1}); err != nil {
			return err
		}
	}
	// The state alone, which holds nothing that was not committed, is what both logs
	// have in common for certain.
	if err := pm.localLog.dropLog(ctx); err != nil {
		return err
	}
	for next := holds + 1; next <= p.Index; {
		if len(page.Entries) == 0 || page.Entries[0].Index != next {
			return fmt.Errorf("the log of %s has no entry %d", p.Source, next)
		}
		if err := pm.logStore.StoreLogs(page.Entries); err != nil {
			return err
		}
		if next = page.Entries[len(page.Entries)-1].Index + 1; next <= p.Index {
			if page, err = ask[tailPage](ctx, pm.transport, p.SourceAddr, methodTail, committedTail{From: next}); err != nil {
				return err
			}
		}
	}
	return nil
}
