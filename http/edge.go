package http

import (
	"cmp"
	"context"
	"slices"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/condition"
)

const edgesPath = "/v1/edges"

func (s *Server) IsEdge() bool { return s.cfg.Edge != nil }

// NotOnEdge returns command.ErrNotOnEdge if this node is an edge. The argument names the request.
func (s *Server) NotOnEdge(request string) error {
	if s.IsEdge() {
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
func (s *Server) getEdges(x *Exchange) error {
	behind, err := x.Query.PositiveNumber(ParamBehind)
	if err != nil {
		return err
	}
	sites, err := ParseSelector(cmp.Or(x.Query.Get(ParamSite), AllSites))
	if err != nil {
		return err
	}
	all, err := s.cfg.Edges.Edges(x.Context(), sites)
	if err != nil {
		return err
	}
	all.Edges = OrNone(slices.DeleteFunc(condition.EdgesWithoutHealth(all).Edges, func(e command.Edge) bool { return behind > 0 && e.Applied >= behind }))
	if !x.SeesEverything() {
		for i := range all.Edges {
			RedactProblem(&all.Edges[i].Problem)
		}
	}
	st := s.status.Status()
	x.statusHeaders(&st)
	return x.ReplyValue(&all)
}

// deleteEdge serves DELETE /v1/edges/NAME.
func (s *Server) deleteEdge(x *Exchange) error {
	name := x.PathArg()
	if name == "" {
		return BadRequest("Missing edge name").Advise("add the name to the path; GET /v1/edges lists the edges")
	}
	if err := s.cfg.Edges.RemoveEdge(x.Context(), name); err != nil {
		return err
	}
	x.NoteChange("edge", name, nil)
	return x.ReplyValue(true)
}
