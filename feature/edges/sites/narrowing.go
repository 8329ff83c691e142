package sites

import (
	"fmt"

	"github.com/holdfast-db/holdfast/http"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/units"
)

// measureLoss returns what the edges of a site lose if its policy changes from was to is. It returns nil
// if they keep all of their existing keys, unless they lose their last prefix.
func (m *gainMeter) measureLoss(site string, was, is *command.SitePolicy) (*command.NarrowerSite, error) {
	old, next, err := m.subsets(site, was, is)
	if err != nil || next.Includes(old) {
		return nil, err
	}
	all, err := m.size(old)
	if err != nil {
		return nil, err
	}
	kept, err := m.size(old.Intersect(next))
	if err != nil {
		return nil, err
	}
	loss := &command.NarrowerSite{Site: site, Keys: all.keys - kept.keys, Empty: len(next) == 0}
	keys := units.Plural(loss.Keys, "key")
	if loss.Empty {
		keys = "all keys"
	} else if loss.Keys == 0 {
		return nil, nil
	}
	stated := m.change.NamesKeys() && old.Covers("") // A site's first prefixes are meant to withdraw all other keys.
	if loss.Empty {
		stated = m.change != nil && m.change.NoKeys != nil && m.change.Site != "*" // The default policy does not say which sites it reaches.
	}
	if !stated {
		m.effects.Note(command.EffectWithdraw, summarizeLoss(site, was, is, old, next), site)
	}
	loss.Description = fmt.Sprintf("site %s would stop serving %s, because it would go from %s to %s",
		site, keys, describePolicy(was, site), describePolicy(is, site))
	return loss, nil
}

// planLosses returns the sites whose edges lose keys if the policies change from before to after.
func (m *gainMeter) planLosses(sites command.SiteLabels, before, after command.SitePolicies) (losses []command.NarrowerSite, err error) {
	hasEdges, err := http.SitesWithEdges(m.view)
	if err != nil {
		return nil, err
	}
	for _, site := range sites.Names() {
		if !hasEdges[site] {
			continue
		}
		loss, err := m.measureLoss(site, before.Select(site, sites[site]), after.Select(site, sites[site]))
		if err != nil {
			return nil, err
		}
		if loss != nil {
			losses = append(losses, *loss)
		}
	}
	return losses, nil
}
