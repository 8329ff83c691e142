package fleettest

import (
	"context"
	"encoding/json"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-db/holdfast/feature/edges/fleet"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/edgeinfo"
	"github.com/holdfast-db/holdfast/internal/peerproto"
	"github.com/holdfast-db/holdfast/node/internal/core"
	"github.com/holdfast-db/holdfast/node/internal/coretest"
)

// feed makes n2 give a report about an edge, while n3 is unreachable.
func feed(n *coretest.Node, r command.EdgeReport, links ...edgeinfo.EdgeConnection) {
	n.Transport.Handle(peerproto.MethodEdgeReports, func(_ context.Context, to string, _ []byte) ([]byte, error) {
		if to != "n2" {
			return nil, coretest.ErrUnreachable
		}
		return json.Marshal(fleet.Reports{ByID: map[string]edgeinfo.EdgeSighting{r.ID: {EdgeReport: r, Member: to, Connections: links}}})
	})
}

func survey(t *testing.T, l *Layer) command.Edges {
	t.Helper()
	all, err := l.Edges.Edges(t.Context(), "*")
	coretest.Must(t, err)
	return all
}

func TestEdgeSurvey_AsksTheMembersIfTheLeaderIsUnreachable(t *testing.T) {
	coretest.Run(t, func(t *testing.T, n *coretest.Node, l *Layer) {
		coretest.Must(t, l.Edges.RegisterEdge(n.Ctx, edge("e1-a", "shop")))
		n.Follow("n3")
		feed(n, command.EdgeReport{ID: "e1-a", State: command.EdgeLevel})
		all := survey(t, l)
		coretest.Equal(t, "asked for all reports", n.Transport.Sent(peerproto.MethodAllEdgeReports), []string{"n3"})
		coretest.Equal(t, "state", all.Edges[0].State, command.EdgeLevel)
		coretest.Equal(t, "silent members", all.Silent, []string{"n3"})
	})
}

func TestEdgeSurvey_SkipsRemoteMemberThatJustReportedNoEdges(t *testing.T) {
	coretest.Run(t, func(t *testing.T, n *coretest.Node, l *Layer) {
		coretest.Must(t, l.Edges.RegisterEdge(n.Ctx, edge("e1-a", "shop")))
		n.SetMember(coretest.Learner("l1", "east"))
		n.Report("l1", func(r *core.Report) { r.NoEdges = true })
		survey(t, l)
		coretest.Equal(t, "asked", n.Transport.Sent(peerproto.MethodDeflatedReports), nil)
		synctest.Sleep(2 * core.ReportGrace)
		survey(t, l)
		coretest.Equal(t, "asked once the report is old", n.Transport.Sent(peerproto.MethodDeflatedReports), []string{"l1"})
	})
}

func TestEdgeSurvey_ReportsACloneOnceTheEdgeOutlivesItsRivalsRequest(t *testing.T) {
	coretest.Run(t, func(t *testing.T, n *coretest.Node, l *Layer) {
		coretest.Must(t, l.Edges.RegisterEdge(n.Ctx, edge("e1-a", "shop")))
		feed(n, command.EdgeReport{ID: "e1-a", State: command.EdgeLevel}, edgeinfo.EdgeConnection{Began: 60, Alive: 2, Open: true})
		coretest.Is(t, l.Edges.RegisterEdge(n.Ctx, edge("e1-b", "shop")), command.ErrNameInUse)
		coretest.Equal(t, "cloned while the first host may be dead", survey(t, l).Edges[0].Cloned, false)
		synctest.Sleep(3 * time.Second)
		coretest.Equal(t, "cloned", survey(t, l).Edges[0].Cloned, true)
		synctest.Sleep(12 * time.Second)
		coretest.Equal(t, "cloned 15 s after the last request", survey(t, l).Edges[0].Cloned, false)
	})
}

func TestInspectEdge_SaysWhyTheEdgeIsOutOfReach(t *testing.T) {
	coretest.Run(t, func(t *testing.T, n *coretest.Node, l *Layer) {
		inspect := func() error { return coretest.Err(l.Edges.InspectEdge(n.Ctx, edgeinfo.EdgeInquiry{Name: "e1"})) }
		coretest.Is(t, inspect(), command.ErrUnknownEdge)
		coretest.Must(t, l.Edges.RegisterEdge(n.Ctx, edge("e1-a", "shop")))
		coretest.Says(t, inspect(), "unless to a member that did not respond")
		n.Transport.Respond(peerproto.MethodEdgeReports, fleet.Reports{})
		coretest.Says(t, inspect(), "has not connected")
		feed(n, command.EdgeReport{ID: "e1-a", State: command.EdgeLevel})
		coretest.Says(t, inspect(), "on the way to e1, did not respond")
	})
}
