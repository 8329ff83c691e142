package client

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"strings"

	"github.com/holdfast-db/holdfast/command"
)

// effectsKey is the context key of an *effectsOption.
type effectsKey struct{}

// effectsOption makes the changes of a context a dry run, or else lists the effects that they may have.
type effectsOption struct {
	dryRun  bool
	allowed command.EffectKinds
}

// effectsOf returns the option that applies to r, or nil.
func effectsOf(ctx context.Context, r *request) *effectsOption {
	if r.method == http.MethodGet || r.isLogin {
		return nil
	}
	o, _ := ctx.Value(effectsKey{}).(*effectsOption)
	return o
}

// AllowEffects returns a context in which a bulk or administrative change may have only effects of the given kinds.
// Otherwise it fails with an [*Error] that has the code "unconfirmed" and the Plan.
func AllowEffects(ctx context.Context, kinds ...command.EffectKind) context.Context {
	if o, _ := ctx.Value(effectsKey{}).(*effectsOption); o != nil && o.dryRun {
		return ctx
	}
	return context.WithValue(ctx, effectsKey{}, &effectsOption{allowed: kinds})
}

// codeDryRun is the code of the error that carries a plan from a request to DryRun.
const codeDryRun = "dry_run"

// DryRun returns the effects of a bulk or administrative change without making it. The function change must call
// one method of a Client with the context that it is given, and return that method's error. If the node has no dry run
// for the request, the plan's Unchecked field says so. If the change would fail, DryRun returns its first error, and a plan
// whose Problems lists them all.
func DryRun(ctx context.Context, change func(context.Context) error) (command.Plan, error) {
	err := change(context.WithValue(ctx, effectsKey{}, &effectsOption{dryRun: true}))
	switch e, ok := errors.AsType[*Error](err); {
	case ok && e.Code == codeDryRun:
		return *e.Plan, nil
	case ok && e.Plan != nil:
		return *e.Plan, err
	case ok && (e.Code == "method_not_allowed" || e.Code == "unknown_path"):
		return command.Plan{Unchecked: "this change has no dry run"}, nil
	}
	return command.Plan{}, err
}

// maxPlanBody is the size of the largest request of PlanKeys that a node accepts.
const maxPlanBody = 4 << 20

// PlanKeys returns the effects of a change that the caller is about to write as a deploy, as transactions or as an import.
func (c *Client) PlanKeys(ctx context.Context, change command.BulkChange) (command.Plan, error) {
	body, err := json.Marshal(change)
	if err != nil {
		return command.Plan{}, err
	}
	if keys, groups := len(change.Keys), len(change.Renamed); len(body) > maxPlanBody && keys+groups > 1 {
		rest := change
		change.Keys, rest.Keys, rest.Pruned = change.Keys[:keys/2], change.Keys[keys/2:], 0
		change.Renamed, rest.Renamed = change.Renamed[:(groups+1)/2], change.Renamed[(groups+1)/2:]
		plan, err := c.PlanKeys(ctx, change)
		if err != nil {
			return plan, err
		}
		more, err := c.PlanKeys(ctx, rest)
		plan.Merge(more)
		return plan, err
	}
	return DryRun(ctx, func(ctx context.Context) error {
		_, _, err := call[command.Plan](ctx, c, request{method: http.MethodPost, path: "/v1/keys", contentType: "application/json", body: body})
		return err
	})
}

// apply changes r as the option requires.
func (o *effectsOption) apply(r *request) {
	if o.dryRun {
		r.path, r.idempotencyKey, r.acceptStatus = "/v1/plan"+strings.TrimPrefix(r.path, "/v1"), "", 0
	} else {
		r.query.Set("allow", o.allowed.String())
	}
}

// readPlan closes the response to a dry run, and returns its plan in an error, which ends the method that sent the request.
func readPlan(s server, res *http.Response) error {
	defer func() { _ = res.Body.Close() }()
	plan := new(command.Plan)
	if err := json.NewDecoder(res.Body).Decode(plan); err != nil {
		return fmt.Errorf("read the plan: %w", err)
	}
	return &Error{Address: s.address, Status: res.StatusCode, Code: codeDryRun, Message: "the request was a dry run", Plan: plan}
}
