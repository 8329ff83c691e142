package inherit

import (
	"fmt"
	"os"
	"testing"

	"golang.org/x/sys/unix"
)

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// serviceDir returns a directory of user 7 and group 8.
func serviceDir(t *testing.T, mode uint32) string {
	dir := t.TempDir()
	if err := os.Chown(dir, 7, 8); err != nil {
		t.Skipf("this test runs only as root: %v", err)
	}
	check(t, unix.Chmod(dir, mode))
	return dir
}

func expect(t *testing.T, path, want string) {
	t.Helper()
	var s unix.Stat_t
	check(t, unix.Stat(path, &s))
	if got := fmt.Sprintf("%d:%d %o", s.Uid, s.Gid, s.Mode&0o7777); got != want {
		t.Errorf("%s: got %s, want %s", path, got, want)
	}
}

func TestMkdirAndCreate_FollowTheParent(t *testing.T) {
	defer unix.Umask(unix.Umask(0o027))
	for mode, want := range map[uint32]struct{ dir, file string }{
		0o0700: {"7:8 700", "7:8 600"},
		0o0755: {"7:8 700", "7:8 600"},
		0o1777: {"0:0 700", "0:0 600"},
		0o0770: {"7:8 770", "7:8 660"},
		0o2750: {"7:8 2750", "7:8 640"},
		0o2775: {"7:8 2770", "7:8 660"},
	} {
		dir := serviceDir(t, mode) + "/backup/"
		check(t, Mkdir(dir, 0o770))
		expect(t, dir, want.dir)
		for name, public := range map[string]bool{"private": false, "public": true} {
			f, err := Create(dir, name, public)
			check(t, err)
			check(t, f.Close())
			expect(t, dir+name, want.file)
		}
	}
}

func TestEntries_LeavesLinkedAndUnrelatedFiles(t *testing.T) {
	dir, outside := serviceDir(t, 0o700), t.TempDir()
	check(t, os.Mkdir(dir+"/log", 0o700))
	kept := []string{outside + "/a", outside + "/b", dir + "/unrelated"}
	for _, path := range append(kept, dir+"/log/1") {
		check(t, os.WriteFile(path, nil, 0o600))
	}
	check(t, os.Symlink(outside, dir+"/directory"))
	check(t, os.Symlink(outside+"/a", dir+"/symbolic"))
	check(t, os.Link(outside+"/b", dir+"/hard"))
	check(t, unix.Mkfifo(dir+"/pipe", 0o600))
	Entries(dir, func(name string) bool { return name != "unrelated" })
	expect(t, dir+"/log", "7:8 700")
	expect(t, dir+"/log/1", "7:8 600")
	for _, path := range kept {
		expect(t, path, "0:0 600")
	}
}
