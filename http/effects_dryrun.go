package http

import (
	"errors"
	"strings"

	"github.com/holdfast-db/holdfast/command"
)

// planPath takes the place of /v1/ in the path of a dry run.
const planPath = "/v1/plan/"

// changePath returns the path of the change that a dry run stands for. It returns other paths unchanged.
func changePath(path string) string {
	if rest, ok := strings.CutPrefix(path, planPath); ok {
		return "/v1/" + rest
	}
	return path
}

// dryRunOf returns the route under /v1/plan that responds with the effects of rt.
func dryRunOf(rt route) route {
	rt.path, rt.handle = planPath+strings.TrimPrefix(rt.path, "/v1/"), asDryRun(rt.handle)
	rt.Effects, rt.fast, rt.Routine, rt.Audit, rt.Action = onlyChecked, false, true, false, ""
	return rt
}

// asDryRun runs the handler of a change up to its review. The handler sees the change's path and a read-only store.
func asDryRun(change HandlerFunc) HandlerFunc {
	return func(x *Exchange) error {
		asked, base := x.Request, x.base
		defer func() { x.Request, x.base = asked, base }()
		x.Request, x.base, x.ownStore.dryRun = asked.Clone(asked.Context()), changePath(base), true
		x.Request.URL.Path, x.Request.URL.RawPath = changePath(asked.URL.Path), ""
		err := change(x)
		if done, ok := errors.AsType[*dryRunResult](err); ok {
			x.effects, x.compact = neverChecked, false // lets the response pass
			return x.ReplyValue(done.plan)
		}
		return err
	}
}

// dryRunResult is the error with which review ends a dry run before the handler changes anything.
type dryRunResult struct{ plan command.Plan }

func (*dryRunResult) Error() string { return "the request is a dry run" }

// errUnreviewed stops a handler that writes or reports success during a dry run.
var errUnreviewed = errors.New("the handler of a dry run did not review the change")

// IsDryRun reports whether the request is the dry run of a route, which only lists its effects.
func (x *Exchange) IsDryRun() bool { return x.effects == onlyChecked }
