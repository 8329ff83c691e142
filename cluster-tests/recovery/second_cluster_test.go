package recovery

import (
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"testing"

	"github.com/holdfast-db/holdfast/cluster-tests/harness"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
)

func TestRebuild_StopsWhileTheOldClusterHasALeader(t *testing.T) {
	t.Parallel()
	c, file := harness.StartCluster(t, harness.Voters), filepath.Join(t.TempDir(), "s.snap")
	n := c.Nodes[0]
	c.Expect(n, true, "", "kv", "put", "a", "saved")
	c.Expect(n, true, "", "snapshot", "save", file)
	c.Stop(n)
	c.Wipe(n)
	c.Expect(n, true, "restored", "restore", "--from", file, "--data-dir", n.Data, "--node", n.Name, "--site", n.Site)
	n.Args, c.SkipFinalCheck = n.Args[:slices.Index(n.Args, "--bootstrap-expect")], true
	c.Start(n)
	c.ExpectSoon(n, false, "still leads", "status", "--ready")
	c.Expect(n, false, "still leads", "kv", "put", "a", "split")
	c.Expect(n, false, "still leads", "kv", "get", "a", "--stale")

	// Once the operator has overridden the refusal, a survivor without a quorum does not prevent the rebuild.
	c.Kill(c.WaitLeader(c.Nodes[1:]...))
	c.Stop(n)
	n.Args = append(n.Args, "--strict=false")
	c.Start(n)
	c.ExpectSoon(n, true, "saved", "kv", "get", "a")
	c.Expect(n, true, "", "kv", "put", "a", "rebuilt")
}

func TestDiskLoss_VoterStopsWhenItsOldSiteCalls(t *testing.T) {
	long.LeaveToSoak(t)
	t.Parallel()
	for _, role := range []string{"learner", "edge"} {
		t.Run(role, func(t *testing.T) {
			c := harness.StartCluster(t, harness.Voters[:1])
			n, site := c.Nodes[0], c.StartRemote("e1", nil, "--role", role)
			c.Expect(n, true, "", "kv", "put", "a", "kept")
			c.ExpectSoon(site.Node, true, "kept", "kv", "get", "a")
			c.Must(site.Process.Signal(syscall.SIGSTOP))
			c.Stop(n)
			unmounted := n.Data + ".unmounted"
			c.Must(os.Rename(n.Data, unmounted))
			c.Start(n)
			c.ExpectSoon(n, true, "", "kv", "put", "early", "1")
			c.Must(site.Process.Signal(syscall.SIGCONT))
			for range 2 { // a restart confirms nothing
				c.ExpectSoon(n, false, "is mounted", "status", "--ready")
				c.Expect(n, false, "is mounted", "kv", "get", "a", "--stale")
				c.Stop(n)
				c.Start(n)
			}
			c.Stop(n)
			c.Must(os.RemoveAll(n.Data))
			c.Must(os.Rename(unmounted, n.Data))
			c.Start(n)
			c.ExpectSoon(site.Node, true, "kept", "kv", "get", "a", "--consistent")
		})
	}
}

func TestNewCluster_IgnoresAStrayNodeOfAnotherCluster(t *testing.T) {
	t.Parallel()
	other, c := harness.StartCluster(t, harness.Voters[:1]), harness.NewCluster(t, harness.Voters[:1])
	n, edge := c.Nodes[0], other.StartRemote("e1", nil, "--role", "edge")
	other.ExpectSoon(edge.Node, true, "", "kv", "put", "a", "1")
	other.ExpectSoon(edge.Node, true, "1", "kv", "get", "a")
	c.Must(edge.Process.Signal(syscall.SIGTERM))
	<-edge.Exited
	other.Stop(other.Nodes[0])
	other.SkipFinalCheck = true
	n.Args = append(n.Args, "--strict") // which the harness turns off for a first start
	c.Start(n)
	c.WaitReady(n)
	c.StartRemote("e1", nil, "--role", "edge", "--data-dir", edge.Data)
	c.ExpectSoon(n, false, "foreign_node", "doctor")
	c.Expect(n, true, "", "kv", "put", "a", "1")
}

func TestRebuild_VoterRemembersThatTheOldClusterRejectedIt(t *testing.T) {
	t.Parallel()
	c, file := harness.StartCluster(t, harness.Voters), filepath.Join(t.TempDir(), "s.snap")
	n := c.Nodes[0]
	c.Expect(n, true, "", "snapshot", "save", file)
	c.Expect(n, true, "", "kv", "put", "a", "newer")
	c.Stop(n)
	c.Wipe(n)
	c.Expect(n, true, "restored", "restore", "--from", file, "--data-dir", n.Data, "--node", n.Name, "--site", n.Site)
	c.SkipFinalCheck = true
	c.Expect(n, false, "another cluster", n.Args...)
	c.Stop(c.Nodes[1])
	c.Stop(c.Nodes[2])
	c.Start(n)
	c.ExpectSoon(n, false, "has started a new cluster", "status", "--ready")
	c.Start(c.Nodes[1])
	c.Start(c.Nodes[2])
	c.ExpectSoon(c.Nodes[1], true, "newer", "kv", "get", "a", "--consistent")
}

func TestDiskLoss_VoterFormsNoClusterOnceItsOldSiteHasCalled(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, harness.Voters[:1])
	n, site := c.Nodes[0], c.StartRemote("e1", nil)
	c.ExpectAdmitted(site)
	c.Stop(n)
	c.Wipe(n)
	for range 2 {
		c.Start(n)
		c.ExpectSoon(n, false, "is mounted", "status", "--ready")
		site.Kill()
		c.Stop(n)
	}
	n.Args = append(n.Args, "--strict=false")
	c.Start(n)
	c.WaitReady(n)
}
