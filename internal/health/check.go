// Package health turns facts about nodes and the cluster into conditions.
package health

import (
	"context"

	"github.com/holdfast-db/holdfast/command"
)

// Facts is the leader's view of the nodes, which all checks share.
type Facts struct {
	Sites []command.Site
	Edges command.Edges
}

// Check examines one feature on the leader. Run must be cheap, and must cause no traffic between sites.
type Check struct {
	// Name is the subject of the condition that reports a failure of Run.
	Name string
	Run  func(context.Context, Facts) ([]command.Condition, error)
}
