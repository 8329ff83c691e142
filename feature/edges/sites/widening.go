package sites

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/command/siterules"
	"github.com/holdfast-db/holdfast/internal/recovery/keptrules"
	"github.com/holdfast-db/holdfast/internal/util/units"
)

// MaxRulesAttempts limits the attempts to change a site policy or labels. It is high because all such
// changes conflict with each other, and scripts configure many sites in parallel.
const MaxRulesAttempts = 500

// siteRulesGuard returns the change to commit together with every change of a site policy or of
// labels. It fails if another such change was committed after v, so that the checks in v still hold.
func siteRulesGuard(v command.View) (command.SettingChange, error) {
	_, revision, err := v.Setting(command.SettingSiteRulesVersion)
	// The value must differ each time, because writing the same value keeps the revision.
	return command.SettingChange{Name: command.SettingSiteRulesVersion, Value: strconv.AppendUint(nil, revision, 10), CAS: true, Index: revision}, err
}

// gainMeter measures what sites gain from other policies. It counts each prefix once, because many
// sites share it.
type gainMeter struct {
	view  command.View
	sizes map[string]treeSize
	// releases names the policy whose sites lose their command.SettingsOfKeptSubsets, if any.
	releases string
	// undoesNarrowing is set once measure has found a site that would thereby get keys back.
	undoesNarrowing bool
	// effects holds the gains and losses that have been measured.
	effects command.Plan
	// change is the request, or nil if it removes a policy or changes labels.
	change *command.SitePolicyChange
	// unstated is set once measure has found a gain that change does not name.
	unstated bool
	// missed is set once measureMiss has found a site. Only the request's allow parameter accepts that.
	missed bool
}

type treeSize struct{ keys, bytes uint64 }

func newGainMeter(v command.View) *gainMeter {
	return &gainMeter{view: v, sizes: map[string]treeSize{}}
}

// subsets returns the keys that a site gets now, and those that it is due under the policy is. The latter
// include the keys that stay withheld only if the change adds them.
func (m *gainMeter) subsets(site string, was, is *command.SitePolicy) (old, next command.Subset, err error) {
	old, err = command.WithKeptSubset(m.view, site, was.Subset(site))
	if next = is.Subset(site); (is == nil || is.Site != m.releases) && was.Subset(site).Includes(next) {
		next = next.Intersect(old)
	}
	return old, next, err
}

func (m *gainMeter) size(s command.Subset) (total treeSize, err error) {
	for _, prefix := range s {
		size, known := m.sizes[prefix]
		if !known {
			if size.keys, size.bytes, err = m.view.TreeSize(prefix); err != nil {
				return total, err
			}
			m.sizes[prefix] = size
		}
		total.keys, total.bytes = total.keys+size.keys, total.bytes+size.bytes
	}
	return total, nil
}

// measure returns the keys and write access that a site gains if its policy changes from was to is. It
// returns nil if there are none.
func (m *gainMeter) measure(site string, was, is *command.SitePolicy) (*command.WiderSite, error) {
	old, next, err := m.subsets(site, was, is)
	if err != nil {
		return nil, err
	}
	gain, from := siterules.SiteGain(site, was, is), describePolicy(was, site)
	if !old.Includes(next.Intersect(was.Subset(site))) {
		gain, from = "hold more keys", "the narrower prefixes that its edges have kept since a promotion or a disk revert"
		m.undoesNarrowing = true
	}
	if gain == "" {
		return nil, nil
	}
	m.unstated = m.unstated || !statesGain(m.change, site, was, is)
	m.effects.Note(command.EffectExpose, summarizeGain(site, was, is, old, next), site)
	wider := &command.WiderSite{Site: site}
	if !old.Includes(next) {
		all, err := m.size(next)
		if err != nil {
			return nil, err
		}
		kept, err := m.size(next.Intersect(old))
		if err != nil {
			return nil, err
		}
		wider.Keys, wider.Bytes = all.keys-kept.keys, all.bytes-kept.bytes
		gain += fmt.Sprintf(" (now %s, %s)", units.Plural(wider.Keys, "more key"), units.Bytes(wider.Bytes))
		if wider.Keys == 0 {
			gain += ", and may get the history of deleted ones"
		}
	}
	wider.Description = fmt.Sprintf("site %s would %s, because it would go from %s to %s", site, gain, from, describePolicy(is, site))
	return wider, nil
}

// measureFuture returns the access that a site would gain if it joined later and matched the selector.
func (m *gainMeter) measureFuture(selector string, before, after command.SitePolicies) ([]command.WiderSite, error) {
	sites, labels := before.FutureSites(selector)
	for _, site := range sites {
		was, is := before.Select(site, labels), after.Select(site, labels)
		if was.DeniesByDefault() && selector != "*" && !is.Subset(site).Covers("") {
			continue // Every new site needs a first policy with prefixes.
		}
		wider, err := m.measure(sites[0], was, is)
		if err != nil {
			return nil, err
		}
		if wider != nil {
			wider.Description = "a future " + wider.Description
			return []command.WiderSite{*wider}, nil
		}
	}
	return nil, nil
}

// measureLost returns a site to which the named new policy allows keys that a lost policy had withheld.
func (m *gainMeter) measureLost(name string, sites command.SiteLabels, before, after command.SitePolicies) ([]command.WiderSite, error) {
	kept, err := keptrules.ReadKeptPolicies(m.view)
	if err != nil {
		return nil, err
	}
	for _, site := range append(sites.Names(), name) {
		is := after.Select(site, sites[site])
		if is == nil || is.Site != name {
			continue
		}
		next := is.Subset(site)
		had, err := command.WithKeptSubset(m.view, site, kept.Subset(before, site, sites[site]).Intersect(next))
		if err == nil && had.Includes(next) {
			continue
		}
		all, allErr := m.size(next)
		old, oldErr := m.size(had)
		wider := command.WiderSite{Site: site, Keys: all.keys - old.keys, Bytes: all.bytes - old.bytes}
		wider.Description = fmt.Sprintf("%s would allow site %s %s (%s) than a policy that a recovery has lost; give its prefixes again (%s)",
			describePolicy(is, site), site, units.Plural(wider.Keys, "more key"), units.Bytes(wider.Bytes), had)
		m.undoesNarrowing = true
		m.noteWider(wider)
		return []command.WiderSite{wider}, cmp.Or(err, allErr, oldErr)
	}
	return nil, nil
}

// newOverlaps describes the prefixes of p that match more than they name, such as shops/{site}, unless the policy that p is
// based on has them too. p may be nil.
func newOverlaps(
	v command.View, p *command.SitePolicy, bases []*command.SitePolicy, all command.SitePolicies, sites command.SiteLabels,
) (wider []command.WiderSite) {
	prefixes := func(p *command.SitePolicy) []string {
		if p == nil {
			return nil
		}
		return slices.Compact(slices.Sorted(slices.Values(slices.Concat(p.Prefixes, p.WritePrefixes))))
	}
	for _, prefix := range prefixes(p) {
		if slices.Contains(prefixes(bases[0]), prefix) {
			continue
		}
		if key := command.Neighbour(v, prefix); key != "" {
			description := fmt.Sprintf("besides %q, the prefix %q also matches %q", prefix+"/", prefix, key)
			wider = append(wider, command.WiderSite{Site: p.Site, Description: description})
		}
		if !siterules.MatchesLongerSites(prefix) {
			continue
		}
		site, owner, found := findOverlap(p.Site, prefix, all, sites)
		if !found {
			site, owner = p.Site, "sites with longer names"
		}
		wider = append(wider, command.WiderSite{
			Site:        site,
			Description: fmt.Sprintf("the prefix %q would give site %s the keys of %s, unless it ends with a slash", prefix, site, owner),
		})
	}
	return wider
}

// findOverlap returns a site under the named policy at which a prefix also covers the keys of the site owner.
func findOverlap(policy, prefix string, all command.SitePolicies, sites command.SiteLabels) (site, owner string, found bool) {
	names := sites.Names()
	for _, site := range names {
		if p := all.Select(site, sites[site]); p == nil || p.Site != policy {
			continue
		}
		for _, owner := range names {
			if owner != site && strings.HasPrefix(owner, site) && strings.HasPrefix(siterules.ExpandSite(prefix, owner), siterules.ExpandSite(prefix, site)) {
				return site, owner, true
			}
		}
	}
	return "", "", false
}

// describePolicy returns the name and the restrictions of a site's policy, for a message. p may be nil.
func describePolicy(p *command.SitePolicy, site string) string {
	if p == nil {
		return "no policy (all keys)"
	}
	if p.Subset(site).Covers("") {
		return fmt.Sprintf("the policy %s (holds all keys; %s)", p.Site, p.Describe(site))
	}
	return fmt.Sprintf("the policy %s (%s)", p.Site, p.Describe(site))
}
