package fleet

import (
	"context"
	"fmt"
	"strings"
	"sync/atomic"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/feature/rollouts/sitereport"
	"github.com/holdfast-db/holdfast/internal/peerproto"
	"github.com/holdfast-db/holdfast/internal/util/retry"
	"github.com/holdfast-db/holdfast/node/internal/core"
	"github.com/holdfast-db/holdfast/node/internal/request"
)

// sweepInterval is how often the table is checked for reports that have become silent.
const sweepInterval = time.Second

// SiteReports passes the reports of this node's clients and edges to the leader. On the leader it
// holds the reports of all sites.
type SiteReports struct {
	*core.Env
	state      core.StateReader
	cluster    *core.ClusterView
	router     *core.Router
	authorizer *request.Authorizer

	outbox *sitereport.Outbox
	table  *sitereport.Table
	urgent atomic.Pointer[func(site string) bool]
}

// OfAt returns the reports of a site that this node has received as the leader. It uses the caller's view to
// recognize indexes that a recovery has lost.
func (sr *SiteReports) OfAt(v command.View, site string) []command.SiteReport {
	return sr.table.Of(site, liveHistory{v, sr.state})
}

// liveHistory extends a view by the revisions since it was opened, so that a report of one does not seem lost.
type liveHistory struct {
	command.View
	state core.StateReader
}

func (h liveHistory) Revision() uint64 { return h.state.Revision() }

func (h liveHistory) Given(revision uint64) error {
	return h.View.Given(min(revision, h.View.Revision()))
}

// Changed returns a channel that is closed at the next change of a report's state or index.
func (sr *SiteReports) Changed() <-chan struct{} { return sr.table.Changed() }

// SetUrgent sets the function that selects the sites whose nodes must repeat their reports every few
// seconds. It is called concurrently, for each message. A node learns the result with its next message.
func (sr *SiteReports) SetUrgent(urgent func(site string) bool) { sr.urgent.Store(&urgent) }

// SendLoop delivers the reports of this node's clients until the node stops.
func (sr *SiteReports) SendLoop() { sr.outbox.Run(sr.Ctx) }

// SweepLoop expires the reports in the table until the node stops.
func (sr *SiteReports) SweepLoop() {
	for retry.Sleep(sr.Ctx, sweepInterval) {
		sr.table.Sweep()
	}
}

// PutReport stores the report of one of this node's clients. See sitereport.Outbox.Put.
func (sr *SiteReports) PutReport(ctx context.Context, e sitereport.Entry, ttl time.Duration) (delivered bool, _ error) {
	return sr.outbox.Put(ctx, e, ttl)
}

// SendReports passes the reports of this node, or of an edge that it feeds, to the leader.
func (sr *SiteReports) SendReports(ctx context.Context, m sitereport.Message) (sitereport.Response, error) {
	return core.AskLeader(ctx, sr.router, peerproto.MethodSendReports, m, sr.ReceiverFor(sr.Self()))
}

// ReceiverFor returns the function that serves MethodSendReports for a peer.
func (sr *SiteReports) ReceiverFor(from command.Hello) func(context.Context, sitereport.Message) (sitereport.Response, error) {
	return func(_ context.Context, m sitereport.Message) (res sitereport.Response, err error) {
		if m.Node, m.Site, err = sr.authorizer.IdentifyReporter(from, command.EdgeOrigin{Node: m.Node, Site: m.Site}); err != nil {
			return res, err
		}
		urgent := sr.urgent.Load()
		if res, err = sr.table.Receive(m, urgent != nil && *urgent != nil && (*urgent)(m.Site)); len(res.Refused) > 0 {
			sr.Log.Warn("a site has too many reports, so some do not count", "site", m.Site, "node", m.Node, "refused", len(res.Refused))
		}
		return res, err
	}
}

// ListReports asks the leader for the reports about the prefixes that begin with prefix, ordered by site.
func (sr *SiteReports) ListReports(ctx context.Context, prefix string) ([]command.SiteReport, error) {
	return core.AskLeader(ctx, sr.router, peerproto.MethodListReports, prefix, sr.AnswerListReports)
}

// AnswerListReports serves MethodListReports.
func (sr *SiteReports) AnswerListReports(_ context.Context, prefix string) (all []command.SiteReport, _ error) {
	if _, err := sr.authorizer.LeaderRules(); err != nil { // fails on any node but the leader
		return nil, err
	}
	v, err := sr.state.View()
	if err != nil {
		return nil, err
	}
	defer v.Close()
	for _, site := range sr.table.Sites() {
		for _, r := range sr.table.Of(site, v) {
			if strings.HasPrefix(r.Prefix, prefix) {
				all = append(all, r)
			}
		}
	}
	return all, nil
}

// route implements sitereport.Link.Route.
func (sr *SiteReports) route() (route string, changed <-chan struct{}) {
	changed = sr.cluster.Changes()
	return fmt.Sprintf("%s %d", sr.cluster.LeaderID(), sr.cluster.CurrentTerm()), changed
}
