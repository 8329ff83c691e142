package backup_test

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/clitest"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
)

func TestUndo_RejectsATimeOfATimelineThatARevertAbandoned(t *testing.T) {
	long.Skip(t)
	l := clitest.NewNode(t)
	clitest.StartNodeWithKeys(t, l, "a")
	clitest.Succeed(t, "backup", "set", "--to", filepath.Join(filepath.Dir(l.Config.DataDir), "backup"))
	clitest.PutNow(l, "a", "monday")
	copyDisk := func(to, from string) {
		t.Helper()
		if err := errors.Join(l.Stop(), os.RemoveAll(to), os.CopyFS(to, os.DirFS(from))); err != nil {
			t.Fatal(err)
		}
		l.Start()
		l.Request("GET", "/v1/kv/a", "")
	}
	disk := filepath.Join(t.TempDir(), "disk")
	copyDisk(disk, l.Config.DataDir)
	tuesday := clitest.PutNow(l, "a", "tuesday")
	clitest.PutNow(l, "b", "tuesday")
	copyDisk(l.Config.DataDir, disk)
	if r := clitest.Run(t, "", "undo", "a", "--to", tuesday, "--force", "--yes"); r.Status != 1 || !strings.Contains(r.Err, "more than one timeline") {
		t.Errorf("%+v", r)
	}
}
