package edges

import (
	"cmp"
	"context"
	nethttp "net/http"
	"strings"

	"github.com/holdfast-db/holdfast/http"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/edgeinfo"
)

// defaultEdgeLogLines is the number of lines of an edge's log that a request without a limit gets.
const defaultEdgeLogLines = 100

// inspectEdge passes an inquiry to the edge that the path names.
func (a api) inspectEdge(x *http.Exchange, q edgeinfo.EdgeInquiry) (result edgeinfo.EdgeInspection, err error) {
	q.Name = x.EdgeName()
	err = x.WhileAuthorized(x.Context(), func(ctx context.Context) (err error) {
		result, err = a.registry.InspectEdge(ctx, q)
		return err
	})
	x.SetStatusHeaders()
	return result, err
}

// getEdgeStatus serves GET /v1/edges/NAME/status.
func (a api) getEdgeStatus(x *http.Exchange) error {
	result, err := a.inspectEdge(x, edgeinfo.EdgeInquiry{})
	if err != nil {
		return err
	}
	status := result.Status
	status.Edge.Health, status.Replica.Damaged = nil, http.OrNone(status.Replica.Damaged)
	status.Replica = x.VisibleReplicaStatus(status.Replica)
	if !x.SeesEverything() {
		http.RedactProblem(&status.Edge.Problem)
	}
	return x.ReplyValue(&status)
}

// getEdgeReach serves GET /v1/edges/NAME/reach.
func (a api) getEdgeReach(x *http.Exchange) error {
	result, err := a.inspectEdge(x, edgeinfo.EdgeInquiry{Reach: true})
	return x.ReplyOrFail(&result.Reach, err)
}

// getEdgeLog serves GET /v1/edges/NAME/log.
func (a api) getEdgeLog(x *http.Exchange) error {
	limit, err := x.Query.PositiveNumber(http.ParamLimit)
	if err != nil {
		return err
	}
	if !x.SeesEverything() {
		return &http.Problem{
			Status: nethttp.StatusForbidden, Code: command.ErrForbidden.Code, HintInText: true,
			Text: "Permission denied: a log can name any key, and the token may not read all keys",
			Hint: `use a token that also has the rule key_prefix "" { policy = "read" }`,
		}
	}
	n := int(min(cmp.Or(limit, defaultEdgeLogLines), command.MaxEdgeLogLines))
	result, err := a.inspectEdge(x, edgeinfo.EdgeInquiry{Lines: n})
	if err != nil {
		return err
	}
	lines := result.Log.Lines
	return x.ReplyValue(&command.EdgeLog{Lines: http.OrNone(lines[max(len(lines)-n, 0):])})
}

// edgeSetAside serves the routes below /v1/edges/NAME/set-aside. They need the same permission as a
// snapshot, because a kept replica has tokens too.
func (a api) edgeSetAside(x *http.Exchange) error {
	offset, err := x.Query.Number(http.ParamFrom)
	if err != nil {
		return err
	}
	req := command.SetAsideRequest{Offset: offset}
	if parts := strings.Split(strings.TrimPrefix(x.Request.URL.Path, edgesPath+"/"), "/"); len(parts) > 2 {
		action := strings.Join(parts[3:], "/")
		req.File, req.Delete, req.Settle = parts[2], action == "delete", action == "settle"
	}
	result, err := a.inspectEdge(x, edgeinfo.EdgeInquiry{SetAside: &req})
	if err != nil {
		return err
	}
	result.SetAside.Files = http.OrNone(result.SetAside.Files)
	return x.ReplyValue(&result.SetAside)
}
