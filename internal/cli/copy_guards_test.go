package cli

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/holdfast-db/holdfast/internal/cli/cliutil"
)

// wantOnStderr runs a command, and checks its exit status and a part of its standard error.
func wantOnStderr(t *testing.T, status int, part string, args ...string) {
	t.Helper()
	if r := cli(t, "", args...); r.status != status || !strings.Contains(r.err, part) {
		t.Errorf("%q: want status %d and %q, got %+v", args, status, part, r)
	}
}

func TestRepair_RejectsAnEmptySource(t *testing.T) {
	startNodeWithKeys(t, newSingleNode(t), "app/a")
	empty := filepath.Join(t.TempDir(), "empty.json")
	succeed(t, "kv", "export", "typo/", "-o", empty)
	wantOnStderr(t, 1, "--allow-empty", "send", "typo/", "--to", "here/app/", "--mode", "repair", "--yes")
	wantOnStderr(t, 1, "--allow-empty", "compare", empty, "here", "--repair", "a-to-b")
	wantOnStderr(t, 1, "--allow-empty", "import", "--from", empty, "--mode", "repair")
	wantOnStderr(t, 1, "--allow-empty", "mirror", "typo/", "--to", "here/app/", "--replace")
	wantOnStderr(t, 1, "no effect", "send", "typo/", "--to", "here/app/", "--allow-empty")
	cli(t, "", "kv", "list").wantOutput(t, "app/a\n")
	succeed(t, "send", "typo/", "--to", "here/app/", "--mode", "repair", "--allow-empty")
	succeed(t, "compare", empty, "here", "--repair", "a-to-b") // nothing is left to lose
}

func TestRepair_NoticesAnExportOfOnePrefix(t *testing.T) {
	startNodeWithKeys(t, newSingleNode(t), "app/db/a", "app/web/a", "other")
	part := filepath.Join(t.TempDir(), "app.json")
	succeed(t, "kv", "export", "app/", "-o", part)
	t.Setenv(cliutil.StrictVariable, "1")
	wantOnStderr(t, 1, `such as "other"`, "compare", part, "here", "--repair", "a-to-b", "--yes", "--all")
	succeed(t, "compare", part, "here", "--prefix", "app/", "--repair", "a-to-b", "--yes")
	t.Setenv(cliutil.StrictVariable, "")
	// A copy has no recorded prefix, so its keys only suggest one.
	part += ".copy"
	editFile(t, part, succeed(t, "kv", "export", "app/").out)
	wantOnStderr(t, 0, `only keys that begin with "app/"`, "import", "--from", part, "--mode", "repair")
}

func TestSendFile_KeepsTTLs(t *testing.T) {
	startNodeWithKeys(t, newSingleNode(t), "app/plain")
	succeed(t, "kv", "put", "--ttl", "1h", "app/a", "1")
	export, snapshot := filepath.Join(t.TempDir(), "export"), filepath.Join(t.TempDir(), "snapshot")
	succeed(t, "kv", "export", "-o", export)
	succeed(t, "snapshot", "save", snapshot)
	for _, file := range []string{export, snapshot} {
		target := "here/" + filepath.Base(file) + "/"
		succeed(t, "send", "app/", "--file", file, "--to", target)
		succeed(t, "compare", "here/app/", target)
	}
}

func TestRestore_WarnsScriptsOfLikelyMistakes(t *testing.T) {
	l := newSingleNode(t)
	startNodeWithKeys(t, l, "old/a", "old/b")
	file := filepath.Join(t.TempDir(), "old.snap")
	succeed(t, "snapshot", "save", file)
	for _, c := range []struct {
		warning string
		args    []string
	}{
		{"most of the cluster's keys", []string{"snapshot", "restore", file}},
		{"most of the cluster's keys", []string{"restore", "--from", file, "--yes"}},
		{`no key that begins with "app/"`, []string{"restore", "--from", file, "--prefix", "app/", "--yes"}},
		{"the prefix is empty", []string{"undo", "", "--from", file, "--force", "--yes"}},
		{"the prefix is empty", []string{"send", "", "--file", file, "--to", "here", "--mode", "repair"}},
		{"the prefix is empty", []string{"compare", file, "here", "--prefix", "", "--repair", "a-to-b"}},
	} {
		l.request("DELETE", "/v1/kv/old/?recurse", "")
		l.request("PUT", "/v1/kv/app/a", "1")
		wantOnStderr(t, 0, c.warning, c.args...)
	}
	if r := succeed(t, "snapshot", "restore", file); strings.Contains(r.err, "warning") {
		t.Errorf("%+v", r)
	}
}

func TestSave_AsksBeforeReplacingKeysWithNone(t *testing.T) {
	l := newSingleNode(t)
	startNodeWithKeys(t, l)
	for strict, args := range map[string][]string{"1": {"kv", "export", "-o"}, "0": {"snapshot", "save"}} {
		t.Setenv(cliutil.StrictVariable, strict)
		args = append(args, filepath.Join(t.TempDir(), "file"))
		l.request("PUT", "/v1/kv/app/a", "1")
		succeed(t, args...)
		l.request("DELETE", "/v1/kv/app/a", "")
		wantOnStderr(t, 1, "no keys to save", args...)
		wantOnStderr(t, 0, "no keys to save", append(args, "--yes")...)
		succeed(t, args...)
	}
}

func TestMirror_StopsIfARestoreRemovesMostKeys(t *testing.T) {
	startNodeWithKeys(t, newSingleNode(t), "app/a")
	file := filepath.Join(t.TempDir(), "old.snap")
	succeed(t, "snapshot", "save", file)
	succeed(t, "kv", "put", "app/b", "1")
	succeed(t, "kv", "put", "app/c", "1")
	source := os.Getenv("HOLDFAST_HTTP_ADDR")
	startNodeWithKeys(t, newSingleNode(t))
	succeed(t, "mirror", "app/", "--from", source, "--id", "m")
	succeed(t, "snapshot", "restore", file, "--http-addr", source)
	wantOnStderr(t, 1, "nothing was deleted", "jobs", "switch", "m")
	cli(t, "", "kv", "list").wantOutput(t, "app/a\napp/b\napp/c\n")
}

func TestKVExport_ReportsKeysThatLoseTheirSession(t *testing.T) {
	l := newSingleNode(t)
	startNodeWithKeys(t, l, "plain/a")
	l.request("PUT", "/v1/kv/app/leader?acquire="+strings.TrimSpace(succeed(t, "session", "create").out), "1")
	wantOnStderr(t, 0, "a session holds app/leader", "kv", "export")
	if r := succeed(t, "kv", "export", "plain/"); r.err != "" {
		t.Errorf("%+v", r)
	}
}

func TestJobsSwitch_StopsWhileTheSourceHasLocks(t *testing.T) {
	l := newSingleNode(t)
	startNodeWithKeys(t, l, "app/a")
	l.request("PUT", "/v1/kv/app/leader?acquire="+strings.TrimSpace(succeed(t, "session", "create").out), "1")
	source := os.Getenv("HOLDFAST_HTTP_ADDR")
	startNodeWithKeys(t, newSingleNode(t))
	succeed(t, "mirror", "app/", "--from", source, "--id", "m")
	t.Setenv(cliutil.StrictVariable, "1")
	wantOnStderr(t, 1, "second holder", "jobs", "switch", "m")
	wantOnStderr(t, 1, "mirror", "kv", "put", "app/leader", "2")
	succeed(t, "jobs", "switch", "m", "--yes")
	succeed(t, "kv", "put", "app/leader", "2")
}
