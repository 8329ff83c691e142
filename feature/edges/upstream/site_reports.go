package upstream

import (
	"context"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/edges/protocol"
	"github.com/holdfast-db/holdfast/feature/rollouts/sitereport"
)

// sendReports serves protocol.QuerySendReports for an edge of a site.
func (m *memberSource) sendReports(ctx context.Context, site, encoded string) ([]byte, error) {
	message, err := protocol.FromJSON[sitereport.Message]([]byte(encoded), nil)
	if err != nil {
		return nil, err
	}
	message.Site = site // from the link, whatever the edge claims
	return protocol.ToJSON(m.member.SendReports(ctx, message))
}

// listReports serves protocol.QueryListReports. A reason may quote values, so the site must hold the prefix.
func (m *memberSource) listReports(ctx context.Context, site, prefix string) ([]byte, error) {
	o, err := m.Open(site)
	if err != nil {
		return nil, err
	}
	o.View.Close()
	if !o.Subset.Covers(prefix) {
		return nil, command.ErrOutsideSubset.With("site %s does not hold %q", site, prefix)
	}
	return protocol.ToJSON(m.member.ListReports(ctx, prefix))
}
