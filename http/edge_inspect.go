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

// edgeName returns the NAME in a path below /v1/edges/NAME/.
func (x *exchange) edgeName() string {
	name, _, _ := strings.Cut(strings.TrimPrefix(x.r.URL.Path, edgesPath+"/"), "/")
	return name
}

// inspectEdge passes an inquiry to the edge that the path names.
func (x *exchange) inspectEdge(q command.EdgeInquiry) (result command.EdgeInspection, err error) {
	q.Name = x.edgeName()
	err = x.whileAuthorized(x.r.Context(), func(ctx context.Context) (err error) {
		result, err = x.s.cfg.Edges.InspectEdge(ctx, q)
		return err
	})
	st := x.s.status.Status()
	x.statusHeaders(&st)
	return result, err
}

// getEdgeStatus serves GET /v1/edges/NAME/status.
func (s *Server) getEdgeStatus(x *exchange) error {
	result, err := x.inspectEdge(command.EdgeInquiry{})
	if err != nil {
		return err
	}
	status := result.Status
	status.Edge.Health, status.Replica.Damaged = nil, orNone(status.Replica.Damaged)
	if status.Replica = x.visibleReplicaStatus(status.Replica); !x.seesEverything() {
		redactProblem(&status.Edge.Problem)
	}
	return x.replyValue(&status)
}

// getEdgeLog serves GET /v1/edges/NAME/log.
func (s *Server) getEdgeLog(x *exchange) error {
	limit, err := x.q.positiveNumber(paramLimit)
	if err != nil {
		return err
	}
	if !x.seesEverything() {
		return &problem{
			status: nethttp.StatusForbidden, code: codeForbidden, hintInText: true,
			text: "Permission denied: a log can name any key, and the token may not read all keys",
			hint: `use a token that also has the rule key_prefix "" { policy = "read" }`,
		}
	}
	n := int(min(cmp.Or(limit, defaultEdgeLogLines), command.MaxEdgeLogLines))
	result, err := x.inspectEdge(command.EdgeInquiry{Lines: n})
	if err != nil {
		return err
	}
	lines := result.Log.Lines
	return x.replyValue(&command.EdgeLog{Lines: orNone(lines[max(len(lines)-n, 0):])})
}

// edgeSetAside serves the routes below /v1/edges/NAME/set-aside. They need the same permission as a
// snapshot, because a kept replica has tokens too.
func (s *Server) edgeSetAside(x *exchange) error {
	offset, err := x.q.number(paramFrom)
	if err != nil {
		return err
	}
	req := command.SetAsideRequest{Offset: offset, Delete: x.r.Method == nethttp.MethodPut}
	if parts := strings.Split(strings.TrimPrefix(x.r.URL.Path, edgesPath+"/"), "/"); len(parts) > 2 {
		req.File = parts[2]
	}
	result, err := x.inspectEdge(command.EdgeInquiry{SetAside: &req})
	if err != nil {
		return err
	}
	result.SetAside.Files = orNone(result.SetAside.Files)
	return x.replyValue(&result.SetAside)
}
