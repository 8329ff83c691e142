package effectstest

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/clitest"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
)

func TestRepair_RejectsAnEmptySource(t *testing.T) {
	clitest.StartNodeWithKeys(t, clitest.NewNode(t), "app/a")
	empty := filepath.Join(t.TempDir(), "empty.json")
	clitest.Succeed(t, "kv", "export", "typo/", "--allow-empty", "-o", empty)
	clitest.WantOnStderr(t, 1, "--allow-empty", "copy", "send", "typo/", "--to", "here/app/", "--mode", "repair", "--yes")
	clitest.WantOnStderr(t, 1, "--allow-empty", "copy", "compare", empty, "here", "--repair", "a-to-b", "--all")
	clitest.WantOnStderr(t, 1, "--allow-empty", "migrate", "from", empty, "--mode", "repair", "--all")
	clitest.WantOnStderr(t, 1, "--allow-empty", "copy", "mirror", "typo/", "--to", "here/app/", "--replace")
	clitest.Run(t, "", "kv", "list").WantOutput(t, "app/a\n")
	clitest.Succeed(t, "copy", "send", "typo/", "--to", "here/app/", "--mode", "repair", "--allow-empty")
}

func TestRepair_NoticesAnExportOfOnePrefix(t *testing.T) {
	clitest.StartNodeWithKeys(t, clitest.NewNode(t), "app/db/a", "app/web/a", "other")
	part := filepath.Join(t.TempDir(), "app.json")
	clitest.Succeed(t, "kv", "export", "app/", "-o", part)
	clitest.WantOnStderr(t, 1, "mass-delete", "copy", "compare", part, "here", "--repair", "a-to-b", "--yes", "--all")
	clitest.Succeed(t, "copy", "compare", part, "here", "--prefix", "app/", "--repair", "a-to-b", "--yes")
}

func TestSendFile_KeepsTTLs(t *testing.T) {
	clitest.StartNodeWithKeys(t, clitest.NewNode(t), "app/plain")
	clitest.Succeed(t, "kv", "put", "--ttl", "1h", "app/a", "1")
	export, snapshot := filepath.Join(t.TempDir(), "export"), filepath.Join(t.TempDir(), "snapshot")
	clitest.Succeed(t, "kv", "export", "-o", export)
	clitest.Succeed(t, "snapshot", "save", snapshot)
	for _, file := range []string{export, snapshot} {
		target := "here/" + filepath.Base(file) + "/"
		clitest.Succeed(t, "copy", "send", "app/", "--file", file, "--to", target)
		clitest.Succeed(t, "copy", "compare", "here/app/", target)
	}
}

func TestMirror_StopsIfARestoreRemovesMostKeys(t *testing.T) {
	long.Skip(t)
	clitest.StartNodeWithKeys(t, clitest.NewNode(t), "app/a")
	file := filepath.Join(t.TempDir(), "old.snap")
	clitest.Succeed(t, "snapshot", "save", file)
	clitest.Succeed(t, "kv", "put", "app/b", "1")
	clitest.Succeed(t, "kv", "put", "app/c", "1")
	source := os.Getenv("HOLDFAST_HTTP_ADDR")
	clitest.StartNodeWithKeys(t, clitest.NewNode(t))
	clitest.Succeed(t, "copy", "mirror", "app/", "--from", source, "--id", "m")
	clitest.Succeed(t, "snapshot", "restore", file, "--http-addr", source, "--yes", "--allow=mass-delete")
	clitest.WantOnStderr(t, 1, "nothing was deleted", "copy", "jobs", "switch", "m")
	clitest.Run(t, "", "kv", "list").WantOutput(t, "app/a\napp/b\napp/c\n")
}

func TestJobsSwitch_StopsWhileTheSourceHasLocks(t *testing.T) {
	long.Skip(t)
	l := clitest.NewNode(t)
	clitest.StartNodeWithKeys(t, l, "app/a")
	l.Request("PUT", "/v1/kv/app/leader?acquire="+strings.TrimSpace(clitest.Succeed(t, "session", "create").Out), "1")
	source := os.Getenv("HOLDFAST_HTTP_ADDR")
	clitest.StartNodeWithKeys(t, clitest.NewNode(t))
	clitest.Succeed(t, "copy", "mirror", "app/", "--from", source, "--id", "m")
	clitest.WantOnStderr(t, 1, "second holder", "copy", "jobs", "switch", "m")
	clitest.WantOnStderr(t, 1, "mirror", "kv", "put", "app/leader", "2")
	clitest.WantOnStderr(t, 1, "second holder", "copy", "jobs", "switch", "m", "--yes")
	clitest.WantLine(t, "copy jobs switch m --allow break-lock", 0, "stay paused")
	clitest.Succeed(t, "kv", "put", "app/leader", "2")
}
