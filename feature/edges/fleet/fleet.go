// Package fleet registers edges, and collects what the members know about them.
package fleet

import (
	"context"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/edgeinfo"
	"github.com/holdfast-db/holdfast/internal/peerproto"
	"github.com/holdfast-db/holdfast/node"
)

// Feed is the part of a member that feeds edges.
type Feed interface {
	// Reports returns what the member knows about the edges that it feeds or has fed. It returns only the
	// edges whose site matches a name or a pattern, as defined by siterules.MatchSite.
	Reports(sites string) []edgeinfo.EdgeSighting
	// HasEdges reports whether an edge is connected, or has followed the member since it started.
	HasEdges() bool
	// Inspect passes an inquiry on to an edge that the member feeds.
	Inspect(ctx context.Context, q edgeinfo.EdgeInquiry) (edgeinfo.EdgeInspection, error)
}

// New returns a Registry that serves no calls of other nodes.
func New(host *node.FleetHost) *Registry { return &Registry{host: host} }

// Add adds a Registry to a node.
func Add(n *node.Node) *Registry {
	r := New(n.FleetHost())
	n.SetFleet(r)
	n.Handle(peerproto.MethodRegisterEdge, r.AnswerRegister)
	n.Handle(peerproto.MethodRemoveEdge, func(ctx context.Context, _ command.Hello, req []byte) ([]byte, error) {
		return r.AnswerRemove(ctx, req)
	})
	n.Handle(peerproto.MethodEdgeReports, node.JSON(func(_ context.Context, _ command.Hello, sites string) (Reports, error) {
		return r.local(sites), nil
	}))
	n.Handle(peerproto.MethodDeflatedReports, func(_ context.Context, _ command.Hello, req []byte) ([]byte, error) {
		return node.Serve(req, r.answerCompressed)
	})
	n.Handle(peerproto.MethodAllEdgeReports, node.JSON(func(ctx context.Context, _ command.Hello, sites string) (Reports, error) {
		return r.gather(ctx, sites)
	}))
	n.Handle(peerproto.MethodInspectEdge, node.JSON(r.answerInspect))
	return r
}
