package rollout

import (
	"fmt"
	"maps"
	"slices"

	"github.com/holdfast-db/holdfast/command"
)

// silence describes the written sites that give no sign of health, apart from those that an operator has waived.
type silence struct {
	sites []string
	// earlier counts all sites of the waves that have passed, and lost names the silent and offline ones among them.
	earlier int
	lost    sample
}

func (d *round) findSilence(r *record) (s silence, _ error) {
	for _, site := range slices.Sorted(maps.Keys(r.sites)) {
		if _, waived := slices.BinarySearch(r.Waived, site); waived || !d.counts(r, site) {
			continue
		}
		v, err := d.assess(r, site)
		if err != nil {
			return s, err
		}
		if d.memory[r.ID].site(site).modified { // it no longer has the version
			continue
		}
		if v.state == command.SiteAlreadyFailing {
			continue
		}
		if v.state != command.SiteApplied {
			s.sites = append(s.sites, site)
		}
		if r.sites[site].Wave <= r.Passed {
			s.earlier++
			if v.state != command.SiteApplied {
				s.lost.add(site)
			}
		}
	}
	return s, nil
}

// blocks reports whether the version may be silencing sites after their bake time. One site may just have closed.
func (s silence) blocks(r *record) bool {
	return !r.Proven && !r.Unchanged && s.lost.count > 1 && s.earlier-s.lost.count < max(1, s.earlier*r.MinReports/100)
}

func (s silence) reason(r *record) string {
	return fmt.Sprintf("wave %d is waiting, because %d of the %d sites of earlier waves are silent or offline (%s); bring them back, roll back, or continue without them with holdfast rollout approve %s --force",
		r.Wave, s.lost.count, s.earlier, &s.lost, r.ID)
}

// force lets a running rollout continue without the reports for which it waits. If those are from earlier waves,
// the current wave must still pass by itself, because it may not have been written yet.
func (d *round) force(r record) ([]*step, error) {
	s, err := d.findSilence(&r)
	if err != nil {
		return nil, err
	}
	if s.blocks(&r) {
		r.waive(slices.DeleteFunc(s.sites, func(site string) bool { return r.sites[site].Wave > r.Passed }))
		return d.update(r, "a rollout continues without the silent sites of its earlier waves"), nil
	}
	r.waive(s.sites)
	return d.pass(r, true)
}

func (r *record) waive(sites []string) {
	r.Waived = slices.Concat(r.Waived, sites)
	slices.Sort(r.Waived)
}
