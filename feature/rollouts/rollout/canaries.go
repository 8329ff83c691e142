package rollout

import (
	"cmp"
	"slices"

	"github.com/holdfast-db/holdfast/command"
)

// A wave takes sites in the order of these ranks.
const (
	rankHealthy            = iota
	rankWaiting            // a program is running, but has had no version
	rankFailingWithoutKeys // it may work once it has some
	rankUnreported
	rankFailing
	rankOffline
)

// rank orders the sites by how well they can test a version. A written site is failing only if it was before.
func (d *round) rank(r *record) func(site string) int {
	return func(site string) int {
		switch {
		case !d.online[site]:
			return rankOffline
		case d.priorFailure(r, site) != "":
			if d.isEmpty(r.prefix(site)) {
				return rankFailingWithoutKeys
			}
			return rankFailing
		case slices.ContainsFunc(d.healthReports(r, site), func(rep command.SiteReport) bool { return rep.State == command.SiteApplied }):
			return rankHealthy
		case slices.ContainsFunc(d.reportsFor(r, site), func(rep command.SiteReport) bool {
			return rep.State == command.SiteFailed && overlap(rep.Prefix, r.prefix(site))
		}):
			return rankWaiting
		}
		return rankUnreported
	}
}

// priorFailure describes a current failure at a site that began before r wrote the site, or returns "".
func (d *round) priorFailure(r *record, site string) string {
	reports := d.healthReports(r, site)
	rec, written := r.sites[site]
	for _, rep := range reports {
		failedBefore := (!written && isFailing(rep)) || (written && rec.alreadyFailing(rep, reports))
		if failedBefore && !rec.isLeftOver(rep, reports) {
			return describePriorFailure(rep)
		}
	}
	return ""
}

func describePriorFailure(rep command.SiteReport) string {
	return reporter(rep) + " was not healthy before this version: " + cmp.Or(rep.Reason, noReason)
}

// vacancies returns how many more sites r's first wave takes, because it had only failing ones to choose from and
// healthy ones have appeared since. left holds the unwritten sites.
func (r *record) vacancies(left []string, rank func(site string) int) int {
	if r.Passed > 0 {
		return 0
	}
	failing, healthy := 0, 0
	for site := range r.sites {
		if rank(site) != rankFailing {
			return 0
		}
		failing++
	}
	for _, site := range left {
		if healthy < failing && rank(site) == rankHealthy {
			healthy++
		}
	}
	return healthy
}
