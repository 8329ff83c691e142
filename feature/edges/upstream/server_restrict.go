package upstream

import (
	"context"
	"fmt"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/edges/protocol"
	"github.com/holdfast-db/holdfast/internal/util/bytesutil"
)

// restrict replaces a plan that would expose keys at the edge at p.
func (ss *session) restrict(ctx context.Context, p *protocol.FollowStart, planned protocol.Plan) (protocol.Plan, error) {
	o, err := ss.open()
	if err != nil {
		return planned, err
	}
	o.View.Close()
	at := max(p.Head.Revision, p.Head.CatalogRevision)
	if !planned.Loses(at, o.Catalog) || (!p.Restrictions.Mode.Enforces() && !p.Restrictions.Limited) {
		return planned, nil
	}
	if p.Restrictions.StricterMode(protocol.RestrictionsIn(o.Catalog).Mode) || p.Restrictions.Withholds(o.Catalog.Subset()) {
		w := command.Witness{Epoch: p.Head.Epoch, Revision: at, Restrictions: p.Restrictions}
		if _, err = ss.source.Query(ctx, ss.peer.Site, protocol.Query{Kind: protocol.QueryWitness, Arg: string(bytesutil.MustJSON(w))}); err == nil {
			_, err = ss.readConsistently(ctx)
		}
		if err != nil {
			return protocol.Plan{}, fmt.Errorf("the cluster has lost restrictions that this edge has, and %s cannot tell the leader: %v", ss.name, err)
		}
	}
	// Even without a report, the first plan may predate that of a sibling.
	return ss.plan(ctx, p, planned.Target != nil)
}
