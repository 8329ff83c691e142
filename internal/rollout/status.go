package rollout

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/holdfast-db/holdfast/command"
)

// summary returns the stored status of a rollout, and the condition for which it waits.
func (d *round) summary(r *record) command.Rollout {
	status := r.Rollout
	status.Resolved = r.Halted && !d.haltStands(r)
	if p := d.memory[r.ID]; p.waitsFor != "" && status.Reason != "" {
		status.Reason += "; " + p.waitsFor
	} else if p.waitsFor != "" {
		status.Reason = p.waitsFor
	}
	return status
}

// status returns the status of a rollout and of each of its sites.
func (d *round) status(r *record) (command.Rollout, error) {
	status := d.summary(r)
	if err := d.loadSites(r); err != nil {
		return status, err
	}
	forecast, err := d.forecast(r, d.rank(r))
	if err == nil && r.State == command.RolloutComplete {
		forecast[r.Wave], err = d.newSites(r)
	}
	if err != nil {
		return status, err
	}
	for wave, sites := range forecast {
		for _, site := range sites {
			t := command.RolloutTarget{Site: site, Wave: wave, State: command.SitePending, Reason: d.memory[r.ID].site(site).problem}
			if r.advancing() && !d.online[site] {
				t.State = command.SiteOffline
			}
			status.Targets = append(status.Targets, t)
		}
	}
	for site, rec := range r.sites {
		t := command.RolloutTarget{Site: site, Wave: rec.Wave, Index: rec.Index}
		if t.State, t.Reason, err = d.siteStatus(r, site); err != nil {
			return status, err
		}
		if failure, err := d.failureOfRollback(r, site); err != nil {
			return status, err
		} else if t.Reason = cmp.Or(t.Reason, failure); failure != "" && !status.Inexact {
			status.Inexact, status.Reason = true, status.Reason+"; "+failure
		}
		status.Targets = append(status.Targets, t)
	}
	slices.SortFunc(status.Targets, func(a, b command.RolloutTarget) int {
		return cmp.Or(cmp.Compare(a.Wave, b.Wave), cmp.Compare(a.Site, b.Site))
	})
	status.Counts = map[command.SiteState]int{}
	for _, t := range status.Targets {
		status.Counts[t.State]++
	}
	return status, nil
}

// siteStatus returns the state of a written site, and the reason for it.
func (d *round) siteStatus(r *record, site string) (command.SiteState, string, error) {
	rec, p := r.sites[site], d.memory[r.ID].site(site)
	switch note := cmp.Or(p.problem, rec.Remains); {
	case rec.Failure != "" && note != "":
		return command.SiteFailed, rec.Failure + "; " + note, nil
	case rec.Failure != "":
		return command.SiteFailed, rec.Failure, nil
	case rec.Restored:
		return command.SiteRolledBack, note, nil
	case r.State == command.RolloutRollingBack:
		return command.SiteSilent, cmp.Or(note, "it has yet to be rolled back"), nil
	}
	v, err := d.assess(r, site)
	if err != nil || p.modified {
		return v.state, v.reason, err
	}
	if reason, err := d.failure(r, site, p.index); reason != "" || err != nil {
		return command.SiteFailed, reason, err
	}
	return v.state, v.reason, nil
}

// failureOfRollback describes a program that cannot apply the keys that a site has got back, or returns "".
func (d *round) failureOfRollback(r *record, site string) (string, error) {
	if r.State != command.RolloutRolledBack || r.sites[site].Emptied || slices.ContainsFunc(d.after(r), func(o *record) bool { return o.To == r.To }) {
		return "", nil
	}
	for _, rep := range d.reports(site) {
		if rep.State != command.SiteFailed || !overlap(rep.Prefix, r.prefix(site)) {
			continue
		}
		if restored, err := lastChange(d.view, r.prefix(site)); err != nil || rep.Index >= restored {
			return fmt.Sprintf("the keys of %s were restored, but %s reports a failure: %s", site, reporter(rep), rep.Reason), err
		}
	}
	return "", nil
}

// Metrics summarizes the rollouts for monitoring.
type Metrics struct {
	// Active counts the rollouts that are not over.
	Active int
	// Halted counts the rollouts whose halt stands, and FailedSites the sites that have halted them, or at
	// which a completed version is failing.
	Halted, FailedSites int
	// Waiting is the longest time for which a rollout has needed reports or an operator.
	Waiting time.Duration
}

func (d *round) metrics() (m Metrics) {
	for _, r := range d.rollouts {
		if !r.State.Over() {
			m.Active++
		}
		if d.haltStands(r) {
			m.Halted, m.FailedSites = m.Halted+1, m.FailedSites+r.Counts[command.SiteFailed]
		}
		m.FailedSites += d.memory[r.ID].failing
		m.Waiting = max(m.Waiting, d.now.Sub(cmp.Or(d.memory[r.ID].stuckSince, d.now)))
	}
	return m
}

// haltStands reports whether a failure has halted r, and no later rollout to its target has completed.
func (s *state) haltStands(r *record) bool {
	return r.Halted && !slices.ContainsFunc(s.after(r), func(o *record) bool { return o.State == command.RolloutComplete && o.To == r.To })
}
