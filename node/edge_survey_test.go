package node_test

import (
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/feature/edges/fleet"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/edgeinfo"
)

// fedEdges holds the reports of all members, and counts how often any member is asked for them.
type fedEdges struct {
	mu       sync.Mutex
	byMember map[string][]command.EdgeReport // guarded by mu
	asked    int                             // guarded by mu
}

func (f *fedEdges) install(m *member) { m.feed = feedOf{all: f, member: m.name} }

// feedOf is one member's part of fedEdges. It cannot pass inquiries on.
type feedOf struct {
	fleet.Feed
	all    *fedEdges
	member string
}

func (feedOf) HasEdges() bool { return true }

func (f feedOf) Reports(string) (reports []edgeinfo.EdgeSighting) {
	f.all.mu.Lock()
	defer f.all.mu.Unlock()
	f.all.asked++
	for _, r := range f.all.byMember[f.member] {
		r.Upstream = f.member
		reports = append(reports, edgeinfo.EdgeSighting{EdgeReport: r})
	}
	return reports
}

func (f *fedEdges) set(member string, reports ...command.EdgeReport) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.byMember == nil {
		f.byMember = map[string][]command.EdgeReport{}
	}
	f.byMember[member] = reports
}

func (f *fedEdges) timesAsked() int {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.asked
}

func (m *member) edges(sites string) command.Edges {
	m.t.Helper()
	all, err := m.n.Load().Edges(m.t.Context(), sites)
	if err != nil {
		m.t.Error(err)
	}
	return all
}

func edgeNames(all command.Edges) string {
	var names []string
	for _, e := range all.Edges {
		names = append(names, e.Name)
	}
	return strings.Join(names, " ")
}

func TestEdges_ChoosesTheBestReportOfEachEdge(t *testing.T) {
	simulated(t, func(t *testing.T) {
		var feeds fedEdges
		c := newClusterOf(t, nil, feeds.install)
		c.addEdges("shop-2", "a", "b")
		c.addEdges("shop-1", "c")
		c.addEdges("plant", "d")
		c.awaitInSync()
		feeds.set("n1", command.EdgeReport{ID: "a-01", State: command.EdgeUnreachable, LastContact: 1}, command.EdgeReport{ID: "b-01", State: command.EdgeUnreachable, LastContact: -1})
		feeds.set("n2", command.EdgeReport{ID: "a-01", State: command.EdgeLevel, LastContact: 3}, command.EdgeReport{ID: "b-01", State: command.EdgeUnreachable, LastContact: 9})
		feeds.set("n3", command.EdgeReport{ID: "c-02", State: command.EdgeLevel, Applied: 7}, command.EdgeReport{ID: "b-01", State: command.EdgeUnreachable, LastContact: 5})
		want := []command.EdgeReport{
			{ID: "c-01", State: command.EdgeUnreachable, LastContact: -1, Staleness: -1},
			{ID: "a-01", State: command.EdgeLevel, Upstream: "n2", LastContact: 3},
			{ID: "b-01", State: command.EdgeUnreachable, Upstream: "n3", LastContact: 5},
		}
		for _, m := range c.members {
			got := m.edges("shop-*")
			if !slices.EqualFunc(got.Edges, want, func(e command.Edge, r command.EdgeReport) bool { return e.EdgeReport == r }) ||
				got.Silent != nil || got.Revision != m.state.Revision() {
				t.Errorf("at %s: %+v", m.name, got)
			}
		}
	})
}

func TestEdges_AsksOnlyAsOftenAsNeeded(t *testing.T) {
	simulated(t, func(t *testing.T) {
		var feeds fedEdges
		c := newClusterOf(t, nil, feeds.install)
		c.addEdges("shop", "a")
		c.awaitInSync()
		at := c.followers()[0]
		if got := at.edges("plant"); len(got.Edges) > 0 || feeds.timesAsked() > 0 {
			t.Errorf("without a matching edge: %+v, and %d members were asked", got, feeds.timesAsked())
		}
		var all sync.WaitGroup
		for range 100 {
			all.Go(func() { at.edges("shop") })
		}
		all.Wait()
		if asked := feeds.timesAsked(); asked > 3*len(c.members) {
			t.Errorf("100 concurrent calls have asked members %d times", asked)
		}
	})
}

func TestEdges_ListsSilentMembersWithoutWaitingAgain(t *testing.T) {
	simulated(t, func(t *testing.T) {
		var feeds fedEdges
		c := newClusterOf(t, nil, feeds.install)
		c.addEdges("shop", "a")
		c.awaitInSync()
		at, lost := c.followers()[0], c.followers()[1]
		feeds.set(lost.name, command.EdgeReport{ID: "a-01", State: command.EdgeLevel})
		lost.cutFrom(c.others(lost)...)
		at.edges("*")
		began := time.Now()
		got := at.edges("*")
		if took := time.Since(began); !slices.Equal(got.Silent, []string{lost.name}) || got.Edges[0].State != command.EdgeUnreachable || took > 200*time.Millisecond {
			t.Errorf("%+v after %v", got, took)
		}
		eventually(t, "the member has no leader", func() bool { return !lost.n.Load().KnowsLeader() })
		if got := lost.edges("*"); len(got.Silent) != 2 || got.Edges[0].State != command.EdgeLevel {
			t.Errorf("without a leader: %+v", got)
		}
		lost.heal()
		eventually(t, "the member's report counts again", func() bool { return at.edges("*").Edges[0].State == command.EdgeLevel })
	})
}
