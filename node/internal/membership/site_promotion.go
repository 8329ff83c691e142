package membership

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/command/keyrecord"
	"github.com/holdfast-db/holdfast/internal/edgeinfo"
	"github.com/holdfast-db/holdfast/internal/peerproto"
	"github.com/holdfast-db/holdfast/internal/recovery/epochs"
	"github.com/holdfast-db/holdfast/internal/util/bytesutil"
	"github.com/holdfast-db/holdfast/internal/util/retry"
	"github.com/holdfast-db/holdfast/internal/util/wake"
	"github.com/holdfast-db/holdfast/node/internal/core"
	"github.com/holdfast-db/holdfast/node/internal/handover"
	"github.com/holdfast-db/holdfast/node/internal/replica"
	"github.com/holdfast-db/holdfast/node/internal/storage"
)

// A promotion makes another site the home site, when no quorum is left to decide that through the
// log. Two learners have a part in it, and they may be the same node. The source is the learner
// with the most complete log. The seed is a learner at the promoted site, and becomes the first
// voter there.
//
// The seed claims the next epoch from all members that it can reach (site_claim.go), stores the
// promotion, and restarts. Before its Raft instance runs, it applies the source's log and begins
// the epoch as the only voter (site_epoch.go). Logs are compared by their last term, and then by
// their last index. The higher log contains every committed entry of the lower one, unless a later
// leader has replaced its end; see epochs.Fork.Has.
//
// The point at which the epoch began (epochs.Fork) is part of the state and of every handshake. A
// member in an earlier epoch therefore learns at first contact whether it has entries beyond that
// point, and either follows the new home site or is fenced (storage/fence.go).

// promotionStatusTimeout is how long this node waits for a member's promotion status. reachTimeout
// is how long a node waits for a member to respond to a ping or a claim.
const (
	promotionStatusTimeout = 2 * time.Second
	reachTimeout           = time.Second
)

// restartGrace is how long the seed waits before it restarts, so that its response to the promotion
// request can be sent first.
const restartGrace = 100 * time.Millisecond

// Promotion makes another site the home site.
type Promotion struct {
	*core.Env
	state interface {
		BeginEpoch(ctx context.Context, e epochs.EpochStart) error
		Scrub() error
		core.StateReader
	}
	logStore  raft.LogStore
	stable    raft.StableStore
	identity  core.Identity
	transport core.Caller
	cluster   *core.ClusterView
	guard     *storage.StateGuard
	pauser    *core.Pauser
	transfers *replica.StateTransfer
	handover  *handover.Handover
	localLog  *storage.LocalLog
	fence     *storage.Fence

	claimed   claimed
	accepting wake.Mutex // held during AcceptPromotion
	scrub     *seedScrub // guarded by accepting
}

// PromoteSite makes site the new home site after the current one is permanently lost. One of its
// learners, the seed, starts a new epoch from the data of the most advanced learner.
//
// If confirm is empty, PromoteSite only returns the plan. Otherwise confirm must equal the plan's
// confirmation text. The seed has then stored the request durably when PromoteSite returns, and
// completes the promotion by itself, even after a crash.
//
// With force, the promotion proceeds although some voters of the home site are reachable, as long
// as they are not a majority. Data that only those voters have is set aside later.
//
// After these errors, nothing has changed:
//
//   - command.ErrNoTarget: the site has no learner that could be the seed.
//   - command.ErrHomeReachable: voters of the home site still respond.
//   - command.ErrPlanChanged: confirm does not match the current plan.
//   - An error with which the seed rejected the request.
//
// After command.ErrOutcomeUnknown, the seed may have accepted the request.
func (pm *Promotion) PromoteSite(ctx context.Context, site, confirm string, force bool) (command.PromotionPlan, error) {
	plan, request, err := pm.planPromotion(ctx, site, force)
	if err != nil || confirm == "" {
		return plan, err
	}
	if strings.TrimSuffix(confirm, command.ConfirmPauseLocks) != plan.Confirm {
		return plan, command.ErrPlanChanged.With("the current plan's confirmation is %s, but %s was given", plan.Confirm, confirm)
	}
	pm.Log.Warn("promoting a site", "site", site, "seed", plan.Seed, "source", plan.Source, "revision", plan.Revision, "epoch", plan.Epoch)
	if err := pm.sendPromotion(ctx, plan, request); err != nil {
		if errors.Is(err, command.ErrNotReady) && retry.Sleep(ctx, reachTimeout) {
			// The seed is still verifying its replica. The plan may have changed in the meantime.
			return pm.PromoteSite(ctx, site, confirm, force)
		}
		return plan, err
	}
	plan.Started = true
	return plan, nil
}

// sendPromotion asks the seed, which may be this node, to carry out the promotion.
func (pm *Promotion) sendPromotion(ctx context.Context, plan command.PromotionPlan, request epochs.Promotion) error {
	seed := plan.Members[slices.IndexFunc(plan.Members, func(s command.Standing) bool { return s.Name == plan.Seed })]
	if seed.ID == pm.ID {
		return pm.AcceptPromotion(request)
	}
	_, err := pm.transport.Call(ctx, seed.ID, peerproto.MethodPromote, bytesutil.MustJSON(request))
	return err
}

// planPromotion collects the promotion status of all members, and checks that site can be promoted.
// It returns the plan to show to the operator, and the request to send to the seed.
func (pm *Promotion) planPromotion(ctx context.Context, site string, force bool) (command.PromotionPlan, epochs.Promotion, error) {
	var request epochs.Promotion
	if err := pm.Facts.FencedOff(); err != nil {
		return command.PromotionPlan{}, request, err
	}
	cluster, members, err := pm.cluster.ClusterTable()
	if err != nil {
		return command.PromotionPlan{}, request, err
	}
	// The identity has a later epoch than the state if a promoted site was lost before this node
	// had received its data. That epoch counts too.
	_, epoch := pm.identity.Cluster()
	plan := command.PromotionPlan{Site: site, HomeSite: cluster.HomeSite, Epoch: max(cluster.Epoch, epoch) + 1}
	switch {
	case cluster.ID == "":
		return plan, request, command.ErrNotReady
	case site == cluster.HomeSite:
		return plan, request, command.ErrNoTarget.With("%s is already the home site", site)
	case !slices.ContainsFunc(members, func(m command.Member) bool { return m.Site == site }):
		return plan, request, pm.errNoMembers(site, members)
	}
	plan.Members = pm.promotionStatuses(ctx, members)
	if err := pm.Facts.FencedOff(); err != nil {
		return plan, request, err // a handshake has just revealed a later epoch
	}
	if err := checkHomeLost(&plan, force); err != nil {
		return plan, request, err
	}
	plan.WidenedEdges = pm.restrictedEdges(site)
	request, err = chooseSeed(&plan)
	if err == nil && pm.Cfg.MayVote != nil && pm.Cfg.MayVote() != nil { // the seed would reject a request from this node
		err = command.ErrWrongCertificate.With("%s has a learner's certificate and cannot start a promotion: send the command to %s",
			pm.Cfg.Self.Name, plan.Seed)
	}
	return plan, request, err
}

// errNoMembers returns the error for promoting a site that has no members.
func (pm *Promotion) errNoMembers(site string, members []command.Member) error {
	view, err := pm.state.View()
	if err != nil {
		return err
	}
	defer view.Close()
	edges, err := edgeinfo.ReadEdges(view)
	if err != nil {
		return err
	}
	sites := strings.Join(siteNames(members), ", ")
	if slices.ContainsFunc(edges, func(e command.EdgeRecord) bool { return e.Site == site }) {
		return command.ErrNoTarget.With("site %s has only edges and cannot be promoted, because an edge has no Raft log and may lack keys; the sites with members are %s",
			site, sites)
	}
	return command.ErrNoTarget.With("there is no site %q; the sites are %s", site, sites)
}

func siteNames(members []command.Member) (names []string) {
	for _, m := range members {
		names = append(names, m.Site)
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// MemberStatuses returns the replica status of each given member. It also returns the latest epoch that this node knows of,
// including any that those members have just reported.
func (pm *Promotion) MemberStatuses(ctx context.Context, members []command.Member) ([]command.Standing, uint64) {
	all := pm.promotionStatuses(ctx, members)
	return all, pm.latestEpoch()
}

func (pm *Promotion) latestEpoch() uint64 {
	origins := pm.Origins()
	return max(origins.Epoch, epochs.Latest(origins.Forks))
}

// promotionStatuses queries all members concurrently, and returns their statuses sorted by name.
func (pm *Promotion) promotionStatuses(ctx context.Context, members []command.Member) []command.Standing {
	ctx, cancel := context.WithTimeout(ctx, promotionStatusTimeout+8*pm.transport.RoundTrip(""))
	defer cancel()
	all := make([]command.Standing, len(members))
	var asked sync.WaitGroup
	for i, m := range members {
		asked.Go(func() { all[i] = pm.promotionStatusOf(ctx, m) })
	}
	asked.Wait()
	slices.SortFunc(all, func(a, b command.Standing) int { return strings.Compare(a.Name, b.Name) })
	return all
}

// promotionStatusOf queries one member. If the member does not respond, the result has Reachable
// set to false.
func (pm *Promotion) promotionStatusOf(ctx context.Context, m command.Member) command.Standing {
	if m.ID == pm.ID {
		return pm.PromotionStatus(ctx)
	}
	s := command.Standing{ID: m.ID, Name: m.Name, Site: m.Site, Address: m.RaftAddr, Role: m.Role}
	s.Voter = pm.cluster.IsVoter(m.ID)
	answer, err := pm.transport.Call(ctx, m.ID, peerproto.MethodPromotionStatus, nil)
	var response command.Standing
	if err != nil || json.Unmarshal(answer, &response) != nil || response.ID != m.ID {
		return s
	}
	return response
}

// PromotionStatus returns the position of this node's log, the voters that it can reach, and
// whether it can take part in a promotion.
func (pm *Promotion) PromotionStatus(ctx context.Context) command.Standing {
	self := pm.Cfg.Self
	s := command.Standing{
		ID: pm.ID, Name: self.Name, Site: self.Site, Address: self.RaftAddr, Role: self.Role, Reachable: true,
		Revision: pm.state.Revision(), Certified: pm.state.LastFresh(), CutOff: "never", HistoryFrom: pm.state.HistoryFrom(),
	}
	s.Voter, s.Fenced = pm.cluster.IsVoter(pm.ID), pm.isFenced()
	if since, ok := pm.cluster.LastContact(); ok {
		s.CutOff = since.Round(time.Millisecond).String()
	}
	var err error
	if s.LastIndex, s.LastTerm, err = pm.localLog.LastHeld(); err != nil {
		s.Unfit = err.Error()
	}
	s.Reaches = pm.reaches(ctx)
	s.MayOnlyLearn = pm.Cfg.MayVote != nil && pm.Cfg.MayVote() != nil
	switch unfit := pm.handover.Ineligible(); {
	case s.Unfit != "":
	case unfit != nil:
		s.Unfit = unfit.Error()
	case pm.guard.StateError() != nil:
		s.Unfit = pm.guard.StateError().Error()
	case len(pm.state.Corruptions()) > 0:
		s.Unfit = unfitCorrupt
	case pm.Cfg.CheckSeed != nil && pm.Cfg.CheckSeed() != nil:
		s.Unfit = pm.Cfg.CheckSeed().Error()
	case pm.pauser.Paused():
		s.Unfit = "it is paused"
	case s.Certified.IsZero():
		s.Unfit = "its replica is not complete yet"
	}
	return s
}

// reaches returns the sorted names of the voters that respond to a ping from this node. It includes
// the leader that Raft knows. A leader hint may be outdated, so its leader counts only if it responds.
func (pm *Promotion) reaches(ctx context.Context) (reached []string) {
	ctx, cancel := context.WithTimeout(ctx, core.AnySiteTimeout(pm.transport, reachTimeout))
	defer cancel()
	if _, _, err := pm.cluster.ClusterTable(); err != nil {
		return nil
	}
	voters, leader := pm.cluster.AllVoters(), pm.cluster.LeaderID()
	if leader != "" && pm.cluster.HasLeaderHint() && !slices.Contains(voters, leader) {
		voters = append(slices.Clip(voters), leader)
	}
	answers := core.FanOut(voters, func(id string) string {
		if id != pm.ID {
			if _, err := pm.transport.Call(ctx, id, peerproto.MethodPing, nil); err != nil {
				return ""
			}
		}
		return pm.cluster.NameOf(id)
	})
	for range voters {
		if name := <-answers; name != "" {
			reached = append(reached, name)
		}
	}
	if leader := pm.cluster.LeaderID(); leader != "" && !pm.cluster.HasLeaderHint() && !slices.Contains(reached, pm.cluster.NameOf(leader)) {
		reached = append(reached, pm.cluster.NameOf(leader))
	}
	slices.Sort(reached)
	return reached
}

// restrictedEdges returns the names of a site's edges, unless its policy is known to give them all keys. An unreadable
// record must not prevent a promotion.
func (pm *Promotion) restrictedEdges(site string) (names []string) {
	v, err := pm.state.View()
	if err != nil {
		return nil
	}
	defer v.Close()
	policies, err := command.ReadSitePolicies(v)
	labels, labelsErr := command.ReadLabels(v, site)
	if err == nil && labelsErr == nil && policies.Select(site, labels).Subset(site).Includes(keyrecord.AllKeys()) {
		return nil
	}
	edges, _ := edgeinfo.ReadEdges(v)
	for _, e := range edges {
		if e.Site == site {
			names = append(names, e.Name)
		}
	}
	return names
}

// checkHomeLost fills in p.Unreachable and p.HomeReached. It returns command.ErrHomeReachable if
// the members can reach a majority of the voters or, unless force is set, any voter.
func checkHomeLost(p *command.PromotionPlan, force bool) error {
	voters := 0
	for _, s := range p.Members {
		if s.Voter {
			voters++
		}
		if !s.Reachable {
			p.Unreachable = append(p.Unreachable, s.Name)
		}
		p.HomeReached = append(p.HomeReached, s.Reaches...)
	}
	slices.Sort(p.HomeReached)
	p.HomeReached = slices.Compact(p.HomeReached)
	switch reached := len(p.HomeReached); {
	case reached > voters/2:
		return command.ErrHomeReachable.With("a majority of its voters is reachable (%s)", strings.Join(p.HomeReached, ", "))
	case reached > 0 && !force:
		return command.ErrHomeReachable.With("some of its voters are reachable (%s): stop them, or force the promotion; writes that only they have are saved to a file when they rejoin",
			strings.Join(p.HomeReached, ", "))
	}
	return nil
}

// chooseSeed selects the source and the seed, records them in p, and returns the request for the
// seed. The source is the learner with the most complete log. The seed is the learner with the most
// complete log at the promoted site. If no log is more complete than the seed's, the seed is its
// own source.
func chooseSeed(p *command.PromotionPlan) (request epochs.Promotion, err error) {
	further := func(a, b *command.Standing) bool {
		return command.CompareLogs(*a, *b) > 0
	}

	var source, seed *command.Standing
	var unfit, mayOnlyLearn []string
	for i := range p.Members {
		s := &p.Members[i]
		switch {
		case !s.Reachable || s.Voter:
			continue
		case s.Unfit != "":
			if s.Site == p.Site {
				unfit = append(unfit, fmt.Sprintf("%s: %s", s.Name, s.Unfit))
			}
			continue
		}
		if source == nil || further(s, source) {
			source = s
		}
		if s.Site == p.Site && s.MayOnlyLearn {
			mayOnlyLearn = append(mayOnlyLearn, s.Name)
		} else if s.Site == p.Site && (seed == nil || further(s, seed)) {
			seed = s
		}
	}

	if len(mayOnlyLearn) > 0 {
		unfit = append(unfit, strings.Join(mayOnlyLearn, ", ")+
			": only a learner's certificate, so use holdfast recover, or restart the node with the cluster secret in --tls-secret-file, or with a voter's certificate")
	}
	if i := slices.IndexFunc(unfit, func(why string) bool { return strings.HasSuffix(why, unfitCorrupt) }); i >= 0 {
		unfit[i] += "; " + corruptSeedRemedy
	}
	switch {
	case seed == nil && len(unfit) > 0:
		return request, command.ErrNoTarget.With("no learner of site %s can be the seed: %s", p.Site, strings.Join(unfit, "; "))
	case seed == nil:
		return request, command.ErrNoTarget.With("no learner of site %s is reachable", p.Site)
	case !further(source, seed):
		source = seed
	}

	p.Seed, p.Source, p.Revision, p.Certified = seed.Name, source.Name, source.Revision, source.Certified
	p.Confirm = p.ConfirmText()
	request = epochs.Promotion{Epoch: p.Epoch, Index: source.LastIndex, Term: source.LastTerm}
	if source != seed {
		request.Source, request.SourceAddr = source.Name, source.Address
	}
	return request, nil
}

// AcceptPromotion makes this node the seed of a new home site. When it returns nil, the promotion
// is durable. The node then restarts at once, and carries out the promotion during startup.
func (pm *Promotion) AcceptPromotion(p epochs.Promotion) error {
	if pm.Cfg.MayVote != nil {
		if err := pm.Cfg.MayVote(); err != nil {
			return err
		}
	}
	// All requests to this seed share one claim, so a duplicate that fails must not release it.
	pm.accepting.Lock()
	defer pm.accepting.Unlock()
	if err := pm.Facts.FencedOff(); err != nil {
		return err
	}
	if err := pm.verifySeed(); err != nil {
		return err
	}
	if err := pm.claimEpoch(p); err != nil {
		return err
	}
	err := pm.beginPromotion(p)
	if err != nil {
		pm.releaseEpoch(p)
	}
	return err
}

// beginPromotion stores the promotion, stops this node's participation in the current epoch, and
// schedules a restart.
func (pm *Promotion) beginPromotion(p epochs.Promotion) error {
	why := command.ErrStopping.With("%s is becoming the home site", pm.Cfg.Self.Site)
	err := pm.fence.FenceAfter(why, func() error { return pm.storePromotion(p) })
	if err == nil {
		time.AfterFunc(restartGrace, func() { pm.Restart("this node is becoming the seed of the new home site") })
	}
	return err
}

// storePromotion makes the promotion durable if its plan is still valid.
func (pm *Promotion) storePromotion(p epochs.Promotion) error {
	_, epoch := pm.identity.Cluster()
	index, term, err := pm.localLog.LastHeld()
	switch {
	case err != nil:
		return err
	case pm.Facts.FencedOff() != nil:
		return pm.Facts.FencedOff()
	case p.Epoch != epoch+1:
		return command.ErrPlanChanged.With("%s is in epoch %d, but the promotion is for epoch %d", pm.Cfg.Self.Name, epoch, p.Epoch)
	case pm.cluster.LeaderID() != "":
		return command.ErrHomeReachable.With("%s is still in contact with a leader", pm.Cfg.Self.Name)
	case p.Source == "" && (index != p.Index || term != p.Term):
		return command.ErrPlanChanged.With("the log of %s ends at entry %d of term %d, but the plan expects entry %d of term %d",
			pm.Cfg.Self.Name, index, term, p.Index, p.Term)
	}
	if p.Source == "" {
		return pm.sealPromotion(p)
	}
	return pm.identity.SetPromotion(&p)
}
