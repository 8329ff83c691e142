package sites

import (
	"cmp"
	"fmt"
	"reflect"
	"slices"
	"time"

	"github.com/holdfast-db/holdfast/http"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/command/siterules"
	"github.com/holdfast-db/holdfast/internal/acl"
	"github.com/holdfast-db/holdfast/internal/recovery/keptrules"
	"github.com/holdfast-db/holdfast/internal/util/bytesutil"
	"github.com/holdfast-db/holdfast/internal/util/units"
)

// getSiteLabels serves GET /v1/site-labels.
func getSiteLabels(x *http.Exchange) error {
	o, err := x.ReadOptions()
	if err != nil {
		return err
	}
	all, _, err := http.ReadFrom(x, o, func(v command.View) (command.SiteLabels, error) { return command.ReadSiteLabels(v) })
	return x.ReplyOrFail(all, err)
}

// putSiteLabels serves PUT /v1/site-labels/NAME, which sets and removes labels of one site.
func putSiteLabels(x *http.Exchange) error {
	site := x.PathArg()
	if !siterules.NamePattern.MatchString(site) {
		return http.BadRequest(fmt.Sprintf("Invalid site: %.80q is not the name of a site", site)).
			Advise("send one request for each site, or use holdfast sites label")
	}
	var change command.LabelChange
	if err := x.DecodeSetting("Labels", http.DecodeStrictly, &change); err != nil {
		return err
	}
	for range MaxRulesAttempts {
		plan, _, err := http.ReadFrom(x, command.ReadOptions{Mode: command.ReadConsistent}, func(v command.View) (labelPlan, error) {
			meter := newGainMeter(v)
			plan, err := planLabels(meter, site, &change)
			if err != nil {
				return plan, err
			}
			return plan, reviewLabels(x, meter, change)
		})
		if err != nil {
			return err
		}
		x.NoteObject(site, plan.Labels.String())
		res, err := x.Propose(&command.SettingsChange{Changes: append([]command.SettingChange{
			{Name: command.SettingsOfSiteLabels + site, Value: bytesutil.MustJSON(plan.Labels), CAS: true, Index: plan.revision},
			plan.guard,
		}, plan.changes...)})
		if err != nil {
			return err
		}
		if res.OK {
			x.LogAction("changed the labels of a site", "site", site, "now", plan.Labels.String())
			return x.ReplyValue(&plan.LabeledSite)
		}
	}
	return command.ErrBusy.With("the change kept conflicting with concurrent changes of labels and site policies")
}

// labelPlan is the outcome that a change of labels has if their setting is still at revision.
type labelPlan struct {
	command.LabeledSite
	revision uint64
	guard    command.SettingChange
	// changes holds the site's own policy if that follows the labels, and a keptrules.KeyChoice if the site gets other keys.
	changes []command.SettingChange
}

// planLabels applies a change to the labels of a site, and measures its effects.
func planLabels(meter *gainMeter, site string, change *command.LabelChange) (plan labelPlan, err error) {
	v := meter.view
	value, revision, err := v.Setting(command.SettingsOfSiteLabels + site)
	if err != nil {
		return plan, err
	}
	old, err := siterules.DecodeLabels(site, value)
	if err != nil {
		return plan, err
	}

	plan.Site, plan.revision = site, revision
	if plan.guard, err = siteRulesGuard(v); err != nil {
		return plan, err
	}
	if plan.Labels, err = change.Apply(old); err != nil {
		return plan, http.BadRequest("Invalid labels: " + err.Error())
	}
	if err := plan.measureTokenLoss(meter, old); err != nil {
		return plan, err
	}

	policies, err := command.ReadSitePolicies(v)
	if err != nil || site == v.Cluster().HomeSite {
		return plan, err
	}

	rules, err := readWriteRules(v)
	if err != nil {
		return plan, err
	}
	after := policies
	if own := policies.Named(site); own != nil {
		after = policies.With(site, policies.Followed(command.SiteLabels{site: plan.Labels}).Named(site))
		meter.measureMiss(site, after.Named(site), policies.Inherited(site, old), policies.Inherited(site, plan.Labels))
	}
	plan.changes = followerChanges(policies, after)
	lifted := rules.liftedBy(writeRules{after, command.SiteLabels{site: plan.Labels}, rules.kept})
	meter.noteWider(lifted...)

	was := policies.Select(site, old)
	plan.Policy = after.Select(site, plan.Labels)
	if reflect.DeepEqual(plan.Policy, was) {
		return plan, nil
	}
	if !slices.Equal(was.Subset(site), plan.Policy.Subset(site)) {
		plan.changes = append(plan.changes, keptrules.KeyChoice(v, site))
	}

	if err := meter.measureShutOut(func(awaited string) (_, _ *command.SitePolicy) {
		if awaited != site {
			return nil, nil
		}
		return was, plan.Policy
	}); err != nil {
		return plan, err
	}

	members, err := v.Members()
	for _, m := range members {
		if m.Site == site && plan.Policy != nil && len(plan.Policy.Prefixes) > 0 {
			return plan, errSubsetOfMember("Invalid labels", plan.Policy, &m)
		}
	}

	beforeGains := len(meter.effects.Effects)
	_, gainErr := meter.measure(site, was, plan.Policy)
	if !meter.undoesNarrowing && statesPolicy(change, site, was, plan.Policy) {
		meter.effects.Effects = meter.effects.Effects[:beforeGains]
	}

	hasEdges, edgesErr := http.SitesWithEdges(v)
	if err = cmp.Or(err, gainErr, edgesErr); err != nil || !hasEdges[site] {
		return plan, err
	}
	loss, err := meter.measureLoss(site, was, plan.Policy)
	if loss != nil {
		plan.WithdrawnKeys = loss.Keys
	}
	return plan, err
}

// measureTokenLoss counts the tokens that the site accepts only with the labels old. It does not name them,
// because the client may lack the right to list tokens.
func (plan *labelPlan) measureTokenLoss(meter *gainMeter, old command.Labels) error {
	site, next := plan.Site, plan.Labels
	dropped := command.Labels{}
	for key, value := range old {
		if next[key] != value {
			dropped[key] = value
		}
	}
	if len(dropped) == 0 {
		return nil
	}
	tokens, err := acl.Tokens(meter.view)
	lost, now := 0, time.Now()
	for _, t := range tokens {
		if (t.Expires.IsZero() || t.Expires.After(now)) && t.ValidAt(site, old) && !t.ValidAt(site, next) {
			lost++
		}
	}
	if err != nil || lost == 0 {
		return err
	}
	meter.effects.Note(command.EffectLockOut, fmt.Sprintf("without %s, sites reject %s that they accept now", dropped, units.Plural(lost, "token")), site)
	return nil
}
