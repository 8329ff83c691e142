package node

import (
	"context"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/node/internal/core"
	"github.com/holdfast-db/holdfast/node/internal/request"
)

// This file connects a node to the feature that registers edges.

type (
	// Fleet is the interface through which a node calls the feature.
	Fleet = core.Fleet
	// FleetHost holds the node's components that the feature uses.
	FleetHost = request.FleetHost
	// StoredEdge is the record of an edge, with the revision of its setting.
	StoredEdge = core.StoredEdge
	// SiteRules holds the site policies and labels that are in force.
	SiteRules = request.SiteRules
)

// FleetHost returns the parts of this node on which a Fleet runs.
func (n *Node) FleetHost() *FleetHost { return &n.stack.FleetHost }

// SetFleet must be called before Start. Without it, the node knows of no edges.
func (n *Node) SetFleet(f Fleet) { n.env.Fleet = f }

// Edges returns the status of the registered edges whose site matches a name or a pattern, as
// defined by siterules.SelectsSite. It combines the reports of all members that can feed
// edges, none of which is older than the call. It works without a leader, and contacts no other
// node if no edge matches.
func (n *Node) Edges(ctx context.Context, sites string) (command.Edges, error) {
	return n.env.Fleet.Selected(ctx, sites)
}

// SurveyTimeout is how long a survey waits for a member.
const SurveyTimeout = core.SurveyTimeout

// ReadStoredEdges returns the edges in v that have not been removed, ordered by name.
func ReadStoredEdges(v command.View) ([]StoredEdge, error) { return core.ReadStoredEdges(v) }

// IsNodeID reports whether id consists of a valid name, a hyphen and a random part.
func IsNodeID(id string) bool { return core.IsNodeID(id) }

// Serve decodes a JSON request and passes it to fn.
func Serve[T any](req []byte, fn func(T) ([]byte, error)) ([]byte, error) { return core.Serve(req, fn) }

// CallJSON sends req as JSON with the function call, and decodes the response of the peer named whom.
func CallJSON[T any](whom string, req any, call func([]byte) ([]byte, error)) (T, error) {
	return core.CallJSON[T](whom, req, call)
}

// FanOut calls fn for all items concurrently, and delivers the results in the order of completion.
func FanOut[I, R any](items []I, fn func(I) R) <-chan R { return core.FanOut(items, fn) }
