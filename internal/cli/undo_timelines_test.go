package cli

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

// putNow writes a key, waits for the backup, and returns a time at which the key had that value.
func putNow(l *singleNode, key, value string) string {
	l.request("PUT", "/v1/kv/"+key+"?journaled=backup", value)
	return time.Now().Format(time.RFC3339Nano)
}

func TestUndo_RejectsATimeOfATimelineThatARollbackAbandoned(t *testing.T) {
	l := newSingleNode(t)
	startNodeWithKeys(t, l, "a")
	succeed(t, "backup", "set", "--to", filepath.Join(filepath.Dir(l.cfg.DataDir), "backup"))
	putNow(l, "a", "monday")
	copyDisk := func(to, from string) {
		t.Helper()
		if err := errors.Join(l.stop(), os.RemoveAll(to), os.CopyFS(to, os.DirFS(from))); err != nil {
			t.Fatal(err)
		}
		l.start()
		l.request("GET", "/v1/kv/a", "")
	}
	disk := filepath.Join(t.TempDir(), "disk")
	copyDisk(disk, l.cfg.DataDir)
	tuesday := putNow(l, "a", "tuesday")
	putNow(l, "b", "tuesday")
	copyDisk(l.cfg.DataDir, disk)
	if r := cli(t, "", "undo", "a", "--to", tuesday, "--force", "--yes"); r.status != 1 || !strings.Contains(r.err, "more than one timeline") {
		t.Errorf("%+v", r)
	}
}
