package restorecmd

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/clitest"
	"github.com/holdfast-db/holdfast/command"
)

func TestRestore_DiagnosesABadSnapshotFile(t *testing.T) {
	clitest.NewFakeNode(t)
	path, good := clitest.NewSnapshotFile(t)
	for content, want := range map[string]string{
		"":                           " is empty",
		"hello":                      " is not a Holdfast snapshot file",
		strings.Repeat("hello", 100): " is not a Holdfast snapshot file",
		string(good[:len(good)/2]):   " is truncated",
	} {
		if err := os.WriteFile(path, []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
		for _, args := range [][]string{{"snapshot", "inspect"}, {"snapshot", "restore"}, {"restore", "--from"}} {
			r := clitest.Run(t, "", append(args, path)...)
			r.WantError(t, path+want)
			if r.Status != 1 || strings.Contains(r.Err, "one restore") {
				t.Errorf("%q: %+v", args, r)
			}
		}
	}
}

func TestRestore_AdvisesOnCommonMistakes(t *testing.T) {
	clitest.NewFakeNode(t)
	path, _ := clitest.NewSnapshotFile(t)
	clitest.Run(t, "", "snapshot", "restore", path, "--prefix", "a").WantError(t, "holdfast restore --from FILE --prefix PREFIX")
	clitest.Run(t, "", "restore", "--from", path, "--to", "14:05").WantError(t, "use --at")
	clitest.Run(t, "", "restore", "--from", t.TempDir()).WantError(t, "contains no backup or journal; check --from")
	r := clitest.Run(t, "", "restore", "--from", path, "--prefix", "a", "-o", filepath.Join(t.TempDir(), "p.snap"))
	if r.Status != 0 || !strings.Contains(r.Err, `holdfast restore --from FILE --prefix "a"`) {
		t.Errorf("%+v", r)
	}
}

func TestUndo_DoesNotBlameOthersForAnUnknownAuthor(t *testing.T) {
	var out strings.Builder
	err := new(undoFlags).printStep(&out, command.UndoStep{Key: "a", Conflict: command.ConflictOthers})
	if err != nil || !strings.Contains(out.String(), "kept, changed by an unknown author") {
		t.Errorf("%q, %v", &out, err)
	}
}

func TestUndo_NamesTheAuthorOnlyIfItIsKnown(t *testing.T) {
	for want, author := range map[string]command.Author{
		"change 7 via n1 at home":              {Node: "n1", Site: "home"},
		"change 7 by deploys (via n1 at home)": {Token: "deploys", Node: "n1", Site: "home"},
	} {
		var out strings.Builder
		err := new(undoFlags).printStep(&out, command.UndoStep{Key: "a", Index: 7, Author: &author})
		if err != nil || !strings.Contains(out.String(), want) {
			t.Errorf("got %q and %v, want %q", &out, err, want)
		}
	}
}

func TestUndo_NamesTheChangeThatDoesNotExist(t *testing.T) {
	clitest.NewStubNode(t, func(w http.ResponseWriter, _ *http.Request) bool {
		http.Error(w, `{"error":"no_moment","message":"cannot restore that point in time: revision 99 does not exist yet"}`, http.StatusNotFound)
		return true
	})
	clitest.Run(t, "", "undo", "a/", "--change=99").WantError(t, "cannot undo change 99: revision 99 does not exist yet", "kv history")
}

func TestBackupOff_SaysWhereTheFilesRemain(t *testing.T) {
	status := `{"Settings":{"To":"/srv/backup"}}`
	clitest.NewStubNode(t, func(w http.ResponseWriter, r *http.Request) bool {
		if r.URL.Path == "/v1/plan/backup" {
			_, _ = io.WriteString(w, "{}")
		} else if r.Method != http.MethodGet {
			status = `{}`
			_, _ = io.WriteString(w, "true")
		} else {
			_, _ = io.WriteString(w, status)
		}
		return true
	})
	if r := clitest.Run(t, "", "backup", "off"); r.Status != 0 || r.Out != "stopped the backup; its files remain in /srv/backup\n" {
		t.Errorf("%+v", r)
	}
}

func TestRestore_CallsABackupABackup(t *testing.T) {
	l := clitest.NewNode(t)
	l.Start()
	defer func() { _ = l.Stop() }()
	l.Request("PUT", "/v1/kv/a", "1")
	l.WaitMember()
	t.Setenv("HOLDFAST_HTTP_ADDR", l.Config.HTTP)
	dir := filepath.Join(filepath.Dir(l.Config.DataDir), "backup")
	if r := clitest.Run(t, "", "backup", "set", "--to", dir); r.Status != 0 {
		t.Fatalf("%+v", r)
	}
	var r clitest.Result
	clitest.Eventually(t, "the backup can be restored", func() bool {
		r = clitest.Run(t, "", "restore", "--from", dir, "-o", filepath.Join(t.TempDir(), "a.snap"))
		return r.Status == 0
	})
	if !strings.Contains(r.Err, "from the backup") {
		t.Error(r.Err)
	}
}

func TestRestore_WritesADataDirectory(t *testing.T) {
	t.Setenv("HOLDFAST_HTTP_ADDR", "ignored:1")
	path, _ := clitest.NewSnapshotFile(t, "acl/token/a")
	dir, partial := filepath.Join(t.TempDir(), "my data"), filepath.Join(t.TempDir(), "p.snap")
	restore := func(from string, more ...string) clitest.Result {
		return clitest.Run(t, "", append([]string{"restore", "--from", from, "--data-dir", dir, "--node", "n1", "--site", "home"}, more...)...)
	}
	for _, flag := range []string{"--prefix=a", "--output=x", "--dry-run", "--yes", "--reason=x", "--http-addr=a:1", "--token=x"} {
		name, _, _ := strings.Cut(flag, "=")
		restore(path, flag).WantError(t, name+" cannot be combined with --data-dir")
	}
	clitest.Run(t, "", "--token=x", "restore", "--from", path, "--data-dir", dir).WantError(t, "--token cannot be combined")
	clitest.Run(t, "", "restore", "--from", path, "--node", "n1").WantError(t, "--node only applies to --data-dir")
	clitest.Run(t, "", "restore", "--from", path, "--data-dir", dir).WantError(t, "needs --node and --site")
	restore(path, "--data-dir=").WantError(t, "--data-dir is empty")
	restore(path, "--site=a b").WantError(t, "not a valid name")
	restore(path, "--rev=2").WantError(t, "single point in time")
	clitest.Run(t, "", "restore", "--from", path, "--prefix", "a", "-o", partial)
	restore(partial).WantError(t, `holds only the keys that begin with "a"`)

	want := "holdfast agent --node n1 --site home --home --data-dir '" + dir + "' --datacenter east --acl\n"
	if r := restore(path, "--datacenter=east"); r.Status != 0 || !strings.Contains(r.Out, want) {
		t.Errorf("%+v", r)
	}
	restore(path).WantError(t, "is not empty")
}

func TestUndo_ListsLateConflictsAfterAShortPreview(t *testing.T) {
	defer func(was uint64) { previewKeys = was }(previewKeys)
	previewKeys = 1
	l := clitest.NewNode(t)
	l.Start()
	defer func() { _ = l.Stop() }()
	l.Request("PUT", "/v1/kv/k/z", "old")
	t.Setenv("HOLDFAST_HTTP_ADDR", l.Config.HTTP)
	var records strings.Builder
	for i := range 3000 {
		fmt.Fprintf(&records, `{"Key":"%d"}`+"\n", i)
	}
	l.Request("PUT", "/v1/bulk/k/", records.String())
	var before []struct{ ModifyIndex uint64 }
	l.Request("PUT", "/v1/kv/marker", "")
	if err := json.Unmarshal([]byte(l.Request("GET", "/v1/kv/marker", "")), &before); err != nil {
		t.Fatal(err)
	}
	l.Request("DELETE", "/v1/kv/k/?recurse", "")
	l.Request("PUT", "/v1/kv/k/z", "new")

	r := clitest.Run(t, "", "undo", "k/", "--rev", fmt.Sprint(before[0].ModifyIndex), "--yes")
	if r.Status != 1 || strings.Count(r.Out, "CONFLICT k/z") != 1 || !strings.Contains(r.Out, "3,000 recreated, 0 reverted, 0 deleted, 1 conflict") {
		t.Errorf("%+v", r)
	}
}

func TestRestore_NamesTheDeletedTokensThatItBringsBack(t *testing.T) {
	clitest.StartBootstrapped(t)
	create := func(description string) string {
		return clitest.TokenFrom(t, "acl", "token", "create", "--policy", "global-management", "--description", description).AccessorID
	}
	leaked, kept := create("leaked"), create("kept")
	file := filepath.Join(t.TempDir(), "all.snap")
	clitest.Succeed(t, "snapshot", "save", file)
	clitest.Succeed(t, "acl", "token", "delete", leaked, "--yes")
	if r := clitest.Succeed(t, "snapshot", "restore", file, "--yes", "--allow", "expose"); !strings.Contains(r.Err, leaked+" leaked") || strings.Contains(r.Err, kept) {
		t.Errorf("%+v", r)
	}
}

func TestRestore_WarnsOfAStricterACLMode(t *testing.T) {
	clitest.StartBootstrapped(t)
	file := filepath.Join(t.TempDir(), "all.snap")
	clitest.Succeed(t, "snapshot", "save", file)
	t.Setenv("CONSUL_HTTP_TOKEN", "")
	l := clitest.StartWithACL(t, "--bootstrap-expect=1", "--acl-default=allow")
	l.Request("GET", "/readyz", "")
	l.WaitMember()
	t.Setenv("CONSUL_HTTP_TOKEN", clitest.TokenFrom(t, "acl", "bootstrap").SecretID)
	for _, flag := range []string{"--dry-run", "--yes"} {
		if r := clitest.Succeed(t, "snapshot", "restore", file, flag); !strings.Contains(r.Err, "saved in the ACL mode deny") {
			t.Errorf("%s: %+v", flag, r)
		}
	}
}

func TestRestore_SaysThatItTurnsACLsOn(t *testing.T) {
	clitest.StartBootstrapped(t)
	file := filepath.Join(t.TempDir(), "all.snap")
	clitest.Succeed(t, "snapshot", "save", file)
	clitest.StartNodeWithKeys(t, clitest.NewNode(t))
	clitest.WantOnStderr(t, 0, "saved in the ACL mode deny", "snapshot", "restore", file, "--yes")
}
