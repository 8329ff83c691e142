package filescmd

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/clitest"
)

func TestCopyTree_WritesOnlyWhatDiffers(t *testing.T) {
	from := realPath(clitest.DirWith(t, map[string]string{"same": "1", "edited": "1", "spoiled": "1", "gone": "1", "d/a": "1"}))
	to, outside := t.TempDir()+"/staged", t.TempDir()
	must(t, copyTree(from, to, "."))
	must(t, os.Link(to+"/same", outside+"/same"), os.WriteFile(from+"/edited", []byte("2"), 0o600), os.Remove(from+"/gone"))
	// A hook may do anything to its copy.
	must(t, os.WriteFile(to+"/spoiled", []byte("x"), 0o600), os.MkdirAll(to+"/extra/dir", 0o700), os.RemoveAll(to+"/d"), os.Symlink(outside, to+"/d"))
	must(t, copyTree(from, to, "."))

	var got []string
	for _, pattern := range []string{"/*", "/*/*"} {
		names, _ := filepath.Glob(to + pattern)
		for _, name := range names {
			got = append(got, strings.TrimPrefix(name, to)+"="+string(clitest.ContentsOf(name)))
		}
	}
	if want := "/d= /edited=2 /same=1 /spoiled=1 /d/a=1"; strings.Join(got, " ") != want || isLink(to+"/d") {
		t.Errorf("got %q, want %q", got, want)
	}
	before, _ := os.Stat(outside + "/same")
	if after, _ := os.Stat(to + "/same"); !os.SameFile(before, after) {
		t.Error("an unchanged file was copied again")
	}
}
