package edge

import (
	"cmp"
	"context"
	"encoding/binary"
	"maps"
	"slices"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/condition"
	"github.com/holdfast-db/holdfast/node"
)

const (
	// silentAfter is the time without data after which an edge counts as unreachable. It is well
	// above the longest pause of a healthy edge.
	silentAfter = 2 * remoteWait
	// aliveStep is the precision of fedEdge.AliveWithin. It is well above siblingWait, so that a relay's
	// report does not change while its siblings are healthy.
	aliveStep = 3 * siblingWait
)

// serveReport serves methodReport. It responds with the digest of the site's catalog, from which a paused
// edge learns that its own is outdated. Such an edge gets no updates of the route, so the digest is left
// out once whenever route.Fresh has changed. The edge then asks for both the route and the catalog.
func (ss *session) serveReport(_ context.Context, req []byte) ([]byte, error) {
	if err := ss.receiveReport(req); err != nil {
		return nil, err
	}
	o, err := ss.open()
	if err != nil {
		return nil, err
	}
	defer o.view.Close()
	if ss.isPaused() { // it has sent its position only to get the catalog
		ss.feed.backlog.close()
		ss.feed.backlog = nil
		if fresh := ss.source.route().Fresh; ss.toldFresh.Swap(fresh) != fresh {
			return nil, nil
		}
	}
	return binary.BigEndian.AppendUint64(nil, o.catalog.Digest()), nil
}

// isPaused reports whether the session's edge was paused at its last report.
func (ss *session) isPaused() bool {
	ss.Server.mu.Lock()
	defer ss.Server.mu.Unlock()
	return len(ss.reported) > 0 && ss.reported[0].Paused
}

// Reports returns the last known status of each edge whose site matches a pattern.
func (s *Server) Reports(sites string) (all []command.EdgeSighting) {
	var matching [][]tracked
	s.mu.Lock()
	for _, links := range s.edges {
		if command.MatchSite(sites, links[0].site) {
			matching = append(matching, copyOf(links))
		}
	}
	s.mu.Unlock()
	for _, links := range matching {
		all = append(all, s.sighting(links))
	}
	return all
}

// HasEdges reports whether an edge is connected, or has ever followed this Server.
func (s *Server) HasEdges() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.edges) > 0 || s.links.Load() > 0
}

// sighting returns the status of the edge that has the given links.
func (s *Server) sighting(links []tracked) command.EdgeSighting {
	t, now := currentOf(links), time.Now()
	r := command.EdgeReport{ID: t.id, State: command.EdgeCatchingUp, Upstream: t.upstream, LastContact: seconds(t.silence()), Staleness: -1, Problem: t.problem, Health: t.health, TLS: t.tls}
	r.Older = t.host.Process == "" // older edges neither send it nor pass it on
	var level bool
	r.Applied, level = s.source.applied(t.site, t.progress)
	if !t.progress.proof.IsZero() {
		r.Staleness = seconds(t.progress.proof.Age(node.Now(s.backend.Clock())))
	}
	switch {
	case !t.isOpen():
		r.State, r.Health = command.EdgeUnreachable, condition.Settings(r.Health)
	case t.paused:
		r.State = command.EdgePaused
	case level || r.Staleness >= 0 && r.Staleness < silentAfter.Seconds():
		r.State = command.EdgeLevel
	}
	sighting := command.EdgeSighting{EdgeReport: r}
	for _, l := range links {
		if l.isForgotten() {
			continue
		}
		c := command.EdgeConnection{EdgeHost: l.host, Began: seconds(now.Sub(l.began)), Alive: -1, Open: l.isOpen()}
		if !l.alive.IsZero() {
			c.Alive = seconds(now.Sub(l.alive))
		}
		if sighting.Connections = append(sighting.Connections, c); l.cloned {
			sighting.NoteClone(l.problem, max(c.Alive, 0))
		}
	}
	sighting.DetectClone(0)
	return sighting
}

// seconds converts a duration to seconds, rounded up to a millisecond.
func seconds(d time.Duration) float64 {
	return float64((d + time.Millisecond - 1).Milliseconds()) / 1e3
}

// fed returns a relay's report on the edges that are connected to it, directly or through others. It
// is ordered by name.
func (s *Server) fed() (edges []fedEdge) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, id := range slices.Sorted(maps.Keys(s.edges)) {
		links := copyOf(s.edges[id])
		t := currentOf(links)
		if !t.isOpen() {
			continue
		}
		e := fedEdge{Name: t.name, ID: id, Upstream: t.upstream, Problem: t.problem, Health: t.health, Paused: t.paused, Host: t.host, Link: t.link, TLS: t.tls}
		if !t.alive.IsZero() {
			e.AliveWithin = time.Since(t.alive).Truncate(aliveStep) + aliveStep
		}
		if r := s.sighting(links); r.Cloned {
			e.Cloned, e.Behind, e.Problem = true, true, r.Problem
			// The bound covers both hosts, so that the upstream knows the age of the evidence.
			e.AliveWithin = max(e.AliveWithin, time.Duration(r.CloneAge*float64(time.Second)).Truncate(aliveStep)+aliveStep)
		} else if applied, level := s.source.applied(t.site, t.progress); !level {
			e.Behind, e.Applied = true, applied
		}
		edges = append(edges, e)
	}
	slices.SortStableFunc(edges, func(a, b fedEdge) int { return cmp.Compare(a.Name, b.Name) })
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
			return e.isCatchingUp() && found && !earlier[i].Behind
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
