package upstream

import (
	"cmp"
	"context"
	"encoding/binary"
	"maps"
	"slices"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/command/siterules"
	"github.com/holdfast-db/holdfast/feature/edges/protocol"
	"github.com/holdfast-db/holdfast/internal/condition"
	"github.com/holdfast-db/holdfast/internal/edgeinfo"
	"github.com/holdfast-db/holdfast/node"
)

const (
	// aliveStep is the precision of protocol.FedEdge.AliveWithin. It is well above protocol.SiblingWait, so that a relay's
	// report does not change while its siblings are healthy.
	aliveStep = 3 * protocol.SiblingWait
)

// serveReport serves protocol.MethodReport. It responds with the digest of the site's catalog, from which a paused
// edge learns that its own is outdated. Such an edge gets no updates of the route, so the digest is left
// out once whenever protocol.Route.Fresh has changed. The edge then asks for both the route and the catalog.
func (ss *session) serveReport(_ context.Context, req []byte) ([]byte, error) {
	if err := ss.receiveReport(req); err != nil {
		return nil, err
	}
	o, err := ss.open()
	if err != nil {
		return nil, err
	}
	defer o.View.Close()
	if ss.isPaused() { // it has sent its position only to get the catalog
		ss.feed.backlog.close()
		ss.feed.backlog = nil
		if fresh := ss.source.Route().Fresh; ss.toldFresh.Swap(fresh) != fresh {
			return nil, nil
		}
	}
	return binary.BigEndian.AppendUint64(nil, o.Catalog.Digest()), nil
}

// isPaused reports whether the session's edge was paused at its last report.
func (ss *session) isPaused() bool {
	ss.Server.mu.Lock()
	defer ss.Server.mu.Unlock()
	return len(ss.reported) > 0 && ss.reported[0].Paused
}

// Reports returns the last known status of each edge whose site matches a pattern.
func (s *Server) Reports(sites string) (all []edgeinfo.EdgeSighting) {
	var matching [][]tracked
	s.mu.Lock()
	for _, links := range s.edges {
		if siterules.MatchSite(sites, links[0].site) {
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
func (s *Server) sighting(links []tracked) edgeinfo.EdgeSighting {
	t, now := currentOf(links), time.Now()
	r := command.EdgeReport{
		ID:          t.id,
		State:       command.EdgeCatchingUp,
		Upstream:    t.upstream,
		LastContact: protocol.Seconds(t.silence()),
		Staleness:   -1,
		Problem:     t.problem,
		Health:      t.health,
		TLS:         t.tls,
	}

	var caughtUp bool
	r.Applied, caughtUp = s.source.Applied(t.site, t.progress)
	if !t.progress.proof.IsZero() {
		r.Staleness = protocol.Seconds(t.progress.proof.Age(node.Now(s.backend.Clock())))
	}
	switch {
	case !t.isOpen():
		r.State, r.Health = command.EdgeUnreachable, condition.Settings(r.Health)
	case t.paused:
		r.State = command.EdgePaused
	case caughtUp || (r.Staleness >= 0 && r.Staleness < protocol.SilentAfter.Seconds()):
		r.State = command.EdgeLevel
	}

	sighting := edgeinfo.EdgeSighting{EdgeReport: r}
	for _, l := range links {
		if !l.isOpen() {
			continue
		}
		c := edgeinfo.EdgeConnection{EdgeHost: l.host, Began: protocol.Seconds(now.Sub(l.began)), Alive: -1, Open: true}
		if !l.alive.IsZero() {
			c.Alive = protocol.Seconds(now.Sub(l.alive))
		}
		sighting.Connections = append(sighting.Connections, c)
		if l.cloned {
			sighting.MarkCloned(l.problem)
		}
	}
	sighting.DetectClone(0)
	return sighting
}

// Fed returns a relay's report on the edges that are connected to it, directly or through others. It
// is ordered by name.
func (s *Server) Fed() (edges []protocol.FedEdge) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, id := range slices.Sorted(maps.Keys(s.edges)) {
		links := copyOf(s.edges[id])
		t := currentOf(links)
		if !t.isOpen() {
			continue
		}
		e := protocol.FedEdge{
			Name:     t.name,
			ID:       id,
			Upstream: t.upstream,
			Problem:  t.problem,
			Health:   t.health,
			Paused:   t.paused,
			Host:     t.host,
			Link:     t.link,
			TLS:      t.tls,
		}
		if !t.alive.IsZero() {
			e.AliveWithin = time.Since(t.alive).Truncate(aliveStep) + aliveStep
		}
		if r := s.sighting(links); r.Cloned {
			e.Cloned, e.Behind, e.Problem = true, true, r.Problem
		} else if applied, caughtUp := s.source.Applied(t.site, t.progress); !caughtUp {
			e.Behind, e.Applied = true, applied
		}
		edges = append(edges, e)
	}
	slices.SortStableFunc(edges, func(a, b protocol.FedEdge) int { return cmp.Compare(a.Name, b.Name) })
	return edges
}

// AwaitFed waits up to limit for the edges that were in sync in an earlier report to catch up again.
// It returns the current report.
func (s *Server) AwaitFed(ctx context.Context, earlier []protocol.FedEdge, limit time.Duration) []protocol.FedEdge {
	timeout := time.NewTimer(limit)
	defer timeout.Stop()
	for {
		acked := s.acked.Wait()
		now := s.Fed()
		late := slices.ContainsFunc(now, func(e protocol.FedEdge) bool {
			i, found := slices.BinarySearchFunc(earlier, e.Name, func(e protocol.FedEdge, name string) int { return cmp.Compare(e.Name, name) })
			return e.IsCatchingUp() && found && !earlier[i].Behind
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

// Regrouped returns a channel that is closed when an edge comes or goes, or sends a new report.
func (s *Server) Regrouped() <-chan struct{} { return s.regrouped.Wait() }
