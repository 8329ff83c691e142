package fleet

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"

	"github.com/holdfast-db/holdfast/node"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/command/siterules"
	"github.com/holdfast-db/holdfast/internal/condition"
	"github.com/holdfast-db/holdfast/internal/edgeinfo"
	"github.com/holdfast-db/holdfast/internal/nodestatus"
	"github.com/holdfast-db/holdfast/internal/peerproto"
	"github.com/holdfast-db/holdfast/internal/util/bytesutil"
	"github.com/holdfast-db/holdfast/internal/util/flight"
)

// silentMemberTimeout is how long, in addition to two round trips, a survey waits for a member that
// is known to be unreachable. The request itself continues, so that a later survey knows whether
// the member is back.
const silentMemberTimeout = 100 * time.Millisecond

// Survey collects what the members know about the edges that they feed. The leader asks the
// members, because remote sites may be unable to reach each other.
type Survey struct {
	host *node.FleetHost
	// Feed, if it is set before the node starts, knows the edges that this node feeds.
	Feed Feed

	registry node.SettingsCache[registeredEdges]
	// viaLeader and direct share concurrent surveys of the same sites. They are separate so that two
	// nodes that each take the other for the leader do not wait for each other.
	viaLeader, direct flight.Keyed[Reports]
	silent            sync.Map // the IDs of the members that did not respond to the last request
	rejectedHosts     rejectedHosts
}

// registeredEdges caches the registry until a setting changes.
type registeredEdges struct {
	records      []node.StoredEdge // ordered by site and name
	readmissions command.Readmissions
}

// Reports holds the reports of one or more members. It is the response of MethodEdgeReports and
// MethodAllEdgeReports.
type Reports struct {
	// ByID holds the best report of each edge.
	ByID map[string]edgeinfo.EdgeSighting `json:"by_id,omitempty"`
	// Silent holds the sorted names of the members that did not respond.
	Silent []string `json:"silent,omitempty"`
}

// Edges is like Selected, but selects by no label.
func (es *Survey) Edges(ctx context.Context, sites string) (command.Edges, error) {
	all := command.Edges{Edges: []command.Edge{}, Revision: es.host.State.Revision()}
	records, err := es.Registered(sites)
	if err != nil || len(records) == 0 {
		return all, err
	}
	reports, err := es.collect(ctx, sites)
	if err != nil {
		return all, err
	}
	all.Edges, all.Silent = make([]command.Edge, len(records)), slices.Clone(reports.Silent)
	for i, r := range records {
		all.Edges[i] = es.edgeOf(r.EdgeRecord, reports.Of(r.EdgeRecord))
		if e := &all.Edges[i]; !e.Connected() && !e.Cloned && es.awaitsReadmission(r.ID) {
			e.Problem = "its certificate has expired: run 'holdfast operator readmit'"
		}
	}
	return all, nil
}

// awaitsReadmission reports whether an edge was waiting for a readmission at the last call of Registered.
func (es *Survey) awaitsReadmission(id string) bool {
	return slices.ContainsFunc(es.registry.Last().readmissions.Waiting, func(n command.ExpiredNode) bool { return n.ID == id })
}

// edgeOf combines the record of an edge with its report.
func (es *Survey) edgeOf(r command.EdgeRecord, report command.EdgeReport) command.Edge {
	report.Health = condition.Accept(report.Health, condition.Node(r.Name, r.Site), false, time.Now())
	build := nodestatus.ParseBuild(r.Version)
	report.Level = build.Protocol
	outdated := slices.ContainsFunc(es.host.State.Members(), func(m command.Member) bool {
		return build.Compare(nodestatus.Build{Version: m.Version, Protocol: m.Level}) < 0
	})
	return command.Edge{Name: r.Name, Site: r.Site, Address: r.Address, HTTP: r.HTTP, Version: build.Version, Outdated: outdated, EdgeReport: report}
}

// Registered returns the records of the edges whose site matches a name or a pattern, ordered by
// site and name.
func (es *Survey) Registered(sites string) (matching []node.StoredEdge, err error) {
	cached, err := es.registry.Get(es.host.State, func(v command.View) (r registeredEdges, err error) {
		if r.records, err = node.ReadStoredEdges(v); err != nil {
			return r, err
		}
		slices.SortStableFunc(r.records, func(a, b node.StoredEdge) int { return cmp.Compare(a.Site, b.Site) })
		r.readmissions, err = command.StoredReadmissions(v)
		return r, err
	})
	if err != nil {
		return nil, err
	}
	for _, r := range cached.records {
		if siterules.MatchSite(sites, r.Site) {
			matching = append(matching, r)
		}
	}
	return matching, nil
}

// collect returns the reports of all members, from a survey that began after the call. The caller
// must not modify them.
func (es *Survey) collect(ctx context.Context, sites string) (Reports, error) {
	if es.host.Cluster.LeaderID() == es.host.ID {
		return es.gather(ctx, sites)
	}
	return es.viaLeader.Do(ctx, sites, func() (Reports, error) {
		leader, known := es.host.Cluster.Member(es.host.Cluster.LeaderID())
		if !known || leader.ID == es.host.ID || es.host.Pauser.Paused() {
			return es.gather(es.host.Ctx, sites)
		}
		// The leader may have to finish another survey before it starts this one.
		all, ok := es.ask(leader.ID, peerproto.MethodAllEdgeReports, sites, 3*node.SurveyTimeout)
		if !ok {
			return es.gather(es.host.Ctx, sites)
		}
		if i := slices.Index(all.Silent, es.host.Cfg.Self.Name); i >= 0 {
			all.Silent = slices.Delete(all.Silent, i, i+1)
			all.merge(es.local(sites))
		}
		return all, nil
	})
}

// gather is like collect, but asks each member directly.
func (es *Survey) gather(ctx context.Context, sites string) (Reports, error) {
	return es.direct.Do(ctx, sites, func() (Reports, error) {
		feeders, err := es.otherFeeders()
		if err != nil {
			return Reports{}, err
		}
		began := time.Now()
		responses := node.FanOut(feeders, func(m command.Member) Reports {
			if !es.host.Pauser.Paused() && !es.host.Transport.Link(m.ID).Paused {
				method := peerproto.MethodEdgeReports
				if m.Site != es.host.Cfg.Self.Site {
					method = peerproto.MethodDeflatedReports
				}
				if reports, ok := es.ask(m.ID, method, sites, node.SurveyTimeout); ok {
					return reports
				}
			}
			return Reports{Silent: []string{m.Name}}
		})
		all := es.local(sites)
		for range feeders {
			all.merge(<-responses)
		}
		es.rejectedHosts.mark(all, began)
		all.detectClones(time.Since(began))
		slices.Sort(all.Silent)
		return all, nil
	})
}

// otherFeeders returns the other members that can feed edges, and forgets the silence of all
// remaining nodes.
func (es *Survey) otherFeeders() ([]command.Member, error) {
	rules, err := es.host.Authorizer.CurrentSiteRules()
	if err != nil {
		return nil, err
	}
	feeders := slices.DeleteFunc(slices.Clone(es.host.State.Members()), func(m command.Member) bool {
		return m.ID == es.host.ID || rules.Restriction(m.Site) != nil || es.host.HasNoEdges(m)
	})
	es.silent.Range(func(id, _ any) bool {
		if !slices.ContainsFunc(feeders, func(m command.Member) bool { return m.ID == id }) {
			es.silent.Delete(id)
		}
		return true
	})
	return feeders, nil
}

// ask requests reports from a member. ok is false if the member does not respond in time.
func (es *Survey) ask(id string, method uint8, sites string, timeout time.Duration) (reports Reports, ok bool) {
	var giveUp <-chan time.Time
	// Only the leader is always connected to all members that are reachable.
	if _, silent := es.silent.Load(id); silent || (es.host.Cluster.IsLeader() && !es.host.Transport.Link(id).Connected) {
		giveUp = time.After(silentMemberTimeout + 2*es.host.Transport.RoundTrip(id))
	}
	response := make(chan Reports, 1)
	go func() {
		defer close(response)
		ctx, cancel := context.WithTimeout(es.host.Ctx, es.host.AnySiteTimeout(timeout))
		defer cancel()
		reports, err := node.CallJSON[Reports](id, sites, func(req []byte) ([]byte, error) {
			b, err := es.host.Transport.Call(ctx, id, method, req)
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

// answerCompressed serves MethodDeflatedReports.
func (es *Survey) answerCompressed(sites string) ([]byte, error) {
	return bytesutil.Deflate(bytesutil.MustJSON(es.local(sites))), nil
}

// local returns this node's own reports.
func (es *Survey) local(sites string) (own Reports) {
	if es.Feed != nil {
		for _, r := range es.Feed.Reports(sites) {
			r.Member = es.host.ID
			own.add(r)
		}
	}
	return own
}

// Of returns the report of the edge with the record r, which is unreachable if there is none.
func (rs Reports) Of(r command.EdgeRecord) command.EdgeReport {
	if report, ok := rs.ByID[r.ID]; ok {
		return report.EdgeReport
	}
	return command.EdgeReport{ID: r.ID, State: command.EdgeUnreachable, LastContact: -1, Staleness: -1}
}

func (rs *Reports) merge(other Reports) {
	rs.Silent = append(rs.Silent, other.Silent...)
	for _, r := range other.ByID {
		rs.add(r)
	}
}

func (rs *Reports) add(r edgeinfo.EdgeSighting) {
	if rs.ByID == nil {
		rs.ByID = map[string]edgeinfo.EdgeSighting{}
	}
	if known, ok := rs.ByID[r.ID]; ok {
		known.Merge(r)
		r = known
	}
	rs.ByID[r.ID] = r
}

// ageDrift is the margin for two members whose clocks run at different speeds, and so disagree on the age of a connection.
const ageDrift = 600 * time.Millisecond

// detectClones compares the connections that different members have reported during a survey of the given
// duration. It then drops them, because their ages mean nothing to a later reader.
func (rs *Reports) detectClones(took time.Duration) {
	for id, r := range rs.ByID {
		r.DetectClone(took + ageDrift)
		r.Connections = nil
		rs.ByID[id] = r
	}
}

// AreConnected implements node.Fleet.
func (es *Survey) AreConnected(ctx context.Context, edges []node.StoredEdge) bool {
	reports, err := es.collect(ctx, "*")
	return err == nil && !slices.ContainsFunc(edges, func(e node.StoredEdge) bool { return !reports.Of(e.EdgeRecord).Connected() })
}

// FeedsEdges implements node.Fleet.
func (es *Survey) FeedsEdges() bool { return es.Feed != nil && es.Feed.HasEdges() }
