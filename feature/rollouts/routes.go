package rollouts

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/rollouts/rollout"
	"github.com/holdfast-db/holdfast/http"
	"github.com/holdfast-db/holdfast/internal/acl"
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

	// These handlers check the token themselves, because it needs either an operator's rights or those to a rollout's keys.
	s.Handle("GET", "/v1/rollouts", handler(rollout.List, a.list), http.RuleData, http.Options{Params: http.ParamsOfConsistency, ReadBarrier: true})
	s.Handle("POST", "/v1/rollouts", handler(rollout.Start, a.start), http.RuleData, http.Options{
		Audit: true, Effects: http.AlwaysChecked, Action: http.LoggedElsewhere,
	})
	s.Handle("POST", "/v1/rollouts/plan", handler(rollout.Plan, a.start), http.RuleData, http.Options{Audit: true, Action: "planned a rollout"})
	s.Handle("GET", "/v1/rollouts/:id", handler(rollout.Get, a.get), http.RuleData, http.Options{Params: http.ParamsOfConsistency, ReadBarrier: true})
	s.Handle("DELETE", "/v1/rollouts/:id", handler(rollout.Delete, a.control), http.RuleData, http.Options{Audit: true, Action: http.LoggedElsewhere})
	s.Handle("PUT", "/v1/rollouts/:id/pause", handler(command.RolloutPause, a.control), http.RuleData, http.Options{Audit: true, Action: http.LoggedElsewhere})
	s.Handle("PUT", "/v1/rollouts/:id/resume", handler(command.RolloutResume, a.control), http.RuleData, http.Options{
		Audit:  true,
		Action: http.LoggedElsewhere,
	})
	s.Handle("PUT", "/v1/rollouts/:id/approve", handler(command.RolloutApprove, a.control), http.RuleData, http.Options{
		Audit: true, Params: http.ParamSet(http.ParamForce), Action: "approved a wave of a rollout",
	})
	s.Handle("PUT", "/v1/rollouts/:id/rollback", handler(command.RolloutRollBack, a.control), http.RuleData, http.Options{
		Audit: true, Params: http.ParamSet(http.ParamForce), Action: http.LoggedElsewhere,
	})
}

const rolloutsPath = "/v1/rollouts"

func handler[T any](action command.RolloutAction, respond func(*http.Exchange, rollout.Request) (T, error)) http.HandlerFunc {
	return func(x *http.Exchange) error {
		by, err := x.Author(x.Identity())
		q := rollout.Request{Action: action, Author: rollout.OperatorOf(by)}
		q.Spec.ID, _, _ = strings.Cut(strings.TrimPrefix(x.Request.URL.Path, rolloutsPath+"/"), "/")
		if err != nil {
			return err
		}
		access := acl.Write
		if action == rollout.List || action == rollout.Get {
			access = acl.Read
		}
		err = x.Need(access, acl.Operator, "")
		q.Limited = err != nil
		if q.Limited && !mayBeLimited(x.Identity()) {
			return err
		}
		return x.ReplyOrFail(respond(x, q))
	}
}

// list returns the rollouts that q asks for. An operator also sees the states of those whose keys it may not read.
func (a api) list(x *http.Exchange, q rollout.Request) ([]command.Rollout, error) {
	all, err := a.leader.ServeRollouts(x.Context(), q)
	if err != nil || q.Limited || !slices.ContainsFunc(all, func(r command.Rollout) bool { return !mayReadRollout(x, r.RolloutSpec) }) {
		return all, err
	}
	var own []command.Rollout
	q.Limited = mayBeLimited(x.Identity())
	if q.Limited {
		if own, err = a.leader.ServeRollouts(x.Context(), q); err != nil && !errors.Is(err, command.ErrForbidden) {
			return nil, err
		}
	}
	for i, r := range all {
		if j := slices.IndexFunc(own, func(o command.Rollout) bool { return o.ID == r.ID }); j >= 0 {
			all[i] = own[j]
		} else {
			all[i] = visibleRollout(x, r)
		}
	}
	return all, nil
}

func (a api) get(x *http.Exchange, q rollout.Request) (any, error) {
	all, err := a.list(x, q)
	if err != nil {
		return nil, err
	}
	return all[0], nil
}

// start starts or plans a rollout.
func (a api) start(x *http.Exchange, q rollout.Request) (any, error) {
	q.Spec = command.RolloutSpec{}
	if err := x.DecodeSetting("Rollout", http.DecodeStrictly, &q.Spec); err != nil {
		return nil, err
	}
	if err := authorize(x, &q); err != nil {
		return nil, err
	}
	if err := checkLayers(x, q.Spec); err != nil {
		return nil, err
	}
	if q.Changes() {
		if err := a.review(x, q); err != nil {
			return nil, err
		}
	}
	r, err := a.ask(x, q)
	if err == nil && q.Changes() {
		x.NoteObject(r.ID, fmt.Sprintf("rollout from %s to %s", strings.Join(r.Sources(), " and "), r.To))
		x.NoteChange("rollout", nil, r.RolloutSpec)
	}
	return r, err
}

// checkLayers rejects a layered rollout during an upgrade, because an older leader would ignore or misread its layers.
func checkLayers(x *http.Exchange, spec command.RolloutSpec) error {
	if !rollout.IsLayered(spec) {
		return nil
	}
	_, err := x.Store.Read(x.Context(), command.ReadOptions{Mode: command.ReadConsistent}, func(v command.View) error {
		supported, err := command.AllSupport(v, command.ProtocolLayers)
		if err == nil && !supported {
			return command.ErrCommandLevel.With("a rollout with several sources, or one for each site, needs all members to be upgraded")
		}
		return err
	})
	return err
}

// review reviews the start of a rollout.
func (a api) review(x *http.Exchange, q rollout.Request) error {
	return x.Review(func(p *command.Plan) error {
		r, err := a.ask(x, rollout.Request{Action: rollout.Plan, Author: q.Author, Spec: q.Spec, Limited: q.Limited})
		if r.Discards != "" {
			p.Add(command.Effect{Kind: command.EffectOverwrite, Summary: "values that no rollout has written are deleted or overwritten: " + r.Discards})
		}
		for _, hazard := range r.Hazards {
			p.Add(command.Effect{Kind: command.EffectMassDelete, Summary: hazard})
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
	q.Spec = before.RolloutSpec
	if authorize(x, &q) != nil { // a more precise error would reveal the prefixes
		return nil, command.ErrForbidden.With("the token may not read the source and write the targets of rollout %s", before.ID)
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

// authorize checks the access to q's source, and limits q unless the client is an operator who may write any site's target.
func authorize(x *http.Exchange, q *rollout.Request) error {
	q.Limited = false
	err := cmp.Or(x.Need(acl.Write, acl.Operator, ""), x.MayPropose(q.Access()))
	q.Limited = err != nil
	if q.Limited && mayBeLimited(x.Identity()) {
		return x.MayPropose(q.Access())
	}
	return err
}

// mayBeLimited reports whether a token can have rollouts of its own.
func mayBeLimited(who *acl.Identity) bool {
	return who.Accessor != acl.Anonymous && who.Root == "" && who.MayUnder(acl.Write, "")
}

func mayReadRollout(x *http.Exchange, spec command.RolloutSpec) bool {
	unreadable := func(prefix string) bool { return !x.MayReadTree(prefix) }
	return x.Root() == "" && !slices.ContainsFunc(append(rollout.SourceRoots(spec), rollout.TargetRoot(spec)), unreadable)
}

// visibleRollout removes the prefixes, sizes and reasons from a rollout whose keys the client may not read. Its
// states remain, so that monitoring notices a halt.
func visibleRollout(x *http.Exchange, r command.Rollout) command.Rollout {
	if mayReadRollout(x, r.RolloutSpec) {
		return r
	}
	r.From, r.To, r.Layers, r.Keys, r.Bytes = command.Hidden, command.Hidden, nil, 0, 0
	http.RedactProblem(&r.Reason)
	for i := range r.Targets {
		http.RedactProblem(&r.Targets[i].Reason)
	}
	return r
}
