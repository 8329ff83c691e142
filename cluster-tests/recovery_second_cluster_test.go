package clustertests

import (
	"os"
	"path/filepath"
	"slices"
	"syscall"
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

func TestDiskLoss_StrictVoterStopsWhenItsOldSiteCalls(t *testing.T) {
	t.Parallel()
	for _, role := range []string{"learner", "edge"} {
		t.Run(role, func(t *testing.T) {
			c := startCluster(t, voters[:1])
			n, site := c.nodes[0], c.startRemote("e1", nil, "--role", role)
			c.expect(n, true, "", "kv", "put", "a", "kept")
			c.expectSoon(site.node, true, "kept", "kv", "get", "a")
			c.must(site.process.Signal(syscall.SIGSTOP))
			c.stop(n)
			unmounted := n.data + ".unmounted"
			c.must(os.Rename(n.data, unmounted))
			n.args = append(n.args, "--strict")
			c.start(n)
			c.expectSoon(n, true, "", "kv", "put", "early", "1")
			c.must(site.process.Signal(syscall.SIGCONT))
			for range 2 { // a restart confirms nothing
				c.expectSoon(n, false, "is mounted", "status", "--ready")
				c.expect(n, false, "is mounted", "kv", "get", "a", "--stale")
				c.stop(n)
				c.start(n)
			}
			c.stop(n)
			c.must(os.RemoveAll(n.data))
			c.must(os.Rename(unmounted, n.data))
			c.start(n)
			c.expectSoon(site.node, true, "kept", "kv", "get", "a", "--consistent")
		})
	}
}

func TestStrict_IgnoresAStrayNodeOfAnotherCluster(t *testing.T) {
	t.Parallel()
	other, c := startCluster(t, voters[:1]), newCluster(t, voters[:1])
	n, edge := c.nodes[0], other.startRemote("e1", nil, "--role", "edge")
	other.expectSoon(edge.node, true, "", "kv", "put", "a", "1")
	other.expectSoon(edge.node, true, "1", "kv", "get", "a")
	c.must(edge.process.Signal(syscall.SIGTERM))
	<-edge.exited
	other.stop(other.nodes[0])
	other.skipFinalCheck = true
	n.args = append(n.args, "--strict")
	c.start(n)
	c.waitReady(n)
	c.startRemote("e1", nil, "--role", "edge", "--data-dir", edge.data)
	c.expectSoon(n, false, "another cluster", "doctor")
	c.expect(n, true, "", "kv", "put", "a", "1")
}

func TestRebuild_StrictVoterRemembersThatTheOldClusterRejectedIt(t *testing.T) {
	t.Parallel()
	c, file := startCluster(t, voters), filepath.Join(t.TempDir(), "s.snap")
	n := c.nodes[0]
	c.expect(n, true, "", "snapshot", "save", file)
	c.expect(n, true, "", "kv", "put", "a", "newer")
	c.stop(n)
	c.wipe(n)
	c.expect(n, true, "restored", "restore", "--from", file, "--data-dir", n.data, "--node", n.name, "--site", n.site)
	n.args, c.skipFinalCheck = append(n.args, "--strict"), true
	c.expect(n, false, "another cluster", n.args...)
	c.stop(c.nodes[1])
	c.stop(c.nodes[2])
	c.start(n)
	c.expectSoon(n, false, "has started a new cluster", "status", "--ready")
	c.start(c.nodes[1])
	c.start(c.nodes[2])
	c.expectSoon(c.nodes[1], true, "newer", "kv", "get", "a", "--consistent")
}

func TestDiskLoss_StrictVoterFormsNoClusterOnceItsOldSiteHasCalled(t *testing.T) {
	t.Parallel()
	c := startCluster(t, voters[:1])
	n, site := c.nodes[0], c.startRemote("e1", nil)
	c.expectAdmitted(site)
	c.stop(n)
	c.wipe(n)
	n.args = append(n.args, "--strict")
	for range 2 {
		c.start(n)
		c.expectSoon(n, false, "is mounted", "status", "--ready")
		site.kill()
		c.stop(n)
	}
	n.args = append(n.args, "--strict=false")
	c.start(n)
	c.waitReady(n)
}
