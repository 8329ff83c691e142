package membership

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/recovery/epochs"
)

// Reclaim makes this fenced voter the seed of an epoch that continues its own, in place of the later epochs that have
// fenced it. It does so only if a majority of the voters is fenced, and none of them has a more complete log. This log then has
// every acknowledged write, and no further one can be acknowledged.
//
// A fenced voter still accepts tokens that were revoked later, so it never replaces a promoted site, or a successor that it
// finds running.
//
// After a nil result, the node restarts and completes the promotion by itself. After an error, nothing has changed.
func (pm *Promotion) Reclaim(ctx context.Context) error {
	pm.accepting.Lock()
	defer pm.accepting.Unlock()
	statuses := pm.promotionStatuses(ctx, pm.state.Members())
	_, epoch := pm.identity.Cluster()
	voters, own := pm.cluster.AllVoters(), pm.PromotionStatus(ctx)
	statuses = slices.DeleteFunc(statuses, func(s command.Standing) bool { return !s.Fenced || !slices.Contains(voters, s.ID) })
	switch {
	case !own.Fenced || !own.Voter:
		return command.ErrNoTarget.With("%s is not a fenced voter", own.Name)
	case slices.ContainsFunc(pm.identity.Forks(), func(f epochs.Fork) bool { return f.Epoch > epoch && f.Succeeds == 0 }):
		return command.ErrNoTarget.With("a promotion has fenced %s, and only a rebuild can be undone; see holdfast rejoin --help", own.Name)
	case pm.fence.SuccessorLeads(ctx):
		return command.ErrHomeReachable.With("the cluster that has fenced %s still has a leader", own.Name)
	case len(statuses) <= len(voters)/2:
		return command.ErrNoTarget.With("only %d of the %d voters respond as fenced, so the others may have acknowledged writes that these lack; start a majority, with this release",
			len(statuses), len(voters))
	case slices.ContainsFunc(statuses, func(s command.Standing) bool { return command.CompareLogs(s, own) > 0 }):
		return command.ErrPlanChanged.With("another voter has a more complete log than %s", own.Name)
	}
	if err := pm.verifySeed(); err != nil {
		return err
	}
	p := epochs.Promotion{Epoch: pm.latestEpoch() + 1, Index: own.LastIndex, Term: own.LastTerm, Reclaims: true}
	why := command.ErrStopping.With("%s is becoming the home site again", own.Site)
	err := pm.fence.FenceAfter(why, func() error { return pm.sealPromotion(p) })
	if err == nil {
		time.AfterFunc(restartGrace, func() { pm.Restart("this voter is reclaiming the cluster") })
	}
	return err
}

// isFenced reports whether this node has left its epoch for good, with entries that the later epoch lacks.
func (pm *Promotion) isFenced() bool { return errors.Is(pm.Facts.FencedOff(), command.ErrFenced) }

// resumeEpoch completes the start of an epoch for Reclaim. Its revisions must pass those of the epochs that it cancels.
// The new leader calls the other voters, which have stopped calling anyone.
func (pm *Promotion) resumeEpoch(start *epochs.EpochStart) {
	_, start.Fork.Resumes = pm.identity.Cluster()
	for _, f := range pm.identity.Forks() {
		start.After = max(start.After, f.Begins)
	}
	for _, m := range pm.state.Members() {
		if m.Role.MayVote() {
			start.Fork.Voters = append(start.Fork.Voters, m.RaftAddr)
		}
	}
}
