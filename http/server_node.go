package http

import (
	"context"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/http/internal/guard"
	"github.com/holdfast-db/holdfast/internal/effect"
	"github.com/holdfast-db/holdfast/internal/nodestatus"
)

// Node is the cluster member that the API runs in. The server never uses it as a whole: each part of
// the API gets one of the smaller interfaces.
type Node interface {
	guard.Store
	StatusSource
	Operator
}

// StatusSource reports the state of the node and the cluster. It returns no keys or values. The rule
// of each route decides which tokens may see its results.
type StatusSource interface {
	// Status returns the status of this node. Like Sites and ReplicaStatus, it uses only local
	// information, so it works while the node is cut off.
	Status() nodestatus.NodeStatus
	// Sites returns the sites and the revision at which the membership last changed.
	Sites(ctx context.Context) ([]command.Site, uint64, error)
	// ReplicaStatus returns the status of this node's replica.
	ReplicaStatus() command.ReplicaStatus
	// SettingsChanged returns a counter that increases whenever a cluster setting may have changed.
	// It increases before the write that changed the setting returns.
	SettingsChanged() uint64
	// LagHistory returns the lag of the replicas during the last hour, as far as this node can learn it.
	LagHistory(ctx context.Context) nodestatus.LagHistory
	// Health returns the leader's view of all members.
	Health(ctx context.Context) (nodestatus.Health, error)
	// LocalHealth returns this node's own view of all members.
	LocalHealth() (nodestatus.Health, error)
	// Replicas returns the leader's view of each learner.
	Replicas(ctx context.Context) ([]command.Replica, error)
}

// Operator carries out the requests of operators. The rule of each route decides which tokens may
// make them.
type Operator interface {
	// Pause stops replication to this node, even across restarts. It returns command.ErrNotLearner on
	// a voter.
	Pause(ctx context.Context) error
	// Resume undoes Pause. It returns command.ErrNotLearner on a voter.
	Resume(ctx context.Context) error
	// TransferLeader transfers leadership to the voter with the given ID or name, or to any voter if
	// to is empty.
	TransferLeader(ctx context.Context, to string) error
	// RemovePeer permanently removes the member with the given ID or node address.
	RemovePeer(ctx context.Context, id, address string) error
}

// EdgeSurvey reports on the cluster's edges, for the writes that await sites and the checks of effects.
type EdgeSurvey interface {
	// Edges returns the status of the edges of the sites that match a selector, as defined
	// by siterules.SelectsSite. The pattern "*" selects all edges.
	Edges(ctx context.Context, sites string) (command.Edges, error)
}

// EdgeNode is the part of a node that only an edge has.
type EdgeNode interface {
	// Served returns the prefixes that the edge serves.
	Served() command.Subset
	// CheckSession is called for a session that the edge does not hold. It returns nil if the
	// session does not exist in the cluster, and otherwise the error to respond with.
	CheckSession(ctx context.Context, id string) error
	// ReviewRenaming asks a member for the effects of a copy or a move.
	ReviewRenaming(ctx context.Context, q effect.Question) ([]effect.Verdict, error)
}
