package recovery

import (
	"crypto/rand"
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/holdfast-db/holdfast/cluster-tests/harness"
)

// startIn starts n in the working directory dir, so that a path below /proc/self/cwd can differ between nodes.
func startIn(c *harness.Cluster, n *harness.Node, dir string) {
	n.Bin = filepath.Join(c.T.TempDir(), "start")
	c.Must(os.WriteFile(n.Bin, fmt.Appendf(nil, "#!/bin/sh\ncd %q && exec %q \"$@\"\n", dir, c.Bin), 0o700))
	c.Start(n)
}

func TestBackup_NamesAMemberThatLacksItsVolume(t *testing.T) {
	t.Parallel()
	c := harness.NewCluster(t, harness.Voters)
	volume := t.TempDir()
	for _, n := range c.Nodes {
		startIn(c, n, t.TempDir())
	}
	for _, n := range c.Nodes {
		c.WaitReady(n)
	}
	c.Expect(c.Nodes[0], true, "", "backup", "set", "--to", "/proc/self/cwd/backup", "--wait", "0")
	c.ExpectSoon(c.Nodes[0], false, "other storage", "backup", "status")
	c.Expect(c.Nodes[0], false, "backup_unshared", "doctor")
	c.Expect(c.Nodes[0], true, "", "backup", "set", "--to", volume, "--wait", "0")
	c.ExpectSoon(c.Nodes[0], true, "", "backup", "status")
}

func TestBackup_IsNotTakenOverByAMemberThatLacksItsVolume(t *testing.T) {
	t.Parallel()
	c := harness.NewCluster(t, harness.Voters)
	volume, mountPoint := t.TempDir(), t.TempDir()
	for _, n := range c.Nodes {
		startIn(c, n, volume)
	}
	for _, n := range c.Nodes {
		c.WaitReady(n)
	}
	unmounted := c.Nodes[2]
	c.Stop(unmounted)
	c.Expect(c.Nodes[0], true, "", "backup", "set", "--to", "/proc/self/cwd/backup", "--wait", "1m")
	startIn(c, unmounted, mountPoint)
	c.ExpectSoon(unmounted, false, "other storage", "backup", "status")
	for i := range 4 {
		n := c.Nodes[i%2]
		c.Stop(n)
		c.Expect(unmounted, true, "", "kv", "put", "k", fmt.Sprint(i), "--journaled", "backup", "--wait", "1m")
		c.Start(n)
		c.WaitReady(n)
	}
	if _, err := os.Stat(filepath.Join(mountPoint, "backup")); err == nil {
		t.Error("the backup was written to the empty mount point")
	}
}

func TestBackup_StaysOnItsVolumeUntilNoMemberSeesIt(t *testing.T) {
	t.Parallel()
	c := harness.NewCluster(t, harness.ThreeSites[:4])
	voter, learner := c.Nodes[0], c.Nodes[3]
	volume, empty, host := t.TempDir(), t.TempDir(), t.TempDir()
	mount := func(host, target string) {
		c.Must(os.Symlink(target, filepath.Join(host, "next")))
		c.Must(os.Rename(filepath.Join(host, "next"), filepath.Join(host, "mnt")))
	}
	write := func() {
		c.Expect(voter, true, "", "kv", "put", "k", rand.Text(), "--journaled", "backup", "--wait", "50s")
	}
	expectLearnerExcluded := func() {
		t.Helper()
		c.ExpectSoon(voter, false, "", "backup", "status")
		write()
		if files, err := os.ReadDir(empty); err != nil || len(files) > 0 {
			t.Fatalf("the empty mount point has %v, %v", files, err)
		}
		c.ExpectSoon(voter, false, "other storage on e1 than", "backup", "status")
		c.Expect(voter, false, "backup_unshared", "doctor")
	}
	home := t.TempDir()
	mount(home, volume)
	mount(host, empty)
	for _, n := range c.Voters() {
		startIn(c, n, home)
	}
	startIn(c, learner, host)
	for _, n := range c.Nodes {
		c.WaitReady(n)
	}

	t.Log("the learner lacks the volume of a new backup")
	c.Expect(voter, true, "", "backup", "set", "--to", "/proc/self/cwd/mnt/first", "--wait", "0")
	expectLearnerExcluded()

	t.Log("the learner arrives after the backup has started")
	c.Stop(learner)
	c.Expect(voter, true, "", "backup", "set", "--to", "/proc/self/cwd/mnt/second", "--wait", "1m")
	startIn(c, learner, host)
	expectLearnerExcluded()

	t.Log("the learner loses the volume while it writes")
	mount(host, volume)
	c.ExpectSoon(voter, true, "e1", "backup", "status")
	write()
	mount(host, empty)
	expectLearnerExcluded()

	t.Log("the files are gone for all members")
	c.Must(os.Rename(filepath.Join(volume, "second"), filepath.Join(volume, "gone")))
	c.ExpectSoon(voter, false, "can no longer be restored", "backup", "status")
	write()
}

func TestBackup_NamesAVoterThatLacksTheParentDirectory(t *testing.T) {
	t.Parallel()
	c := harness.NewCluster(t, harness.Voters)
	volume, mountPoint := t.TempDir(), t.TempDir()
	c.Must(os.Mkdir(filepath.Join(volume, "holdfast"), 0o700))
	for _, n := range c.Nodes {
		startIn(c, n, volume)
	}
	for _, n := range c.Nodes {
		c.WaitReady(n)
	}
	c.Stop(c.Nodes[2])
	c.Expect(c.Nodes[0], true, "", "backup", "set", "--to", "/proc/self/cwd/holdfast/prod", "--wait", "1m")
	startIn(c, c.Nodes[2], mountPoint)
	c.ExpectSoon(c.Nodes[0], false, "other storage on n3 than", "backup", "status")
	c.Must(os.Symlink(filepath.Join(volume, "holdfast"), filepath.Join(mountPoint, "holdfast")))
	c.ExpectSoon(c.Nodes[0], true, "", "backup", "status")
}
