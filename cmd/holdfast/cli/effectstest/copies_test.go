package effectstest

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/clitest"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/cliutil"
)

func TestRepair_RejectsAnEmptySource(t *testing.T) {
	clitest.StartNodeWithKeys(t, clitest.NewNode(t), "app/a")
	empty := filepath.Join(t.TempDir(), "empty.json")
	clitest.Succeed(t, "kv", "export", "typo/", "-o", empty)
	clitest.WantOnStderr(t, 1, "--allow-empty", "send", "typo/", "--to", "here/app/", "--mode", "repair", "--yes")
	clitest.WantOnStderr(t, 1, "--allow-empty", "compare", empty, "here", "--repair", "a-to-b")
	clitest.WantOnStderr(t, 1, "--allow-empty", "import", "--from", empty, "--mode", "repair")
	clitest.WantOnStderr(t, 1, "--allow-empty", "mirror", "typo/", "--to", "here/app/", "--replace")
	clitest.Run(t, "", "kv", "list").WantOutput(t, "app/a\n")
	clitest.Succeed(t, "send", "typo/", "--to", "here/app/", "--mode", "repair", "--allow-empty")
	clitest.Succeed(t, "compare", empty, "here", "--repair", "a-to-b") // nothing is left to lose
}

func TestRepair_NoticesAnExportOfOnePrefix(t *testing.T) {
	clitest.StartNodeWithKeys(t, clitest.NewNode(t), "app/db/a", "app/web/a", "other")
	part := filepath.Join(t.TempDir(), "app.json")
	clitest.Succeed(t, "kv", "export", "app/", "-o", part)
	t.Setenv(cliutil.StrictVariable, "1")
	clitest.WantOnStderr(t, 1, "mass-delete", "compare", part, "here", "--repair", "a-to-b", "--yes", "--all")
	clitest.Succeed(t, "compare", part, "here", "--prefix", "app/", "--repair", "a-to-b", "--yes")
}

func TestSendFile_KeepsTTLs(t *testing.T) {
	clitest.StartNodeWithKeys(t, clitest.NewNode(t), "app/plain")
	clitest.Succeed(t, "kv", "put", "--ttl", "1h", "app/a", "1")
	export, snapshot := filepath.Join(t.TempDir(), "export"), filepath.Join(t.TempDir(), "snapshot")
	clitest.Succeed(t, "kv", "export", "-o", export)
	clitest.Succeed(t, "snapshot", "save", snapshot)
	for _, file := range []string{export, snapshot} {
		target := "here/" + filepath.Base(file) + "/"
		clitest.Succeed(t, "send", "app/", "--file", file, "--to", target)
		clitest.Succeed(t, "compare", "here/app/", target)
	}
}

func TestRestore_WarnsScriptsOfLikelyMistakes(t *testing.T) {
	l := clitest.NewNode(t)
	clitest.StartNodeWithKeys(t, l, "old/a", "old/b")
	file := filepath.Join(t.TempDir(), "old.snap")
	clitest.Succeed(t, "snapshot", "save", file)
	for _, c := range []struct {
		warning string
		args    []string
	}{
		{"mass-delete", []string{"snapshot", "restore", file}},
		{"mass-delete", []string{"restore", "--from", file, "--yes"}},
		{"mass-delete", []string{"restore", "--from", file, "--prefix", "app/", "--yes"}},
		{"the prefix is empty", []string{"undo", "", "--from", file, "--force", "--yes"}},
		{"the prefix is empty", []string{"send", "", "--file", file, "--to", "here", "--mode", "repair"}},
		{"the prefix is empty", []string{"compare", file, "here", "--prefix", "", "--repair", "a-to-b"}},
	} {
		l.Request("DELETE", "/v1/kv/old/?recurse", "")
		l.Request("PUT", "/v1/kv/app/a", "1")
		clitest.WantOnStderr(t, 0, c.warning, c.args...)
	}
	if r := clitest.Succeed(t, "snapshot", "restore", file); strings.Contains(r.Err, "warning") {
		t.Errorf("%+v", r)
	}
}

func TestSave_AsksBeforeReplacingKeysWithNone(t *testing.T) {
	l := clitest.NewNode(t)
	clitest.StartNodeWithKeys(t, l)
	for strict, args := range map[string][]string{"1": {"kv", "export", "-o"}, "0": {"snapshot", "save"}} {
		t.Setenv(cliutil.StrictVariable, strict)
		args = append(args, filepath.Join(t.TempDir(), "file"))
		l.Request("PUT", "/v1/kv/app/a", "1")
		clitest.Succeed(t, args...)
		l.Request("DELETE", "/v1/kv/app/a", "")
		clitest.WantOnStderr(t, 1, "nothing was changed", args...)
		clitest.Succeed(t, append(args, "--yes")...)
		clitest.Succeed(t, args...)
	}
}

func TestMirror_StopsIfARestoreRemovesMostKeys(t *testing.T) {
	clitest.StartNodeWithKeys(t, clitest.NewNode(t), "app/a")
	file := filepath.Join(t.TempDir(), "old.snap")
	clitest.Succeed(t, "snapshot", "save", file)
	clitest.Succeed(t, "kv", "put", "app/b", "1")
	clitest.Succeed(t, "kv", "put", "app/c", "1")
	source := os.Getenv("HOLDFAST_HTTP_ADDR")
	clitest.StartNodeWithKeys(t, clitest.NewNode(t))
	clitest.Succeed(t, "mirror", "app/", "--from", source, "--id", "m")
	clitest.Succeed(t, "snapshot", "restore", file, "--http-addr", source)
	clitest.WantOnStderr(t, 1, "nothing was deleted", "jobs", "switch", "m")
	clitest.Run(t, "", "kv", "list").WantOutput(t, "app/a\napp/b\napp/c\n")
}

func TestKVExport_ReportsKeysThatLoseTheirSession(t *testing.T) {
	l := clitest.NewNode(t)
	clitest.StartNodeWithKeys(t, l, "plain/a")
	l.Request("PUT", "/v1/kv/app/leader?acquire="+strings.TrimSpace(clitest.Succeed(t, "session", "create").Out), "1")
	clitest.WantOnStderr(t, 0, "a session holds app/leader", "kv", "export")
	if r := clitest.Succeed(t, "kv", "export", "plain/"); r.Err != "" {
		t.Errorf("%+v", r)
	}
}

func TestJobsSwitch_StopsWhileTheSourceHasLocks(t *testing.T) {
	l := clitest.NewNode(t)
	clitest.StartNodeWithKeys(t, l, "app/a")
	l.Request("PUT", "/v1/kv/app/leader?acquire="+strings.TrimSpace(clitest.Succeed(t, "session", "create").Out), "1")
	source := os.Getenv("HOLDFAST_HTTP_ADDR")
	clitest.StartNodeWithKeys(t, clitest.NewNode(t))
	clitest.Succeed(t, "mirror", "app/", "--from", source, "--id", "m")
	t.Setenv(cliutil.StrictVariable, "1")
	clitest.WantOnStderr(t, 1, "second holder", "jobs", "switch", "m")
	clitest.WantOnStderr(t, 1, "mirror", "kv", "put", "app/leader", "2")
	clitest.Succeed(t, "jobs", "switch", "m", "--yes")
	clitest.Succeed(t, "kv", "put", "app/leader", "2")
}
