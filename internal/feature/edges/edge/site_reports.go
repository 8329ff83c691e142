package edge

import (
	"context"
	"fmt"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/feature/rollouts/sitereport"
	"github.com/holdfast-db/holdfast/internal/util/bytesutil"
)

// PutReport stores the report of one of this edge's clients. See sitereport.Outbox.Put.
func (e *Edge) PutReport(ctx context.Context, entry sitereport.Entry, ttl time.Duration) (delivered bool, _ error) {
	return e.outbox.Put(ctx, entry, ttl)
}

// ListReports asks the leader for the reports under a prefix that the site holds.
func (e *Edge) ListReports(ctx context.Context, prefix string) ([]command.SiteReport, error) {
	return fromJSON[[]command.SiteReport](e.ask(ctx, query{queryListReports, prefix}))
}

// sendReports implements sitereport.Link.Send.
func (e *Edge) sendReports(ctx context.Context, m sitereport.Message) (sitereport.Response, error) {
	m.Node = e.cfg.Self.Name
	return fromJSON[sitereport.Response](e.ask(ctx, query{querySendReports, string(bytesutil.MustJSON(m))}))
}

// routeOfReports implements sitereport.Link.Route.
func (e *Edge) routeOfReports() (route string, changed <-chan struct{}) {
	changed = e.rerouted.Wait()
	if u := e.upstream.Load(); u != nil {
		r := u.currentRoute()
		route = fmt.Sprintf("%p %v %v %s %d", u, r.Path, r.Fresh, r.Leader, r.Term)
	}
	return route, changed
}

// sendReports serves querySendReports for an edge of a site.
func (m *memberSource) sendReports(ctx context.Context, site, encoded string) ([]byte, error) {
	message, err := fromJSON[sitereport.Message]([]byte(encoded), nil)
	if err != nil {
		return nil, err
	}
	message.Site = site // from the link, whatever the edge claims
	return toJSON(m.member.SendReports(ctx, message))
}

// listReports serves queryListReports. A reason may quote values, so the site must hold the prefix.
func (m *memberSource) listReports(ctx context.Context, site, prefix string) ([]byte, error) {
	o, err := m.open(site)
	if err != nil {
		return nil, err
	}
	if o.view.Close(); !o.subset.Covers(prefix) {
		return nil, command.ErrOutsideSubset.With("site %s does not hold %q", site, prefix)
	}
	return toJSON(m.member.ListReports(ctx, prefix))
}
