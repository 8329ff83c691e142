// Package schemas rejects the values that violate the schema of their prefix. Package valueschema below it compiles
// and applies the rules.
package schemas

import (
	"github.com/holdfast-db/holdfast/feature/schemas/valueschema"
	"github.com/holdfast-db/holdfast/http"
	"github.com/holdfast-db/holdfast/node"
)

// Add adds the feature to a member, and returns the result of AddRoutes.
func Add(n *node.Node, s *http.Server) *valueschema.Cache {
	n.Steps().Schemas = &Gate{State: n.State(), HasResultOf: n.HasResultOf}
	return AddRoutes(s, nil)
}
