package rollout

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/holdfast-db/holdfast/command"
)

// allowedFailures returns how many of the written sites may fail under the given MaxFailures.
func allowedFailures(limit string, written int) (int, error) {
	digits, isPercent := strings.CutSuffix(cmp.Or(limit, "0"), "%")
	n, err := strconv.Atoi(digits)
	if err != nil || n < 0 || (isPercent && n > 100) {
		return 0, fmt.Errorf("the limit of failures %.80q is neither a whole number nor a percentage from 0%% to 100%%", limit)
	}
	if isPercent {
		return wave{percent: n}.reach(written), nil
	}
	return n, nil
}

// noteFailures returns the step that stores the new failures of written sites, or nil. If r does not tolerate
// them, the step begins the rollback. A stored failure counts even if its site recovers or falls silent.
func (d *round) noteFailures(r *record) ([]*step, error) {
	if r.Unchanged {
		return nil, nil
	}

	var from uint64
	if r.Recovery != d.recovery {
		// An earlier failure may concern a version that the recovery has removed. A promotion reuses no index.
		from = max(d.view.Restored(), d.view.Advanced())
	}

	var changes []command.SettingChange
	var cause, canary string
	failed := 0
	for _, site := range slices.Sorted(maps.Keys(r.sites)) {
		if d.skipReason(r, site) != "" {
			continue
		}
		if rec := r.sites[site]; rec.Failure != "" {
			failed++
		} else if reason, err := d.failure(r, site, from); err != nil {
			return nil, err
		} else if reason != "" {
			failed++
			text := fmt.Sprintf("site %s has failed: %s", site, reason)
			rec.Failure, cause = reason, cmp.Or(cause, text)
			if rec.Wave == 1 && r.Passed < 2 { // no other wave has tested the version yet
				canary = cmp.Or(canary, text)
			}
			changes = append(changes, r.putSite(site, rec))
		}
	}

	allowed, err := allowedFailures(r.MaxFailures, len(r.sites))
	if changes == nil || err != nil {
		return nil, err
	}
	if canary == "" && allowed > 0 {
		if failed <= allowed {
			return d.update(*r, "a rollout continues although a site has failed", changes...), nil
		}
		cause += fmt.Sprintf("; %d sites have failed, and the limit is %d", failed, allowed)
	}
	if allowed == 0 {
		cause += "; --max-failures can allow for some failed sites"
	}
	return d.halt(*r, cmp.Or(canary, cause), failed, changes...), nil
}

// failsAsBefore reports whether a site that was failing at its write has also failed with r's version, or has had the time to try it.
func (d *round) failsAsBefore(r *record, site string) bool {
	rec := r.sites[site]
	if len(rec.Failing) == 0 || !d.online[site] || d.priorFailure(r, site) == "" {
		return false
	}
	tried := slices.ContainsFunc(d.reportsFor(r, site), func(rep command.SiteReport) bool { return isFailing(rep) && rep.Index >= rec.Index })
	return tried || d.now.Sub(d.memory[r.ID].site(site).written) >= checkTimeout
}

// haltUnexcused halts r for sites that have failed both before and with its version, because no other site is healthy with it.
func (d *round) haltUnexcused(r *record, sites []string) []*step {
	var changes []command.SettingChange
	for _, site := range sites {
		rec := r.sites[site]
		rec.Failure = d.priorFailure(r, site)
		changes = append(changes, r.putSite(site, rec))
	}
	cause := fmt.Sprintf("site %s still fails, and no other site has shown that the version works: %s; if that site is at fault, name another in --waves",
		sites[0], d.priorFailure(r, sites[0]))
	return d.halt(*r, cause, len(sites), changes...)
}

// halt returns the step that begins the rollback of r, because a number of sites have failed.
func (s *state) halt(r record, cause string, failed int, changes ...command.SettingChange) []*step {
	r.State, r.Halted, r.Cause, r.Reason = command.RolloutRollingBack, true, cause, cause
	r.Counts = map[command.SiteState]int{command.SiteFailed: failed}
	return s.update(r, "halted a rollout", changes...)
}
