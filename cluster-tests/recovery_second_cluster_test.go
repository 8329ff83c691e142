package clustertests

import (
	"os"
	"path/filepath"
	"slices"
	"testing"
)

func TestRebuild_StopsWhileTheOldClusterHasALeader(t *testing.T) {
	t.Parallel()
	c, file := startCluster(t, voters), filepath.Join(t.TempDir(), "s.snap")
	n := c.nodes[0]
	c.expect(n, true, "", "kv", "put", "a", "saved")
	c.expect(n, true, "", "snapshot", "save", file)
	c.stop(n)
	c.wipe(n)
	c.expect(n, true, "restored", "restore", "--from", file, "--data-dir", n.data, "--node", n.name, "--site", n.site)
	n.args, c.skipFinalCheck = n.args[:slices.Index(n.args, "--bootstrap-expect")], true
	c.start(n)
	c.expectSoon(n, false, "still leads", "status", "--ready")
	c.expect(n, false, "still leads", "kv", "put", "a", "split")
	c.expect(n, false, "still leads", "kv", "get", "a", "--stale")

	// A survivor without a quorum does not prevent the rebuild.
	c.kill(c.waitLeader(c.nodes[1:]...))
	c.stop(n)
	c.start(n)
	c.expectSoon(n, true, "saved", "kv", "get", "a")
	c.expect(n, true, "", "kv", "put", "a", "rebuilt")
}

func TestDiskLoss_OnlyVoterStopsWhenItsLearnerCalls(t *testing.T) {
	t.Parallel()
	c := startCluster(t, voters[:1])
	n := c.nodes[0]
	c.expect(n, true, "", "kv", "put", "a", "kept")
	learner := c.startRemote("e1", nil).node
	c.expectSoon(learner, true, "kept", "kv", "get", "a")
	c.stop(n)
	unmounted := n.data + ".unmounted"
	c.must(os.Rename(n.data, unmounted))
	n.args = append(n.args, "--strict")
	for range 2 { // a restart confirms nothing
		c.start(n)
		c.expectSoon(n, false, "is mounted", "status", "--ready")
		c.expect(n, false, "is mounted", "kv", "get", "a", "--stale")
		c.stop(n)
	}
	c.must(os.RemoveAll(n.data))
	c.must(os.Rename(unmounted, n.data))
	c.start(n)
	c.expectSoon(learner, true, "kept", "kv", "get", "a", "--consistent")
}
