package rollouts

import (
	"context"
	"fmt"
	"strings"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/http"
	"github.com/holdfast-db/holdfast/internal/feature/rollouts/rollout"
)

// Leader passes requests about rollouts to the leader. See rollout.Engine.Serve for the results.
type Leader interface {
	ServeRollouts(ctx context.Context, q rollout.Request) ([]command.Rollout, error)
}

type api struct {
	leader  Leader
	reports Reporter
}

// AddRoutes serves the routes of rollouts and reports. An edge needs no leader, because it serves only the latter.
func AddRoutes(s *http.Server, leader Leader, reports Reporter) {
	a := api{leader, reports}
	s.Handle("GET", "/v1/report/*prefix", a.getReports, http.RuleData, http.Options{Edge: true})
	s.Handle("PUT", "/v1/report/*prefix", a.putReport, http.RuleData, http.Options{Edge: true, Routine: true})

	// These handlers also check the access to the source and to all possible targets.
	s.Handle("GET", "/v1/rollouts", handler(rollout.List, a.list), http.RuleOperatorRead, http.Options{Params: http.ParamsOfConsistency, ReadBarrier: true})
	s.Handle("POST", "/v1/rollouts", handler(rollout.Start, a.start), http.RuleOperatorWrite, http.Options{Effects: http.AlwaysChecked, Action: http.LoggedElsewhere})
	s.Handle("POST", "/v1/rollouts/plan", handler(rollout.Plan, a.start), http.RuleOperatorWrite, http.Options{Action: "planned a rollout"})
	s.Handle("GET", "/v1/rollouts/:id", handler(rollout.Get, a.get), http.RuleOperatorRead, http.Options{Params: http.ParamsOfConsistency, ReadBarrier: true})
	s.Handle("DELETE", "/v1/rollouts/:id", handler(rollout.Delete, a.control), http.RuleOperatorWrite, http.Options{Action: http.LoggedElsewhere})
	s.Handle("PUT", "/v1/rollouts/:id/pause", handler(command.RolloutPause, a.control), http.RuleOperatorWrite, http.Options{Action: http.LoggedElsewhere})
	s.Handle("PUT", "/v1/rollouts/:id/resume", handler(command.RolloutResume, a.control), http.RuleOperatorWrite, http.Options{Action: http.LoggedElsewhere})
	s.Handle("PUT", "/v1/rollouts/:id/approve", handler(command.RolloutApprove, a.control), http.RuleOperatorWrite, http.Options{Params: http.ParamSet(http.ParamForce), Action: "approved a wave of a rollout"})
	s.Handle("PUT", "/v1/rollouts/:id/rollback", handler(command.RolloutRollBack, a.control), http.RuleOperatorWrite, http.Options{Params: http.ParamSet(http.ParamForce), Action: http.LoggedElsewhere})
}

const rolloutsPath = "/v1/rollouts"

func handler(action command.RolloutAction, respond func(*http.Exchange, rollout.Request) (any, error)) http.HandlerFunc {
	return func(x *http.Exchange) error {
		by, err := x.Author(x.Identity())
		q := rollout.Request{Action: action, Author: rollout.OperatorOf(by)}
		q.Spec.ID, _, _ = strings.Cut(strings.TrimPrefix(x.Request.URL.Path, rolloutsPath+"/"), "/")
		if err != nil {
			return err
		}
		return x.ReplyOrFail(respond(x, q))
	}
}

func (a api) list(x *http.Exchange, q rollout.Request) (any, error) {
	all, err := a.leader.ServeRollouts(x.Context(), q)
	for i := range all {
		all[i] = visibleRollout(x, all[i])
	}
	return all, err
}

func (a api) get(x *http.Exchange, q rollout.Request) (any, error) {
	r, err := a.ask(x, q)
	return visibleRollout(x, r), err
}

// start starts or plans a rollout.
func (a api) start(x *http.Exchange, q rollout.Request) (any, error) {
	q.Spec = command.RolloutSpec{}
	if err := x.DecodeSetting("Rollout", http.DecodeStrictly, &q.Spec); err != nil {
		return nil, err
	}
	if err := mayRollOut(x, q); err != nil {
		return nil, err
	}
	if q.Changes() {
		if err := a.review(x, &q); err != nil {
			return nil, err
		}
	}
	r, err := a.ask(x, q)
	if err == nil && q.Changes() {
		x.NoteObject(r.ID, fmt.Sprintf("rollout from %s to %s", r.From, r.To))
		x.NoteChange("rollout", nil, r.RolloutSpec)
	}
	return r, err
}

// review reviews the start of a rollout. It sets Force if the request accepts the hazards that need it.
func (a api) review(x *http.Exchange, q *rollout.Request) error {
	return x.Review(func(p *command.Plan) error {
		r, err := a.ask(x, rollout.Request{Action: rollout.Plan, Author: q.Author, Spec: q.Spec})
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
	}, http.KindsIf(q.Spec.Force, command.EffectOverwrite, command.EffectMassDelete)...)
}

// control applies an action to a rollout, or deletes it.
func (a api) control(x *http.Exchange, q rollout.Request) (_ any, err error) {
	if q.Action == command.RolloutApprove || q.Action == command.RolloutRollBack {
		if q.Force, err = x.Query.Boolean(http.ParamForce); err != nil {
			return nil, err
		}
	}
	before, err := a.ask(x, rollout.Request{Action: rollout.Describe, Spec: q.Spec})
	if err != nil {
		return nil, err
	}
	if q.Spec = before.RolloutSpec; !mayReadRollout(x, q.Spec) { // a more precise error would reveal the prefixes
		return nil, command.ErrForbidden.With("the token may not read all keys of rollout %s", before.ID)
	}
	if err := mayRollOut(x, q); err != nil {
		return nil, err
	}
	after, err := a.ask(x, q)
	x.NoteChange("state of rollout "+before.ID, before.State, after.State)
	if q.Action == rollout.Delete {
		return true, err
	}
	return after, err
}

// ask sends a request that concerns one rollout.
func (a api) ask(x *http.Exchange, q rollout.Request) (command.Rollout, error) {
	all, err := a.leader.ServeRollouts(x.Context(), q)
	if err != nil || len(all) == 0 {
		return command.Rollout{}, err
	}
	return all[0], nil
}

// mayRollOut returns an error unless the token may read the whole source, and write the target of any site.
func mayRollOut(x *http.Exchange, q rollout.Request) error {
	if x.Root() != "" {
		return command.ErrForbidden.With("a token with a root prefix cannot manage rollouts")
	}
	return x.MayPropose(q.Access())
}

func mayReadRollout(x *http.Exchange, spec command.RolloutSpec) bool {
	return x.Root() == "" && x.MayReadTree(spec.From) && x.MayReadTree(rollout.TargetRoot(spec))
}

// visibleRollout removes the prefixes, sizes and reasons from a rollout whose keys the client may not read. Its
// states remain, so that monitoring notices a halt.
func visibleRollout(x *http.Exchange, r command.Rollout) command.Rollout {
	if mayReadRollout(x, r.RolloutSpec) {
		return r
	}
	r.From, r.To, r.Keys, r.Bytes = command.Hidden, command.Hidden, 0, 0
	http.RedactProblem(&r.Reason)
	for i := range r.Targets {
		http.RedactProblem(&r.Targets[i].Reason)
	}
	return r
}
