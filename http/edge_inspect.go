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

// edgeName returns the NAME in the path /v1/edges/NAME/status or /v1/edges/NAME/log.
func (x *exchange) edgeName() string {
	name, _, _ := strings.Cut(strings.TrimPrefix(x.r.URL.Path, edgesPath+"/"), "/")
	return name
}

// inspectEdge asks the edge that the path names for its status and for the last lines of its log.
func (x *exchange) inspectEdge(lines int) (result command.EdgeInspection, err error) {
	err = x.whileAuthorized(x.r.Context(), func(ctx context.Context) (err error) {
		result, err = x.s.cfg.Edges.InspectEdge(ctx, x.edgeName(), lines)
		return err
	})
	st := x.s.status.Status()
	x.statusHeaders(&st)
	return result, err
}

// getEdgeStatus serves GET /v1/edges/NAME/status.
func (s *Server) getEdgeStatus(x *exchange) error {
	result, err := x.inspectEdge(0)
	if err != nil {
		return err
	}
	status := result.Status
	status.Replica.Damaged = orNone(status.Replica.Damaged)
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
	result, err := x.inspectEdge(n)
	if err != nil {
		return err
	}
	lines := result.Log.Lines
	return x.replyValue(&command.EdgeLog{Lines: orNone(lines[max(len(lines)-n, 0):])})
}
