package cli

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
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
