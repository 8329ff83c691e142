package sites

import (
	"cmp"
	"fmt"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/edgeinfo"
	"github.com/holdfast-db/holdfast/internal/recovery/keptrules"
)

// writeRules holds the settings that decide which keys remote sites may change.
type writeRules struct {
	policies command.SitePolicies
	sites    command.SiteLabels
	kept     keptrules.AllKeptPolicies
}

// readWriteRules returns the rules in v, or empty ones if no recovery has left kept policies.
func readWriteRules(v command.View) (writeRules, error) {
	kept, err := keptrules.ReadKeptPolicies(v)
	if err != nil || len(kept) == 0 {
		return writeRules{}, err
	}
	policies, err := command.ReadSitePolicies(v)
	sites, sitesErr := edgeinfo.RemoteSites(v)
	return writeRules{policies, sites, kept}, cmp.Or(err, sitesErr)
}

// after returns the rules once a change, which may be nil, has replaced the named policy with p.
func (r writeRules) after(name string, change *command.SitePolicyChange, p *command.SitePolicy) writeRules {
	return writeRules{r.policies.With(name, p), r.sites, r.kept.After(name, change, r.policies, r.sites)}
}

// liftedBy returns the sites of next that could change keys which a kept policy of r denies them.
func (r writeRules) liftedBy(next writeRules) (wider []command.WiderSite) {
	for _, site := range next.sites.Names() {
		labels := next.sites[site]
		keys := next.kept.Writable(next.policies, site, labels, true).Intersect(next.policies.Select(site, labels).Writable(site))
		if !r.kept.Writable(r.policies, site, r.sites[site], true).Includes(keys) {
			wider = append(wider, command.WiderSite{
				Site: site,
				Description: fmt.Sprintf("site %s would change more keys, because it would lose the write limits that it has kept since a promotion or a disk revert",
					site),
			})
		}
	}
	return wider
}

// WriteLimited returns the sites whose writes are limited by policies that they have kept since a recovery.
func WriteLimited(v command.View) (names []string, err error) {
	rules, err := readWriteRules(v)
	for _, lifted := range rules.liftedBy(writeRules{policies: rules.policies, sites: rules.sites}) {
		names = append(names, lifted.Site)
	}
	return names, err
}
