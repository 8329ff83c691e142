// Package teams lets several teams share a cluster, with fair shares, usage reports, quotas and token rate limits.
package teams

import (
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/http"
	"github.com/holdfast-db/holdfast/internal/feature/teams/share"
	"github.com/holdfast-db/holdfast/node"
)

// Add adds the feature to a member.
func Add(n *node.Node, s *http.Server, meter *share.Meter, quotas Quotas) {
	addAPI(s, meter, quotas, n)
}

// AddLocal adds the feature to a server that knows only its own clients, such as an edge. quotas may be nil.
// The result records who uses the server.
func AddLocal(s *http.Server, quotas Quotas) *share.Meter {
	if quotas == nil {
		quotas = func() ([]command.Quota, error) { return nil, nil }
	}
	meter := &share.Meter{}
	addAPI(s, meter, quotas, ownUsage{s, meter})
	return meter
}
