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

func rolloutHandler(action command.RolloutAction, respond func(*Exchange, rollout.Request) (any, error)) HandlerFunc {
	return func(x *Exchange) error {
		by, err := x.Author(x.Identity())
		q := rollout.Request{Action: action, Author: rollout.OperatorOf(by)}
		q.Spec.ID, _, _ = strings.Cut(strings.TrimPrefix(x.Request.URL.Path, rolloutsPath+"/"), "/")
		if err != nil {
			return err
		} else if x.s.cfg.Rollouts == nil {
			return x.s.noRoute(x)
		}
		return x.ReplyOrFail(respond(x, q))
	}
}

func listRollouts(x *Exchange, q rollout.Request) (any, error) {
	all, err := x.s.cfg.Rollouts.ServeRollouts(x.Context(), q)
	for i := range all {
		all[i] = x.visibleRollout(all[i])
	}
	return all, err
}

func getRollout(x *Exchange, q rollout.Request) (any, error) {
	r, err := x.askRollout(q)
	return x.visibleRollout(r), err
}

// startRollout starts or plans a rollout.
func startRollout(x *Exchange, q rollout.Request) (any, error) {
	q.Spec = command.RolloutSpec{}
	if err := x.DecodeSetting("Rollout", DecodeStrictly, &q.Spec); err != nil {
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
		x.NoteChange("rollout", nil, r.RolloutSpec)
	}
	return r, err
}

// reviewRollout reviews the start of a rollout. It sets Force if the request accepts the hazards that need it.
func (x *Exchange) reviewRollout(q *rollout.Request) error {
	return x.Review(func(p *command.Plan) error {
		r, err := x.askRollout(rollout.Request{Action: rollout.Plan, Author: q.Author, Spec: q.Spec})
		if r.Discards != "" {
			p.Add(command.Effect{Kind: command.EffectOverwrite, Summary: "values that no rollout has written are deleted or overwritten: " + r.Discards})
		}
		if x.AsksForEffects() { // otherwise the leader refuses the hazards
			for _, hazard := range r.Hazards {
				p.Add(command.Effect{Kind: command.EffectMassDelete, Summary: hazard, Required: true})
				q.Spec.Force = true
			}
		}
		return err
	}, KindsIf(q.Spec.Force, command.EffectOverwrite, command.EffectMassDelete)...)
}

// controlRollout applies an action to a rollout, or deletes it.
func controlRollout(x *Exchange, q rollout.Request) (_ any, err error) {
	if q.Action == command.RolloutApprove || q.Action == command.RolloutRollBack {
		if q.Force, err = x.Query.Boolean(ParamForce); err != nil {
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
	x.NoteChange("state of rollout "+before.ID, before.State, after.State)
	if q.Action == rollout.Delete {
		return true, err
	}
	return after, err
}

// askRollout sends a request that concerns one rollout.
func (x *Exchange) askRollout(q rollout.Request) (command.Rollout, error) {
	all, err := x.s.cfg.Rollouts.ServeRollouts(x.Context(), q)
	if err != nil || len(all) == 0 {
		return command.Rollout{}, err
	}
	return all[0], nil
}

// mayRollOut returns an error unless the token may read the whole source, and write the target of any site.
func (x *Exchange) mayRollOut(q rollout.Request) error {
	switch {
	case x.guard == nil:
		return nil
	case x.Root() != "":
		return command.ErrForbidden.With("a token with a root prefix cannot manage rollouts")
	}
	return x.guard.MayPropose(x.Context(), q.Access())
}

func (x *Exchange) mayReadRollout(spec command.RolloutSpec) bool {
	return x.Root() == "" && x.MayReadTree(spec.From) && x.MayReadTree(rollout.TargetRoot(spec))
}

// visibleRollout removes the prefixes, sizes and reasons from a rollout whose keys the client may not read. Its
// states remain, so that monitoring notices a halt.
func (x *Exchange) visibleRollout(r command.Rollout) command.Rollout {
	if x.mayReadRollout(r.RolloutSpec) {
		return r
	}
	r.From, r.To, r.Keys, r.Bytes = hidden, hidden, 0, 0
	RedactProblem(&r.Reason)
	for i := range r.Targets {
		RedactProblem(&r.Targets[i].Reason)
	}
	return r
}
