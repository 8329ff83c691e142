package http

import (
	nethttp "net/http"
	"slices"
	"strings"

	"github.com/holdfast-db/holdfast/command"
)

// checking says when the effects of a route's requests are checked.
type checking uint8

const (
	neverChecked checking = iota
	// CheckedOnRequest is for Consul's routes, whose clients cannot accept effects.
	CheckedOnRequest
	// AlwaysChecked is for Holdfast's own routes.
	AlwaysChecked
	// onlyChecked is for the dry run of a route.
	onlyChecked
)

// allowedEffects parses the allow parameter. A request that has it asks for all other effects to be refused.
func (x *Exchange) allowedEffects() (kinds command.EffectKinds, given bool, err error) {
	if !strings.Contains(x.Request.URL.RawQuery, "allow") {
		return nil, false, nil
	}
	lists, given := x.Request.URL.Query()["allow"]
	if kinds, err = command.ParseEffectKinds(strings.Join(lists, ",")); err != nil {
		return nil, false, BadRequest("Invalid allow: " + err.Error())
	}
	return kinds, given, nil
}

// Review returns nil if a change may proceed. It calls find for the effects, unless they are not wanted. The handler
// of a checked route must call it after it has authorized the request, and before it changes anything.
// The last argument lists the kinds that the request accepts through a released option, such as force.
func (x *Exchange) Review(find func(*command.Plan) error, accepted ...command.EffectKind) error {
	allowed, asked, err := x.allowedEffects()
	if err != nil || (x.effects == CheckedOnRequest && !asked) {
		return err
	}

	plan := command.Plan{Effects: []command.Effect{}}
	err = find(&plan)
	if plan.Unchecked != "" {
		x.SetHeader("X-Holdfast-Unchecked", "true")
	}
	switch {
	case err != nil:
		return err
	case x.effects == onlyChecked:
		return &dryRunResult{plan}
	case len(plan.Effects) == 0:
		return nil
	}

	allowed = allowed.With(accepted...)
	if slices.ContainsFunc(plan.Effects, func(e command.Effect) bool { return !allowed.Has(e.Kind) }) {
		return refuseEffects(plan)
	}
	x.SetHeader("X-Holdfast-Effects", plan.Kinds().String())
	return nil
}

// Allows reports whether the request's allow parameter names kind.
func (x *Exchange) Allows(kind command.EffectKind) bool {
	allowed, _, _ := x.allowedEffects()
	return allowed.Has(kind)
}

// refuseEffects returns the response to a change with effects that the request does not accept.
func refuseEffects(plan command.Plan) *Problem {
	lines := make([]string, len(plan.Effects))
	for i, e := range plan.Effects {
		lines[i] = e.String()
	}
	return &Problem{
		Status: nethttp.StatusConflict, Code: codeUnconfirmed, plan: &plan, HintInText: true,
		Text: strings.Join(lines, "; "), Hint: "if that is intended, repeat the request with allow=" + plan.Kinds().String(),
	}
}

// KindsIf returns the kinds that a released option accepts, if it is set.
func KindsIf(set bool, kinds ...command.EffectKind) command.EffectKinds {
	if !set {
		return nil
	}
	return kinds
}

const codeUnconfirmed = "unconfirmed"
