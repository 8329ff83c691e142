package members

import (
	"fmt"
	"net/http"
	"slices"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/cluster-tests/harness"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
)

// A learner that restarts while it is cut off still has all its data and serves it, but reports its
// staleness as unknown.
func TestLearner_ServesItsDataAfterRestartWhileCutOff(t *testing.T) {
	long.LeaveToSoak(t)
	t.Parallel()
	for i, how := range []string{"crash", "graceful stop"} {
		harness.OnLogStores(t, i, how, func(t *testing.T, logStore harness.Option) {
			c := harness.StartCluster(t, harness.ThreeSites, logStore)
			e1, n1 := c.Node("e1"), c.Node("n1")
			before := time.Now()
			for seq := range 300 {
				if w := harness.Put(n1, fmt.Sprintf("journal/before/%d", seq), fmt.Sprint(seq), ""); !w.OK {
					t.Fatalf("put: %+v", w)
				}
			}
			had := c.WaitInSync(10 * time.Second)

			c.CutOff("east")
			if how == "crash" {
				c.Kill(e1)
			} else {
				c.Stop(e1)
			}
			for seq := range 50 { // writes that e1 must not see yet
				if w := harness.Put(n1, fmt.Sprintf("journal/during/%d", seq), fmt.Sprint(seq), ""); !w.OK {
					t.Fatalf("put at home during the cut: %+v", w)
				}
			}
			c.Start(e1)
			c.WaitReady(e1)

			s, ok := e1.Status()
			if !ok || s.Applied != had.Applied || s.Lineage != had.Lineage {
				t.Errorf("e1 had revision %d with lineage %s, came back with %d and %s", had.Applied, had.Lineage, s.Applied, s.Lineage)
			}
			if s.Staleness != -1 {
				t.Errorf("e1 says in its status that it is %d ms stale, which it cannot know", s.Staleness)
			}
			for _, query := range []string{"", "stale"} {
				a, err := harness.Read(e1, "journal/before/299", query)
				if err != nil || len(a.Entries) != 1 || string(a.Entries[0].Value) != "299" {
					t.Fatalf("last entry at e1 with %q: %+v, %v", query, a, err)
				}
				if a.StalenessKnown {
					t.Errorf("e1 says %v of staleness, which it cannot know", a.Staleness)
				}
				asOf, err := time.Parse(time.RFC3339, a.FreshAsOf)
				if err != nil || asOf.Before(before.Add(-time.Second)) || asOf.After(time.Now()) {
					t.Errorf("X-Holdfast-Fresh-As-Of is %q (%v), want a moment after %v", a.FreshAsOf, err, before)
				}
			}
			keys, err := harness.KeysUnder(e1, "journal/", "stale")
			if err != nil || len(keys) != 300 {
				t.Errorf("e1 has %d journal entries (%v), want the 300 from before the cut", len(keys), err)
			}
			if a, err := harness.Read(e1, "journal/before/0", "max_stale=24h"); err != nil || a.Status != http.StatusServiceUnavailable {
				t.Errorf("a bounded read of a copy of unknown age: %+v, %v; want 503", a, err)
			}
			harness.CheckIsolated(c, e1)

			c.Heal()
			c.Wait(30*time.Second, "e1 knows its staleness again", func() bool {
				s, ok := e1.Status()
				return ok && s.Staleness >= 0 && s.Applied > had.Applied
			})
			c.WaitInSync(30 * time.Second)
			if keys, err := harness.KeysUnder(e1, "journal/", "stale"); err != nil || len(keys) != 350 {
				t.Errorf("after the cut e1 has %d journal entries (%v), want 350", len(keys), err)
			}
		})
	}
}

// A write through one node can be read at any other node by passing its revision as min_index.
func TestMinIndex_ReadsOwnWritesAtEverySite(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, harness.ThreeSites)
	for i := range 100 {
		at := c.Nodes[i%len(c.Nodes)]
		key, value := fmt.Sprintf("own/%d", i%7), fmt.Sprint(i)
		w := harness.Put(at, key, value, "")
		if !w.OK || w.Err != nil {
			t.Fatalf("put at %s: %+v", at, w)
		}
		for _, n := range c.Nodes {
			a, err := harness.Read(n, key, fmt.Sprintf("stale&min_index=%d", w.Revision))
			if err != nil || len(a.Entries) != 1 || string(a.Entries[0].Value) != value || a.Entries[0].ModifyIndex != w.Revision || a.Applied < w.Revision {
				t.Fatalf("written through %s at revision %d, read at %s: %+v, %v", at, w.Revision, n, a, err)
			}
		}
	}
	a, err := harness.Read(c.Node("e1"), "own/1", "stale&min_index=1000000&wait=200ms")
	if err != nil || a.Status != http.StatusGatewayTimeout {
		t.Errorf("min_index of a revision that is not there: %+v, %v; want 504", a, err)
	}
}

// Learners never become leader or vote, even if all voters are down.
func TestLearner_NeverBecomesLeader(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, harness.ThreeSites)
	w := c.Load()
	defer w.Stop()
	w.AwaitWrites(100)
	c.Kill(c.Voters()...)
	// The learners stay without voters for many election timeouts, and must keep reporting that
	// they are learners.
	until := time.Now().Add(5 * time.Second)
	for time.Now().Before(until) {
		for _, n := range c.Learners() {
			if s, ok := n.Status(); !ok || s.Mode != "learner" {
				t.Fatalf("%s says it is %q", n, s.Mode)
			}
			if a, err := harness.Read(n, "journal/", "recurse&stale"); err != nil || a.Status != http.StatusOK {
				t.Fatalf("%s stopped serving: %+v, %v", n, a.Status, err)
			}
		}
		time.Sleep(50 * time.Millisecond)
	}
	for _, n := range c.Voters() {
		c.Start(n)
	}
	leader := c.WaitLeader()
	if !slices.Contains(c.Voters(), leader) {
		t.Errorf("%s leads", leader)
	}
	w.AwaitWrites(100)
	w.Check()
}
