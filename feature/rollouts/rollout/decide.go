package rollout

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/keyplan"
	"github.com/holdfast-db/holdfast/internal/util/units"
)

// batchLimit limits the sites that are written concurrently. Failures are looked for between batches.
var batchLimit = keyplan.Size{Keys: batchSites, Bytes: batchBytes}

const batchSites, batchBytes = 128, 4 << 20

// decide returns the next steps of a rollout, which may be committed concurrently, or none if it has to wait.
func (d *round) decide(r *record) ([]*step, error) {
	d.memory[r.ID].failing = 0
	if r.State.Over() && (!r.current() || d.successors(r) > 0) {
		return d.wait(r, false, "")
	}
	if err := d.loadSites(r); err != nil {
		return nil, err
	}
	if r.State == command.RolloutRollingBack {
		return d.rollBack(r)
	} else if r.State == command.RolloutComplete {
		return d.maintain(r)
	}
	if steps, err := d.noteFailures(r); steps != nil || err != nil {
		return steps, err
	}
	switch {
	case r.Recovery != d.recovery && r.State != command.RolloutPaused:
		return d.pause(*r, "the cluster was recovered to an earlier state, and may have lost a rollback; resume the rollout if its version is good"), nil
	case r.State != command.RolloutRunning:
		for _, p := range d.memory[r.ID].sites {
			p.applied = time.Time{} // time in which the sites are not watched does not count
		}
		return d.wait(r, true, "")
	case d.online == nil:
		return d.wait(r, true, "finding out which sites are online")
	}
	return d.advance(r)
}

// wait records why r has no next step, and returns none.
func (d *round) wait(r *record, stuck bool, reason string) ([]*step, error) {
	p := d.memory[r.ID]
	p.waitsFor, p.stuckSince = reason, cmp.Or(p.stuckSince, d.now)
	if !stuck {
		p.stuckSince = time.Time{}
	}
	return nil, nil
}

func (d *round) held(r *record) bool { return d.now.Before(d.memory[r.ID].heldUntil) }

const heldReason = "waiting for the sites to report to the new leader"

func (s *state) pause(r record, reason string) []*step {
	r.State, r.Reason = command.RolloutPaused, reason
	return s.update(r, "paused a rollout")
}

// advance writes the sites of the current wave, passes the wave, or completes the rollout.
func (d *round) advance(r *record) ([]*step, error) {
	forecast, err := d.forecast(r, d.rank(r))
	if err != nil {
		return nil, err
	}
	if s, err := d.findSilence(r); err != nil {
		return nil, err
	} else if s.blocks(r) && !d.held(r) {
		return d.wait(r, true, s.reason(r))
	}
	due := slices.DeleteFunc(slices.Clone(forecast[r.Wave]), func(site string) bool { return !r.Proven && !d.online[site] })
	switch {
	case len(due) == 0 && !r.Proven:
		return d.bake(r, forecast)
	case d.held(r):
		return d.wait(r, true, heldReason)
	case !d.fresh:
		return d.wait(r, true, "finding out which sites are online")
	case len(due) == 0:
		return d.finish(*r, command.RolloutComplete, "", "completed a rollout")
	}
	steps, problem, err := d.batch(r, due, d.give)
	if edit, ok := errors.AsType[editedError](err); ok {
		return d.skipEdited(*r, edit), nil
	}
	if problem != "" {
		return d.pause(*r, problem), nil
	}
	d.memory[r.ID].waitsFor = fmt.Sprintf("writing wave %d", r.Wave)
	return steps, err
}

// batch returns the steps for as many of the sites as fit into a batch. It also describes the first site that cannot be written.
func (d *round) batch(r *record, sites []string, write func(*record, string) (*step, error)) (steps []*step, problem string, err error) {
	var size keyplan.Size
	for _, site := range sites {
		p := d.memory[r.ID].site(site)
		if !d.now.Before(p.retry) {
			switch st, err := write(r, site); {
			case isObstacle(err):
				p.problem = err.Error()
			case err != nil:
				return nil, "", err
			default:
				p.problem, steps = "", append(steps, st)
				size.Add(st.size())
			}
		}
		if p.problem != "" && problem == "" {
			problem = fmt.Sprintf("cannot write site %s: %s", site, p.problem)
		}
		if size.Reaches(batchLimit) {
			break
		}
	}
	return steps, problem, nil
}

func (st *step) size() (bytes int) {
	for _, op := range st.Keys.Ops {
		bytes += len(op.Key) + len(op.Value)
	}
	for _, c := range st.Settings.Changes {
		bytes += len(c.Value)
	}
	return bytes
}

// bake passes the current wave if its reports suffice. All of its online sites must have been written.
func (d *round) bake(r *record, forecast map[int][]string) ([]*step, error) {
	if r.Unchanged {
		return d.pass(*r, !r.Manual)
	}
	t, err := d.tally(r, forecast)
	if err != nil {
		return nil, err
	}
	// A wave in which the version has failed passes it on only after a success of its own.
	doubted := t.failed.count > 0 && nextWave(forecast, r.Wave) != 0
	switch need := t.needed(r.MinReports, r.Passed > 0 && !doubted); {
	case d.held(r):
		return d.wait(r, true, heldReason)
	case doubted && t.size == 0 && t.checking == 0:
		return d.halt(*r, fmt.Sprintf("wave %d has failed at %s, and succeeded nowhere", r.Wave, &t.failed), t.failed.count), nil
	case r.Passed == 0 && t.size == 0 && t.checking == 0 && len(t.stillFailing) > 0:
		return d.haltUnexcused(r, t.stillFailing), nil
	case t.applied < need:
		reason := fmt.Sprintf("wave %d is waiting for reports: %d of %s applied, %d offline, %d needed",
			r.Wave, t.applied, units.Plural(t.size, "site"), t.offline, need)
		if t.holdup != "" {
			reason += fmt.Sprintf(" (%s); correct that, skip a site with holdfast sites label SITE %s=skip, roll back, or pass the wave with holdfast rollout approve %s --force",
				t.holdup, command.PinLabel, r.ID)
		}
		return d.wait(r, true, reason)
	case t.baked < need || !d.fresh:
		return d.wait(r, !d.fresh, fmt.Sprintf("wave %d is baking for %s", r.Wave, r.Bake))
	case t.checking > 0:
		return d.wait(r, false, fmt.Sprintf("wave %d is waiting for %s to check the version", r.Wave, units.Plural(t.checking, "site")))
	}
	return d.pass(*r, !r.Manual)
}

func (d *round) tally(r *record, forecast map[int][]string) (tally, error) {
	bake, err := time.ParseDuration(r.Bake)
	unwritten := len(forecast[r.Wave])
	t := tally{size: unwritten, offline: unwritten, unwritten: unwritten}
	for _, site := range slices.Sorted(maps.Keys(r.sites)) {
		if r.sites[site].Wave != r.Wave || !d.takesPart(r, site) {
			continue
		}
		if r.sites[site].Failure != "" {
			t.failed.add(site)
			continue
		}

		v, err := d.assess(r, site)
		if err != nil {
			return t, err
		}
		if v.state == command.SiteAlreadyFailing {
			// It has the bake time to recover, and its healthy programs have that time to fail.
			t.alreadyFailing++
			if v.checking || d.now.Sub(d.memory[r.ID].site(site).written) < bake {
				t.checking++
			}
			if d.failsAsBefore(r, site) {
				t.stillFailing = append(t.stillFailing, site)
			}
			continue
		}

		t.size++
		if t.holdup == "" && v.state != command.SiteApplied && !v.checking {
			t.holdup = site + ": " + cmp.Or(v.reason, "it is offline")
		}
		switch p := d.memory[r.ID].site(site); {
		case v.checking:
			t.checking++
		case v.state == command.SiteApplied:
			t.applied++
			if v.heard.Sub(p.applied) >= bake {
				t.baked++
			}
		case v.state == command.SiteOffline:
			t.offline++
		}
	}

	if t.size == 0 && t.alreadyFailing > 0 {
		t.holdup = "its sites were already failing, and none has recovered with the version"
	} else if t.size == 0 {
		t.holdup = "its sites have been removed, relabeled or skipped"
	} else if t.holdup == "" && unwritten > 0 && t.applied+t.checking < t.needed(r.MinReports, r.Passed > 0) {
		t.holdup = forecast[r.Wave][0] + ": it is offline"
	}
	return t, err
}

// pass ends the current wave. If approved is set, it also begins the next one that has any sites.
func (d *round) pass(r record, approved bool) ([]*step, error) {
	r.State, r.Reason, r.Passed = command.RolloutRunning, "", r.Wave
	forecast, err := d.forecast(&r, d.rank(&r))
	if err != nil {
		return nil, err
	}
	switch next := nextWave(forecast, r.Wave); {
	case next == 0:
		r.Proven = true
		return d.update(r, "the last wave of a rollout has passed"), nil
	case approved:
		r.Wave, r.Skipped = r.Wave+1, r.Skipped+next-r.Wave-1
		return d.update(r, "began the next wave of a rollout"), nil
	}
	r.State, r.Reason = command.RolloutAwaitingApproval, fmt.Sprintf("wave %d has passed, and the next one needs an approval", r.Wave)
	return d.update(r, "a rollout is waiting for an approval"), nil
}

// finish ends a rollout, and stores its counts so that a list of rollouts need not read their sites.
func (d *round) finish(r record, state command.RolloutState, reason, event string) ([]*step, error) {
	status, err := d.status(&r)
	if err != nil {
		return nil, err
	}
	r.State, r.Reason, r.Counts = state, reason, status.Counts
	return d.update(r, event), nil
}

// rollBack restores the next batch of sites, or ends the rollback. A site that cannot be written holds up no other.
func (d *round) rollBack(r *record) ([]*step, error) {
	var due []string
	var inexact, emptied sample
	var example string
	for _, site := range slices.Sorted(maps.Keys(r.sites)) {
		if rec := r.sites[site]; !rec.Restored || (r.Overwrite && !rec.Forced && rec.Remains != "") {
			due = append(due, site)
		} else if rec.Remains != "" {
			inexact.add(site)
			example = cmp.Or(example, site+": "+rec.Remains)
		} else if rec.Emptied && !d.removed(site) {
			emptied.add(site)
		}
	}
	if len(due) > 0 {
		return d.writeAll(r, due, d.restore)
	}
	next, reason := *r, r.Cause
	if emptied.count > 0 {
		reason += fmt.Sprintf("; there was no previous version at %s, whose programs may keep this one until the next rollout", &emptied)
	}
	next.Inexact = inexact.count > 0
	if next.Inexact {
		reason += fmt.Sprintf("; check the keys at %s (%s)", &inexact, example)
	}
	d.memory[r.ID].settled = d.now.Add(settleTime)
	return d.finish(next, command.RolloutRolledBack, reason, "rolled back a rollout")
}

// writeAll returns the next batch of sites, and waits if none of them can be written.
func (d *round) writeAll(r *record, sites []string, write func(*record, string) (*step, error)) ([]*step, error) {
	steps, problem, err := d.batch(r, sites, write)
	if steps != nil || err != nil {
		return steps, err
	}
	return d.wait(r, problem != "", problem)
}
