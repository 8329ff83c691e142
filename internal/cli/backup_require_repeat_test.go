package cli

import (
	"errors"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

func TestBackupRequire_AppliesToCommandsThatSkipWrites(t *testing.T) {
	l, backup := newSingleNode(t), filepath.Join(t.TempDir(), "backup")
	startNodeWithKeys(t, l, "other/k")
	t.Chdir(dirWith(t, map[string]string{"d/k": "v", "doc.json": `{"k":"v"}`, "aside": `{"revision":2,"op":"put","key":"t/k","value":"dg=="}`}))
	timeout := directRetryTimeout
	directRetryTimeout = 0
	t.Cleanup(func() { directRetryTimeout = timeout })
	t.Setenv("VISUAL", "true")
	succeed(t, "backup", "set", "--to", backup)
	succeed(t, "kv", "put", "t/k", "v", "--journaled", "backup", "--wait", "1m")
	// The requirement is rejected whenever the backup takes longer than its short wait.
	for strings.Contains(cli(t, "", "backup", "require", "t/", "--wait", "200ms").err, "did not confirm") {
		t.Log("the backup has not caught up yet")
	}
	if err := errors.Join(os.Rename(backup, backup+".gone"), os.WriteFile(backup, nil, 0o600)); err != nil {
		t.Fatal(err)
	}
	wantOnStderr(t, 2, "not journaled", "kv", "put", "t/k", "w")
	wantOnStderr(t, 2, "not journaled", "kv", "put", "t/k", "v")
	revision := regexp.MustCompile(`index (\d+)`).FindStringSubmatch(succeed(t, "snapshot", "save", "s").out)[1]
	succeed(t, "kv", "sync", "d", "other/")
	succeed(t, "kv", "sync", "d", "other/")
	succeed(t, "snapshot", "save", "s2")
	succeed(t, "kv", "sync", "d", "t/", "--dry-run")
	for _, line := range []string{
		"kv sync d t/", "kv load doc.json t/", "kv edit t/k", "journal recover aside --yes",
		"undo t/ --yes --rev " + revision, "undo t/ --yes --rev " + revision + " --resume " + revision, "restore --from s --prefix t/ --yes",
		"compare s here --prefix t/ --repair a-to-b --yes", "send other/ --file s2 --to here/t/",
	} {
		if r := cli(t, "", strings.Fields(line)...); r.status == 0 || !strings.Contains(r.err, "not journaled") {
			t.Errorf("%s: %+v", line, r)
		}
	}
}
