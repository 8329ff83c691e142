package node

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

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

// PromoteSite makes the data of the learner that goes furthest the beginning of a new
// home at a site, since the one that is home is lost for good. Without the text that
// confirms it, it only says what it would do. With it, the order is durable at the seed
// on return, which carries it out by itself from then on, also over a crash.
//
// Force lets it go on though voters of the home site are reached, as long as they are
// no majority of it: what only they hold is set aside later.
//
// Errors, after which nothing has changed: command.ErrNoTarget, the site has no
// learner that could be the seed; command.ErrHomeReachable; command.ErrPlanChanged;
// that of the seed. With command.ErrOutcomeUnknown the seed may have the order.
func (n *Node) PromoteSite(ctx context.Context, site, confirm string, force bool) (command.PromotionPlan, error) {
	plan, order, err := n.planPromotion(ctx, site, force)
	if err != nil || confirm == "" {
		return plan, err
	}
	if confirm != plan.Confirm {
		return plan, command.ErrPlanChanged.With("it is %s now, %s was given", plan.Confirm, confirm)
	}
	n.log.Warn("promoting a site", "site", site, "seed", plan.Seed, "source", plan.Source, "revision", plan.Revision, "epoch", plan.Epoch)
	if err := n.orderPromotion(ctx, plan, order); err != nil {
		return plan, err
	}
	plan.Started = true
	return plan, nil
}

// orderPromotion gives the order to the seed.
func (n *Node) orderPromotion(ctx context.Context, plan command.PromotionPlan, order command.Promotion) error {
	seed := plan.Members[slices.IndexFunc(plan.Members, func(s command.Standing) bool { return s.Name == plan.Seed })]
	if seed.ID == n.id {
		return n.acceptPromotion(order)
	}
	_, err := n.parts.Transport.Call(ctx, seed.ID, methodPromote, mustEncode(order))
	return err
}

// planPromotion asks everybody how they stand, and judges it.
func (n *Node) planPromotion(ctx context.Context, site string, force bool) (command.PromotionPlan, command.Promotion, error) {
	var order command.Promotion
	if err := n.fencedOff(); err != nil {
		return command.PromotionPlan{}, order, err
	}
	cluster, members, err := n.clusterTable()
	if err != nil {
		return command.PromotionPlan{}, order, err
	}
	// A home that was lost again before this node had a copy of it counts as well.
	_, epoch := n.parts.Identity.Cluster()
	plan := command.PromotionPlan{Site: site, HomeSite: cluster.HomeSite, Epoch: max(cluster.Epoch, epoch) + 1}
	switch {
	case cluster.ID == "":
		return plan, order, command.ErrNotReady
	case site == cluster.HomeSite:
		return plan, order, command.ErrNoTarget.With("site %s is home", site)
	case !slices.ContainsFunc(members, func(m command.Member) bool { return m.Site == site }):
		return plan, order, command.ErrNoTarget.With("there is no site %q; there are %s", site, strings.Join(siteNames(members), ", "))
	}
	plan.Members = n.promotionStatuses(ctx, members)
	if err := n.fencedOff(); err != nil {
		return plan, order, err // one of them has told of a new home
	}
	if err := judgeHome(&plan, force); err != nil {
		return plan, order, err
	}
	order, err = chooseSeed(&plan)
	if err == nil && n.cfg.MayVote != nil && n.cfg.MayVote() != nil { // the seed would reject this node's order
		err = command.ErrWrongCertificate.With("%s has a learner's certificate and cannot start a promotion: send the command to %s", n.cfg.Self.Name, plan.Seed)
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
func (n *Node) promotionStatuses(ctx context.Context, members []command.Member) []command.Standing {
	ctx, cancel := context.WithTimeout(ctx, promotionStatusLimit+8*n.parts.Transport.RoundTrip(""))
	defer cancel()
	all := make([]command.Standing, len(members))
	var asked sync.WaitGroup
	for i, m := range members {
		asked.Go(func() { all[i] = n.promotionStatusOf(ctx, m) })
	}
	asked.Wait()
	slices.SortFunc(all, func(a, b command.Standing) int { return strings.Compare(a.Name, b.Name) })
	return all
}

// promotionStatusOf asks one member.
func (n *Node) promotionStatusOf(ctx context.Context, m command.Member) command.Standing {
	if m.ID == n.id {
		return n.promotionStatus(ctx)
	}
	s := command.Standing{ID: m.ID, Name: m.Name, Site: m.Site, Address: m.RaftAddr, Role: m.Role}
	s.Voter = n.IsVoter(m.ID)
	answer, err := n.parts.Transport.Call(ctx, m.ID, methodPromotionStatus, nil)
	if err != nil {
		return s
	}
	var told command.Standing
	if err := json.Unmarshal(answer, &told); err != nil || told.ID != m.ID {
		return s
	}
	return told
}

// promotionStatus is how this node stands.
func (n *Node) promotionStatus(ctx context.Context) command.Standing {
	self := n.cfg.Self
	s := command.Standing{
		ID: n.id, Name: self.Name, Site: self.Site, Address: self.RaftAddr, Role: self.Role, Reachable: true,
		Revision: n.parts.State.Revision(), Certified: n.parts.State.LastCertified(), CutOff: "never",
	}
	s.Voter = n.IsVoter(n.id)
	if since, ok := n.LastContact(); ok {
		s.CutOff = since.Round(time.Millisecond).String()
	}
	var err error
	if s.LastIndex, s.LastTerm, err = n.lastHeld(); err != nil {
		s.Unfit = err.Error()
	}
	s.Reaches = n.reaches(ctx)
	s.MayOnlyLearn = n.cfg.MayVote != nil && n.cfg.MayVote() != nil
	switch unfit := n.Unfit(); {
	case s.Unfit != "":
	case unfit != nil:
		s.Unfit = unfit.Error()
	case n.contentsError() != nil:
		s.Unfit = n.contentsError().Error()
	case len(n.parts.State.Damaged()) > 0:
		s.Unfit = "contents are damaged"
	case n.Paused():
		s.Unfit = "it is paused"
	case s.Certified.IsZero():
		s.Unfit = "it holds no complete copy"
	}
	return s
}

// reaches lists the leader, if this node hears of one, and the voters of the
// configuration that answer it.
func (n *Node) reaches(ctx context.Context) (reached []string) {
	ctx, cancel := context.WithTimeout(ctx, anySiteTimeout(n.parts.Transport, reachLimit))
	defer cancel()
	if _, _, err := n.clusterTable(); err != nil {
		return nil
	}
	voters := n.allVoters()
	answers := fanOut(voters, func(id string) string {
		if id != n.id {
			if _, err := n.parts.Transport.Call(ctx, id, methodPing, nil); err != nil {
				return ""
			}
		}
		return n.nameOf(id)
	})
	for range voters {
		if name := <-answers; name != "" {
			reached = append(reached, name)
		}
	}
	if leader := n.leaderID(); leader != "" && !slices.Contains(reached, n.nameOf(leader)) {
		reached = append(reached, n.nameOf(leader))
	}
	slices.Sort(reached)
	return reached
}

// judgeHome refuses a plan while the home site is not lost.
func judgeHome(p *command.PromotionPlan, force bool) error {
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
func (n *Node) acceptPromotion(p command.Promotion) error {
	if n.cfg.MayVote != nil {
		if err := n.cfg.MayVote(); err != nil {
			return err
		}
	}
	if err := n.claimEpoch(p); err != nil {
		return err
	}
	err := n.takeOrder(p)
	if err != nil {
		n.releaseEpoch(p)
	}
	return err
}

// takeOrder stores the promotion, stops this node's part in the current epoch, and restarts it.
func (n *Node) takeOrder(p command.Promotion) error {
	why := command.ErrStopping.With("%s is becoming the home site", n.cfg.Self.Site)
	err := n.fenceAfter(why, func() error { return n.storeOrder(p) })
	if err == nil {
		time.AfterFunc(restartGrace, func() { n.Restart("it is to be the seed of a new home") })
	}
	return err
}

// storeOrder makes the promotion durable if its plan still holds.
func (n *Node) storeOrder(p command.Promotion) error {
	_, epoch := n.parts.Identity.Cluster()
	index, term, err := n.lastHeld()
	switch {
	case err != nil:
		return err
	case n.fencedOff() != nil:
		return n.fencedOff()
	case p.Epoch != epoch+1:
		return command.ErrPlanChanged.With("%s lives in epoch %d, the order is for epoch %d", n.cfg.Self.Name, epoch, p.Epoch)
	case n.leaderID() != "":
		return command.ErrHomeReachable.With("%s hears of a leader", n.cfg.Self.Name)
	case p.Source == "" && (index != p.Index || term != p.Term):
		return command.ErrPlanChanged.With("the log of %s ends with entry %d of term %d, the order is for %d of term %d", n.cfg.Self.Name, index, term, p.Index, p.Term)
	}
	if p.Source == "" {
		return n.sealPromotion(p)
	}
	return n.parts.Identity.SetPromotion(&p)
}
