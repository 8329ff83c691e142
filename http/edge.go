package http

import (
	"context"
	"strings"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/command/siterules"
	"github.com/holdfast-db/holdfast/internal/edgeinfo"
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

// noEdges is the EdgeSurvey of a server whose Config has none.
type noEdges struct{}

func (noEdges) Edges(context.Context, string) (command.Edges, error) { return command.Edges{}, nil }

// EdgeName returns the NAME in a path below /v1/edges/NAME/.
func (x *Exchange) EdgeName() string {
	name, _, _ := strings.Cut(strings.TrimPrefix(x.Request.URL.Path, edgesPath+"/"), "/")
	return name
}

// ParseSelector returns the site selector in a parameter. A + that was not escaped in the query
// arrives as a space. A name or a pattern is not validated, because an invalid one matches no site.
func ParseSelector(text string) (string, error) {
	if !siterules.SelectsByLabel(text) {
		return text, nil
	}
	text = strings.ReplaceAll(text, " ", "+")
	if err := command.ValidateSiteSelector(text); err != nil {
		return "", BadRequest("Invalid site: " + err.Error())
	}
	return text, nil
}

// SitesWithEdges returns the set of the sites that have an edge.
func SitesWithEdges(v command.View) (map[string]bool, error) {
	edges, err := edgeinfo.ReadEdges(v)
	sites := map[string]bool{}
	for _, e := range edges {
		sites[e.Site] = true
	}
	return sites, err
}
