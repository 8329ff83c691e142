package http

import (
	"errors"
	"strings"
	"sync"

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

// dryRunOf returns the route under /v1/plan that responds with the plan of rt.
func dryRunOf(rt route) route {
	rt.path, rt.handle = planPath+strings.TrimPrefix(rt.path, "/v1/"), asDryRun(rt.handle)
	rt.Effects, rt.fast, rt.Routine, rt.Audit, rt.Action = onlyChecked, false, true, false, ""
	return rt
}

// asDryRun runs the handler of a change up to its review. The handler sees the change's path, and a store that takes only dry runs.
func asDryRun(change HandlerFunc) HandlerFunc {
	return func(x *Exchange) error {
		asked, base := x.Request, x.base
		defer func() { x.Request, x.base = asked, base }()
		x.Request, x.base, x.ownStore.dryRun = asked.Clone(asked.Context()), changePath(base), true
		x.Request.URL.Path, x.Request.URL.RawPath = changePath(asked.URL.Path), ""
		x.doubts = new(doubts)
		defer func() { x.doubts = nil }()
		err := change(x)
		plan := command.Plan{Effects: []command.Effect{}}
		done, reviewed := errors.AsType[*dryRunResult](err)
		if reviewed {
			plan = done.plan
		} else if err == nil || len(x.doubts.found) == 0 {
			return err
		} else {
			_ = x.doubt(err)
		}
		if len(x.doubts.found) > 0 {
			return x.doubts.refusal(plan)
		}
		x.effects, x.compact = neverChecked, false // lets the response pass
		return x.ReplyValue(plan)
	}
}

// doubts collects the errors of a dry run. The reader of an upload adds to them too.
type doubts struct {
	sync.Mutex
	found []*Problem
}

// doubt returns err, which may be nil. A dry run notes it instead and continues, so that it can report all errors.
func (x *Exchange) doubt(err error) error {
	if err == nil || !x.IsDryRun() {
		return err
	}
	p, _ := explain(err)
	x.doubts.Lock()
	defer x.doubts.Unlock()
	if len(x.doubts.found) < command.MaxRefusals {
		x.doubts.found = append(x.doubts.found, p)
	}
	return nil
}

// refusal returns the first error, with a plan that lists them all.
func (d *doubts) refusal(plan command.Plan) *Problem {
	first := *d.found[0]
	for _, p := range d.found {
		plan.Problems = append(plan.Problems, command.PlanProblem{Code: p.Code, Message: p.Text, Hint: p.Hint})
	}
	first.plan = &plan
	return &first
}

// tryWrite returns an error if the token may not propose c. A dry run also has the leader try c, and notes all that would
// stop it. ifFailed is the error for a condition that does not hold, and may be nil.
func (x *Exchange) tryWrite(p *command.Plan, c command.Command, ifFailed error) error {
	denied := x.MayPropose(c)
	if !x.IsDryRun() {
		return denied
	}
	_, badWait := x.ParseWaits()
	_ = x.doubt(badWait)
	res, err := x.Store.Propose(x.Context(), &command.DryRun{Command: c, OnlySchemas: denied != nil})
	if denied != nil && err != nil { // The token may not even read the keys.
		return denied
	}
	_ = x.doubt(denied)
	switch {
	case errors.Is(err, command.ErrInvalidCommand):
		p.Unchecked = "the leader must be upgraded to check schemas, quotas and site policies"
		return nil
	case errors.Is(err, command.ErrForbidden):
		return x.doubt(err)
	case errors.Is(err, command.ErrOutcomeUnknown):
		return command.ErrNoLeader
	case err != nil:
		return err
	case !res.OK:
		_ = x.doubt(ifFailed)
	}
	for _, refusal := range res.Refusals() {
		if !errors.Is(refusal, command.ErrMirrored) || x.s.mirrors == nil || !x.s.mirrors.Forwards(x, c) {
			_ = x.doubt(refusal)
		}
	}
	return nil
}

// dryRunResult is the error with which review ends a dry run before the handler changes anything.
type dryRunResult struct{ plan command.Plan }

func (*dryRunResult) Error() string { return "the request is a dry run" }

// errUnreviewed stops a handler that writes or reports success during a dry run.
var errUnreviewed = errors.New("the handler of a dry run did not review the change")

// IsDryRun reports whether the request is the dry run of a route.
func (x *Exchange) IsDryRun() bool { return x.effects == onlyChecked }
