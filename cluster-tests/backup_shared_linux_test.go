package clustertests

import (
	"crypto/rand"
	"fmt"
	"os"
	"path/filepath"
	"testing"
)

// startIn starts n in the working directory dir, so that a path below /proc/self/cwd can differ between nodes.
func (c *cluster) startIn(n *node, dir string) {
	n.bin = filepath.Join(c.t.TempDir(), "start")
	c.must(os.WriteFile(n.bin, fmt.Appendf(nil, "#!/bin/sh\ncd %q && exec %q \"$@\"\n", dir, c.bin), 0o700))
	c.start(n)
}

func TestBackup_NamesAMemberThatLacksItsVolume(t *testing.T) {
	t.Parallel()
	c := newCluster(t, voters)
	volume := t.TempDir()
	for _, n := range c.nodes {
		c.startIn(n, t.TempDir())
	}
	for _, n := range c.nodes {
		c.waitReady(n)
	}
	c.expect(c.nodes[0], true, "", "backup", "set", "--to", "/proc/self/cwd/backup", "--wait", "0")
	c.expectSoon(c.nodes[0], false, "other storage", "backup", "status")
	c.expect(c.nodes[0], false, "other storage", "doctor")
	c.expect(c.nodes[0], true, "", "backup", "set", "--to", volume, "--wait", "0")
	c.expectSoon(c.nodes[0], true, "", "backup", "status")
}

func TestBackup_IsNotTakenOverByAMemberThatLacksItsVolume(t *testing.T) {
	t.Parallel()
	c := newCluster(t, voters)
	volume, mountPoint := t.TempDir(), t.TempDir()
	for _, n := range c.nodes {
		c.startIn(n, volume)
	}
	for _, n := range c.nodes {
		c.waitReady(n)
	}
	unmounted := c.nodes[2]
	c.stop(unmounted)
	c.expect(c.nodes[0], true, "", "backup", "set", "--to", "/proc/self/cwd/backup", "--wait", "1m")
	c.startIn(unmounted, mountPoint)
	c.expectSoon(unmounted, false, "other storage", "backup", "status")
	for i := range 4 {
		n := c.nodes[i%2]
		c.stop(n)
		c.expect(unmounted, true, "", "kv", "put", "k", fmt.Sprint(i), "--journaled", "backup", "--wait", "1m")
		c.start(n)
		c.waitReady(n)
	}
	if _, err := os.Stat(filepath.Join(mountPoint, "backup")); err == nil {
		t.Error("the backup was written to the empty mount point")
	}
}

func TestBackup_StaysOnItsVolumeUntilNoMemberSeesIt(t *testing.T) {
	t.Parallel()
	c := newCluster(t, threeSites[:4])
	voter, learner := c.nodes[0], c.nodes[3]
	volume, empty, host := t.TempDir(), t.TempDir(), t.TempDir()
	mount := func(host, target string) {
		c.must(os.Symlink(target, filepath.Join(host, "next")))
		c.must(os.Rename(filepath.Join(host, "next"), filepath.Join(host, "mnt")))
	}
	write := func() {
		c.expect(voter, true, "", "kv", "put", "k", rand.Text(), "--journaled", "backup", "--wait", "50s")
	}
	expectLearnerExcluded := func() {
		t.Helper()
		c.expectSoon(voter, false, "", "backup", "status")
		write()
		if files, err := os.ReadDir(empty); err != nil || len(files) > 0 {
			t.Fatalf("the empty mount point has %v, %v", files, err)
		}
		c.expectSoon(voter, false, "other storage on e1 than", "backup", "status")
		c.expect(voter, false, "other storage on e1 than", "doctor")
	}
	home := t.TempDir()
	mount(home, volume)
	mount(host, empty)
	for _, n := range c.voters() {
		c.startIn(n, home)
	}
	c.startIn(learner, host)
	for _, n := range c.nodes {
		c.waitReady(n)
	}

	t.Log("the learner lacks the volume of a new backup")
	c.expect(voter, true, "", "backup", "set", "--to", "/proc/self/cwd/mnt/first", "--wait", "0")
	expectLearnerExcluded()

	t.Log("the learner arrives after the backup has started")
	c.stop(learner)
	c.expect(voter, true, "", "backup", "set", "--to", "/proc/self/cwd/mnt/second", "--wait", "1m")
	c.startIn(learner, host)
	expectLearnerExcluded()

	t.Log("the learner loses the volume while it writes")
	mount(host, volume)
	c.expectSoon(voter, true, "e1", "backup", "status")
	write()
	mount(host, empty)
	expectLearnerExcluded()

	t.Log("the files are gone for all members")
	c.must(os.Rename(filepath.Join(volume, "second"), filepath.Join(volume, "gone")))
	c.expectSoon(voter, false, "can no longer be restored", "backup", "status")
	write()
}

func TestBackup_NamesAVoterThatLacksTheParentDirectory(t *testing.T) {
	t.Parallel()
	c := newCluster(t, voters)
	volume, mountPoint := t.TempDir(), t.TempDir()
	c.must(os.Mkdir(filepath.Join(volume, "holdfast"), 0o700))
	for _, n := range c.nodes {
		c.startIn(n, volume)
	}
	for _, n := range c.nodes {
		c.waitReady(n)
	}
	c.stop(c.nodes[2])
	c.expect(c.nodes[0], true, "", "backup", "set", "--to", "/proc/self/cwd/holdfast/prod", "--wait", "1m")
	c.startIn(c.nodes[2], mountPoint)
	c.expectSoon(c.nodes[0], false, "other storage on n3 than", "backup", "status")
	c.must(os.Symlink(filepath.Join(volume, "holdfast"), filepath.Join(mountPoint, "holdfast")))
	c.expectSoon(c.nodes[0], true, "", "backup", "status")
}
