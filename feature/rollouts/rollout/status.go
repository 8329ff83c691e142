package rollout

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/holdfast-db/holdfast/command"
)

// summary returns the stored status of a rollout, and the condition for which it waits.
func (d *round) summary(r *record) command.Rollout {
	status := r.Rollout
	status.Resolved = r.Halted && !d.haltStands(r)
	addReason(&status, d.memory[r.ID].waitsFor)
	return status
}

func addReason(status *command.Rollout, reason string) {
	if status.Reason != "" && reason != "" {
		status.Reason += "; "
	}
	status.Reason += reason
}

// caveat is a limit of the evidence about a site. A higher one is more serious.
type caveat int

const (
	unwatched caveat = iota + 1
	partlyTested
	alreadyFailing
	edited
	vanished
	unverifiable
	unconfirmed
	restoreFailed
)

// caveatFormats describes the sites that have each caveat.
var caveatFormats = [...]string{
	unwatched:      "health was not watched at %s, where a program reports only when it is run",
	partlyTested:   "the version was only partly tested at %s (a program has not run, or none reports on a changed key)",
	alreadyFailing: "already failing before this version, which is excused if another site is healthy with it: %s",
	edited:         "the keys were changed afterwards at %s, and differ from the version",
	vanished:       "%s went offline after getting the version, which may be the cause",
	unverifiable:   "the rollback cannot be verified at %s (offline, or with a program that is not running or does not report)",
	unconfirmed:    "the rollback is not yet confirmed at %s",
	restoreFailed:  "the restored keys are failing at %s",
}

// status returns the status of a rollout and of each of its sites.
func (d *round) status(r *record) (command.Rollout, error) {
	status := d.summary(r)
	if err := d.loadSites(r); err != nil {
		return status, err
	}

	forecast, err := d.forecast(r, d.rank(r))
	if err != nil {
		return status, err
	}
	wave := r.Wave
	for _, n := range slices.Sorted(maps.Keys(forecast)) {
		if n > r.Wave {
			wave++ // an empty wave takes no number
		}
		for _, site := range forecast[n] {
			t, err := d.unwrittenStatus(r, site, wave)
			if err != nil {
				return status, err
			}
			status.Targets = append(status.Targets, t)
		}
	}

	for _, site := range d.lacking(r) {
		if reason := d.skipReason(r, site); reason != "" {
			status.Targets = append(status.Targets, command.RolloutTarget{Site: site, State: command.SiteSkipped, Reason: reason})
		}
	}
	if r.Replaces != "" && r.Cause == "" {
		addReason(&status, fmt.Sprintf("this release replaces the version that a separate rollout gave to %s (to keep a hot-fix, set the label %s)",
			r.Replaces, command.PinLabel))
	}

	if err := d.addWrittenSites(r, &status); err != nil {
		return status, err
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

// unwrittenStatus says why a site that is forecast for a wave lacks r's version.
func (d *round) unwrittenStatus(r *record, site string, wave int) (command.RolloutTarget, error) {
	t := command.RolloutTarget{Site: site, Wave: wave, State: command.SitePending, Reason: d.memory[r.ID].site(site).problem}
	if r.State == command.RolloutComplete {
		if later, err := d.superseded(r, site); later || err != nil {
			t.Wave, t.State, t.Reason = 0, command.SiteSkipped, "a later rollout has superseded this one"
			return t, err
		}
		t.Reason = cmp.Or(t.Reason, d.memory[r.ID].waitsFor)
	} else if r.advancing() && !d.online[site] {
		t.State, t.Reason = command.SiteOffline, cmp.Or(t.Reason, offlineReason)
	}
	return t, nil
}

const offlineReason = "none of its nodes is in contact; it gets the version when it returns"

// addWrittenSites adds the sites that r has written to its status, and names those with a caveat in its reason.
func (d *round) addWrittenSites(r *record, status *command.Rollout) error {
	var sites [len(caveatFormats)]sample
	var failure string
	for _, site := range slices.Sorted(maps.Keys(r.sites)) {
		v, err := d.siteStatus(r, site)
		if err != nil {
			return err
		}
		if r.State == command.RolloutRolledBack {
			var reason string
			if v.caveat, reason, err = d.verifyRollback(r, site); err != nil {
				return err
			}
			v.reason = cmp.Or(v.reason, reason)
			if v.caveat == restoreFailed {
				failure = cmp.Or(failure, reason)
			}
		}
		sites[v.caveat].add(site)
		rec := r.sites[site]
		status.Targets = append(status.Targets, command.RolloutTarget{Site: site, Wave: rec.Wave, Index: rec.Index, State: v.state, Reason: v.reason})
	}
	for c, format := range caveatFormats {
		if format != "" && sites[c].count > 0 {
			addReason(status, fmt.Sprintf(format, &sites[c]))
		}
	}
	addReason(status, failure)
	status.Inexact, status.Unconfirmed = status.Inexact || failure != "", sites[unconfirmed].count
	return nil
}

// siteStatus returns the verdict on a written site, including failures.
func (d *round) siteStatus(r *record, site string) (verdict, error) {
	rec, p := r.sites[site], d.memory[r.ID].site(site)
	switch note := cmp.Or(p.problem, rec.Remains); {
	case r.Cause == "": // the rollout stands, and a site whose failure it has tolerated may have recovered
	case rec.Failure != "" && note != "":
		return verdict{state: command.SiteFailed, reason: rec.Failure + "; " + note}, nil
	case rec.Failure != "":
		return verdict{state: command.SiteFailed, reason: rec.Failure}, nil
	case rec.Restored:
		return verdict{state: command.SiteRolledBack, reason: note}, nil
	case r.State == command.RolloutRollingBack:
		return verdict{state: command.SiteSilent, reason: cmp.Or(note, "it has yet to be rolled back")}, nil
	}

	v, err := d.assess(r, site)
	if err != nil {
		return v, err
	}
	if reason := d.skipReason(r, site); reason != "" && (v.state != command.SiteApplied || r.advancing()) {
		return verdict{state: command.SiteSkipped, reason: reason}, nil
	}

	if p.modified {
		later, err := d.writers(r, site, d.after(r))
		v.reason = cmp.Or(v.reason, "its keys have been changed")
		if len(later) > 0 {
			v.reason = "it has the version of rollout " + later[len(later)-1].ID
		} else {
			v.caveat = edited
		}
		return v, err
	}

	reason, err := d.failure(r, site, p.index)
	recovered := v.state == command.SiteApplied && (rec.Failure != "" || r.State.Over())
	if reason = cmp.Or(reason, rec.Failure); (reason != "" && !recovered) || err != nil {
		return verdict{state: command.SiteFailed, reason: reason}, err
	}

	if v.state == command.SiteOffline {
		v.reason = cmp.Or(v.reason, offlineReason)
	}
	if v.state != command.SiteApplied || v.caveat >= partlyTested {
		return v, nil
	}
	name, err := d.untestedKey(r, site)
	if name != "" {
		v.caveat, v.reason = partlyTested, fmt.Sprintf("no program reports on the key %q", name)
	}
	return v, err
}

// Summary is the status of one rollout for monitoring.
type Summary struct {
	command.Rollout
	// Failing counts the sites at which the completed version is failing, or the one that a halt has restored.
	Failing int
	// Waiting is the time for which the rollout has needed reports or an operator.
	Waiting time.Duration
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

func (d *round) summarize() (all []Summary, m Metrics) {
	for _, r := range d.rollouts {
		p := d.memory[r.ID]
		s := Summary{Rollout: d.summary(r), Failing: p.failing, Waiting: d.now.Sub(cmp.Or(p.stuckSince, d.now))}
		if !r.State.Over() {
			m.Active++
		}
		if d.haltStands(r) {
			m.Halted, m.FailedSites = m.Halted+1, m.FailedSites+r.Counts[command.SiteFailed]
			s.Failing = d.countFailingRestores(r)
		} else {
			m.FailedSites += s.Failing
		}
		all = append(all, s)
		m.Waiting = max(m.Waiting, s.Waiting)
	}
	return all, m
}

// haltStands reports whether a failure has halted r, and no later rollout to its target has completed.
func (s *state) haltStands(r *record) bool {
	return r.Halted && !slices.ContainsFunc(s.after(r), func(o *record) bool { return o.State == command.RolloutComplete && o.To == r.To })
}
