package backupcmd

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/clitest"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
)

func TestJournalPrint_ListsTheChangesAfterAGap(t *testing.T) {
	dir := t.TempDir()
	if err := os.CopyFS(dir, os.DirFS("../../../../feature/backup/journal/testdata/format-1")); err != nil {
		t.Fatal(err)
	}
	whole := clitest.Succeed(t, "backup", "journal", "print", dir, "--json").Out
	segments, _ := filepath.Glob(filepath.Join(dir, "*.segment"))
	if err := os.Remove(segments[0]); err != nil {
		t.Fatal(err)
	}
	r := clitest.Run(t, "", "backup", "journal", "print", dir, "--json")
	parts := regexp.MustCompile(`.*"Op":"gap".*\n`).Split(r.Out, -1)
	if r.Status == 0 || len(parts) != 2 || parts[1] == "" || !strings.HasSuffix(whole, parts[1]) {
		t.Fatalf("%+v", r)
	}
	clitest.Run(t, r.Out, "backup", "journal", "write", t.TempDir()).WantError(t, "are missing")
	if r := clitest.Run(t, parts[0]+parts[1], "backup", "journal", "write", t.TempDir()); r.Status != 0 {
		t.Errorf("%+v", r)
	}
}

func TestJournalWrite_KeepsTheCoverageOfAFilteredListing(t *testing.T) {
	clitest.StartBootstrapped(t)
	t.Chdir(t.TempDir())
	clitest.Succeed(t, "kv", "put", "a/z/1", "v")
	write := func(text string, args ...string) clitest.Result {
		return clitest.Run(t, text, append([]string{"backup", "journal", "write"}, args...)...)
	}
	list := func(args ...string) string {
		return clitest.Succeed(t, append([]string{"backup", "journal", "print", "--json"}, args...)...).Out
	}
	clitest.WantParts(t, write(`{"Op":"put","KV":{"Key":"a/z/1"},"Time":"2020-01-01T00:00:00Z"}
		{"Op":"put","KV":{"Key":"a/x/1"},"Time":"2022-01-01T00:00:00Z"}`, "whole"), 0)
	clitest.WantParts(t, write(list("whole", "--prefix=a/x/"), "part"), 0)
	clitest.WantParts(t, write(list("part"), "copy"), 0)
	for _, from := range []string{"--from=part", "--from=copy"} {
		clitest.WantParts(t, clitest.Run(t, "", "restore", from, "--prefix=a/", "--yes", "--allow=mismatch"), 1, "holds only")
		clitest.WantParts(t, clitest.Run(t, "", "restore", from, "--data-dir=data", "--node=n", "--site=home"), 1, "holds only")
		clitest.Succeed(t, "restore", from, "--prefix=a/x/", "--yes", "--allow=mismatch")
	}
	for _, text := range []string{list("whole", "--since=2021-01-01T00:00:00Z"), list("whole", "--prefix=a/z/") + list("part")} {
		clitest.WantParts(t, write(text, t.TempDir()), 1, "--allow mass-delete")
		clitest.WantParts(t, write(text, t.TempDir(), "--allow=mass-delete"), 0)
	}
	clitest.WantParts(t, write(list("whole", "--since=2019-01-01T00:00:00Z", "--until=2021-01-01T00:00:00Z"), "early"), 0)
}

func TestJournalWrite_KeepsTheACLModeAndMirrorsOfItsSource(t *testing.T) {
	long.Skip(t)
	clitest.StartBootstrapped(t)
	t.Chdir(t.TempDir())
	backup := filepath.Join(t.TempDir(), "backup")
	clitest.Succeed(t, "kv", "put", "a/x/1", "v")
	clitest.Succeed(t, "backup", "set", "--to", backup)
	listing := clitest.Succeed(t, "backup", "journal", "print", "--json", backup).Out
	if !strings.Contains(listing, `"ACLMode":"deny"`) {
		t.Fatal(listing)
	}
	listing += `{"Op":"put","KV":{"Key":"a/x/2"},"Mirrored":[{"Prefix":"a/x/"}]}`
	clitest.WantParts(t, clitest.Run(t, listing, "backup", "journal", "write", "first"), 0)
	clitest.WantParts(t, clitest.Run(t, clitest.Succeed(t, "backup", "journal", "print", "--json", "first").Out, "backup", "journal", "write", "copy"), 0)
	clitest.Succeed(t, "restore", "--from=copy", "-o", "file")

	clitest.StartNodeWithKeys(t, clitest.NewNode(t), "a/z")
	for _, from := range []string{"--from=copy", "--from=file"} {
		clitest.WantOnStderr(t, 1, "--allow expose", "restore", from, "--yes", "--allow=mismatch", "--prefix=a/x/")
		clitest.WantOnStderr(t, 1, "--allow expose", "restore", from, "--yes", "--allow=mismatch")
		clitest.WantOnStderr(t, 1, "partial mirror", "restore", from, "--yes", "--allow=expose", "--prefix=a/")
		offline := []string{"restore", from, "--node=n", "--site=home", "--data-dir", t.TempDir()}
		clitest.WantOnStderr(t, 1, "no tokens", offline...)
		clitest.Succeed(t, append(offline, "--allow=expose")...)
	}
	clitest.Succeed(t, "restore", "--from=copy", "--yes", "--allow=mismatch", "--allow=expose", "--all")
}
