package rollout

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/acl"
	"github.com/holdfast-db/holdfast/internal/util/wake"
)

// These are the actions of a Request, in addition to those in package command.
const (
	List     command.RolloutAction = "list"
	Get      command.RolloutAction = "get"
	Describe command.RolloutAction = "describe" // like Get, but only for the stored part of the status
	Plan     command.RolloutAction = "plan"
	Start    command.RolloutAction = "start"
	Delete   command.RolloutAction = "delete"
)

// Request is a client's request to the leader.
type Request struct {
	Action command.RolloutAction
	// Spec names the rollout. If the request changes it, Spec must also have its prefixes, by which it is authorized.
	Spec   command.RolloutSpec
	Force  bool
	Author Operator
	// Limited is set unless the client was authorized as an operator. The leader then sets Rights to those of Author's token.
	Limited bool            `json:",omitempty"`
	Rights  *acl.Authorizer `json:"-"`
}

// Operator is a command.Author whose encoding keeps the fields that decide which share its writes use.
type Operator struct {
	command.Author
	Exempt bool          `json:",omitempty"`
	Share  command.Owner `json:",omitempty"`
}

// OperatorOf returns the Operator for a verified author.
func OperatorOf(a command.Author) Operator { return Operator{a, a.Administrator, a.Team} }

func (o Operator) author() command.Author {
	o.Administrator, o.Team = o.Exempt, o.Share
	return o.Author
}

// Changes reports whether the request may change anything.
func (q *Request) Changes() bool {
	return q.Action != List && q.Action != Get && q.Action != Describe && q.Action != Plan
}

// Serve carries out an authorized request. It returns all rollouts for List, none for Delete, and otherwise one.
func (e *Engine) Serve(ctx context.Context, q Request) ([]command.Rollout, error) {
	switch q.Action {
	case List, Get, Describe:
		return e.report(ctx, q)
	case Plan, Start:
		return e.start(ctx, q)
	case Delete, command.RolloutPause, command.RolloutResume, command.RolloutApprove, command.RolloutRollBack:
		if err := e.change(ctx, func(d *round) ([]*step, error) { return d.act(q) }); err != nil || q.Action == Delete {
			return nil, err
		}
		return e.reportChange(ctx, q.Spec.ID)
	}
	return nil, command.ErrInvalidCommand.With("rollout action %.40q", q.Action)
}

func (e *Engine) report(ctx context.Context, q Request) ([]command.Rollout, error) {
	action, id := q.Action, q.Spec.ID
	if last := e.published.Load(); (action == Get && !last.reversed[id]) || (action == List && last.metrics.Active > 0) {
		if err := e.survey(ctx); err != nil {
			return nil, err
		}
	} else if action == Get {
		wake.TrySend(e.wantSurvey, struct{}{}) // the next request then knows which sites can confirm the rollback
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	all := []command.Rollout{}
	err := e.withRound(func(d *round) (err error) {
		for _, r := range d.rollouts {
			if action != List && r.ID != id {
				continue
			}
			if err := d.authorize(r, q); action == List && errors.Is(err, command.ErrForbidden) {
				continue
			} else if err != nil {
				return err
			}
			status := d.summary(r)
			if action == Get || (action == List && !r.State.Over()) {
				if status, err = d.status(r); err != nil {
					return err
				}
			}
			if action == List {
				status.Targets = nil
			}
			all = append(all, status)
		}
		return nil
	})
	if err == nil && action != List && len(all) == 0 {
		err = command.ErrRolloutNotFound.With("%.80q", id)
	}
	return all, err
}

// reportChange returns the status after a change. Its errors must not cause a retry, which could approve a second wave.
func (e *Engine) reportChange(ctx context.Context, id string) ([]command.Rollout, error) {
	status, err := e.report(ctx, Request{Action: Get, Spec: command.RolloutSpec{ID: id}})
	if err != nil {
		return nil, command.ErrOutcomeUnknown.With("the request for rollout %s was carried out, but its status is unknown: %v", id, err)
	}
	return status, nil
}

// change commits the step of an operator's request.
func (e *Engine) change(ctx context.Context, decide func(*round) ([]*step, error)) error {
	defer wake.TrySend(e.wake, struct{}{})
	_, err := e.execute(ctx, decide)
	return err
}

func (e *Engine) start(ctx context.Context, q Request) ([]command.Rollout, error) {
	p, status, err := e.plan(ctx, q)
	switch {
	case isObstacle(err):
		return nil, command.ErrInvalidRollout.With("%v", err)
	case err != nil || q.Action == Plan:
		return []command.Rollout{status}, err
	}
	p.ID, p.Author, p.Created = cmp.Or(p.ID, strings.ToLower(rand.Text()[:8])), q.Author, time.Now().UTC()
	if err := e.change(ctx, func(d *round) ([]*step, error) {
		if err := d.readFleet(); err != nil {
			return nil, err
		}
		return d.start(p)
	}); err != nil {
		return nil, err
	}
	return e.reportChange(ctx, p.ID)
}

// quotaCheck returns a function that finds the obstacle if a site's write would exceed a quota. The rollout itself outlasts
// all other failures.
func (e *Engine) quotaCheck(ctx context.Context, v command.View, q Request) func([]command.TxnOp) error {
	fixedPart := func(prefix string) string {
		before, _, _ := strings.Cut(prefix, command.SitePlaceholder)
		return before
	}
	applies := false
	_ = v.Settings(command.SettingsOfQuotas, "", func(s command.Setting) bool {
		applies = overlap(fixedPart(s.Name[len(command.SettingsOfQuotas):]), fixedPart(q.Spec.To))
		return !applies
	})
	return func(ops []command.TxnOp) error {
		if !applies || !slices.ContainsFunc(ops, func(op command.TxnOp) bool { return op.Verb.Puts() }) {
			return nil
		}
		res, _ := e.cluster.Propose(ctx, &command.DryRun{Command: &command.Txn{Ops: ops}})
		for _, err := range res.Refusals() {
			switch {
			case !errors.Is(err, command.ErrQuotaExceeded) || command.ReasonOf(err) == command.ReasonHourlyQuota:
			case q.Limited: // The quota may cover the keys of others.
				return obstacleError{command.ErrQuotaExceeded}
			default:
				return obstacleError{err}
			}
		}
		return nil
	}
}

// plan reads every site. It does not hold e.mu, so that it cannot delay the halt of another rollout.
func (e *Engine) plan(ctx context.Context, q Request) (p *plan, status command.Rollout, err error) {
	if err := e.survey(ctx); err != nil {
		return nil, status, err
	}
	d, err := e.newRound()
	if err != nil {
		return nil, status, err
	}
	defer d.view.Close()
	if err := d.readFleet(); err != nil {
		return nil, status, err
	}
	if p, err = d.plan(q, e.quotaCheck(ctx, d.view, q)); err != nil {
		return nil, status, err
	}
	d.memory, p.Keyless = map[string]*progress{p.ID: {}}, d.findKeyless(&p.record)
	status, err = d.status(&p.record)
	if d.missesPrograms(p) {
		addReason(&status, fmt.Sprintf("the target %q may be mistyped: no selected site has keys there or reports on it, but some report on other prefixes; see holdfast sites reports",
			p.To))
	}
	if p.unused != "" {
		addReason(&status, fmt.Sprintf("the source %q has no keys for any site", p.unused))
	}
	var failing sample
	for i := range status.Targets {
		t := &status.Targets[i]
		c := p.changes[t.Site]
		t.Creates, t.Updates, t.Deletes = c.Creates, c.Updates, c.Deletes
		if reason := d.priorFailure(&p.record, t.Site); reason != "" {
			t.Reason = cmp.Or(t.Reason, reason)
			failing.add(t.Site)
		}
	}
	if failing.count > 0 {
		addReason(&status, fmt.Sprintf(caveatFormats[alreadyFailing], &failing))
	}
	return p, status, err
}
