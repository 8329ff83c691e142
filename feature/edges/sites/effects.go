package sites

import (
	"cmp"
	"slices"
	"strings"

	"github.com/holdfast-db/holdfast/http"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/command/siterules"
)

// The summaries in this file name no site, so that all sites with the same change share one effect.

// prefixesBeyond lists the prefixes of a site's subset that limit does not cover, as the policy p spells them.
func prefixesBeyond(site string, p *command.SitePolicy, subset, limit command.Subset) string {
	spelled := map[string]string{"": "all other keys"}
	if p != nil {
		for _, prefix := range slices.Concat(p.Prefixes, p.WritePrefixes) {
			if prefix != "" {
				spelled[siterules.ExpandSite(prefix, site)] = prefix
			}
		}
	}
	var names []string
	for _, prefix := range subset {
		if !limit.Covers(prefix) {
			names = append(names, cmp.Or(spelled[prefix], prefix))
		}
	}
	return strings.Join(names, ", ")
}

// summarizeGain describes the gain of a site whose policy changes from was to is, and its subset from old to next.
func summarizeGain(site string, was, is *command.SitePolicy, old, next command.Subset) string {
	if added := prefixesBeyond(site, is, next, old); added != "" {
		return "the change adds " + added + " to the keys that sites hold"
	}
	if added := prefixesBeyond(site, is, is.Writable(site), was.Writable(site)); added != "" {
		return "the change adds " + added + " to the keys that sites may change"
	}
	return "sites hold more history"
}

// summarizeLoss is like summarizeGain for a loss.
func summarizeLoss(site string, was, is *command.SitePolicy, old, next command.Subset) string {
	summary := "sites stop serving keys under " + prefixesBeyond(site, was, old, next)
	if len(next) == 0 {
		summary = "sites stop serving all keys"
	} else if old.Covers("") {
		summary = "sites stop serving the keys outside " + prefixesBeyond(site, is, next, nil)
	}
	if writable := prefixesBeyond(site, is, is.Writable(site), next); writable != "" {
		summary += ", but keep the write prefixes " + writable
	}
	return summary
}

// noteWider records gains that only their own description explains.
func (m *gainMeter) noteWider(wider ...command.WiderSite) {
	for _, w := range wider {
		m.effects.Add(command.Effect{Kind: command.EffectExpose, Summary: w.Description})
	}
}

// find is the argument of Exchange.Review for the measured effects.
func (m *gainMeter) find(p *command.Plan) error {
	p.Add(m.effects.Effects...)
	return nil
}

// reviewSitePolicy reviews a change of a policy.
func reviewSitePolicy(x *http.Exchange, m *gainMeter, force bool) error {
	return x.Review(m.find, append(http.KindsIf(force && !m.missed, command.EffectExpose), http.KindsIf(force, command.EffectWithdraw)...)...)
}

// reviewLabels is like reviewSitePolicy for labels.
func reviewLabels(x *http.Exchange, m *gainMeter, change command.LabelChange) error {
	return x.Review(m.find, slices.Concat(
		http.KindsIf(change.AllowWider, command.EffectExpose),
		http.KindsIf(change.AllowNarrower || change.AllowEmpty, command.EffectWithdraw),
		http.KindsIf(change.AllowTokenLoss, command.EffectLockOut))...)
}
