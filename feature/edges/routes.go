package edges

import (
	"cmp"
	"context"
	"slices"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/edges/sites"
	"github.com/holdfast-db/holdfast/http"
	"github.com/holdfast-db/holdfast/internal/condition"
	"github.com/holdfast-db/holdfast/internal/edgeinfo"
)

// Registry removes and inspects edges. The rule of each route decides which tokens may use it.
type Registry interface {
	// RemoveEdge permanently removes the edge with the given name.
	RemoveEdge(ctx context.Context, name string) error
	// InspectEdge passes an inquiry to the edge that it names, and returns the response.
	InspectEdge(ctx context.Context, q edgeinfo.EdgeInquiry) (edgeinfo.EdgeInspection, error)
}

type api struct {
	survey   http.EdgeSurvey
	registry Registry
}

const edgesPath = "/v1/edges"

// AddRoutes serves the routes and metrics of edges and sites. An edge needs no registry, because it only lists edges.
func AddRoutes(s *http.Server, survey http.EdgeSurvey, registry Registry) {
	a := api{survey, registry}
	s.Handle("GET", edgesPath, a.getEdges, http.RuleToken, http.Options{
		Params:      http.ParamsOfConsistency | http.ParamSet(http.ParamSite, http.ParamBehind, http.ParamMatch),
		ReadBarrier: true,
		Edge:        true,
	})
	s.Handle("GET", "/v1/edges/:name/status", a.getEdgeStatus, http.RuleEdgeRead, http.Options{})
	s.Handle("GET", "/v1/edges/:name/reach", a.getEdgeReach, http.RuleOperatorWrite, http.Options{})
	s.Handle("GET", "/v1/edges/:name/log", a.getEdgeLog, http.RuleEdgeRead, http.Options{Params: http.ParamSet(http.ParamLimit)})
	s.Handle("GET", "/v1/edges/:name/set-aside", a.edgeSetAside, http.RuleACLWrite, http.Options{})
	s.Handle("GET", "/v1/edges/:name/set-aside/:id", a.edgeSetAside, http.RuleACLWrite, http.Options{Params: http.ParamSet(http.ParamFrom)})
	s.Handle("PUT", "/v1/edges/:name/set-aside/:id/delete", a.edgeSetAside, http.RuleACLWrite, http.Options{
		Action: "an operator deleted a file that an edge had set aside",
	})
	s.Handle("PUT", "/v1/edges/:name/set-aside/:id/settle", a.edgeSetAside, http.RuleACLWrite, http.Options{
		Action: "an operator settled a file that a node had set aside",
	})
	s.Handle("DELETE", "/v1/edges/*name", a.deleteEdge, http.RuleOperatorWrite, http.Options{Action: "an operator removed an edge"})
	sites.AddRoutes(s)

	counter := &edgeCounter{survey: survey}
	http.AddMetrics(s, func() *edgeCounts {
		if s.Status().State != "Leader" {
			return nil
		}
		return counter.get()
	}, Metrics)
}

// getEdges serves GET /v1/edges.
func (a api) getEdges(x *http.Exchange) error {
	behind, err := x.Query.PositiveNumber(http.ParamBehind)
	if err != nil {
		return err
	}
	sites, err := http.ParseSelector(cmp.Or(x.Query.Get(http.ParamSite), http.AllSites))
	if err != nil {
		return err
	}
	match := x.Query.Get(http.ParamMatch)
	if match != "" && match != "outdated" {
		return http.BadRequest("Invalid match").Advise("use match=outdated")
	}
	all, err := a.survey.Edges(x.Context(), sites)
	if err != nil {
		return err
	}
	all.Edges = http.OrNone(slices.DeleteFunc(condition.EdgesWithoutHealth(all).Edges, func(e command.Edge) bool {
		caughtUp := behind > 0 && e.Applied >= behind
		upToDate := !e.Outdated && e.Level > 0
		return caughtUp || (match != "" && upToDate)
	}))
	if !x.SeesEverything() {
		for i := range all.Edges {
			http.RedactProblem(&all.Edges[i].Problem)
		}
	}
	x.SetStatusHeaders()
	return x.ReplyValue(&all)
}

// deleteEdge serves DELETE /v1/edges/NAME.
func (a api) deleteEdge(x *http.Exchange) error {
	name := x.PathArg()
	if name == "" {
		return http.BadRequest("Missing edge name").Advise("add the name to the path; GET /v1/edges lists the edges")
	}
	if err := a.registry.RemoveEdge(x.Context(), name); err != nil {
		return err
	}
	x.NoteChange("edge", name, nil)
	return x.ReplyValue(true)
}
