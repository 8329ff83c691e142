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
// Otherwise it fails with an [*Error] that has the code "unconfirmed" and the Plan. A node that is too old for
// [DryRun] makes the change without a check.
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
// for the request, the plan's Unchecked field says so.
func DryRun(ctx context.Context, change func(context.Context) error) (command.Plan, error) {
	err := change(context.WithValue(ctx, effectsKey{}, &effectsOption{dryRun: true}))
	switch e, ok := errors.AsType[*Error](err); {
	case ok && e.Code == codeDryRun:
		return *e.Plan, nil
	case ok && e.Code == "method_not_allowed":
		return command.Plan{Unchecked: "this change has no dry run"}, nil
	case ok && e.Code == "unknown_path":
		return command.Plan{Unchecked: "the node at " + e.Address + " is too old for a dry run of this change"}, nil
	}
	return command.Plan{}, err
}

// planBatchBytes limits the keys in one request of PlanKeys, each of which counts planKeyBytes more than its length.
// A node accepts this much even if every character is escaped.
const planBatchBytes, planKeyBytes = 512 << 10, 16

// PlanKeys returns the effects of a change that the caller is about to write as transactions or as an import.
func (c *Client) PlanKeys(ctx context.Context, change command.BulkChange) (plan command.Plan, err error) {
	for rest := change.Keys; ; change.Pruned = 0 {
		n := 0
		for size := 0; n < len(rest) && size < planBatchBytes; n++ {
			size += len(rest[n].Key) + planKeyBytes
		}
		change.Keys, rest = rest[:n], rest[n:]
		part, err := DryRun(ctx, func(ctx context.Context) error {
			_, _, err := callJSON[command.Plan](ctx, c, request{method: http.MethodPost, path: "/v1/keys", contentType: "application/json"}, change)
			return err
		})
		plan.Merge(part)
		if err != nil || len(rest) == 0 {
			return plan, err
		}
	}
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
