package membership

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/peerproto"
	"github.com/holdfast-db/holdfast/internal/recovery/epochs"
	"github.com/holdfast-db/holdfast/internal/util/retry"
	"github.com/holdfast-db/holdfast/node/internal/core"
	"github.com/holdfast-db/holdfast/node/internal/storage"
)

// A new epoch begins when a site is promoted to replace a lost home site. No quorum is left to
// decide that through the log. Instead the seed, one node at the promoted site, records the new
// epoch in its own state after the last entry of its log. It then discards the log and becomes the
// only voter. All of this happens during startup, before Raft runs.
//
// Every handshake lists the epochs that its sender knows. A node in an earlier epoch therefore
// learns of the new one at first contact, and stops participating at once. If it has no entries
// that the new home site lacks, it restarts within the same process, discards its log, and enters
// the new epoch. Its remaining state is a prefix of the seed's. Otherwise a learner sets its extra
// writes aside and joins as a new member, as after a disk revert. A voter or spare is fenced: it
// serves only stale reads until an operator intervenes (storage/fence.go).

// catchUpTimeout is how long a seed tries to fetch the entries of the source, the member with the
// most complete log. After that it abandons the promotion and keeps its previous role.
const catchUpTimeout = time.Minute

// EnterEpoch continues a stored promotion, or else follows a later epoch that this node has learned
// of. It runs during node.New, after the log has been applied up to the commit marker.
func (pm *Promotion) EnterEpoch(ctx context.Context) error {
	switch p := pm.identity.Promotion(); {
	case p == nil:
		// The first voter of a successor finds its epoch begun, because a restore has written its state.
		if forks := pm.state.Forks(); len(forks) > 0 && forks[len(forks)-1].Succeeds > 0 && forks[len(forks)-1].Begins == pm.state.Revision() {
			if err := pm.raiseTerm(); err != nil {
				return err
			}
		}
		return pm.fence.FollowEpoch(ctx)
	case !p.Sealed:
		if err := pm.catchUpWith(ctx, *p); err != nil {
			pm.Log.Error("abandoning the promotion: cannot fetch the latest data from the most up-to-date member", "from", p.Source, "error", err)
			return pm.identity.SetPromotion(nil)
		}
		if err := pm.sealPromotion(*p); err != nil {
			return err
		}
		return &core.Restart{Reason: "this node has fetched the latest data for the new home site"}
	default:
		return pm.becomeHome(ctx, *p)
	}
}

// sealPromotion durably marks a promotion as ready to be completed, even after a crash. The local
// log must end at the index and term in p.
func (pm *Promotion) sealPromotion(p epochs.Promotion) error {
	end, err := pm.localLog.LogEnd()
	if err != nil {
		return err
	}
	p.Sealed, p.Committed, p.Applied = true, pm.state.Revision(), epochs.LogPosition{Index: end.Index, Term: end.Term}
	return pm.identity.SetPromotion(&p)
}

// becomeHome begins the new epoch with this node as its seed. It can be repeated after a crash at
// any point. If the seed was down for a while, and finds that another site has been promoted in the
// meantime, it abandons its own promotion.
func (pm *Promotion) becomeHome(ctx context.Context, p epochs.Promotion) error {
	if cluster, members, err := pm.cluster.ClusterTable(); err != nil {
		return err
	} else if cluster.Epoch < p.Epoch {
		if !p.Reclaims && pm.isSuperseded(ctx, members) {
			pm.Log.Error("abandoning the promotion: another site was promoted first", "epoch", p.Epoch)
			if err := pm.identity.SetPromotion(nil); err != nil {
				return err
			}
			return &core.Restart{Reason: "another site was promoted first"}
		}
		if err := pm.beginEpoch(ctx, p); err != nil {
			return fmt.Errorf("begin epoch %d: %w", p.Epoch, err)
		}
	}
	if err := pm.localLog.DropStaleLog(); err != nil {
		return err
	}
	if err := pm.raiseTerm(); err != nil {
		return err
	}
	if err := pm.identity.EnterEpoch(p.Epoch, true); err != nil {
		return err
	}
	pm.Log.Warn("promotion complete: this node is the seed of the new home site", "site", pm.Cfg.Self.Site, "epoch", p.Epoch, "revision", pm.state.Revision())
	return nil
}

// raiseTerm raises Raft's stored term to that of the last entry, which no leader has sent if this node began the
// epoch. This node must not vote or lead in a lower term.
func (pm *Promotion) raiseTerm() error {
	_, term, err := pm.localLog.LastHeld()
	if err != nil {
		return err
	}
	if voted, err := pm.stable.GetUint64(stableTerm); err == nil && voted >= term {
		return nil
	}
	return pm.stable.SetUint64(stableTerm, term)
}

// isSuperseded reports whether any reachable member is in a later epoch than this node.
func (pm *Promotion) isSuperseded(ctx context.Context, members []command.Member) bool {
	ctx, cancel := context.WithTimeout(ctx, core.AnySiteTimeout(pm.transport, reachTimeout))
	defer cancel()
	later := core.FanOut(members, func(m command.Member) bool {
		if m.ID == pm.ID {
			return false
		}
		_, err := pm.transport.CallAddr(ctx, m.RaftAddr, peerproto.MethodPing, nil)
		var refusal interface{ OfPeer() bool }
		refused := errors.As(err, &refusal) && !refusal.OfPeer()
		// A learner's report of a later epoch is unconfirmed, but accept it anyway. Abandoning the
		// promotion is safer than creating a second home site.
		if unconfirmed, ok := errors.AsType[*command.UnconfirmedError](err); ok {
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

// stableTerm is the key under which hashicorp/raft keeps the current term in its stable store.
var stableTerm = []byte("CurrentTerm")

// beginEpoch applies the whole log, and begins the epoch after its last entry. It also applies
// entries that are not known to be committed, because they may have been acknowledged to clients.
func (pm *Promotion) beginEpoch(ctx context.Context, p epochs.Promotion) error {
	index, term, err := pm.localLog.LastHeld()
	if err != nil {
		return err
	}
	if err := pm.localLog.ApplyLog(index); err != nil {
		return err
	}
	highest := term
	if voted, err := pm.stable.GetUint64(stableTerm); err == nil {
		highest = max(highest, voted)
	}
	ctx, cancel := context.WithTimeout(ctx, storage.FlushLimit)
	defer cancel()
	start := epochs.EpochStart{
		Fork: epochs.Fork{
			Epoch: p.Epoch, Site: pm.Cfg.Self.Site, Index: index, Term: term, Committed: p.Committed, At: pm.Cfg.Clock.Wall().UTC(),
			EarlierTerms: pm.localLog.EarlierTerms(p.Applied, storage.Entry{Index: index, Term: term}),
		},
		Term: highest + 1, Voter: pm.ID,
	}
	if p.Reclaims {
		pm.resumeEpoch(&start)
	}
	return pm.state.BeginEpoch(ctx, start)
}

// catchUpWith fetches data from the promotion's source until this node's log ends at the same entry
// as the source's. The old leader would have sent the same data, so this node remains a valid
// member of the old epoch if the promotion is abandoned.
func (pm *Promotion) catchUpWith(ctx context.Context, p epochs.Promotion) error {
	ctx, cancel := context.WithTimeout(ctx, catchUpTimeout)
	defer cancel()
	index, term, err := pm.localLog.LastHeld()
	if err != nil || (index == p.Index && term == p.Term) {
		return err
	}
	for {
		err := pm.takeTail(ctx, p)
		if err == nil {
			break
		}
		if errors.Is(err, command.ErrStaleEpoch) || errors.Is(err, errSourceConflicts) {
			return err // a retry cannot help if the source has followed another promotion, or has another log
		}
		pm.Log.Warn("cannot fetch the latest data from the most up-to-date member; retrying", "from", p.Source, "error", err)
		if !retry.Sleep(ctx, time.Second) {
			return err
		}
	}
	index, term, err = pm.localLog.LastHeld()
	if err == nil && (index != p.Index || term != p.Term) {
		err = fmt.Errorf("the log of %s ended at entry %d of term %d, but this node's log ends at entry %d of term %d", p.Source, p.Index, p.Term, index, term)
	}
	return err
}

// takeTail replaces this node's log with the source's entries that follow the local state. If the
// source's log does not reach back that far, takeTail first fetches a state transfer.
func (pm *Promotion) takeTail(ctx context.Context, p epochs.Promotion) error {
	holds, err := pm.localLog.LastHeldIndex()
	if err != nil {
		return err
	}
	page, err := pm.sourceTail(ctx, p, holds+1)
	if err != nil {
		return err
	}

	if page.First > holds+1 || (page.Last < holds+1 && p.Index > holds) {
		if err := pm.transfers.RepairFrom(ctx, p.SourceAddr, false); err != nil {
			return err
		}
		if err := pm.localLog.DropStaleLog(); err != nil {
			return err
		}
		if holds, err = pm.localLog.LastHeldIndex(); err != nil {
			return err
		}
		if page, err = pm.sourceTail(ctx, p, holds+1); err != nil {
			return err
		}
	}

	if err := pm.checkSource(ctx, p); err != nil {
		return err
	}
	// Discard the local log. Only the state is known to agree with the source's log.
	if err := pm.localLog.DropLog(ctx); err != nil {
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
			if page, err = pm.sourceTail(ctx, p, next); err != nil {
				return err
			}
		}
	}
	return nil
}

// sourceTail fetches one page of the source's log, starting at the given index.
func (pm *Promotion) sourceTail(ctx context.Context, p epochs.Promotion, from uint64) (storage.TailPage, error) {
	return core.Ask[storage.TailPage](ctx, pm.transport, p.SourceAddr, peerproto.MethodTail, storage.CommittedTail{From: from})
}

var errSourceConflicts = errors.New("its log lacks entries that this node knows to be committed; stop that member, and promote the site again")

// checkSource returns errSourceConflicts unless the source's log continues this node's state. The log may
// end with entries of a leader that committed nothing. Entries that it has trimmed were committed.
func (pm *Promotion) checkSource(ctx context.Context, p epochs.Promotion) error {
	end, err := pm.localLog.LogEnd()
	if err != nil {
		return err
	}
	page, err := pm.sourceTail(ctx, p, end.Index)
	if err == nil && (p.Index < end.Index || (len(page.Entries) > 0 && page.Entries[0].Term != end.Term)) {
		return errSourceConflicts
	}
	return err
}
