package node

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/holdfast-db/holdfast/command"
)

// When another site is made home, no majority is left to decide it in the log. The seed, a learner
// of that site, claims the next epoch at all members it reaches; each grants it to one seed only.
// The seed stores its order and restarts. Before its Raft runs, it applies the log of the learner
// that goes furthest, and begins the epoch as the only voter (site_epoch.go). Of two logs, the one
// with the higher last term, then the higher last index, has every committed entry of the other.
//
// The fork (command.Fork) is part of the state and of every introduction. So a member of an earlier
// epoch learns at first contact whether it holds anything beyond it, and follows or is fenced.

// How long this node waits for a member's promotion status, and that member for each voter of the
// home site.
const (
	promotionStatusLimit = 2 * time.Second
	reachLimit           = time.Second
)

// restartGrace is how long a node that was ordered to start again waits, so that the
// answer to the order is on its way.
const restartGrace = 100 * time.Millisecond

// promotion makes another site the home site.
type promotion struct {
	*env
	state interface {
		BeginEpoch(ctx context.Context, e command.EpochStart) error
		StateReader
	}
	logStore  raft.LogStore
	stable    raft.StableStore
	identity  Identity
	transport Caller
	cluster   *clusterView
	guard     interface{ stateError() error }
	pauser    interface{ Paused() bool }
	transfers interface {
		repairFrom(ctx context.Context, addr string, full bool) error
	}
	handover interface{ Unfit() error }
	localLog interface {
		applyLog(to uint64) error
		dropLog(ctx context.Context) error
		dropStaleLog() error
		lastHeld() (index, term uint64, err error)
		lastHeldIndex() (uint64, error)
	}
	fence interface {
		fenceAfter(why error, decide func() error) error
		fencedOff() error
		followEpoch(ctx context.Context) error
	}

	claimed claimed
}

// PromoteSite implements [Node.PromoteSite].
func (pm *promotion) PromoteSite(ctx context.Context, site, confirm string, force bool) (command.PromotionPlan, error) {
	plan, order, err := pm.planPromotion(ctx, site, force)
	if err != nil || confirm == "" {
		return plan, err
	}
	if confirm != plan.Confirm {
		return plan, command.ErrPlanChanged.With("it is %s now, %s was given", plan.Confirm, confirm)
	}
	pm.log.Warn("promoting a site", "site", site, "seed", plan.Seed, "source", plan.Source, "revision", plan.Revision, "epoch", plan.Epoch)
	if err := pm.sendPromotion(ctx, plan, order); err != nil {
		return plan, err
	}
	plan.Started = true
	return plan, nil
}

// sendPromotion gives the order to the seed.
func (pm *promotion) sendPromotion(ctx context.Context, plan command.PromotionPlan, order command.Promotion) error {
	seed := plan.Members[slices.IndexFunc(plan.Members, func(s command.Standing) bool { return s.Name == plan.Seed })]
	if seed.ID == pm.id {
		return pm.acceptPromotion(order)
	}
	_, err := pm.transport.Call(ctx, seed.ID, methodPromote, mustEncode(order))
	return err
}

// planPromotion asks everybody how they stand, and judges it.
func (pm *promotion) planPromotion(ctx context.Context, site string, force bool) (command.PromotionPlan, command.Promotion, error) {
	var order command.Promotion
	if err := pm.fence.fencedOff(); err != nil {
		return command.PromotionPlan{}, order, err
	}
	cluster, members, err := pm.cluster.clusterTable()
	if err != nil {
		return command.PromotionPlan{}, order, err
	}
	// A home that was lost again before this node had a copy of it counts as well.
	_, epoch := pm.identity.Cluster()
	plan := command.PromotionPlan{Site: site, HomeSite: cluster.HomeSite, Epoch: max(cluster.Epoch, epoch) + 1}
	switch {
	case cluster.ID == "":
		return plan, order, command.ErrNotReady
	case site == cluster.HomeSite:
		return plan, order, command.ErrNoTarget.With("site %s is home", site)
	case !slices.ContainsFunc(members, func(m command.Member) bool { return m.Site == site }):
		return plan, order, command.ErrNoTarget.With("there is no site %q; there are %s", site, strings.Join(siteNames(members), ", "))
	}
	plan.Members = pm.promotionStatuses(ctx, members)
	if err := pm.fence.fencedOff(); err != nil {
		return plan, order, err // one of them has told of a new home
	}
	if err := checkHomeLost(&plan, force); err != nil {
		return plan, order, err
	}
	order, err = chooseSeed(&plan)
	if err == nil && pm.cfg.MayVote != nil && pm.cfg.MayVote() != nil { // the seed would reject this node's order
		err = command.ErrWrongCertificate.With("%s has a learner's certificate and cannot start a promotion: send the command to %s", pm.cfg.Self.Name, plan.Seed)
	}
	return plan, order, err
}

func siteNames(members []command.Member) (names []string) {
	for _, m := range members {
		if !slices.Contains(names, m.Site) {
			names = append(names, m.Site)
		}
	}
	slices.Sort(names)
	return names
}

// promotionStatuses asks all members at once, and returns them in the order of their names.
func (pm *promotion) promotionStatuses(ctx context.Context, members []command.Member) []command.Standing {
	ctx, cancel := context.WithTimeout(ctx, promotionStatusLimit+8*pm.transport.RoundTrip(""))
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

// promotionStatusOf asks one member.
func (pm *promotion) promotionStatusOf(ctx context.Context, m command.Member) command.Standing {
	if m.ID == pm.id {
		return pm.promotionStatus(ctx)
	}
	s := command.Standing{ID: m.ID, Name: m.Name, Site: m.Site, Address: m.RaftAddr, Role: m.Role}
	s.Voter = pm.cluster.IsVoter(m.ID)
	answer, err := pm.transport.Call(ctx, m.ID, methodPromotionStatus, nil)
	if err != nil {
		return s
	}
	var response command.Standing
	if err := json.Unmarshal(answer, &response); err != nil || response.ID != m.ID {
		return s
	}
	return response
}

// promotionStatus is how this node stands.
func (pm *promotion) promotionStatus(ctx context.Context) command.Standing {
	self := pm.cfg.Self
	s := command.Standing{
		ID: pm.id, Name: self.Name, Site: self.Site, Address: self.RaftAddr, Role: self.Role, Reachable: true,
		Revision: pm.state.Revision(), Certified: pm.state.LastCertified(), CutOff: "never",
	}
	s.Voter = pm.cluster.IsVoter(pm.id)
	if since, ok := pm.cluster.LastContact(); ok {
		s.CutOff = since.Round(time.Millisecond).String()
	}
	var err error
	if s.LastIndex, s.LastTerm, err = pm.localLog.lastHeld(); err != nil {
		s.Unfit = err.Error()
	}
	s.Reaches = pm.reaches(ctx)
	s.MayOnlyLearn = pm.cfg.MayVote != nil && pm.cfg.MayVote() != nil
	switch unfit := pm.handover.Unfit(); {
	case s.Unfit != "":
	case unfit != nil:
		s.Unfit = unfit.Error()
	case pm.guard.stateError() != nil:
		s.Unfit = pm.guard.stateError().Error()
	case len(pm.state.Damaged()) > 0:
		s.Unfit = "contents are damaged"
	case pm.pauser.Paused():
		s.Unfit = "it is paused"
	case s.Certified.IsZero():
		s.Unfit = "it holds no complete copy"
	}
	return s
}

// reaches lists the leader, if this node hears of one, and the voters of the
// configuration that answer it.
func (pm *promotion) reaches(ctx context.Context) (reached []string) {
	ctx, cancel := context.WithTimeout(ctx, anySiteTimeout(pm.transport, reachLimit))
	defer cancel()
	if _, _, err := pm.cluster.clusterTable(); err != nil {
		return nil
	}
	voters := pm.cluster.allVoters()
	answers := fanOut(voters, func(id string) string {
		if id != pm.id {
			if _, err := pm.transport.Call(ctx, id, methodPing, nil); err != nil {
				return ""
			}
		}
		return pm.cluster.nameOf(id)
	})
	for range voters {
		if name := <-answers; name != "" {
			reached = append(reached, name)
		}
	}
	if leader := pm.cluster.leaderID(); leader != "" && !slices.Contains(reached, pm.cluster.nameOf(leader)) {
		reached = append(reached, pm.cluster.nameOf(leader))
	}
	slices.Sort(reached)
	return reached
}

// checkHomeLost refuses a plan while the home site is not lost.
func checkHomeLost(p *command.PromotionPlan, force bool) error {
	voters := 0
	for _, s := range p.Members {
		if s.Voter {
			voters++
		}
		if !s.Reachable {
			p.Unreachable = append(p.Unreachable, s.Name)
		}
		for _, name := range s.Reaches {
			if !slices.Contains(p.HomeReached, name) {
				p.HomeReached = append(p.HomeReached, name)
			}
		}
	}
	slices.Sort(p.HomeReached)
	switch reached := len(p.HomeReached); {
	case reached > voters/2:
		return command.ErrHomeReachable.With("%s, a majority of its voters, can be reached", strings.Join(p.HomeReached, ", "))
	case reached > 0 && !force:
		return command.ErrHomeReachable.With("of its voters, %s can be reached: stop them, or force the promotion; what only they hold is set aside when they rejoin",
			strings.Join(p.HomeReached, ", "))
	}
	return nil
}

// chooseSeed names the source, the learner that goes furthest, and the seed at the site:
// the source itself, if it is there.
func chooseSeed(p *command.PromotionPlan) (order command.Promotion, err error) {
	further := func(a, b *command.Standing) bool {
		if a.LastTerm != b.LastTerm {
			return a.LastTerm > b.LastTerm
		}
		return a.LastIndex > b.LastIndex
	}
	var source, seed *command.Standing
	unfit := ""
	for i := range p.Members {
		s := &p.Members[i]
		switch {
		case !s.Reachable || s.Voter:
			continue
		case s.Unfit != "":
			if s.Site == p.Site {
				unfit = fmt.Sprintf("%s: %s", s.Name, s.Unfit)
			}
			continue
		}
		if source == nil || further(s, source) {
			source = s
		}
		if s.Site == p.Site && s.MayOnlyLearn {
			unfit = fmt.Sprintf("%s has a learner's certificate: start it with the cluster secret in --tls-secret-file, or with a voter's certificate", s.Name)
		} else if s.Site == p.Site && (seed == nil || further(s, seed)) {
			seed = s
		}
	}
	switch {
	case seed == nil && unfit != "":
		return order, command.ErrNoTarget.With("no learner of site %s can be the seed: %s", p.Site, unfit)
	case seed == nil:
		return order, command.ErrNoTarget.With("no learner of site %s can be reached", p.Site)
	case !further(source, seed):
		source = seed
	}
	p.Seed, p.Source, p.Revision, p.Certified = seed.Name, source.Name, source.Revision, source.Certified
	p.Confirm = p.ConfirmText()
	order = command.Promotion{Epoch: p.Epoch, Index: source.LastIndex, Term: source.LastTerm}
	if source != seed {
		order.Source, order.SourceAddr = source.Name, source.Address
	}
	return order, nil
}

// acceptPromotion makes this node the seed of a new home: durably on return, and
// carried out at a start that follows at once.
func (pm *promotion) acceptPromotion(p command.Promotion) error {
	if pm.cfg.MayVote != nil {
		if err := pm.cfg.MayVote(); err != nil {
			return err
		}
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

// beginPromotion stores the promotion, stops this node's part in the current epoch, and restarts it.
func (pm *promotion) beginPromotion(p command.Promotion) error {
	why := command.ErrStopping.With("%s is becoming the home site", pm.cfg.Self.Site)
	err := pm.fence.fenceAfter(why, func() error { return pm.storePromotion(p) })
	if err == nil {
		time.AfterFunc(restartGrace, func() { pm.Restart("it is to be the seed of a new home") })
	}
	return err
}

// storePromotion makes the promotion durable if its plan still holds.
func (pm *promotion) storePromotion(p command.Promotion) error {
	_, epoch := pm.identity.Cluster()
	index, term, err := pm.localLog.lastHeld()
	switch {
	case err != nil:
		return err
	case pm.fence.fencedOff() != nil:
		return pm.fence.fencedOff()
	case p.Epoch != epoch+1:
		return command.ErrPlanChanged.With("%s lives in epoch %d, the order is for epoch %d", pm.cfg.Self.Name, epoch, p.Epoch)
	case pm.cluster.leaderID() != "":
		return command.ErrHomeReachable.With("%s hears of a leader", pm.cfg.Self.Name)
	case p.Source == "" && (index != p.Index || term != p.Term):
		return command.ErrPlanChanged.With("the log of %s ends with entry %d of term %d, the order is for %d of term %d", pm.cfg.Self.Name, index, term, p.Index, p.Term)
	}
	if p.Source == "" {
		return pm.sealPromotion(p)
	}
	return pm.identity.SetPromotion(&p)
}
