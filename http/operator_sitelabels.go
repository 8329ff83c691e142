package http

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/security/acl"
	"github.com/holdfast-db/holdfast/internal/util/bytesutil"
	"github.com/holdfast-db/holdfast/internal/util/units"
)

// getSiteLabels serves GET /v1/site-labels.
func (s *Server) getSiteLabels(x *exchange) error {
	o, err := x.readOptions()
	if err != nil {
		return err
	}
	all, _, err := readFrom(x, o, func(v command.View) (command.SiteLabels, error) { return command.ReadSiteLabels(v) })
	return x.replyOrFail(all, err)
}

// putSiteLabels serves PUT /v1/site-labels/NAME, which sets and removes labels of one site.
func (s *Server) putSiteLabels(x *exchange) error {
	site := x.pathArg()
	if !command.NamePattern.MatchString(site) {
		return badRequest(fmt.Sprintf("Invalid site: %.80q is not the name of a site", site)).advise("send one request for each site, or use holdfast sites label")
	}
	var change command.LabelChange
	if err := x.decodeSetting("Labels", decodeStrictly, &change); err != nil {
		return err
	}
	for range maxSiteRulesAttempts {
		plan, _, err := readFrom(x, command.ReadOptions{Mode: command.ReadConsistent}, func(v command.View) (labelPlan, error) { return planLabels(v, site, &change) })
		if err != nil {
			return err
		}
		x.object = &auditObject{ID: site, Name: plan.Labels.String()}
		res, err := x.propose(&command.SettingsChange{Changes: append([]command.SettingChange{
			{Name: command.SettingsOfSiteLabels + site, Value: bytesutil.MustJSON(plan.Labels), CAS: true, Index: plan.revision},
			plan.guard,
		}, plan.choice...)})
		if err != nil {
			return err
		}
		if res.OK {
			x.logAction("changed the labels of a site", "site", site, "now", plan.Labels.String())
			return x.replyValue(&plan.LabeledSite)
		}
	}
	return command.ErrBusy.With("the change kept conflicting with concurrent changes of labels and site policies")
}

// labelPlan is the outcome that a change of labels has if their setting is still at revision.
type labelPlan struct {
	command.LabeledSite
	revision uint64
	guard    command.SettingChange
	// choice holds a command.KeyChoice if the site gets other keys.
	choice []command.SettingChange
}

// planLabels applies a change to the labels that a site has in v, and checks its effect on the site's policy.
func planLabels(v command.View, site string, change *command.LabelChange) (plan labelPlan, err error) {
	if err := checkSupport(v, command.LevelFleets, "site labels"); err != nil {
		return plan, err
	}
	value, revision, err := v.Setting(command.SettingsOfSiteLabels + site)
	if err != nil {
		return plan, err
	}
	old, err := command.DecodeLabels(site, value)
	if err != nil {
		return plan, err
	}
	plan.Site, plan.revision = site, revision
	if plan.guard, err = siteRulesGuard(v); err != nil {
		return plan, err
	}
	if plan.Labels, err = change.Apply(old); err != nil {
		return plan, badRequest("Invalid labels: " + err.Error())
	}
	if !change.AllowTokenLoss {
		if err := checkTokensStayValid(v, site, old, plan.Labels); err != nil {
			return plan, err
		}
	}
	policies, err := command.ReadSitePolicies(v)
	if err != nil || site == v.Cluster().HomeSite {
		return plan, err
	}
	if !change.AllowWider {
		if err := checkLabelsKeepLimits(v, site, plan.Labels); err != nil {
			return plan, err
		}
	}
	was := policies.Select(site, old)
	if plan.Policy = policies.Select(site, plan.Labels); plan.Policy == was {
		return plan, nil
	}
	if !slices.Equal(was.Subset(site), plan.Policy.Subset(site)) {
		plan.choice = []command.SettingChange{command.KeyChoice(v, site)}
	}
	members, err := v.Members()
	for _, m := range members {
		if m.Site == site && plan.Policy != nil && len(plan.Policy.Prefixes) > 0 {
			return plan, errSubsetOfMember("Invalid labels", plan.Policy, &m)
		}
	}
	if err == nil && !change.AllowWider {
		var wider *command.WiderSite
		if wider, err = newGainMeter(v).measure(site, was, plan.Policy); wider != nil {
			err = errWider("Invalid labels", "AllowWider", *wider)
		}
	}
	if err == nil { // This check comes last, because the CLI asks the user about its result.
		plan.WithdrawnKeys, err = keysWithdrawnByLabels(v, site, was, plan.Policy, change)
	}
	return plan, err
}

// checkTokensStayValid returns an error if a site would reject tokens with the labels next that it accepts
// with the labels old. It does not name them, because the client may lack the right to list tokens.
func checkTokensStayValid(v command.View, site string, old, next command.Labels) error {
	dropped := command.Labels{}
	for key, value := range old {
		if next[key] != value {
			dropped[key] = value
		}
	}
	if len(dropped) == 0 {
		return nil
	}
	tokens, err := acl.Tokens(v)
	lost, now := 0, time.Now()
	for _, t := range tokens {
		if (t.Expires.IsZero() || t.Expires.After(now)) && t.ValidAt(site, old) && !t.ValidAt(site, next) {
			lost++
		}
	}
	if err != nil || lost == 0 {
		return err
	}
	return badRequest(fmt.Sprintf("Invalid labels: without %s, site %s would reject %s that it accepts now", dropped, site, units.Plural(lost, "token"))).
		advise("give the site's clients other tokens first (holdfast acl token list), and repeat the change with --allow-token-loss (AllowTokenLoss in the API)")
}

// parseSelector returns the site selector in a parameter. A + that was not escaped in the query
// arrives as a space. A name or a pattern is not validated, because an invalid one matches no site.
func parseSelector(text string) (string, error) {
	if !command.SelectsByLabel(text) {
		return text, nil
	}
	text = strings.ReplaceAll(text, " ", "+")
	if err := command.ValidateSiteSelector(text); err != nil {
		return "", badRequest("Invalid site: " + err.Error())
	}
	return text, nil
}
