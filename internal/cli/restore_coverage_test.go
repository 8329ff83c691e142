package cli

import (
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/holdfast-db/holdfast/internal/cli/cliutil"
)

// startNodeWithKeys starts a node that has the given keys, and points the CLI at it.
func startNodeWithKeys(t *testing.T, l *singleNode, keys ...string) {
	t.Helper()
	l.start()
	t.Cleanup(func() { _ = l.stop() })
	for _, key := range keys {
		l.request("PUT", "/v1/kv/"+key, "1")
	}
	l.waitMember()
	t.Setenv("HOLDFAST_HTTP_ADDR", l.cfg.HTTP)
}

// succeed runs a command that must exit with status 0.
func succeed(t *testing.T, args ...string) cliResult {
	t.Helper()
	r := cli(t, "", args...)
	if r.status != 0 {
		t.Fatalf("%q: %+v", args, r)
	}
	return r
}

func TestRestore_KeepsKeysThatTheFileDoesNotCover(t *testing.T) {
	l := newSingleNode(t)
	startNodeWithKeys(t, l, "app/web/a", "app/db/a", "other/long/a")
	dir := t.TempDir()
	full, part := filepath.Join(dir, "full.snap"), filepath.Join(dir, "part.snap")
	succeed(t, "snapshot", "save", full)
	succeed(t, "restore", "--from", full, "--prefix", "app/web/", "-o", part)
	const want = `holds only the keys that begin with "app/web/"`
	for _, args := range [][]string{
		{"snapshot", "restore", part},
		{"restore", "--from", part, "--yes"},
		{"restore", "--from", part, "--prefix", "app/", "--yes"},
		{"restore", "--from", part, "--prefix", "other/long/", "--yes"},
		{"undo", "app/", "--from", part, "--force", "--yes"},
		{"compare", part, "here", "--repair", "a-to-b"},
		{"compare", part, "here"},
	} {
		if r := cli(t, "", args...); r.status != 1 || !strings.Contains(r.err, want) {
			t.Errorf("%q: %+v", args, r)
		}
	}
	content, err := os.ReadFile(part)
	if err != nil {
		t.Fatal(err)
	}
	for _, path := range []string{"/v1/snapshot", "/v1/restore/?force", "/v1/restore/other/?force"} {
		req, _ := http.NewRequestWithContext(t.Context(), "PUT", "http://"+l.cfg.HTTP+path, strings.NewReader(string(content)))
		res, err := http.DefaultClient.Do(req)
		if err != nil {
			t.Fatal(err)
		}
		if _ = res.Body.Close(); res.StatusCode == http.StatusOK {
			t.Errorf("%s: %s", path, res.Status)
		}
	}
	cli(t, "", "kv", "list").wantOutput(t, "app/db/a\napp/web/a\nother/long/a\n")
	if r := succeed(t, "snapshot", "inspect", part); !strings.Contains(r.out, `prefix "app/web/"`) {
		t.Error(r.out)
	}

	// The file may still fill a cluster that has nothing to lose.
	l.request("DELETE", "/v1/kv/?recurse", "")
	succeed(t, "snapshot", "restore", part)
	cli(t, "", "kv", "list").wantOutput(t, "app/web/a\n")
}

func TestBackup_AbsenceIsReported(t *testing.T) {
	l := newSingleNode(t)
	startNodeWithKeys(t, l, "a")
	if r := succeed(t, "backup", "status"); !strings.Contains(r.err, "--strict") {
		t.Errorf("%+v", r)
	}
	if r := cli(t, "", "backup", "status", "--strict"); r.status != 1 {
		t.Errorf("%+v", r)
	}
	dir, copied := filepath.Join(filepath.Dir(l.cfg.DataDir), "backup"), t.TempDir()
	succeed(t, "backup", "set", "--to", dir)
	succeed(t, "journal", "verify", dir, "--strict")

	bases, _ := filepath.Glob(filepath.Join(dir, "*.base"))
	if err := os.Link(bases[0], filepath.Join(copied, filepath.Base(bases[0]))); err != nil {
		t.Fatal(err)
	}
	for _, args := range [][]string{
		{"journal", "verify", copied},
		{"journal", "print", copied},
		{"restore", "--from", copied, "--dry-run"},
	} {
		if r := succeed(t, args...); !strings.Contains(r.err, "no manifest.json") || strings.Contains(r.out, "intact") {
			t.Errorf("%q: %+v", args, r)
		}
	}
	if r := cli(t, "", "journal", "verify", copied, "--strict"); r.status != 1 {
		t.Errorf("%+v", r)
	}
	t.Setenv(cliutil.StrictVariable, "1")
	for _, line := range []string{"journal verify ", "restore --yes --from ", "restore -o " + filepath.Join(t.TempDir(), "file") + " --from "} {
		wantLine(t, line+copied, 1, "no manifest.json")
	}
}
