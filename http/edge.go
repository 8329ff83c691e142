package http

import (
	"cmp"
	"context"
	"slices"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/condition"
)

const edgesPath = "/v1/edges"

func (s *Server) isEdge() bool { return s.cfg.Edge != nil }

// notOnEdge returns command.ErrNotOnEdge if this node is an edge. The argument names the request.
func (s *Server) notOnEdge(request string) error {
	if s.isEdge() {
		return command.ErrNotOnEdge.With("%s needs a voter or a learner", request)
	}
	return nil
}

// noEdges is the EdgeRegistry of a server whose Config has none.
type noEdges struct{}

func (noEdges) Edges(context.Context, string) (command.Edges, error) { return command.Edges{}, nil }

func (noEdges) RemoveEdge(_ context.Context, name string) error {
	return command.ErrNoTarget.With("no edge is named %q", name)
}

func (noEdges) InspectEdge(_ context.Context, q command.EdgeInquiry) (command.EdgeInspection, error) {
	return command.EdgeInspection{}, command.ErrUnknownEdge.With("%q", q.Name)
}

// getEdges serves GET /v1/edges.
func (s *Server) getEdges(x *exchange) error {
	behind, err := x.q.positiveNumber(paramBehind)
	if err != nil {
		return err
	}
	sites, err := parseSelector(cmp.Or(x.q.get(paramSite), allSites))
	if err != nil {
		return err
	}
	all, err := s.cfg.Edges.Edges(x.r.Context(), sites)
	if err != nil {
		return err
	}
	all.Edges = orNone(slices.DeleteFunc(condition.EdgesWithoutHealth(all).Edges, func(e command.Edge) bool { return behind > 0 && e.Applied >= behind }))
	if !x.seesEverything() {
		for i := range all.Edges {
			redactProblem(&all.Edges[i].Problem)
		}
	}
	st := s.status.Status()
	x.statusHeaders(&st)
	return x.replyValue(&all)
}

// deleteEdge serves DELETE /v1/edges/NAME.
func (s *Server) deleteEdge(x *exchange) error {
	name := x.pathArg()
	if name == "" {
		return badRequest("Missing edge name").advise("add the name to the path; GET /v1/edges lists the edges")
	}
	if err := s.cfg.Edges.RemoveEdge(x.r.Context(), name); err != nil {
		return err
	}
	x.noteChange("edge", name, nil)
	return x.replyValue(true)
}
