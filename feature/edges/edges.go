// Package edges adds edges and site policies to a cluster. docs/contributing/edge-design.md explains the design.
//
//	edge      an edge, which follows an upstream
//	upstream  the server that feeds edges, on a member or a relay
//	protocol  the calls between the two
//	fleet     the registry of edges, and the survey of their status
//	sites     the routes of site policies and labels
package edges

import (
	"context"

	"github.com/holdfast-db/holdfast/feature/edges/fleet"

	"github.com/hashicorp/go-hclog"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/edges/sites"
	"github.com/holdfast-db/holdfast/feature/edges/upstream"
	"github.com/holdfast-db/holdfast/http"
	"github.com/holdfast-db/holdfast/internal/health"
	"github.com/holdfast-db/holdfast/node"
)

// Add adds the feature to a member. The caller passes the links of edges to the returned server.
func Add(
	n *node.Node, s *http.Server, monitor *health.Monitor, member upstream.Member, files fleet.SetAsideFiles, log hclog.Logger,
) (*upstream.MemberServer, *fleet.Survey) {
	registry := fleet.Add(n)
	server := upstream.NewMemberServer(member, registry, log)
	registry.Feed, registry.Files = server, files
	n.Go(server.Run)
	AddRoutes(s, monitor, registry) // the monitor reuses the API's surveys, so that a scrape needs only one
	monitor.Checks = append(monitor.Checks, health.Check{Name: "site policies", Run: func(_ context.Context, f health.Facts) ([]command.Condition, error) {
		v, err := n.State().View()
		if err != nil {
			return nil, err
		}
		defer v.Close()
		policies, err := command.ReadSitePolicies(v)
		return sites.Conditions(policies, f), err
	}})
	return server, &registry.Survey
}
