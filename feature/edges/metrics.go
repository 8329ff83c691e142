package edges

import (
	"context"
	"sync"
	"time"

	"github.com/holdfast-db/holdfast/http"

	"github.com/holdfast-db/holdfast/command"
)

const (
	// edgeCountsRefresh is the age at which a scrape has the edges counted again, and
	// edgeCountsTimeout is how long that may take.
	edgeCountsRefresh = 10 * time.Second
	edgeCountsTimeout = 10 * time.Second
	// edgeCountsWait is how long a scrape waits for new counts. It then uses the previous ones,
	// unless they are older than edgeCountsExpiry.
	edgeCountsWait   = 500 * time.Millisecond
	edgeCountsExpiry = 3 * time.Minute
	// staleEdgeSeconds is the staleness above which an edge counts as stale.
	staleEdgeSeconds = 30
)

// edgeCounts summarizes the cluster's edges. It names only the sites that need attention, so the number of
// series does not grow with a healthy fleet.
type edgeCounts struct {
	byState map[string]int
	// fed counts the edges that are connected directly to each member.
	fed map[string]int
	// lost holds 1 for each site whose edges are all unreachable.
	lost map[string]int
	// troubled counts the edges of each site by their trouble.
	troubled      map[siteTrouble]int
	stale, cloned int
}

type siteTrouble struct{ site, trouble string }

func isStale(e command.Edge) bool {
	return e.Connected() && !e.Cloned && (e.Staleness < 0 || e.Staleness > staleEdgeSeconds)
}

// troubleOf returns the label for the cause that is most likely to explain an edge's symptoms, or "" if the
// edge is healthy.
func troubleOf(e command.Edge) string {
	switch {
	case e.Cloned:
		return "cloned"
	case e.State == command.EdgeUnreachable, e.State == command.EdgePaused:
		return e.State
	case e.Problem != "":
		return "problem"
	case isStale(e):
		return "stale"
	}
	return ""
}

func countEdges(edges []command.Edge) *edgeCounts {
	c := &edgeCounts{
		byState: map[string]int{command.EdgeLevel: 0, command.EdgeCatchingUp: 0, command.EdgePaused: 0, command.EdgeUnreachable: 0},
		fed:     map[string]int{}, lost: map[string]int{}, troubled: map[siteTrouble]int{},
	}
	isEdge, reachable := map[string]bool{}, map[string]bool{}
	for _, e := range edges {
		isEdge[e.Name] = true
		reachable[e.Site] = reachable[e.Site] || e.Connected()
	}
	for _, e := range edges {
		c.byState[e.State]++
		if e.Connected() && e.Upstream != "" && !isEdge[e.Upstream] {
			c.fed[e.Upstream]++
		}
		if isStale(e) {
			c.stale++
		}
		if e.Cloned {
			c.cloned++
		}
		if !reachable[e.Site] {
			c.lost[e.Site] = 1
		}
		if trouble := troubleOf(e); trouble != "" && (reachable[e.Site] || e.Cloned) {
			c.troubled[siteTrouble{e.Site, trouble}]++
		}
	}
	return c
}

// edgeCounter caches the edgeCounts, because collecting them involves every member.
type edgeCounter struct {
	survey http.EdgeSurvey

	mu             sync.Mutex
	counts         *edgeCounts
	began, counted time.Time     // of the last attempt, and of the last successful one
	done           chan struct{} // closed when the last attempt has ended
}

// get returns recent counts, or nil if there are none.
func (c *edgeCounter) get() *edgeCounts {
	c.mu.Lock()
	if time.Since(c.began) >= edgeCountsRefresh {
		c.began, c.done = time.Now(), make(chan struct{})
		go c.count(c.done)
	}
	done := c.done
	c.mu.Unlock()
	select {
	case <-done:
	case <-time.After(edgeCountsWait):
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if time.Since(c.counted) > edgeCountsExpiry {
		return nil
	}
	return c.counts
}

func (c *edgeCounter) count(done chan<- struct{}) {
	defer close(done)
	ctx, cancel := context.WithTimeout(context.Background(), edgeCountsTimeout)
	defer cancel()
	if all, err := c.survey.Edges(ctx, http.AllSites); err == nil {
		counts := countEdges(all.Edges)
		c.mu.Lock()
		defer c.mu.Unlock()
		c.counts, c.counted = counts, time.Now()
	}
}

// ofEdges returns a gauge that the leader exports while it has counts of the edges.
func ofEdges(name, help string, value func(*edgeCounts) int) http.MetricOf[*edgeCounts] {
	return http.OptionalGauge(name, help, func(c *edgeCounts) float64 {
		if c == nil {
			return -1
		}
		return float64(value(c))
	})
}

// ofEdgesBy is like ofEdges for a gauge with one label.
func ofEdgesBy(name, help, label string, values func(*edgeCounts) map[string]int) http.MetricOf[*edgeCounts] {
	return http.LabeledGauge(name, help, []string{label}, func(c *edgeCounts, put func(float64, ...string)) {
		if c != nil {
			for label, n := range values(c) {
				put(float64(n), label)
			}
		}
	})
}

// Metrics are the metrics of the feature.
var Metrics = []http.MetricOf[*edgeCounts]{
	ofEdgesBy("edges", "Number of edges in the cluster that are in the state. Leader only.", "state", func(c *edgeCounts) map[string]int { return c.byState }),
	ofEdgesBy("edges_fed", "Number of edges that are connected directly to the member. Leader only.", "upstream",
		func(c *edgeCounts) map[string]int { return c.fed }),
	ofEdges("edges_stale", "Number of connected edges whose staleness is above 30 seconds or unknown. Leader only.",
		func(c *edgeCounts) int { return c.stale }),
	ofEdges("edge_sites_unreachable", "Number of sites whose edges are all unreachable. Leader only.", func(c *edgeCounts) int { return len(c.lost) }),
	ofEdges("edges_cloned", "Number of edges whose identity is used by two hosts. Leader only.", func(c *edgeCounts) int { return c.cloned }),
	ofEdgesBy("edge_site_unreachable", "1 for each site whose edges are all unreachable. Absent for other sites. Leader only.", "site",
		func(c *edgeCounts) map[string]int { return c.lost }),
	http.LabeledGauge(
		"edge_site_troubled_edges",
		"Number of the site's edges that are cloned, paused or stale, report a problem, or are unreachable although others are connected. Absent while 0. Leader only.",
		[]string{"site", "trouble"}, func(c *edgeCounts, put func(float64, ...string)) {
			if c != nil {
				for key, n := range c.troubled {
					put(float64(n), key.site, key.trouble)
				}
			}
		},
	),
}
