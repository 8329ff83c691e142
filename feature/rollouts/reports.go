package rollouts

import (
	"context"
	"fmt"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/rollouts/sitereport"
	"github.com/holdfast-db/holdfast/internal/peerproto"
	"github.com/holdfast-db/holdfast/internal/provenance"
	"github.com/holdfast-db/holdfast/internal/util/retry"
	"github.com/holdfast-db/holdfast/node"
)

// sweepInterval is how often the table is checked for reports that have become silent.
const sweepInterval = time.Second

// Reports passes the reports of this node's clients and edges to the leader. On the leader it
// holds the reports of all sites.
type Reports struct {
	node *node.Node
	log  hclog.Logger

	outbox *sitereport.Outbox
	table  *sitereport.Table
	urgent func(site string) bool // see service.isUrgent
}

// OfAt returns the reports of a site that this node has received as the leader. It uses the caller's view to
// recognize indexes that a recovery has lost.
func (sr *Reports) OfAt(v command.View, site string) []command.SiteReport {
	return sr.table.Of(site, liveHistory{v, sr.node.State()})
}

// liveHistory extends a view by the revisions since it was opened, so that a report of one does not seem lost.
type liveHistory struct {
	command.View
	state interface{ Revision() uint64 }
}

func (h liveHistory) Revision() uint64 { return h.state.Revision() }

func (h liveHistory) Given(revision uint64) error {
	return h.View.Given(min(revision, h.View.Revision()))
}

// Changed returns a channel that is closed at the next change of a report's state or index.
func (sr *Reports) Changed() <-chan struct{} { return sr.table.Changed() }

// sweepLoop expires the reports in the table until the node stops.
func (sr *Reports) sweepLoop(ctx context.Context) {
	for retry.Sleep(ctx, sweepInterval) {
		sr.table.Sweep()
	}
}

// PutReport stores the report of one of this node's clients. See sitereport.Outbox.Put.
func (sr *Reports) PutReport(ctx context.Context, e sitereport.Entry, ttl time.Duration) (delivered bool, _ error) {
	return sr.outbox.Put(ctx, e, ttl)
}

// SendReports passes the reports of this node, or of an edge that it feeds, to the leader.
func (sr *Reports) SendReports(ctx context.Context, m sitereport.Message) (sitereport.Response, error) {
	return sr.node.AskLeader(ctx, peerproto.MethodSendReports, m, func(ctx context.Context, m sitereport.Message) (sitereport.Response, error) {
		return sr.receive(ctx, sr.node.AsCaller(), m)
	})
}

// receive serves MethodSendReports.
func (sr *Reports) receive(_ context.Context, from command.Hello, m sitereport.Message) (res sitereport.Response, err error) {
	if m.Node, m.Site, err = sr.node.IdentifyReporter(from, provenance.EdgeOrigin{Node: m.Node, Site: m.Site}); err != nil {
		return res, err
	}
	if res, err = sr.table.Receive(m, sr.urgent(m.Site)); len(res.Refused) > 0 {
		sr.log.Warn("a site has too many reports, so some do not count", "site", m.Site, "node", m.Node, "refused", len(res.Refused))
	}
	return res, err
}

// ListReports asks the leader for the reports about the prefixes that begin with prefix, ordered by site.
func (sr *Reports) ListReports(ctx context.Context, prefix string) ([]command.SiteReport, error) {
	return sr.node.AskLeader(ctx, peerproto.MethodListReports, prefix, sr.list)
}

// list serves MethodListReports.
func (sr *Reports) list(_ context.Context, prefix string) (all []command.SiteReport, _ error) {
	if _, err := sr.node.LeaderRules(); err != nil { // fails on any node but the leader
		return nil, err
	}
	v, err := sr.node.State().View()
	if err != nil {
		return nil, err
	}
	defer v.Close()
	for _, site := range sr.table.Sites() {
		all = append(all, sitereport.Under(sr.table.Of(site, v), prefix)...)
	}
	return all, nil
}

// route implements sitereport.Link.Route.
func (sr *Reports) route() (route string, changed <-chan struct{}) {
	changed = sr.node.Changes()
	return fmt.Sprintf("%s %d", sr.node.LeaderID(), sr.node.CurrentTerm()), changed
}
