package jobscmd

import (
	"errors"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/clitest"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
)

func TestBackupRequire_AppliesToCommandsThatSkipWrites(t *testing.T) {
	long.Skip(t)
	l, backup := clitest.NewNode(t), filepath.Join(t.TempDir(), "backup")
	clitest.StartNodeWithKeys(t, l, "other/k")
	t.Chdir(clitest.DirWith(t, map[string]string{"d/k": "v", "doc.json": `{"k":"v"}`, "aside": `{"revision":2,"op":"put","key":"t/k","value":"dg=="}`}))
	timeout := directRetryTimeout
	directRetryTimeout = 0
	t.Cleanup(func() { directRetryTimeout = timeout })
	t.Setenv("VISUAL", "true")
	clitest.Succeed(t, "backup", "set", "--to", backup)
	clitest.Succeed(t, "kv", "put", "t/k", "v", "--journaled", "backup", "--wait", "1m")
	// The requirement is rejected whenever the backup takes longer than its short wait.
	for strings.Contains(clitest.Run(t, "", "backup", "require", "t/", "--wait", "200ms").Err, "did not confirm") {
		t.Log("the backup has not caught up yet")
	}
	if err := errors.Join(os.Rename(backup, backup+".gone"), os.WriteFile(backup, nil, 0o600)); err != nil {
		t.Fatal(err)
	}
	clitest.WantOnStderr(t, 2, "not journaled", "kv", "put", "t/k", "w")
	clitest.WantOnStderr(t, 2, "not journaled", "kv", "put", "t/k", "v")
	revision := regexp.MustCompile(`index (\d+)`).FindStringSubmatch(clitest.Succeed(t, "snapshot", "save", "s").Out)[1]
	clitest.Succeed(t, "kv", "sync", "d", "other/")
	clitest.Succeed(t, "kv", "sync", "d", "other/")
	clitest.Succeed(t, "snapshot", "save", "s2")
	clitest.Succeed(t, "kv", "sync", "d", "t/", "--dry-run")
	for _, line := range []string{
		"kv sync d t/", "kv load doc.json t/", "kv edit t/k", "backup journal recover aside --yes",
		"undo t/ --yes --rev " + revision, "undo t/ --yes --rev " + revision + " --resume " + revision, "restore --from s --prefix t/ --yes",
		"copy compare s here --prefix t/ --repair a-to-b --yes", "copy send other/ --file s2 --to here/t/",
	} {
		if r := clitest.Run(t, "", strings.Fields(line)...); r.Status == 0 || !strings.Contains(r.Err, "not journaled") {
			t.Errorf("%s: %+v", line, r)
		}
	}
}
