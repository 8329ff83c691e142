package rollout

import (
	"fmt"
	"slices"

	"github.com/holdfast-db/holdfast/command"
)

func conflict(r *record, format string, args ...any) error {
	return command.ErrRolloutConflict.With("rollout %s is %s: %s", r.ID, r.State, fmt.Sprintf(format, args...))
}

// start returns the step that stores a planned rollout.
func (d *round) start(p *plan) ([]*step, error) {
	if err := d.checkConflicts(&p.record); err != nil {
		return nil, err
	}
	old := d.obsolete()
	if len(d.rollouts)-len(old) >= maxRollouts {
		return nil, command.ErrInvalidRollout.With("the cluster has %d rollouts, which is the limit; delete some that are over", maxRollouts)
	}
	changes, err := d.forget(old, p.Version)
	if err != nil {
		return nil, err
	}
	r := p.record
	r.State, r.Order, r.Hazards, r.Discards = command.RolloutRunning, d.view.Revision(), nil, ""
	d.memory[r.ID] = &progress{} // no earlier leader has had reports on it
	return d.update(r, "started a rollout", append(changes, command.SettingChange{Name: settingsOfVersions + p.Version, Value: p.encoded})...), nil
}

// act returns the step that carries out an operator's request, or none if it has been carried out already.
func (d *round) act(q Request) ([]*step, error) {
	r, err := d.find(q.Spec.ID)
	if err == nil {
		err = d.authorize(r, q)
	}
	switch {
	case err != nil:
		return nil, err
	case !slices.Equal(r.Sources(), q.Spec.Sources()) || r.To != q.Spec.To:
		return nil, conflict(r, "its prefixes are not those for which the request was authorized")
	case q.Action == Delete:
		return d.remove(r)
	case q.Action == command.RolloutRollBack:
		return d.beginRollback(r, q)
	case q.Action == command.RolloutApprove && r.Unchanged && r.Proven && r.Cause == "": // it has needed no approval
	case !r.advancing():
		return nil, conflict(r, "it is too late to %s it", q.Action)
	case q.Action == command.RolloutApprove:
		return d.approve(r, q.Force)
	case q.Action == command.RolloutPause && r.State != command.RolloutPaused:
		return d.pause(*r, byOperator("paused", q.Author)), nil
	case q.Action == command.RolloutResume && r.State == command.RolloutPaused:
		return d.resume(*r)
	case q.Action == command.RolloutResume && r.State == command.RolloutAwaitingApproval:
		return nil, conflict(r, "approve it to begin the next wave")
	}
	return nil, nil
}

func byOperator(what string, a Operator) string {
	if a.Reason != "" {
		return what + " by an operator: " + a.Reason
	}
	return what + " by an operator"
}

func (d *round) resume(r record) ([]*step, error) {
	r.State, r.Reason, r.Recovery = command.RolloutRunning, "", d.recovery
	d.memory[r.ID].sites = nil // the sites that could not be written are tried again
	if r.Passed == r.Wave && !r.Proven {
		return d.pass(r, false)
	}
	return d.update(r, "resumed a rollout"), nil
}

func (d *round) approve(r *record, force bool) ([]*step, error) {
	switch halt, err := d.noteFailures(r); {
	case err != nil:
		return nil, err
	case halt != nil && halt[0].rollout.Halted:
		return nil, conflict(r, "%s", halt[0].rollout.Cause)
	case r.State == command.RolloutPaused || r.Recovery != d.recovery:
		return nil, conflict(r, "resume it first")
	case r.Unchanged: // its wave needs no reports, so an approval cannot be early
	case r.State == command.RolloutRunning && !force:
		return nil, conflict(r, "it is not waiting for an approval; use --force to pass wave %d without its reports", r.Wave)
	case r.State == command.RolloutRunning && d.held(r):
		return nil, conflict(r, "it is %s; try again in a few seconds", heldReason)
	case r.State == command.RolloutRunning:
		return d.force(*r)
	}
	return d.pass(*r, true)
}

func (d *round) beginRollback(r *record, q Request) ([]*step, error) {
	if r.Cause != "" && (r.Overwrite || !q.Force) {
		return nil, nil
	}
	if r.State.Over() {
		if err := d.checkLatest(r); err != nil {
			return nil, err
		}
	}
	next := *r
	if next.Cause == "" {
		next.Cause = byOperator("rolled back", q.Author)
	}
	next.State, next.Reason, next.Overwrite, next.Author = command.RolloutRollingBack, next.Cause, q.Force, q.Author
	d.memory[r.ID].sites = nil
	return d.update(next, "began to roll back a rollout"), nil
}

// checkLatest returns an error if a later rollout has replaced r's version at any site, or is about to.
func (s *state) checkLatest(r *record) error {
	if r.Obsolete {
		return conflict(r, "a deleted rollout has superseded it")
	}
	own, err := s.targets(r)
	if err != nil {
		return err
	}
	for _, o := range s.after(r) {
		if o.State == command.RolloutRolledBack {
			continue
		}
		if theirs, err := s.targets(o); err != nil {
			return err
		} else if len(own.Intersect(theirs)) > 0 {
			return conflict(r, "rollout %s has superseded it; roll that one back first", o.ID)
		}
	}
	return nil
}
