package rollout

import (
	"cmp"
	"time"

	"github.com/holdfast-db/holdfast/command"
)

// settleTime is how long after a rollback a running program may still turn out to crash with the restored keys.
const settleTime = 10 * time.Second

// verifyRollback returns the most serious doubt that a site runs its restored keys, and the reason for it.
// It verifies nothing if the site had no previous version, or if a later rollout has written it.
func (d *round) verifyRollback(r *record, site string) (worst caveat, reason string, _ error) {
	rec, reports := r.sites[site], d.reportsFor(r, site)
	if later, err := d.writers(r, site, d.after(r)); err != nil || len(later) > 0 {
		return 0, "", err
	}

	note := func(c caveat, text string) {
		if c > worst {
			worst, reason = c, text
		}
	}
	prior := d.priorFailure(r, site)
	if prior != "" {
		note(alreadyFailing, prior)
	}
	if rec.Emptied {
		return worst, reason, nil
	}

	offline, confirmed := d.fresh && !d.online[site], false
	for _, rep := range reports {
		if first, err := d.firstIndex(r, site, rep.Prefix); err != nil {
			return 0, "", err
		} else if first == 0 || rec.alreadyFailing(rep, reports) || (rec.isLeftOver(rep, reports) && !isFailing(rep)) {
			continue
		}
		switch restored, err := lastChange(d.view, max(rep.Prefix, r.prefix(site))); {
		case err != nil:
			return 0, "", err
		case rep.Index >= restored && rep.State == command.SiteApplied:
			confirmed = true
			if rep.TTL != "" && !offline && d.now.Before(d.memory[r.ID].settled) {
				note(unconfirmed, reporter(rep)+" has only just applied the restored keys")
			}
		case rep.FailedIndex >= max(restored, rep.Index, 1), rep.Index >= restored && rep.State == command.SiteFailed:
			note(restoreFailed, reporter(rep)+" reports a failure: "+cmp.Or(rep.Failure, rep.Reason))
		case rep.State == command.SiteSilent && rep.Index < rec.Index: // it has never reported the version
		case rep.State == command.SiteSilent || rep.TTL == "" || offline:
			note(unverifiable, reporter(rep)+" has no current report on the restored keys")
		case rep.State == command.SiteFailed:
			note(unconfirmed, reporter(rep)+" is still failing: "+cmp.Or(rep.Reason, noReason))
		default:
			note(unconfirmed, reporter(rep)+" has not reported the restored keys yet")
		}
	}

	for _, p := range rec.stopped(reports) {
		note(unverifiable, p.Name+" has stopped reporting")
	}
	if !confirmed && prior == "" {
		note(unverifiable, "no program reports on the restored keys")
	}
	if worst == unverifiable && !offline && d.held(r) {
		note(unconfirmed, heldReason)
	}
	return worst, reason, nil
}

// countFailingRestores counts the sites that fail with the keys which the rollback of r has restored, or cannot be checked.
func (d *round) countFailingRestores(r *record) (n int) {
	if d.loadSites(r) != nil {
		return 1
	}
	for site := range r.sites {
		if worst, _, err := d.verifyRollback(r, site); worst == restoreFailed || err != nil {
			n++
		}
	}
	return n
}
