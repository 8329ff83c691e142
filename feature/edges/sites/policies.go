package sites

import (
	"cmp"
	"fmt"
	"maps"
	nethttp "net/http"
	"slices"

	"github.com/holdfast-db/holdfast/http"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/command/siterules"
	"github.com/holdfast-db/holdfast/internal/edgeinfo"
	"github.com/holdfast-db/holdfast/internal/recovery/keptrules"
	"github.com/holdfast-db/holdfast/internal/recovery/lossreport"
	"github.com/holdfast-db/holdfast/internal/util/bytesutil"
)

// getSitePolicies serves GET /v1/site-policies.
func getSitePolicies(x *http.Exchange) error {
	o, err := x.ReadOptions()
	if err != nil {
		return err
	}
	all, _, err := http.ReadFrom(x, o, command.ReadSitePolicies)
	return x.ReplyOrFail(all, err)
}

// putSitePolicy serves PUT /v1/site-policies/NAME, which changes the fields in the body in the policy
// of a site, a pattern or a label.
func putSitePolicy(x *http.Exchange) error {
	change := command.SitePolicyChange{Site: x.PathArg()}
	if err := x.DecodeSetting("Site policy", http.DecodeStrictly, &change); err != nil {
		return err
	}
	if change.Site != x.PathArg() {
		return http.BadRequest("Invalid site policy: its Site differs from the name in the path")
	}
	return changeSitePolicy(x, change.Site, &change)
}

// deleteSitePolicy serves DELETE /v1/site-policies/NAME.
func deleteSitePolicy(x *http.Exchange) error { return changeSitePolicy(x, x.PathArg(), nil) }

// changeSitePolicy changes the named policy, or removes it if change is nil. For a dry run, it only
// responds with the plan.
func changeSitePolicy(x *http.Exchange, name string, change *command.SitePolicyChange) error {
	force, err := x.Query.Boolean(http.ParamForce)
	if err != nil {
		return err
	}
	dryRun, err := x.Query.Boolean(http.ParamDryRun)
	if err != nil {
		return err
	}
	dryRun = dryRun && !x.IsDryRun()

	var (
		plan      policyPlan
		described = "removed"
	)
	_, err = x.ChangeSettings(x.Store, MaxRulesAttempts, func(v command.View) (*command.SettingsChange, error) {
		meter := newGainMeter(v)
		guard, err := siteRulesGuard(v)
		if err == nil {
			err = x.CheckCAS(guard.Index)
		}
		if err == nil {
			plan, err = planSitePolicy(meter, name, change)
		}
		plan.Index = guard.Index
		if err != nil || dryRun {
			return nil, err
		}
		if err := reviewSitePolicy(x, meter, force); err != nil {
			return nil, err
		}
		put := command.SettingChange{Name: command.SettingsOfSitePolicies + name}
		if plan.Policy != nil {
			put.Value, described = bytesutil.MustJSON(plan.Policy), plan.Policy.Describe("")
		}
		x.NoteObject(name, described)
		released, err := keptrules.ReleaseKeptSubsets(v, change)
		rules, endedErr := readWriteRules(v)
		ended := rules.kept.ChangesTo(rules.after(name, change, plan.Policy).kept)
		granted, grantedErr := recordGrants(v, name, plan.Policy)
		if change.ChoosesKeys() {
			granted = append(granted, keptrules.KeyChoice(v, name))
		}
		changes := append(slices.Concat(released, ended, granted, plan.followers), put, guard)
		return &command.SettingsChange{Changes: changes}, cmp.Or(err, endedErr, grantedErr)
	})
	if err != nil {
		return err
	}

	if dryRun {
		return x.ReplyValue(&plan.SitePolicyPlan)
	}
	x.LogAction("changed a site policy", "policy", name, "now", described)
	return x.ReplyValue(true)
}

// recordGrants calls keptrules.RecordGrants for p, which replaces the named policy.
func recordGrants(v command.View, name string, p *command.SitePolicy) ([]command.SettingChange, error) {
	before, err := command.ReadSitePolicies(v)
	sites, sitesErr := edgeinfo.RemoteSites(v)
	if err = cmp.Or(err, sitesErr); err != nil {
		return nil, err
	}
	return keptrules.RecordGrants(v, p, before.Bases(name, sites))
}

// policyPlan is the outcome of a change of a policy.
type policyPlan struct {
	command.SitePolicyPlan
	// followers holds the changes of the other policies, which follow the changed one.
	followers []command.SettingChange
}

// planSitePolicy checks a change of the named policy, or its removal if change is nil, and returns its effect.
func planSitePolicy(meter *gainMeter, name string, change *command.SitePolicyChange) (plan policyPlan, err error) {
	v := meter.view
	before, err := command.ReadSitePolicies(v)
	if err != nil {
		return plan, err
	}
	sites, err := edgeinfo.RemoteSites(v)
	if err != nil {
		return plan, err
	}

	var bases []*command.SitePolicy
	switch {
	case change != nil && *change == command.SitePolicyChange{Site: name}:
		err = checkSitePolicy(v, change.Apply(nil)) // says what a policy needs
	case change != nil:
		bases = before.Bases(name, sites)
		plan.Policy = change.Apply(bases[0])
		if siterules.IsSiteName(name) {
			plan.Policy = change.ApplyToSite(before, sites[name])
		}
		if plan.Policy != nil {
			err = cmp.Or(checkSitePolicy(v, plan.Policy), checkNewPlaceholders(plan.Policy, bases[0]))
		}
	case before.Named(name) == nil && !siterules.IsSiteName(name):
		err = errNoSuchPolicy(nil)
	case before.Named(name) == nil:
		err = errNoSuchPolicy(before.Select(name, sites[name]))
	}
	changed := before.With(name, plan.Policy)
	after := changed.Followed(sites)
	plan.followers = followerChanges(changed, after)
	if err == nil {
		err = checkMembersKeepAllKeys(v, name, before, after, sites)
	}
	if err != nil {
		return plan, err
	}

	for _, base := range bases {
		if change.Apply(base).Describe("") != change.Apply(bases[0]).Describe("") {
			return plan, http.BadRequest(fmt.Sprintf("Invalid site policy: %s would replace both %s and %s, so it is not clear what to keep",
				name, describePolicy(bases[0], ""), describePolicy(base, ""))).
				Advise("give the whole policy with --replace (Replace in the API)")
		}
		if plan.Policy != nil && base != nil && base.Site != name && change.Apply(nil).Describe("") != plan.Policy.Describe("") {
			plan.CopiedFrom = base.Site
		}
	}
	if plan.CopiedFrom != "" { // Repeating a lost change would not reach the copy.
		lost, err := lossreport.ReadLostSecurity(v)
		if err != nil {
			return plan, err
		}
		if slices.ContainsFunc(lost.Records, func(r command.LostRecord) bool { return r.Setting == command.SettingsOfSitePolicies+plan.CopiedFrom }) {
			meter.effects.Note(command.EffectExpose, "the new policy copies from one of which a recovery may have lost changes", plan.CopiedFrom)
		}
	}

	if err := meter.measureShutOut(func(site string) (was, is *command.SitePolicy) {
		return before.Select(site, sites[site]), after.Select(site, sites[site])
	}); err != nil {
		return plan, err
	}

	meter.change = change
	beforeGains := len(meter.effects.Effects)
	if change.ReleasesKeptSubsets() {
		meter.releases = name
	}
	for _, site := range sites.Names() {
		was, is := before.Select(site, sites[site]), after.Select(site, sites[site])
		wider, err := meter.measure(site, was, is)
		if err != nil {
			return plan, err
		}
		if wider != nil {
			plan.Wider = append(plan.Wider, *wider)
		}
	}

	// A site comes under the policy of a label only by a change of its labels, which has its own check.
	if len(plan.Wider) == 0 && sites[name] == nil && (!change.NamesKeys() || !siterules.SelectsByLabel(name)) {
		if plan.Wider, err = meter.measureFuture(name, before, after); err != nil {
			return plan, err
		}
	}
	if len(plan.Wider) == 0 && before.Named(name) == nil && !change.ReleasesKeptSubsets() {
		if plan.Wider, err = meter.measureLost(name, sites, before, after); err != nil {
			return plan, err
		}
	}

	rules, err := readWriteRules(v)
	if err != nil {
		return plan, err
	}
	for _, lifted := range rules.liftedBy(rules.after(name, change, plan.Policy)) {
		meter.noteWider(lifted)
		meter.unstated = meter.unstated || !statesWrites(change)
		if i := slices.IndexFunc(plan.Wider, func(w command.WiderSite) bool { return w.Site == lifted.Site }); i >= 0 {
			plan.Wider[i].Description += "; " + lifted.Description
		} else {
			plan.Wider = append(plan.Wider, lifted)
		}
	}
	overlaps := newOverlaps(v, plan.Policy, bases, after, sites)
	plan.Wider = append(plan.Wider, overlaps...)
	meter.noteWider(overlaps...)

	plan.NeedsForce = meter.unstated || meter.undoesNarrowing || len(overlaps) > 0
	if !plan.NeedsForce { // The change names all of its gains.
		meter.effects.Effects = meter.effects.Effects[:beforeGains]
	}
	plan.Overridden = change.Overridden(before, sites)
	for _, site := range slices.Sorted(maps.Keys(plan.Overridden)) {
		meter.measureMiss(site, after.Select(site, sites[site]), bases[0], plan.Policy)
	}
	plan.Narrower, err = meter.planLosses(sites, before, after)
	return plan, err
}

// checkSitePolicy returns an error unless p is valid, and all members support it.
func checkSitePolicy(v command.View, p *command.SitePolicy) error {
	if err := p.Validate(); err != nil {
		return http.BadRequest("Invalid site policy: " + err.Error()).Advise("see holdfast sites set --help for examples")
	}
	if p.Site == v.Cluster().HomeSite && !p.Unrestricted {
		return http.BadRequest("Invalid site policy: " + p.Site + " is the home site, which is never restricted").Advise("use ACLs to restrict its clients")
	}
	return nil
}

// checkNewPlaceholders rejects a misspelled {site} in p. It accepts the prefixes of base, which may be
// nil, so that a policy of an earlier release can still be edited.
func checkNewPlaceholders(p, base *command.SitePolicy) error {
	var kept []string
	if base != nil {
		kept = slices.Concat(base.Prefixes, base.WritePrefixes)
	}
	for _, prefix := range slices.Concat(p.Prefixes, p.WritePrefixes) {
		if _, err := siterules.CheckPlaceholders(prefix); err != nil && !slices.Contains(kept, prefix) {
			return http.BadRequest("Invalid site policy: " + err.Error())
		}
	}
	return nil
}

// checkMembersKeepAllKeys rejects a change of the named policy that would limit a site with members
// to a subset, because a member holds all keys. A site whose policy stays the same is not checked,
// so that several such sites can be corrected one at a time.
func checkMembersKeepAllKeys(v command.View, name string, before, after command.SitePolicies, labels command.SiteLabels) error {
	members, err := v.Members()
	for _, m := range members {
		was, is := before.Select(m.Site, labels[m.Site]), after.Select(m.Site, labels[m.Site])
		isLimited := m.Site != v.Cluster().HomeSite && is != nil && len(is.Prefixes) > 0
		if !isLimited {
			continue
		}
		if is.Site != name && was != nil && was.Site == is.Site && len(was.Prefixes) > 0 {
			continue // the change does not concern this site
		}
		return errSubsetOfMember("Invalid site policy", is, &m)
	}
	return err
}

// errSubsetOfMember returns the error for a change that would put the site of m under p, a policy with prefixes.
func errSubsetOfMember(title string, p *command.SitePolicy, m *command.Member) error {
	hint := "exempt the site with a policy of its own, such as holdfast sites set " + m.Site + " --unrestricted, or replace its members with edges"
	if p.Site == m.Site && !p.FollowsPrefixes() {
		hint = "replace the site's members with edges, or use --write-prefix, which limits only writes"
	}
	return http.BadRequest(fmt.Sprintf("%s: the prefixes of policy %s would apply to site %s, whose member %s holds all keys", title, p.Site, m.Site, m.Name)).
		Advise(hint)
}

// errNoSuchPolicy returns the error for a name that no policy has. applies is the policy that
// selects a site of that name, or nil.
func errNoSuchPolicy(applies *command.SitePolicy) error {
	missing := &http.Problem{
		Status: nethttp.StatusNotFound,
		Code:   "unknown_site",
		Text:   "No site policy has that name",
		Hint:   "list the policies with holdfast sites policies",
	}
	if applies != nil {
		missing.Hint = "the policy " + applies.Site + " applies to that site: remove it, or exempt the site with holdfast sites set --unrestricted"
	}
	return missing
}
