package rollout

import (
	"cmp"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/keyplan"
)

const (
	// checkTimeout is how long after a site's write its wave waits for a live program that has not reported the version.
	checkTimeout = 2 * time.Minute
	// firstReportTimeout is the same for an online site that has no reports at all. It may just have reconnected.
	firstReportTimeout = 5 * time.Second
	// startTimeout is the same for a failing program that has had no keys before, and may only have lacked them.
	startTimeout = 20 * time.Second
)

// round holds all inputs of one decision.
type round struct {
	*state
	now     time.Time
	reports func(site string) []command.SiteReport
	// online holds the sites that the last survey has found in contact. It is nil if there was none, and fresh is
	// set if it is recent.
	online map[string]bool
	fresh  bool
	memory map[string]*progress // by the rollout's ID
}

// progress is a leader's own knowledge of a rollout, which a failover loses.
type progress struct {
	// heldUntil is the time by which the nodes have sent this leader the reports that an earlier one had.
	heldUntil time.Time
	// settled is the earliest time at which running programs can confirm a rollback.
	settled time.Time
	sites   map[string]*siteProgress
	// waitsFor describes the condition for the next step. stuckSince is set unless time alone will meet it.
	waitsFor   string
	stuckSince time.Time
	// failing counts the sites at which the version of a completed rollout is failing.
	failing int
}

type siteProgress struct {
	// written and applied are the times since which this leader has seen the site in those states.
	written, applied time.Time
	// index is the last change of the site's prefix, and modified says whether the prefix then differed from the
	// version. Both were determined when the revision of all keys was examined.
	index, examined uint64
	modified        bool
	// undone is set if the prefix was modified, and equals the previous version.
	undone bool
	// problem is the reason why the last write has failed. The site is not written again before retry.
	problem  string
	retry    time.Time
	attempts int
}

func (p *progress) site(name string) *siteProgress {
	if p.sites == nil {
		p.sites = map[string]*siteProgress{}
	}
	if p.sites[name] == nil {
		p.sites[name] = &siteProgress{}
	}
	return p.sites[name]
}

// firstIndex returns the lowest index at which a report about prefix concerns r's version at a written site, or 0
// if no such report does.
func (s *state) firstIndex(r *record, site, prefix string) (uint64, error) {
	rec, target := r.sites[site], r.prefix(site)
	if strings.HasPrefix(target, prefix) {
		return rec.Index, nil
	}
	part, within := strings.CutPrefix(prefix, target)
	if !within {
		return 0, nil
	}
	name, err := s.findChanged(r, site, func(name string) bool { return strings.HasPrefix(name, part) })
	switch {
	case name == "":
		return 0, err
	case r.hadVersion(site):
		return lastChange(s.view, prefix)
	}
	return rec.Index, nil
}

// findChanged returns the first name that matches among the keys that r has changed at a written site, or "". If it has
// changed none, each key stands for the version.
func (s *state) findChanged(r *record, site string, matches func(name string) bool) (first string, _ error) {
	given, err := s.versionAt(r, site)
	if err != nil {
		return "", err
	}
	previous, err := s.versionBefore(site, r.sites[site])
	if err != nil {
		return "", err
	}
	for _, keys := range []version{given, previous} {
		for name := range keys {
			sortsFirst := name != "" && (first == "" || name < first)
			if sortsFirst && matches(name) && (r.hadVersion(site) || !keyplan.Same(given[name], previous[name])) {
				first = name
			}
		}
	}
	return first, nil
}

// untestedKey returns the name of a changed key on which no program at a written site reports a success, or "".
func (d *round) untestedKey(r *record, site string) (string, error) {
	reports, target := d.reportsFor(r, site), r.prefix(site)
	untested := func(name string) bool {
		return !slices.ContainsFunc(reports, func(rep command.SiteReport) bool {
			return rep.State == command.SiteApplied && strings.HasPrefix(target+name, rep.Prefix)
		})
	}
	if !untested("") {
		return "", nil
	}
	return d.findChanged(r, site, untested)
}

// emptyVersion is the hash of a version without keys.
var _, emptyVersion = version{}.encode()

const noReason = "no reason was given"

// failure returns the reason of a failure that counts against the version at a written site, or "". It ignores
// failures below the index from, unless the program is still failing.
func (d *round) failure(r *record, site string, from uint64) (string, error) {
	rec, reports := r.sites[site], d.reportsFor(r, site)
	for _, rep := range reports {
		// If the site already had the version, the index does not tell whether a past failure preceded the rollout.
		mayBeOlder := r.hadVersion(site) || rep.FailedIndex < from
		lasts := isFailing(rep) && rep.Index >= rep.FailedIndex
		if rep.FailedIndex == 0 || (mayBeOlder && !lasts) || !rec.failureCounts(rep, reports) {
			continue
		}
		if first, err := d.firstIndex(r, site, rep.Prefix); err != nil {
			return "", err
		} else if first != 0 && rep.FailedIndex >= first {
			return cmp.Or(rep.Failure, noReason), nil
		}
	}
	return "", nil
}

// examine determines whether a written site still has r's version. Any change restarts its bake time.
func (d *round) examine(r *record, site string, p *siteProgress) error {
	if p.examined == d.view.KVRevision() {
		return nil
	}
	index, err := lastChange(d.view, r.prefix(site))
	if err != nil {
		return err
	}
	// Once history is compacted, a later delete no longer shows in the index.
	written, compacted := r.sites[site].Index, p.examined < d.view.OldestRevision() && index <= d.view.OldestRevision()
	if index > max(p.index, written) || compacted {
		want, err := d.versionAt(r, site)
		if err != nil {
			return err
		}
		have, err := readVersion(d.view, r.prefix(site))
		if err != nil && !isObstacle(err) {
			return err
		}
		p.modified = err != nil || !maps.EqualFunc(have, want, keyplan.Same)
		_, hash := have.encode()
		p.undone = p.modified && err == nil && hash == r.sites[site].Previous
	}
	if index > p.index {
		p.index, p.applied = index, time.Time{}
	}
	p.examined = d.view.KVRevision()
	return nil
}

// verdict is the evidence about one written site, apart from failures.
type verdict struct {
	state  command.SiteState
	reason string
	// heard is the time up to which all programs of an applied site are known to have been healthy.
	heard time.Time
	// checking is set while a report can be expected soon.
	checking bool
	// caveat says why the state of the site is less certain than it seems.
	caveat caveat
}

// assess returns the verdict on a written site, and keeps track of its bake time.
func (d *round) assess(r *record, site string) (v verdict, err error) {
	p := d.memory[r.ID].site(site)
	p.written = cmp.Or(p.written, d.now)
	switch err = d.examine(r, site, p); {
	case err != nil:
	case d.removed(site):
		v = verdict{state: command.SiteOffline, reason: "it has been removed from the cluster"}
	case !d.online[site] && r.advancing() && r.sites[site].onlyFailing() && !d.hasApplied(r, site):
		v = verdict{state: command.SiteAlreadyFailing, caveat: alreadyFailing, reason: "it is offline"}
	case !d.online[site] && !r.sites[site].Late && !p.modified:
		v = verdict{state: command.SiteOffline, caveat: vanished, reason: "it went offline after getting the version"}
	case !d.online[site]:
		v = verdict{state: command.SiteOffline}
	case p.modified:
		v = verdict{state: command.SiteSilent, reason: "its keys have been changed and differ from the version, so its reports do not count"}
	default:
		v, err = d.weighReports(r, site, p)
	}
	p.applied = cmp.Or(p.applied, d.now)
	if v.state != command.SiteApplied {
		p.applied = time.Time{}
	}
	return v, err
}

// hasApplied reports whether the last report of a program at a written site was a success with r's version.
func (d *round) hasApplied(r *record, site string) bool {
	return slices.ContainsFunc(d.reportsFor(r, site), func(rep command.SiteReport) bool {
		return overlap(rep.Prefix, r.prefix(site)) && rep.Index >= r.sites[site].Index && !isFailing(rep)
	})
}

func (d *round) weighReports(r *record, site string, p *siteProgress) (verdict, error) {
	v, rec, applied := verdict{state: command.SiteSilent, heard: d.now}, r.sites[site], false
	reports := d.reportsFor(r, site)
	var once string    // a program that does not repeat its report
	var skipped string // a program that has not reported the version, and may never run again
	var prior string   // a failure that says nothing about the version

	for _, want := range rec.stopped(reports) {
		if first, err := d.firstIndex(r, site, want.Prefix); err != nil {
			return v, err
		} else if first != 0 && r.advancing() {
			v.reason = want.Name + " has stopped reporting"
		}
	}

	for _, rep := range reports {
		first, err := d.firstIndex(r, site, rep.Prefix)
		if err == nil && first != 0 && p.index > rec.Index { // the keys were changed, and changed back
			first, err = lastChange(d.view, max(rep.Prefix, r.prefix(site)))
		}
		switch heard := d.now.Add(-rep.Age); {
		case err != nil:
			return v, err
		case first == 0, rec.isLeftOver(rep, reports):
		case rec.alreadyFailing(rep, reports):
			prior = describePriorFailure(rep)
			v.checking = v.checking || (rec.Previous == emptyVersion && rep.Index < first && d.now.Sub(p.written) < startTimeout)
		case rep.State == command.SiteApplied && rep.Index >= first:
			applied = true
			if heard.Before(v.heard) {
				v.heard = heard
			}
			if rep.TTL == "" {
				once = reporter(rep)
			}
		case rep.TTL == "" && !rep.Recurring && rep.Index < first && d.now.Sub(p.written) >= checkTimeout:
			skipped = reporter(rep)
		case rep.State != command.SiteSilent:
			v.reason, v.checking = reporter(rep)+" has not reported the version yet", d.now.Sub(p.written) < checkTimeout
			if rep.State == command.SiteFailed {
				v.reason += ", and is failing: " + cmp.Or(rep.Reason, noReason)
			}
		case heard.After(p.written), rep.Index >= first && !r.hadVersion(site): // the version may have stopped it
			v.reason = reporter(rep) + " has stopped reporting"
		}
	}

	switch {
	case v.reason != "":
	case prior != "", !applied && rec.onlyFailing():
		v.state, v.caveat, v.reason = command.SiteAlreadyFailing, alreadyFailing, cmp.Or(prior, "its failing programs no longer report")
	case applied && skipped != "":
		v.state, v.caveat, v.reason = command.SiteApplied, partlyTested, skipped+" has not run since the write"
	case once != "":
		v.state, v.caveat, v.reason = command.SiteApplied, unwatched, once+" reported only once (without a TTL)"
	case applied:
		v.state = command.SiteApplied
	default:
		v.reason, v.checking = "no program reports on the changed keys", d.now.Sub(p.written) < firstReportTimeout
	}
	return v, nil
}
