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
