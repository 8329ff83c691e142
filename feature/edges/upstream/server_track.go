package upstream

import (
	"slices"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/edges/protocol"
	"github.com/holdfast-db/holdfast/internal/condition"
	"github.com/holdfast-db/holdfast/internal/edgeinfo"
	"github.com/holdfast-db/holdfast/store/edgedb"
)

const (
	// maxFed limits the edges of one site, and maxText the length of each text in a report.
	maxFed  = 256
	maxText = 300
	// maxReport limits the size of an encoded report in bytes.
	maxReport = 1 << 20
	// maxTracked is the number of links that a Server remembers for one edge.
	maxTracked = 8
)

// tracked holds the last known status of an edge on one link, which leads to this Server or to a relay
// below it. An edge has several after a restart or a change of its upstream, and if it is cloned.
// Server.mu guards the fields.
type tracked struct {
	name, id, site string
	host           edgeinfo.EdgeHost
	link           uint32 // see protocol.FedEdge.Link
	tls            bool
	// began and alive are as in edgeinfo.EdgeConnection. alive is zero if it is unknown.
	began, alive time.Time

	upstream, problem string
	health            *command.NodeHealth
	paused, cloned    bool
	progress          Progress
	// via is the session that reports on the link. It is nil once the link has gone, and contact is then
	// the last time that the edge was heard from.
	via     *session
	contact time.Time
}

func (t *tracked) silence() time.Duration {
	if t.via != nil {
		return t.via.link.Silence()
	}
	return time.Since(t.contact)
}

func (t *tracked) isOpen() bool { return t.via != nil && t.silence() <= protocol.SilentAfter }

func copyOf(links []*tracked) []tracked {
	copies := make([]tracked, len(links))
	for i, t := range links {
		copies[i] = *t
	}
	return copies
}

// currentOf returns the newest link that is open, or else the one that was last heard from. A dead link
// may still seem open after its edge has restarted or has moved to another relay.
func currentOf(links []tracked) *tracked {
	current := &links[0]
	for i := range links {
		if t := &links[i]; t.isOpen() || (!current.isOpen() && t.silence() <= current.silence()) {
			current = t
		}
	}
	return current
}

// track records the progress that a session's edge has acknowledged. r is the edge's new report, or
// nil if that has not changed. catalog is the site's current one, and is needed only with a new
// report. The caller must hold ss.turn.
func (s *Server) track(ss *session, r *protocol.Report, catalog *edgedb.Catalog) {
	defer s.acked.Notify()
	s.mu.Lock()
	defer s.mu.Unlock()
	if r != nil && r.Health == nil && len(ss.reported) > 0 {
		r.Health = ss.reported[0].Health
	}
	// A paused edge repeats its report, which must not cost a relay any WAN traffic.
	if r != nil && !(r.Paused && len(ss.reported) == 1 && ss.reported[0].FedEdge == ss.own(r)) {
		defer s.regrouped.Notify()
		s.regroupLocked(ss, r, catalog)
	}
	for _, e := range ss.reported {
		t := e.tracked
		switch acked := ss.feed.acked; {
		case e.Behind:
			t.progress = Progress{Revision: min(e.Applied, acked.Revision), subset: acked.subset}
		case e.ID != ss.peer.ID || !e.Paused: // a paused edge stays where it was
			t.progress = acked
		}
		if e.ID == ss.peer.ID {
			t.alive = ss.alive
		} else if e.AliveWithin > 0 {
			t.alive = ss.alive.Add(-e.AliveWithin)
		}
	}
}

// reportedEdge is an entry of a session's last report, with the record that it updates.
type reportedEdge struct {
	protocol.FedEdge
	tracked *tracked
}

// own describes the session's edge as it would describe an edge that it feeds. The caller must hold Server.mu.
func (ss *session) own(r *protocol.Report) protocol.FedEdge {
	return protocol.FedEdge{
		Name:     ss.peer.Name,
		ID:       ss.peer.ID,
		Upstream: ss.name,
		Problem:  r.Problem,
		Health:   r.Health,
		Paused:   r.Paused,
		Host:     ss.host,
		Link:     ss.serial,
		TLS:      ss.link.Encrypted(),
	}
}

// regroupLocked replaces the edges on which a session reports.
func (s *Server) regroupLocked(ss *session, r *protocol.Report, catalog *edgedb.Catalog) {
	before := ss.reported
	s.releaseLocked(ss)
	isOfSite := func(e protocol.FedEdge) bool {
		known := s.edges[e.ID]
		return protocol.RecordIn(catalog, e.Name).ID == e.ID || (known != nil && known[0].site == ss.peer.Site)
	}
	for i, e := range slices.Concat([]protocol.FedEdge{ss.own(r)}, r.Fed[:min(len(r.Fed), maxFed)]) {
		// A relay can speak only for the other edges of its own site.
		if i > 0 && (e.ID == ss.peer.ID || !isOfSite(e)) {
			continue
		}
		var t *tracked
		if j := slices.IndexFunc(before, func(o reportedEdge) bool { return o.ID == e.ID && o.Link == e.Link }); j >= 0 {
			t = before[j].tracked
		} else {
			t = s.addLinkLocked(e, ss.peer.Site)
		}
		t.via, t.upstream, t.problem, t.paused, t.cloned = ss, cut(e.Upstream), cut(e.Problem), e.Paused, e.Cloned
		e.Health = condition.Compact(e.Health)
		t.health = e.Health
		ss.reported = append(ss.reported, reportedEdge{e, t})
	}
}

func cut(text string) string { return text[:min(len(text), maxText)] }

// addLinkLocked begins to track a new link of an edge, and forgets the links that no longer matter.
func (s *Server) addLinkLocked(e protocol.FedEdge, site string) *tracked {
	host := edgeinfo.EdgeHost{Address: cut(e.Host.Address), Process: cut(e.Host.Process)}
	t := &tracked{name: cut(e.Name), id: e.ID, site: site, host: host, link: e.Link, tls: e.TLS, began: time.Now()}
	links := s.edges[e.ID]
	if len(links) == 0 { // the edge may be the successor of others with its name
		for id, others := range s.edges {
			if others[0].name == e.Name && !slices.ContainsFunc(others, func(o *tracked) bool { return o.via != nil }) {
				delete(s.edges, id)
			}
		}
	} else if last := links[len(links)-1]; e.Paused && last.host == host {
		t.progress = last.progress
	}
	links = slices.DeleteFunc(links, func(o *tracked) bool { return o.via == nil })
	if len(links) >= maxTracked {
		// A host that keeps reconnecting must not displace the evidence of another.
		i := max(slices.IndexFunc(links, func(o *tracked) bool { return o.host.Address == host.Address && !o.isOpen() }), 0)
		links = slices.Delete(links, i, i+1)
	}
	s.edges[e.ID] = append(links, t)
	return t
}

// leave records that a session has ended, and reports whether its edge had begun to follow.
func (s *Server) leave(ss *session) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(ss.reported) == 0 {
		return false
	}
	s.releaseLocked(ss)
	s.acked.Notify()
	s.regrouped.Notify()
	return true
}

// releaseLocked marks the links that ss has reported as gone.
func (s *Server) releaseLocked(ss *session) {
	for _, e := range ss.reported {
		e.tracked.via, e.tracked.contact = nil, time.Now().Add(-ss.link.Silence())
	}
	ss.reported = nil
}
