package fleet

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/condition"
	"github.com/holdfast-db/holdfast/internal/peerproto"
	"github.com/holdfast-db/holdfast/internal/util/bytesutil"
	"github.com/holdfast-db/holdfast/internal/util/flight"
	"github.com/holdfast-db/holdfast/node/internal/core"
	"github.com/holdfast-db/holdfast/node/internal/request"
)

// silentMemberTimeout is how long, in addition to two round trips, a survey waits for a member that
// is known to be unreachable. The request itself continues, so that a later survey knows whether
// the member is back.
const silentMemberTimeout = 100 * time.Millisecond

// EdgeSurvey collects what the members know about the edges that they feed. The leader asks the
// members, because remote sites may be unable to reach each other.
type EdgeSurvey struct {
	*core.Env
	state      core.StateReader
	transport  core.MonitoredCaller
	cluster    *core.ClusterView
	reports    *core.Reports
	writes     *request.Proposer
	pauser     *core.Pauser
	authorizer *request.Authorizer

	registry core.SettingsCache[registeredEdges]
	// viaLeader and direct share concurrent surveys of the same sites. They are separate so that two
	// nodes that each take the other for the leader do not wait for each other.
	viaLeader, direct flight.Keyed[edgeReports]
	silent            sync.Map // the IDs of the members that did not respond to the last request
}

// registeredEdges caches the registry until a setting changes.
type registeredEdges struct {
	records      []StoredEdge // ordered by site and name
	readmissions command.Readmissions
}

// edgeReports holds the reports of one or more members. It is the response of MethodEdgeReports and
// MethodAllEdgeReports.
type edgeReports struct {
	// ByID holds the best report of each edge.
	ByID map[string]command.EdgeSighting `json:"by_id,omitempty"`
	// Silent holds the sorted names of the members that did not respond.
	Silent []string `json:"silent,omitempty"`
}

// Edges implements node.Node.Edges.
func (es *EdgeSurvey) Edges(ctx context.Context, sites string) (command.Edges, error) {
	all := command.Edges{Edges: []command.Edge{}, Revision: es.state.Revision()}
	records, err := es.Registered(sites)
	if err != nil || len(records) == 0 {
		return all, err
	}
	reports, err := es.Collect(ctx, sites)
	if err != nil {
		return all, err
	}
	all.Edges, all.Silent = make([]command.Edge, len(records)), slices.Clone(reports.Silent)
	for i, r := range records {
		all.Edges[i] = edgeOf(r.EdgeRecord, reports.Of(r.EdgeRecord))
		if e := &all.Edges[i]; !e.Connected() && !e.Cloned && es.awaitsReadmission(r.ID) {
			e.Problem = "its certificate has expired: run 'holdfast operator readmit'"
		}
	}
	return all, nil
}

// awaitsReadmission reports whether an edge was waiting for a readmission at the last call of Registered.
func (es *EdgeSurvey) awaitsReadmission(id string) bool {
	return slices.ContainsFunc(es.registry.Last().readmissions.Waiting, func(n command.ExpiredNode) bool { return n.ID == id })
}

func edgeOf(r command.EdgeRecord, report command.EdgeReport) command.Edge {
	report.Health = condition.Accept(report.Health, condition.Node(r.Name, r.Site), false, time.Now())
	return command.Edge{Name: r.Name, Site: r.Site, Address: r.Address, HTTP: r.HTTP, Version: r.Version, EdgeReport: report}
}

// Registered returns the records of the edges whose site matches a name or a pattern, ordered by
// site and name.
func (es *EdgeSurvey) Registered(sites string) (matching []StoredEdge, err error) {
	cached, err := es.registry.Get(es.state, func(v command.View) (r registeredEdges, err error) {
		if r.records, err = ReadStoredEdges(v); err != nil {
			return r, err
		}
		slices.SortStableFunc(r.records, func(a, b StoredEdge) int { return cmp.Compare(a.Site, b.Site) })
		r.readmissions, err = command.StoredReadmissions(v)
		return r, err
	})
	if err != nil {
		return nil, err
	}
	for _, r := range cached.records {
		if command.MatchSite(sites, r.Site) {
			matching = append(matching, r)
		}
	}
	return matching, nil
}

// Collect returns the reports of all members, from a survey that began after the call. The caller
// must not modify them.
func (es *EdgeSurvey) Collect(ctx context.Context, sites string) (edgeReports, error) {
	if es.cluster.LeaderID() == es.ID {
		return es.Gather(ctx, sites)
	}
	return es.viaLeader.Do(ctx, sites, func() (edgeReports, error) {
		leader, known := es.cluster.Member(es.cluster.LeaderID())
		if !known || leader.ID == es.ID || leader.Level < command.LevelEdges || es.pauser.Paused() {
			return es.Gather(es.Ctx, sites)
		}
		// The leader may have to finish another survey before it starts this one.
		all, ok := es.ask(leader.ID, peerproto.MethodAllEdgeReports, sites, 3*core.SurveyTimeout)
		if !ok {
			return es.Gather(es.Ctx, sites)
		}
		if i := slices.Index(all.Silent, es.Cfg.Self.Name); i >= 0 {
			all.Silent = slices.Delete(all.Silent, i, i+1)
			all.merge(es.Local(sites))
		}
		return all, nil
	})
}

// Gather is like Collect, but asks each member directly.
func (es *EdgeSurvey) Gather(ctx context.Context, sites string) (edgeReports, error) {
	return es.direct.Do(ctx, sites, func() (edgeReports, error) {
		feeders, err := es.otherFeeders()
		if err != nil {
			return edgeReports{}, err
		}
		began := time.Now()
		responses := core.FanOut(feeders, func(m command.Member) edgeReports {
			if !es.pauser.Paused() && !es.transport.Link(m.ID).Paused {
				method := peerproto.MethodEdgeReports
				if m.Site != es.Cfg.Self.Site && m.Level >= command.LevelFleets {
					method = peerproto.MethodDeflatedReports
				}
				if reports, ok := es.ask(m.ID, method, sites, core.SurveyTimeout); ok {
					return reports
				}
			}
			return edgeReports{Silent: []string{m.Name}}
		})
		all := es.Local(sites)
		for range feeders {
			all.merge(<-responses)
		}
		all.detectClones(time.Since(began))
		edges, err := es.Registered(sites)
		if err != nil {
			return edgeReports{}, err
		}
		es.reconcileClones(&all, edges)
		slices.Sort(all.Silent)
		return all, nil
	})
}

// otherFeeders returns the other members that can feed edges, and forgets the silence of all
// remaining nodes.
func (es *EdgeSurvey) otherFeeders() ([]command.Member, error) {
	rules, err := es.authorizer.CurrentSiteRules()
	if err != nil {
		return nil, err
	}
	feeders := slices.DeleteFunc(slices.Clone(es.state.Members()), func(m command.Member) bool {
		return m.ID == es.ID || m.Level < command.LevelEdges || rules.Restriction(m.Site) != nil || es.hasNoEdges(m)
	})
	es.silent.Range(func(id, _ any) bool {
		if !slices.ContainsFunc(feeders, func(m command.Member) bool { return m.ID == id }) {
			es.silent.Delete(id)
		}
		return true
	})
	return feeders, nil
}

// hasNoEdges reports whether a member at another site has just told this leader that it knows of
// no edges. Asking it would only cost WAN traffic, at every scrape.
func (es *EdgeSurvey) hasNoEdges(m command.Member) bool {
	r, ok := es.reports.Get(m.ID)
	return ok && r.NoEdges && m.Site != es.Cfg.Self.Site && es.Cfg.Clock.Monotonic()-r.At < 2*core.ReportGrace
}

// ask requests reports from a member. ok is false if the member does not respond in time.
func (es *EdgeSurvey) ask(id string, method uint8, sites string, timeout time.Duration) (reports edgeReports, ok bool) {
	var giveUp <-chan time.Time
	// Only the leader is always connected to all members that are reachable.
	if _, silent := es.silent.Load(id); silent || es.cluster.IsLeader() && !es.transport.Link(id).Connected {
		giveUp = time.After(silentMemberTimeout + 2*es.transport.RoundTrip(id))
	}
	response := make(chan edgeReports, 1)
	go func() {
		defer close(response)
		ctx, cancel := context.WithTimeout(es.Ctx, core.AnySiteTimeout(es.transport, timeout))
		defer cancel()
		reports, err := core.CallJSON[edgeReports](id, sites, func(req []byte) ([]byte, error) {
			b, err := es.transport.Call(ctx, id, method, req)
			if err == nil && method == peerproto.MethodDeflatedReports {
				return bytesutil.Inflate(b, maxEdgeReports)
			}
			return b, err
		})
		if err != nil {
			es.silent.Store(id, true)
			return
		}
		es.silent.Delete(id)
		response <- reports
	}()
	select {
	case reports, ok = <-response:
	case <-giveUp:
	}
	return reports, ok
}

// maxEdgeReports limits the size of a member's reports in bytes, after decompression.
const maxEdgeReports = 64 << 20

// AnswerCompressed serves MethodDeflatedReports.
func (es *EdgeSurvey) AnswerCompressed(sites string) ([]byte, error) {
	return bytesutil.Deflate(bytesutil.MustJSON(es.Local(sites))), nil
}

// Local returns this node's own reports.
func (es *EdgeSurvey) Local(sites string) (own edgeReports) {
	if es.Cfg.Edges != nil {
		for _, r := range es.Cfg.Edges.Reports(sites) {
			r.Member = es.ID
			own.add(r)
		}
	}
	return own
}

// Of returns the report of the edge with the record r, which is unreachable if there is none.
func (rs edgeReports) Of(r command.EdgeRecord) command.EdgeReport {
	if report, ok := rs.ByID[r.ID]; ok {
		return report.EdgeReport
	}
	return command.EdgeReport{ID: r.ID, State: command.EdgeUnreachable, LastContact: -1, Staleness: -1}
}

func (rs *edgeReports) merge(other edgeReports) {
	rs.Silent = append(rs.Silent, other.Silent...)
	for _, r := range other.ByID {
		rs.add(r)
	}
}

func (rs *edgeReports) add(r command.EdgeSighting) {
	if rs.ByID == nil {
		rs.ByID = map[string]command.EdgeSighting{}
	}
	if known, ok := rs.ByID[r.ID]; ok {
		known.Merge(r)
		r = known
	}
	rs.ByID[r.ID] = r
}

// ageDrift is the most by which the speeds of their clocks make two members disagree on an age of command.CloneMemory.
const ageDrift = command.CloneMemory / 1000

// detectClones compares the connections that different members have reported during a survey of the given
// duration. It then drops them, because their ages mean nothing to a later reader.
func (rs *edgeReports) detectClones(took time.Duration) {
	for id, r := range rs.ByID {
		r.DetectClone(took + ageDrift)
		r.Connections = nil
		rs.ByID[id] = r
	}
}
