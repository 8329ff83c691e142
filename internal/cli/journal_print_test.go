package cli

import (
	"encoding/json"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/holdfast-db/holdfast/internal/cli/display"
)

func TestJournalPrint_ListsTheChangesAfterAGap(t *testing.T) {
	dir := t.TempDir()
	if err := os.CopyFS(dir, os.DirFS("../backup/journal/testdata/format-1")); err != nil {
		t.Fatal(err)
	}
	whole := succeed(t, "journal", "print", dir, "--json").out
	segments, _ := filepath.Glob(filepath.Join(dir, "*.segment"))
	if err := os.Remove(segments[0]); err != nil {
		t.Fatal(err)
	}
	r := cli(t, "", "journal", "print", dir, "--json")
	parts := regexp.MustCompile(`.*"Op":"gap".*\n`).Split(r.out, -1)
	if r.status == 0 || len(parts) != 2 || parts[1] == "" || !strings.HasSuffix(whole, parts[1]) {
		t.Fatalf("%+v", r)
	}
	cli(t, r.out, "journal", "write", t.TempDir()).wantError(t, "are missing")
	if r := cli(t, parts[0]+parts[1], "journal", "write", t.TempDir()); r.status != 0 {
		t.Errorf("%+v", r)
	}
}

func TestJournalWrite_KeepsTheCoverageOfAFilteredListing(t *testing.T) {
	startBootstrapped(t)
	t.Chdir(t.TempDir())
	succeed(t, "kv", "put", "a/z/1", "v")
	write := func(text string, args ...string) cliResult {
		return cli(t, text, append([]string{"journal", "write"}, args...)...)
	}
	list := func(args ...string) string {
		return succeed(t, append([]string{"journal", "print", "--json"}, args...)...).out
	}
	wantParts(t, write(`{"Op":"put","KV":{"Key":"a/z/1"},"Time":"2020-01-01T00:00:00Z"}
		{"Op":"put","KV":{"Key":"a/x/1"},"Time":"2022-01-01T00:00:00Z"}`, "whole"), 0)
	wantParts(t, write(list("whole", "--prefix=a/x/"), "part"), 0)
	wantParts(t, write(list("part"), "copy"), 0)
	for _, from := range []string{"--from=part", "--from=copy"} {
		wantParts(t, cli(t, "", "restore", from, "--prefix=a/", "--yes", "--allow-foreign"), 1, "holds only")
		wantParts(t, cli(t, "", "restore", from, "--data-dir=data", "--node=n", "--site=home"), 1, "holds only")
		succeed(t, "restore", from, "--prefix=a/x/", "--yes", "--allow-foreign")
	}
	t.Setenv("HOLDFAST_STRICT", "1")
	for _, text := range []string{list("whole", "--since=2021-01-01T00:00:00Z"), list("whole", "--prefix=a/z/") + list("part")} {
		wantParts(t, write(text, t.TempDir()), 1, "--partial")
		wantParts(t, write(text, t.TempDir(), "--partial"), 0)
	}
	wantParts(t, write(list("whole", "--since=2019-01-01T00:00:00Z", "--until=2021-01-01T00:00:00Z"), "early"), 0)
}

func TestJournalWrite_KeepsTheACLModeAndMirrorsOfItsSource(t *testing.T) {
	startBootstrapped(t)
	t.Chdir(t.TempDir())
	backup := filepath.Join(t.TempDir(), "backup")
	succeed(t, "kv", "put", "a/x/1", "v")
	succeed(t, "backup", "set", "--to", backup)
	// Protocol version 7 rejects a line with any other field than those of display.Change.
	plain := succeed(t, "journal", "print", "--json", backup)
	released := json.NewDecoder(strings.NewReader(plain.out))
	released.DisallowUnknownFields()
	if err := released.Decode(new(display.Change)); err != nil || !strings.Contains(plain.err, "ACL mode") {
		t.Errorf("%v: %+v", err, plain)
	}
	t.Setenv("HOLDFAST_STRICT", "1")
	listing := succeed(t, "journal", "print", "--json", backup).out
	if !strings.Contains(listing, `"ACLMode":"deny"`) {
		t.Fatal(listing)
	}
	listing += `{"Op":"put","KV":{"Key":"a/x/2"},"Mirrored":[{"Prefix":"a/x/"}]}`
	wantParts(t, cli(t, listing, "journal", "write", "first"), 0)
	wantParts(t, cli(t, succeed(t, "journal", "print", "--json", "first").out, "journal", "write", "copy"), 0)
	succeed(t, "restore", "--from=copy", "-o", "file")

	startNodeWithKeys(t, newSingleNode(t), "a/z")
	for _, from := range []string{"--from=copy", "--from=file"} {
		wantOnStderr(t, 1, "stricter ACLs", "restore", from, "--yes", "--allow-foreign", "--prefix=a/x/")
		wantOnStderr(t, 1, "stricter ACLs", "restore", from, "--yes", "--allow-foreign")
		wantOnStderr(t, 1, "partial mirror", "restore", from, "--yes", "--allow-foreign", "--allow-wider", "--prefix=a/")
		offline := []string{"restore", from, "--node=n", "--site=home", "--data-dir", t.TempDir()}
		wantOnStderr(t, 1, "no tokens", offline...)
		succeed(t, append(offline, "--allow-wider")...)
	}
	succeed(t, "restore", "--from=copy", "--yes", "--allow-foreign", "--allow-wider", "--all")
}
