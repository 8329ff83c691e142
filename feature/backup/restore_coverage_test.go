package backup_test

import (
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/clitest"
)

func TestRestore_KeepsKeysThatTheFileDoesNotCover(t *testing.T) {
	l := clitest.NewNode(t)
	clitest.StartNodeWithKeys(t, l, "app/web/a", "app/db/a", "other/long/a")
	dir := t.TempDir()
	full, part := filepath.Join(dir, "full.snap"), filepath.Join(dir, "part.snap")
	clitest.Succeed(t, "snapshot", "save", full)
	clitest.Succeed(t, "restore", "--from", full, "--prefix", "app/web/", "-o", part)
	const want = `holds only the keys that begin with "app/web/"`
	for _, args := range [][]string{
		{"snapshot", "restore", part},
		{"restore", "--from", part, "--yes"},
		{"restore", "--from", part, "--prefix", "app/", "--yes"},
		{"restore", "--from", part, "--prefix", "other/long/", "--yes"},
		{"undo", "app/", "--from", part, "--force", "--yes"},
		{"copy", "compare", part, "here", "--repair", "a-to-b"},
		{"copy", "compare", part, "here"},
	} {
		if r := clitest.Run(t, "", args...); r.Status != 1 || !strings.Contains(r.Err, want) {
			t.Errorf("%q: %+v", args, r)
		}
	}
	content, err := os.ReadFile(part)
	if err != nil {
		t.Fatal(err)
	}
	for _, path := range []string{"/v1/snapshot", "/v1/restore/?force", "/v1/restore/other/?force"} {
		req, _ := http.NewRequestWithContext(t.Context(), "PUT", "http://"+l.Config.HTTP+path, strings.NewReader(string(content)))
		res, err := http.DefaultClient.Do(req)
		if err != nil {
			t.Fatal(err)
		}
		_ = res.Body.Close()
		if res.StatusCode == http.StatusOK {
			t.Errorf("%s: %s", path, res.Status)
		}
	}
	clitest.Run(t, "", "kv", "list").WantOutput(t, "app/db/a\napp/web/a\nother/long/a\n")
	if r := clitest.Succeed(t, "snapshot", "inspect", part); !strings.Contains(r.Out, `prefix "app/web/"`) {
		t.Error(r.Out)
	}

	// The file may still fill a cluster that has nothing to lose.
	l.Request("DELETE", "/v1/kv/?recurse", "")
	clitest.Succeed(t, "snapshot", "restore", part, "--yes")
	clitest.Run(t, "", "kv", "list").WantOutput(t, "app/web/a\n")
}

func TestBackup_AbsenceIsReported(t *testing.T) {
	l := clitest.NewNode(t)
	clitest.StartNodeWithKeys(t, l, "a")
	clitest.WantLine(t, "backup status", 1, "has no backup")
	if r := clitest.Run(t, "", "backup", "status"); r.Status != 1 {
		t.Errorf("%+v", r)
	}
	dir, copied := filepath.Join(filepath.Dir(l.Config.DataDir), "backup"), t.TempDir()
	clitest.Succeed(t, "backup", "set", "--to", dir)
	clitest.Succeed(t, "backup", "journal", "verify", dir)

	bases, _ := filepath.Glob(filepath.Join(dir, "*.base"))
	if err := os.Link(bases[0], filepath.Join(copied, filepath.Base(bases[0]))); err != nil {
		t.Fatal(err)
	}
	for _, args := range [][]string{
		{"backup", "journal", "print", copied},
		{"restore", "--from", copied, "--dry-run"},
	} {
		r := clitest.Run(t, "", args...)
		if !strings.Contains(r.Err, "no manifest.json") || strings.Contains(r.Out, "intact") || (r.Status == 1) != (args[0] == "restore") {
			t.Errorf("%q: %+v", args, r)
		}
	}
	if r := clitest.Run(t, "", "backup", "journal", "verify", copied); r.Status != 1 {
		t.Errorf("%+v", r)
	}
	for _, line := range []string{"backup journal verify ", "restore --yes --from ", "restore -o " + filepath.Join(t.TempDir(), "file") + " --from "} {
		clitest.WantLine(t, line+copied, 1, "no manifest.json")
	}
}
