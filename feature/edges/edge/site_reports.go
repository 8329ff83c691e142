package edge

import (
	"context"
	"fmt"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/edges/protocol"
	"github.com/holdfast-db/holdfast/feature/rollouts/sitereport"
	"github.com/holdfast-db/holdfast/internal/util/bytesutil"
)

// PutReport stores the report of one of this edge's clients. See sitereport.Outbox.Put.
func (e *Edge) PutReport(ctx context.Context, entry sitereport.Entry, ttl time.Duration) (delivered bool, _ error) {
	return e.outbox.Put(ctx, entry, ttl)
}

// ListReports asks the leader for the reports under a prefix that the site holds.
func (e *Edge) ListReports(ctx context.Context, prefix string) ([]command.SiteReport, error) {
	return protocol.FromJSON[[]command.SiteReport](e.ask(ctx, protocol.Query{Kind: protocol.QueryListReports, Arg: prefix}))
}

// sendReports implements sitereport.Link.Send.
func (e *Edge) sendReports(ctx context.Context, m sitereport.Message) (sitereport.Response, error) {
	m.Node = e.cfg.Self.Name
	return protocol.FromJSON[sitereport.Response](e.ask(ctx, protocol.Query{Kind: protocol.QuerySendReports, Arg: string(bytesutil.MustJSON(m))}))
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
