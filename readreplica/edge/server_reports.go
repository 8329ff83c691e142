package edge

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/node"
	"github.com/holdfast-db/holdfast/store/subset"
)

const (
	// silentAfter is the time without data after which an edge counts as unreachable. It is well
	// above the longest pause of a healthy edge.
	silentAfter = 2 * remoteWait
	// maxFed limits the edges of one site, and maxProblem the length of a problem.
	maxFed     = 256
	maxProblem = 300
	// maxReport limits the size of an encoded report in bytes.
	maxReport = 1 << 20
)

// tracked holds the last known status of an edge that a Server feeds or has fed, directly or through relays.
type tracked struct {
	id, site, upstream, problem string
	progress                    progress
	// via is the session that reports on the edge. It is nil once the edge has gone, and contact is
	// then the last time that the edge was heard from.
	via     *session
	contact time.Time
}

// track records the progress that a session's edge has acknowledged. r is the edge's new report, or
// nil if that has not changed. catalog is the site's current one, and is needed only with a new
// report. The caller must hold ss.turn.
func (s *Server) track(ss *session, r *report, catalog *subset.Catalog) {
	defer s.acked.Notify()
	s.mu.Lock()
	defer s.mu.Unlock()
	if r != nil {
		defer s.regrouped.Notify()
		s.releaseLocked(ss)
		ss.report = report{Problem: r.Problem, Fed: r.Fed[:min(len(r.Fed), maxFed)]}
	}
	note := func(e fedEdge, p progress) {
		t := s.edges[e.Name]
		if t == nil || t.id != e.ID {
			// A host that has been replaced must not take the name back from its successor.
			if r == nil || t != nil && t.via != nil && recordIn(catalog, e.Name).ID != e.ID {
				return
			}
			t = &tracked{id: e.ID, site: ss.peer.Site}
			s.edges[e.Name] = t
		}
		// A dead link may linger after its edge has moved to another relay. Only a new report takes
		// an edge over from another session.
		if t.via == nil || t.via == ss || r != nil {
			t.via, t.upstream, t.problem, t.progress = ss, e.Upstream, e.Problem[:min(len(e.Problem), maxProblem)], p
		}
	}
	note(fedEdge{Name: ss.peer.Name, ID: ss.peer.ID, Upstream: s.name, Problem: ss.report.Problem}, ss.feed.acked)
	for _, e := range ss.report.Fed {
		p := ss.feed.acked
		if e.Behind {
			p = progress{revision: min(e.Applied, p.revision), subset: p.subset}
		}
		// A relay can speak only for edges of its own site.
		if known := s.edges[e.Name]; known != nil && known.id == e.ID && known.site == ss.peer.Site || r != nil && recordIn(catalog, e.Name).ID == e.ID {
			note(e, p)
		}
	}
}

// leave records that a session has ended, and reports whether its edge had begun to follow.
func (s *Server) leave(ss *session) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.releaseLocked(ss) {
		return false
	}
	s.acked.Notify()
	s.regrouped.Notify()
	return true
}

// releaseLocked marks the edges that ss has reported as gone, and reports whether there were any.
func (s *Server) releaseLocked(ss *session) (found bool) {
	for _, e := range append([]fedEdge{{Name: ss.peer.Name}}, ss.report.Fed...) {
		if t := s.edges[e.Name]; t != nil && t.via == ss {
			t.via, t.contact, found = nil, time.Now().Add(-ss.link.Silence()), true
		}
	}
	return found
}

// Reports returns the last known status of each edge whose site matches a pattern, keyed by name.
func (s *Server) Reports(sites string) map[string]command.EdgeReport {
	s.mu.Lock()
	matching := make(map[string]tracked)
	for name, t := range s.edges {
		if command.MatchSite(sites, t.site) {
			matching[name] = *t
		}
	}
	s.mu.Unlock()
	reports := make(map[string]command.EdgeReport, len(matching))
	now := node.Now(s.backend.Clock())
	for name, t := range matching {
		silence := time.Since(t.contact)
		if t.via != nil {
			silence = t.via.link.Silence()
		}
		r := command.EdgeReport{ID: t.id, State: command.EdgeCatchingUp, Upstream: t.upstream, LastContact: seconds(silence), Staleness: -1, Problem: t.problem}
		var level bool
		r.Applied, level = s.source.applied(t.site, t.progress)
		if !t.progress.proof.IsZero() {
			r.Staleness = seconds(t.progress.proof.Age(now))
		}
		switch {
		case t.via == nil || silence > silentAfter:
			r.State = command.EdgeUnreachable
		case level || r.Staleness >= 0 && r.Staleness < silentAfter.Seconds():
			r.State = command.EdgeLevel
		}
		reports[name] = r
	}
	return reports
}

// seconds converts a duration to seconds, rounded up to a millisecond.
func seconds(d time.Duration) float64 {
	return float64((d + time.Millisecond - 1).Milliseconds()) / 1e3
}

// fed returns a relay's report on the edges that are connected to it, directly or through others.
func (s *Server) fed() (edges []fedEdge) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, name := range slices.Sorted(maps.Keys(s.edges)) {
		t := s.edges[name]
		if t.via == nil || t.via.link.Silence() > silentAfter {
			continue
		}
		e := fedEdge{Name: name, ID: t.id, Upstream: t.upstream, Problem: t.problem}
		if applied, level := s.source.applied(t.site, t.progress); !level {
			e.Behind, e.Applied = true, applied
		}
		edges = append(edges, e)
	}
	return edges
}

// awaitFed waits up to limit for the edges that were in sync in an earlier report to catch up again.
// It returns the current report.
func (s *Server) awaitFed(ctx context.Context, earlier []fedEdge, limit time.Duration) []fedEdge {
	timeout := time.NewTimer(limit)
	defer timeout.Stop()
	for {
		acked := s.acked.Wait()
		now := s.fed()
		late := slices.ContainsFunc(now, func(e fedEdge) bool {
			i, found := slices.BinarySearchFunc(earlier, e.Name, func(e fedEdge, name string) int { return cmp.Compare(e.Name, name) })
			return e.Behind && found && !earlier[i].Behind
		})
		if !late {
			return now
		}
		select {
		case <-acked:
		case <-timeout.C:
			return now
		case <-ctx.Done():
			return now
		}
	}
}
