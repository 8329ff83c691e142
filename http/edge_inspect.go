package http

import (
	"cmp"
	"context"
	nethttp "net/http"
	"strings"

	"github.com/holdfast-db/holdfast/command"
)

// defaultEdgeLogLines is the number of lines of an edge's log that a request without a limit gets.
const defaultEdgeLogLines = 100

// EdgeName returns the NAME in a path below /v1/edges/NAME/.
func (x *Exchange) EdgeName() string {
	name, _, _ := strings.Cut(strings.TrimPrefix(x.Request.URL.Path, edgesPath+"/"), "/")
	return name
}

// inspectEdge passes an inquiry to the edge that the path names.
func (x *Exchange) inspectEdge(q command.EdgeInquiry) (result command.EdgeInspection, err error) {
	q.Name = x.EdgeName()
	err = x.WhileAuthorized(x.Context(), func(ctx context.Context) (err error) {
		result, err = x.s.cfg.Edges.InspectEdge(ctx, q)
		return err
	})
	st := x.s.status.Status()
	x.statusHeaders(&st)
	return result, err
}

// getEdgeStatus serves GET /v1/edges/NAME/status.
func (s *Server) getEdgeStatus(x *Exchange) error {
	result, err := x.inspectEdge(command.EdgeInquiry{})
	if err != nil {
		return err
	}
	status := result.Status
	status.Edge.Health, status.Replica.Damaged = nil, OrNone(status.Replica.Damaged)
	if status.Replica = x.VisibleReplicaStatus(status.Replica); !x.SeesEverything() {
		RedactProblem(&status.Edge.Problem)
	}
	return x.ReplyValue(&status)
}

// getEdgeLog serves GET /v1/edges/NAME/log.
func (s *Server) getEdgeLog(x *Exchange) error {
	limit, err := x.Query.PositiveNumber(ParamLimit)
	if err != nil {
		return err
	}
	if !x.SeesEverything() {
		return &Problem{
			Status: nethttp.StatusForbidden, Code: codeForbidden, HintInText: true,
			Text: "Permission denied: a log can name any key, and the token may not read all keys",
			Hint: `use a token that also has the rule key_prefix "" { policy = "read" }`,
		}
	}
	n := int(min(cmp.Or(limit, defaultEdgeLogLines), command.MaxEdgeLogLines))
	result, err := x.inspectEdge(command.EdgeInquiry{Lines: n})
	if err != nil {
		return err
	}
	lines := result.Log.Lines
	return x.ReplyValue(&command.EdgeLog{Lines: OrNone(lines[max(len(lines)-n, 0):])})
}

// edgeSetAside serves the routes below /v1/edges/NAME/set-aside. They need the same permission as a
// snapshot, because a kept replica has tokens too.
func (s *Server) edgeSetAside(x *Exchange) error {
	offset, err := x.Query.Number(ParamFrom)
	if err != nil {
		return err
	}
	req := command.SetAsideRequest{Offset: offset, Delete: x.Request.Method == nethttp.MethodPut}
	if parts := strings.Split(strings.TrimPrefix(x.Request.URL.Path, edgesPath+"/"), "/"); len(parts) > 2 {
		req.File = parts[2]
	}
	result, err := x.inspectEdge(command.EdgeInquiry{SetAside: &req})
	if err != nil {
		return err
	}
	result.SetAside.Files = OrNone(result.SetAside.Files)
	return x.ReplyValue(&result.SetAside)
}
