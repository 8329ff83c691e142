package rollout

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/holdfast-db/holdfast/command"
)

// maintain watches the sites of a completed rollout, and serves new ones unless its version mostly fails. A late
// failure starts no rollback, because it may have nothing to do with the version.
func (d *round) maintain(r *record) ([]*step, error) {
	failing, healthy, err := d.currentHealth(r)
	if err != nil {
		return nil, err
	}
	p := d.memory[r.ID]
	p.failing = failing.count
	if failing.count > healthy {
		return d.wait(r, false, fmt.Sprintf("the version is failing at %s, so new sites do not get it", &failing))
	}
	steps, err := d.serveNewSites(r)
	if failing.count > 0 {
		p.waitsFor = cmp.Or(p.waitsFor, "the version is failing at "+failing.String())
	}
	return steps, err
}

// currentHealth returns the sites that still have r's version and now report its failure, and counts those that report only success.
func (d *round) currentHealth(r *record) (failing sample, healthy int, _ error) {
	for _, site := range slices.Sorted(maps.Keys(r.sites)) {
		var failed, applied bool
		var since uint64 // the highest index of a failure
		rec, reports := r.sites[site], d.reportsFor(r, site)
		for _, rep := range reports {
			if overlap(rep.Prefix, r.prefix(site)) && rep.Index >= rec.Index && !rec.alreadyFailing(rep, reports) {
				applied = applied || rep.State == command.SiteApplied
				if rep.State == command.SiteFailed {
					since = max(since, rep.Index)
				}
			}
		}
		p := d.memory[r.ID].site(site)
		if since > 0 {
			if err := d.examine(r, site, p); err != nil {
				return failing, 0, err
			}
			failed = !p.modified && since >= p.index // otherwise it concerns another version
		}
		if failed {
			failing.add(site)
		} else if applied {
			healthy++
		}
	}
	return failing, healthy, nil
}

// serveNewSites gives the version of a completed rollout to the sites that it has come to select since.
func (d *round) serveNewSites(r *record) ([]*step, error) {
	sites, err := d.newSites(r)
	if err != nil {
		return nil, err
	}
	if len(sites) == 0 {
		return d.wait(r, false, "")
	}
	if d.held(r) { // a disk revert may yet come to light
		return d.wait(r, true, heldReason)
	}
	undone := 0
	for site := range r.sites {
		p := d.memory[r.ID].site(site)
		if err := d.examine(r, site, p); err != nil {
			return nil, err
		} else if p.undone {
			undone++
		}
	}
	if 2*undone > len(r.sites) {
		return d.wait(r, true, "its writes were undone at most sites, so new sites do not get its version; roll it back, or start a new rollout")
	}
	return d.writeAll(r, sites, d.give)
}

// newSites returns the sites that lack the version of the completed rollout r, and for which no later one replaces it.
func (s *state) newSites(r *record) (sites []string, err error) {
	for _, site := range s.unwritten(r) {
		if later, err := s.superseded(r, site); err != nil {
			return nil, err
		} else if !later {
			sites = append(sites, site)
		}
	}
	return sites, nil
}

// superseded reports whether a later rollout takes the place of r at a site.
func (s *state) superseded(r *record, site string) (bool, error) {
	later := s.after(r)
	if r.Obsolete || slices.ContainsFunc(later, func(o *record) bool {
		return o.current() && o.selects(site, s.labels[site]) && strings.HasPrefix(r.prefix(site), o.prefix(site)) && o.mayWrite(site)
	}) {
		return true, nil
	}
	writers, err := s.writers(r, site, later)
	return len(writers) > 0, err
}
