package clustertests

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"
)

func TestBackup_NamesAMemberThatLacksItsVolume(t *testing.T) {
	t.Parallel()
	c := newCluster(t, voters)
	volume := t.TempDir()
	for _, n := range c.nodes {
		// Each node has its own working directory, and so its own meaning of the backup's path.
		n.bin = filepath.Join(t.TempDir(), "start")
		script := fmt.Sprintf("#!/bin/sh\ncd %q && exec %q \"$@\"\n", filepath.Dir(n.bin), c.bin)
		c.must(os.WriteFile(n.bin, []byte(script), 0o700))
		c.start(n)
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
	startIn := func(n *node, dir string) {
		n.bin = filepath.Join(t.TempDir(), "start")
		c.must(os.WriteFile(n.bin, fmt.Appendf(nil, "#!/bin/sh\ncd %q && exec %q \"$@\"\n", dir, c.bin), 0o700))
		c.start(n)
	}
	for _, n := range c.nodes {
		startIn(n, volume)
	}
	for _, n := range c.nodes {
		c.waitReady(n)
	}
	unmounted := c.nodes[2]
	c.stop(unmounted)
	c.expect(c.nodes[0], true, "", "backup", "set", "--to", "/proc/self/cwd/backup", "--wait", "1m")
	startIn(unmounted, mountPoint)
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
