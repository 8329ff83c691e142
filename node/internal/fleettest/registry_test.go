package fleettest

import (
	"context"
	"strings"
	"testing"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/peerproto"
	"github.com/holdfast-db/holdfast/internal/util/bytesutil"
	"github.com/holdfast-db/holdfast/node/internal/coretest"
)

// edge returns the record of the edge with an ID such as e1-a.
func edge(id, site string) command.EdgeRecord {
	name, _, _ := strings.Cut(id, "-")
	return command.EdgeRecord{ID: id, Name: name, Site: site}
}

func TestRegisterEdge_RejectsMalformedRecords(t *testing.T) {
	coretest.Run(t, func(t *testing.T, n *coretest.Node, l *Layer) {
		for problem, r := range map[string]command.EdgeRecord{
			"name for an edge": edge("e/1-a", "shop"),
			"name for a site":  edge("e1-a", "*"),
			"random part":      {ID: "e2-a", Name: "e1", Site: "shop"},
			"printable":        {ID: "e1-a", Name: "e1", Site: "shop", Version: "1\n"},
		} {
			coretest.Says(t, l.Edges.RegisterEdge(n.Ctx, r), problem)
			coretest.Says(t, coretest.Err(l.Edges.AnswerRegister(n.Ctx, n.Self(), bytesutil.MustJSON(r))), problem)
		}
	})
}

func TestRegisterEdge_WritesNothingForAnUnchangedRecord(t *testing.T) {
	coretest.Run(t, func(t *testing.T, n *coretest.Node, l *Layer) {
		coretest.Must(t, l.Edges.RegisterEdge(n.Ctx, edge("e1-a", "shop")))
		before := n.Raft.LastIndex()
		coretest.Must(t, l.Edges.RegisterEdge(n.Ctx, edge("e1-a", "shop")))
		coretest.Equal(t, "last index", n.Raft.LastIndex(), before)
	})
}

func TestEdgeRegistry_KeepsNamesUniqueAmongEdgesAndMembers(t *testing.T) {
	coretest.Run(t, func(t *testing.T, n *coretest.Node, l *Layer) {
		coretest.Must(t, l.Edges.RegisterEdge(n.Ctx, edge("e1-a", "shop")))
		coretest.Is(t, l.Edges.RegisterEdge(n.Ctx, edge("e1-b", "depot")), command.ErrNameInUse)
		coretest.Is(t, l.Edges.RegisterEdge(n.Ctx, edge("n2-a", "shop")), command.ErrNameInUse)
		coretest.Is(t, l.Edges.AdmitMember(coretest.Voter("e1"), false), command.ErrNameInUse)
		coretest.Must(t, l.Edges.RemoveEdge(n.Ctx, "e1"))
		coretest.Must(t, l.Edges.AdmitMember(coretest.Voter("e1"), false))
	})
}

func TestRegisterEdge_ReplacesOnlyADisconnectedHost(t *testing.T) {
	coretest.Run(t, func(t *testing.T, n *coretest.Node, l *Layer) {
		coretest.Must(t, l.Edges.RegisterEdge(n.Ctx, edge("e1-a", "shop")))
		feed(n, command.EdgeReport{ID: "e1-a", State: command.EdgeLevel})
		coretest.Is(t, l.Edges.RegisterEdge(n.Ctx, edge("e1-b", "shop")), command.ErrNameInUse)
		feed(n, command.EdgeReport{ID: "e1-a", State: command.EdgeUnreachable})
		coretest.Must(t, l.Edges.RegisterEdge(n.Ctx, edge("e1-b", "shop")))
	})
}

func TestRemoveEdge_AlsoRemovesTheHostsThatItReplaced(t *testing.T) {
	coretest.Run(t, func(t *testing.T, n *coretest.Node, l *Layer) {
		for _, id := range []string{"e1-a", "e1-b"} {
			coretest.Must(t, l.Edges.RegisterEdge(n.Ctx, edge(id, "shop")))
		}
		coretest.Must(t, l.Edges.RemoveEdge(n.Ctx, "e1"))
		coretest.Must(t, l.Edges.RegisterEdge(n.Ctx, edge("e1-c", "shop")))
		for _, id := range []string{"e1-a", "e1-b"} {
			coretest.Is(t, l.Edges.RegisterEdge(n.Ctx, edge(id, "shop")), command.ErrRemoved)
		}
	})
}

func TestRemoveEdge_SucceedsAfterALostResponse(t *testing.T) {
	coretest.Run(t, func(t *testing.T, n *coretest.Node, l *Layer) {
		coretest.Must(t, l.Edges.RegisterEdge(n.Ctx, edge("e1-a", "shop")))
		follower, remote := coretest.New[Layer](t)
		follower.Follow("n2")
		follower.Transport.Handle(peerproto.MethodRemoveEdge, func(ctx context.Context, _ string, req []byte) ([]byte, error) {
			response, err := l.Edges.AnswerRemove(ctx, req)
			if len(follower.Transport.Sent(peerproto.MethodRemoveEdge)) == 1 {
				return nil, command.ErrOutcomeUnknown
			}
			return response, err
		})
		coretest.Must(t, remote.Edges.RemoveEdge(n.Ctx, "e1"))
		coretest.Is(t, remote.Edges.RemoveEdge(n.Ctx, "e1"), command.ErrNoTarget)
	})
}

func TestAdmitMember_ProtectsSitesThatGetNoKeys(t *testing.T) {
	coretest.Run(t, func(t *testing.T, n *coretest.Node, l *Layer) {
		n.SetMember(coretest.Learner("l1", "east"))
		coretest.Must(t, l.Edges.RegisterEdge(n.Ctx, edge("e1-a", "shop")))
		n.Apply(&command.SettingPut{Name: command.SettingsOfSitePolicies + "*", Value: bytesutil.MustJSON(command.SitePolicy{Site: "*", NoKeys: true})})
		coretest.Must(t, l.Edges.AdmitMember(coretest.Learner("l2", "east"), false)) // the site has all keys already
		coretest.Must(t, l.Edges.AdmitMember(coretest.Learner("l2", "west"), true))  // a former member returns
		coretest.Is(t, l.Edges.AdmitMember(coretest.Learner("l2", "west"), false), command.ErrForbidden)
		coretest.Is(t, l.Edges.AdmitMember(coretest.Learner("l2", "shop"), true), command.ErrForbidden)
	})
}

func TestLockName_DelaysOnlyTheSameName(t *testing.T) {
	coretest.Run(t, func(t *testing.T, n *coretest.Node, l *Layer) {
		unlock, err := l.Edges.LockName(n.Ctx, "e1")
		coretest.Must(t, err)
		same := coretest.Go(func() error { return l.Edges.RegisterEdge(n.Ctx, edge("e1-a", "shop")) })
		coretest.Must(t, l.Edges.RegisterEdge(n.Ctx, edge("e2-a", "shop")))
		coretest.Equal(t, "results while the name is locked", len(same), 0)
		unlock()
		coretest.Must(t, <-same)
	})
}
