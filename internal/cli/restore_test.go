package cli

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/holdfast-db/holdfast/command"
)

func TestRestore_DiagnosesABadSnapshotFile(t *testing.T) {
	newFakeNode(t)
	path, good := newSnapshotFile(t)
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
			r := cli(t, "", append(args, path)...)
			if r.wantError(t, path+want); r.status != 1 || strings.Contains(r.err, "one restore") {
				t.Errorf("%q: %+v", args, r)
			}
		}
	}
}

func TestRestore_AdvisesOnCommonMistakes(t *testing.T) {
	newFakeNode(t)
	path, _ := newSnapshotFile(t)
	cli(t, "", "snapshot", "restore", path, "--prefix", "a").wantError(t, "holdfast restore --from FILE --prefix PREFIX")
	cli(t, "", "restore", "--from", path, "--to", "14:05").wantError(t, "use --at")
	cli(t, "", "restore", "--from", t.TempDir()).wantError(t, "contains no backup or journal; check --from")
	r := cli(t, "", "restore", "--from", path, "--prefix", "a", "-o", filepath.Join(t.TempDir(), "p.snap"))
	if r.status != 0 || !strings.Contains(r.err, `holdfast restore --from FILE --prefix "a"`) {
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

func TestUndo_NamesTheChangeThatDoesNotExist(t *testing.T) {
	newStubNode(t, func(w http.ResponseWriter, _ *http.Request) bool {
		http.Error(w, `{"error":"no_moment","message":"cannot restore that point in time: revision 99 does not exist yet"}`, http.StatusNotFound)
		return true
	})
	cli(t, "", "undo", "a/", "--change=99").wantError(t, "cannot undo change 99: revision 99 does not exist yet", "kv history")
}

func TestBackupOff_SaysWhereTheFilesRemain(t *testing.T) {
	status := `{"Settings":{"To":"/srv/backup"}}`
	newStubNode(t, func(w http.ResponseWriter, r *http.Request) bool {
		if r.Method != http.MethodGet {
			status = `{}`
			_, _ = io.WriteString(w, "true")
		} else {
			_, _ = io.WriteString(w, status)
		}
		return true
	})
	if r := cli(t, "", "backup", "off"); r.status != 0 || r.out != "stopped the backup; its files remain in /srv/backup\n" {
		t.Errorf("%+v", r)
	}
}

func TestPrintPlan_RestartedMemberIsCutOff(t *testing.T) {
	var out strings.Builder
	plan := command.PromotionPlan{Members: []command.Standing{{Name: "e1", Reachable: true, CutOff: "never"}}}
	if err := printPlan(&out, &plan); err != nil || !strings.Contains(out.String(), "since its start") {
		t.Errorf("%q, %v", &out, err)
	}
}

func TestImportExport_AdviseOnCommonMistakes(t *testing.T) {
	newFakeNode(t)
	cli(t, "", "import", "keys.json").wantError(t, "takes no arguments", "holdfast kv import FILE")
	r := cli(t, "", "kv", "export", "typo/", "-o", filepath.Join(t.TempDir(), "keys.json"))
	if r.status != 0 || !strings.Contains(r.err, `no key that begins with "typo/"`) {
		t.Errorf("%+v", r)
	}
}

func TestRestore_CallsABackupABackup(t *testing.T) {
	l := newSingleNode(t)
	l.start()
	defer func() { _ = l.stop() }()
	l.request("PUT", "/v1/kv/a", "1")
	l.waitMember()
	t.Setenv("HOLDFAST_HTTP_ADDR", l.cfg.HTTP)
	dir := filepath.Join(filepath.Dir(l.cfg.DataDir), "backup")
	if r := cli(t, "", "backup", "set", "--to", dir); r.status != 0 {
		t.Fatalf("%+v", r)
	}
	var r cliResult
	eventually(t, "the backup can be restored", func() bool {
		r = cli(t, "", "restore", "--from", dir, "-o", filepath.Join(t.TempDir(), "a.snap"))
		return r.status == 0
	})
	if !strings.Contains(r.err, "from the backup") {
		t.Error(r.err)
	}
}

func TestRestore_WritesADataDirectory(t *testing.T) {
	t.Setenv("HOLDFAST_HTTP_ADDR", "ignored:1")
	path, _ := newSnapshotFile(t, "acl/token/a")
	dir, partial := filepath.Join(t.TempDir(), "my data"), filepath.Join(t.TempDir(), "p.snap")
	restore := func(from string, more ...string) cliResult {
		return cli(t, "", append([]string{"restore", "--from", from, "--data-dir", dir, "--node", "n1", "--site", "home"}, more...)...)
	}
	for _, flag := range []string{"--prefix=a", "--output=x", "--dry-run", "--yes", "--reason=x", "--http-addr=a:1", "--token=x"} {
		name, _, _ := strings.Cut(flag, "=")
		restore(path, flag).wantError(t, name+" cannot be combined with --data-dir")
	}
	cli(t, "", "--token=x", "restore", "--from", path, "--data-dir", dir).wantError(t, "--token cannot be combined")
	cli(t, "", "restore", "--from", path, "--node", "n1").wantError(t, "--node only applies to --data-dir")
	cli(t, "", "restore", "--from", path, "--data-dir", dir).wantError(t, "needs --node and --site")
	restore(path, "--data-dir=").wantError(t, "--data-dir is empty")
	restore(path, "--site=a b").wantError(t, "not a valid name")
	restore(path, "--rev=2").wantError(t, "single point in time")
	cli(t, "", "restore", "--from", path, "--prefix", "a", "-o", partial)
	restore(partial).wantError(t, `holds only the keys that begin with "a"`)

	want := "holdfast agent --node n1 --site home --home --data-dir '" + dir + "' --datacenter east --acl\n"
	if r := restore(path, "--datacenter=east"); r.status != 0 || !strings.Contains(r.out, want) {
		t.Errorf("%+v", r)
	}
	restore(path).wantError(t, "is not empty")
}

func TestUndo_ListsLateConflictsAfterAShortPreview(t *testing.T) {
	defer func(was uint64) { previewKeys = was }(previewKeys)
	previewKeys = 1
	l := newSingleNode(t)
	l.start()
	defer func() { _ = l.stop() }()
	l.request("PUT", "/v1/kv/k/z", "old")
	t.Setenv("HOLDFAST_HTTP_ADDR", l.cfg.HTTP)
	var records strings.Builder
	for i := range 3000 {
		fmt.Fprintf(&records, `{"Key":"%d"}`+"\n", i)
	}
	l.request("PUT", "/v1/bulk/k/", records.String())
	var before []struct{ ModifyIndex uint64 }
	l.request("PUT", "/v1/kv/marker", "")
	if err := json.Unmarshal([]byte(l.request("GET", "/v1/kv/marker", "")), &before); err != nil {
		t.Fatal(err)
	}
	l.request("DELETE", "/v1/kv/k/?recurse", "")
	l.request("PUT", "/v1/kv/k/z", "new")

	r := cli(t, "", "undo", "k/", "--rev", fmt.Sprint(before[0].ModifyIndex), "--yes")
	if r.status != 1 || strings.Count(r.out, "CONFLICT k/z") != 1 || !strings.Contains(r.out, "3,000 recreated, 0 reverted, 0 deleted, 1 conflict") {
		t.Errorf("%+v", r)
	}
}

func TestRestore_NamesTheDeletedTokensThatItBringsBack(t *testing.T) {
	startBootstrapped(t)
	create := func(description string) string {
		return tokenFrom(t, "acl", "token", "create", "--policy", "global-management", "--description", description).AccessorID
	}
	leaked, kept := create("leaked"), create("kept")
	file := filepath.Join(t.TempDir(), "all.snap")
	succeed(t, "snapshot", "save", file)
	succeed(t, "acl", "token", "delete", leaked, "--yes")
	if r := succeed(t, "snapshot", "restore", file); !strings.Contains(r.err, leaked+" leaked") || strings.Contains(r.err, kept) {
		t.Errorf("%+v", r)
	}
}

func TestRestore_WarnsOfAStricterACLMode(t *testing.T) {
	startBootstrapped(t)
	file := filepath.Join(t.TempDir(), "all.snap")
	succeed(t, "snapshot", "save", file)
	t.Setenv("CONSUL_HTTP_TOKEN", "")
	l := startWithACL(t, "--bootstrap-expect=1", "--acl-default=allow")
	l.request("GET", "/readyz", "")
	l.waitMember()
	t.Setenv("CONSUL_HTTP_TOKEN", tokenFrom(t, "acl", "bootstrap").SecretID)
	for _, flag := range []string{"--dry-run", "--yes"} {
		if r := succeed(t, "snapshot", "restore", file, flag); !strings.Contains(r.err, "saved in the ACL mode deny") {
			t.Errorf("%s: %+v", flag, r)
		}
	}
}

func TestRestore_SaysThatItTurnsACLsOn(t *testing.T) {
	startBootstrapped(t)
	file := filepath.Join(t.TempDir(), "all.snap")
	succeed(t, "snapshot", "save", file)
	startNodeWithKeys(t, newSingleNode(t))
	wantOnStderr(t, 0, "the ACL mode becomes deny", "snapshot", "restore", file, "--yes")
}
