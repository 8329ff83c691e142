package http

import (
	"context"
	"fmt"
	"strings"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/feature/rollouts/rollout"
)

// Rollouts passes requests about rollouts to the leader. See rollout.Engine.Serve for the results.
type Rollouts interface {
	ServeRollouts(ctx context.Context, q rollout.Request) ([]command.Rollout, error)
}

const rolloutsPath = "/v1/rollouts"

func rolloutHandler(action command.RolloutAction, respond func(*exchange, rollout.Request) (any, error)) handlerFunc {
	return func(s *Server, x *exchange) error {
		by, err := x.author(x.identity())
		q := rollout.Request{Action: action, Author: rollout.OperatorOf(by)}
		q.Spec.ID, _, _ = strings.Cut(strings.TrimPrefix(x.r.URL.Path, rolloutsPath+"/"), "/")
		if err != nil {
			return err
		} else if s.cfg.Rollouts == nil {
			return s.noRoute(x)
		}
		return x.replyOrFail(respond(x, q))
	}
}

func listRollouts(x *exchange, q rollout.Request) (any, error) {
	all, err := x.s.cfg.Rollouts.ServeRollouts(x.r.Context(), q)
	for i := range all {
		all[i] = x.visibleRollout(all[i])
	}
	return all, err
}

func getRollout(x *exchange, q rollout.Request) (any, error) {
	r, err := x.askRollout(q)
	return x.visibleRollout(r), err
}

// startRollout starts or plans a rollout.
func startRollout(x *exchange, q rollout.Request) (any, error) {
	q.Spec = command.RolloutSpec{}
	if err := x.decodeSetting("Rollout", decodeStrictly, &q.Spec); err != nil {
		return nil, err
	}
	if err := x.mayRollOut(q); err != nil {
		return nil, err
	}
	if q.Changes() {
		if err := x.reviewRollout(&q); err != nil {
			return nil, err
		}
	}
	r, err := x.askRollout(q)
	if err == nil && q.Changes() {
		x.object = &auditObject{ID: r.ID, Name: fmt.Sprintf("rollout from %s to %s", r.From, r.To)}
		x.noteChange("rollout", nil, r.RolloutSpec)
	}
	return r, err
}

// reviewRollout reviews the start of a rollout. It sets Force if the request accepts the hazards that need it.
func (x *exchange) reviewRollout(q *rollout.Request) error {
	return x.review(func(p *command.Plan) error {
		r, err := x.askRollout(rollout.Request{Action: rollout.Plan, Author: q.Author, Spec: q.Spec})
		if r.Discards != "" {
			p.Add(command.Effect{Kind: command.EffectOverwrite, Summary: "values that no rollout has written are deleted or overwritten: " + r.Discards})
		}
		if x.asksForEffects() { // otherwise the leader refuses the hazards
			for _, hazard := range r.Hazards {
				p.Add(command.Effect{Kind: command.EffectMassDelete, Summary: hazard, Required: true})
				q.Spec.Force = true
			}
		}
		return err
	}, kindsIf(q.Spec.Force, command.EffectOverwrite, command.EffectMassDelete)...)
}

// controlRollout applies an action to a rollout, or deletes it.
func controlRollout(x *exchange, q rollout.Request) (_ any, err error) {
	if q.Action == command.RolloutApprove || q.Action == command.RolloutRollBack {
		if q.Force, err = x.q.boolean(paramForce); err != nil {
			return nil, err
		}
	}
	before, err := x.askRollout(rollout.Request{Action: rollout.Describe, Spec: q.Spec})
	if err != nil {
		return nil, err
	}
	if q.Spec = before.RolloutSpec; !x.mayReadRollout(q.Spec) { // a more precise error would reveal the prefixes
		return nil, command.ErrForbidden.With("the token may not read all keys of rollout %s", before.ID)
	}
	if err := x.mayRollOut(q); err != nil {
		return nil, err
	}
	after, err := x.askRollout(q)
	x.noteChange("state of rollout "+before.ID, before.State, after.State)
	if q.Action == rollout.Delete {
		return true, err
	}
	return after, err
}

// askRollout sends a request that concerns one rollout.
func (x *exchange) askRollout(q rollout.Request) (command.Rollout, error) {
	all, err := x.s.cfg.Rollouts.ServeRollouts(x.r.Context(), q)
	if err != nil || len(all) == 0 {
		return command.Rollout{}, err
	}
	return all[0], nil
}

// mayRollOut returns an error unless the token may read the whole source, and write the target of any site.
func (x *exchange) mayRollOut(q rollout.Request) error {
	switch {
	case x.guard == nil:
		return nil
	case x.root() != "":
		return command.ErrForbidden.With("a token with a root prefix cannot manage rollouts")
	}
	return x.guard.MayPropose(x.r.Context(), q.Access())
}

func (x *exchange) mayReadRollout(spec command.RolloutSpec) bool {
	return x.root() == "" && x.mayReadTree(spec.From) && x.mayReadTree(rollout.TargetRoot(spec))
}

// visibleRollout removes the prefixes, sizes and reasons from a rollout whose keys the client may not read. Its
// states remain, so that monitoring notices a halt.
func (x *exchange) visibleRollout(r command.Rollout) command.Rollout {
	if x.mayReadRollout(r.RolloutSpec) {
		return r
	}
	r.From, r.To, r.Keys, r.Bytes = hidden, hidden, 0, 0
	redactProblem(&r.Reason)
	for i := range r.Targets {
		redactProblem(&r.Targets[i].Reason)
	}
	return r
}
