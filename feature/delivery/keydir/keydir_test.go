package keydir

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/command"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// tree creates a directory from entries of the form "file=value" and "link>target".
func tree(t *testing.T, entries string) string {
	t.Helper()
	dir := t.TempDir()
	for e := range strings.FieldsSeq(entries) {
		at := strings.IndexAny(e, "=>")
		name := filepath.Join(dir, e[:at])
		must(t, os.MkdirAll(filepath.Dir(name), 0o755))
		if e[at] == '>' {
			must(t, os.Symlink(e[at+1:], name))
		} else {
			must(t, os.WriteFile(name, []byte(e[at+1:]), 0o600))
		}
	}
	return dir
}

// wantTree compares a directory with entries in the form of tree. An empty directory is "name/".
func wantTree(t *testing.T, dir, want string) {
	t.Helper()
	var got []string
	must(t, fs.WalkDir(os.DirFS(dir), ".", func(name string, _ fs.DirEntry, err error) error {
		full := filepath.Join(dir, name)
		if target, err := os.Readlink(full); err == nil {
			got = append(got, name+">"+target)
		} else if value, err := os.ReadFile(full); err == nil {
			got = append(got, name+"="+string(value))
		} else if entries, _ := os.ReadDir(full); len(entries) == 0 {
			got = append(got, name+"/")
		}
		return err
	}))
	if strings.Join(got, " ") != want {
		t.Errorf("the directory has %q, want %q", got, want)
	}
}

// give gives w keys of the form "key=value", in place of those that it has.
func give(w *Writer, keys string) {
	next := map[string]*command.Record{}
	for name := range w.files {
		next[name] = nil
	}
	for e := range strings.FieldsSeq(keys) {
		key, value, _ := strings.Cut(e, "=")
		next[key] = &command.Record{Value: []byte(value)}
		if old, ok := w.files[key]; ok && string(old.value) == value {
			delete(next, key)
		}
	}
	for name, r := range next {
		w.Want(name, r)
	}
}

// write calls give and w.Write, and returns the names that failed.
func write(t *testing.T, w *Writer, keys string) (failed string) {
	t.Helper()
	give(w, keys)
	r, err := w.Write()
	must(t, err)
	var names []string
	for _, f := range r.Failed {
		names = append(names, f.Name)
	}
	slices.Sort(names)
	return strings.Join(names, " ")
}

func TestRead_SelectsFiles(t *testing.T) {
	const messy = "a=1 a~=x .a.swp=x #a#=x .git/config=x .env=2 d/b.md=3 d/c=4"
	for _, c := range []struct {
		tree   string
		filter Filter
		want   string
	}{
		{messy, Filter{}, "p/a=1 p/d/b.md=3 p/d/c=4"},
		{messy, Filter{Hidden: true, Exclude: []string{"*.md", "./d/c"}}, "p/.env=2 p/a=1"},
		{"d/a=1 e>d f>d/a", Filter{}, "p/d/a=1 p/e/a=1 p/f=1"},
		{"..2026_01/a=1 ..2026_01/d/b=2 ..2025_01/a=old ..data>..2026_01 a>..data/a", Filter{Hidden: true}, "p/a=1 p/d/b=2"},
		{"a=1 ..data>..", Filter{}, "p/a=1"},
	} {
		contents, err := Read(tree(t, c.tree), "p/", c.filter)
		must(t, err)
		var got []string
		for _, r := range contents.Records {
			got = append(got, r.Key+"="+string(r.Value))
		}
		if strings.Join(got, " ") != c.want {
			t.Errorf("%s: got %q, want %q", c.tree, got, c.want)
		}
	}
}

func TestRead_RejectsWhatItCannotStore(t *testing.T) {
	pipe, large := tree(t, ""), tree(t, "a=")
	must(t, syscall.Mkfifo(filepath.Join(pipe, "a"), 0o600))
	must(t, os.Truncate(filepath.Join(large, "a"), maxFileSize+1))
	for dir, want := range map[string]string{
		tree(t, "a>"+tree(t, "secret=x")):      "leads outside",
		tree(t, "a>.git/config .git/config=x"): "version control",
		tree(t, "a>missing"):                   "cannot follow",
		tree(t, "d/a>.."):                      "contains it",
		filepath.Join(pipe, "missing"):         "no such file",
		filepath.Join(pipe, "a"):               "not a directory",
		pipe:                                   "not a regular file",
		large:                                  "no value can have more",
	} {
		if _, err := Read(dir, "", Filter{}); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}

func TestWriter_StaysInsideTheDirectory(t *testing.T) {
	top := tree(t, "in/dir>../out in/file>../out/a in/stale>../out out/a=1")
	w := &Writer{Dir: filepath.Join(top, "in"), Prune: true, Filter: Filter{Hidden: true}}
	failed := write(t, w, "../out/a=x /abs=x a//b=x dir/a=x file=2 .GIT/hooks/x=x both=x both/a=3 marker/= full/=x")
	if want := "../out/a /abs a//b both dir/a full/"; failed != want {
		t.Errorf("failed: %q, want %q", failed, want)
	}
	wantTree(t, top, "in/both/a=3 in/dir>../out in/file=2 in/marker/ out/a=1")
}

func TestWriter_DeletesOnlyItsOwnFilesWithoutPrune(t *testing.T) {
	w := &Writer{Dir: tree(t, "mine=1")}
	write(t, w, "a=1 d/e/b=2 edited=3")
	must(t, os.WriteFile(filepath.Join(w.Dir, "edited"), []byte("4"), 0o600))
	var warning string
	w.Warn = func(message string) { warning += message }
	if failed := write(t, w, "a/b=5"); failed != "" || !strings.Contains(warning, "edited") {
		t.Errorf("failed: %q, warning: %q", failed, warning)
	}
	wantTree(t, w.Dir, "a/b=5 edited=4 mine=1")
}

func TestWriter_PrunesAllButSkippedNames(t *testing.T) {
	const before = ".git/config=1 a=2 d/e/b=3 keep.md=4 old/c=5"
	w := &Writer{Dir: tree(t, before), Prune: true, Filter: Filter{Exclude: []string{"*.md"}}}
	give(w, "a/b=6 d=7")
	if r, err := w.Plan(); err != nil || len(r.Failed) > 0 {
		t.Errorf("got %+v, %v", r, err)
	}
	wantTree(t, w.Dir, before)
	if failed := write(t, w, "a/b=6 d=7"); failed != "" {
		t.Errorf("failed: %q", failed)
	}
	wantTree(t, w.Dir, ".git/config=1 a/b=6 d=7 keep.md=4 old/")
}

// A run that is killed may have deleted the files of a directory, but not the directory.
func TestWriter_PrunesOnlyTheEmptyDirectoriesThatBlockAFile(t *testing.T) {
	w := &Writer{Dir: t.TempDir(), Prune: true}
	for _, dir := range []string{"a", "d/x/y", "other"} {
		must(t, os.MkdirAll(filepath.Join(w.Dir, dir), 0o700))
	}
	if failed := write(t, w, "a=1 d=2"); failed != "" {
		t.Errorf("failed: %q", failed)
	}
	wantTree(t, w.Dir, "a=1 d=2 other/")
}

func TestWriter_ReplacesFilesWithSafeModes(t *testing.T) {
	w := &Writer{Dir: tree(t, "old=1 same=1")}
	stat := func(name string, want fs.FileMode) fs.FileInfo {
		t.Helper()
		info, err := os.Stat(filepath.Join(w.Dir, name))
		must(t, err)
		if info.Mode().Perm() != want {
			t.Errorf("%s has mode %v, want %v", name, info.Mode(), want)
		}
		return info
	}
	must(t, os.Chmod(filepath.Join(w.Dir, "old"), 0o640))
	old, same := stat("old", 0o640), stat("same", 0o600)
	write(t, w, "d/new=1 old=2 same=1")
	if os.SameFile(old, stat("old", 0o640)) || !os.SameFile(same, stat("same", 0o600)) {
		t.Error("a changed file must be replaced, and an unchanged one kept")
	}
	stat("d", 0o700)
	stat("d/new", 0o600)
	w.Mode, w.Examine = 0o644, true
	write(t, w, "e/new=1 same=1")
	stat("e", 0o755)
	stat("same", 0o644)
}

func TestWriter_DetectsNamesThatDifferOnlyInCase(t *testing.T) {
	w := &Writer{Dir: tree(t, ""), lstat: func(root *os.Root, name string) (fs.FileInfo, error) {
		entries, _ := listDir(root, path.Dir(name))
		for _, e := range entries {
			if strings.EqualFold(e.Name(), path.Base(name)) {
				return e.Info()
			}
		}
		return nil, fs.ErrNotExist
	}}
	if failed := write(t, w, "A=1 a=2 D/b=3 d/c=4"); failed != "a d/c" {
		t.Errorf("failed: %q", failed)
	}
	wantTree(t, w.Dir, "A=1 D/b=3")
}

func TestWriter_RemovesTheTemporaryFilesOfAKilledRun(t *testing.T) {
	for _, c := range []struct {
		prune bool
		key   string
	}{{true, "db=1"}, {false, "db/host=1"}} {
		dir := t.TempDir()
		left := filepath.Join(dir, "db", ".holdfast-tmp-"+strings.Repeat("A", 26))
		must(t, os.Mkdir(filepath.Dir(left), 0o700))
		must(t, os.WriteFile(left, nil, 0o600))
		failed := write(t, &Writer{Dir: dir, Prune: c.prune}, c.key)
		if _, err := os.Stat(left); err == nil || failed != "" {
			t.Errorf("%+v: the file is left, or %q failed", c, failed)
		}
	}
}

func TestWriter_KeepsPermissionsWhenAKeyReturns(t *testing.T) {
	for _, prune := range []bool{false, true} {
		w := Writer{Dir: tree(t, "d/a=1"), Prune: prune}
		modes := map[string]fs.FileMode{"d": 0o750, "d/a": 0o640}
		for name, mode := range modes {
			must(t, os.Chmod(filepath.Join(w.Dir, name), mode))
		}
		for _, key := range []string{"d/a", "b", "d/a"} {
			write(t, &w, key+"=1")
		}
		for name, mode := range modes {
			info, err := os.Stat(filepath.Join(w.Dir, name))
			must(t, err)
			if info.Mode().Perm() != mode {
				t.Errorf("prune %v: %s has mode %v", prune, name, info.Mode())
			}
		}
	}
}

func TestWriter_NamesFilesOnlyAfterTheirSync(t *testing.T) {
	w := &Writer{Dir: tree(t, "a=old d/b=old")}
	var synced []string
	w.syncAll = func(files []*os.File) []error {
		errs := make([]error, len(files))
		for i, f := range files {
			value, err := os.ReadFile(f.Name())
			switch {
			case err != nil: // a directory
				wantTree(t, w.Dir, "a=1 d/b=old d/e/c=3")
				name, _ := filepath.Rel(w.Dir, f.Name())
				value = []byte(name)
			case string(value) == "2":
				errs[i] = errors.New("the disk has failed")
			}
			if now, _ := os.ReadFile(filepath.Join(w.Dir, "a")); err == nil && string(now) != "old" {
				t.Errorf("a file had its name before the sync")
			}
			synced = append(synced, string(value))
		}
		return errs
	}
	if failed := write(t, w, "a=1 d/b=2 d/e/c=3"); failed != "d/b" || strings.Join(synced, " ") != "1 2 3 . d d/e" {
		t.Errorf("failed: %q, synced: %q", failed, synced)
	}
}

func TestWriter_LooksUpEachNameOnce(t *testing.T) {
	const depth, files = 30, maxBatch + 10
	var keys []string
	for i := range files {
		keys = append(keys, fmt.Sprintf("%s%d/k%d=v", strings.Repeat("d/", depth), i/2, i))
	}
	lookups := 0
	w := &Writer{Dir: t.TempDir(), lstat: func(root *os.Root, name string) (fs.FileInfo, error) {
		lookups++
		return root.Lstat(name)
	}}
	for _, perName := range []int{2, 1} { // A new name is looked up again before it is taken, or synced.
		lookups, w.Examine = 0, true
		if failed := write(t, w, strings.Join(keys, " ")); failed != "" || lookups > perName*(depth+files+files/2) {
			t.Errorf("%d lookups; failed: %q", lookups, failed)
		}
	}
}

func TestWriter_LooksUpOnlyTheChangedKeys(t *testing.T) {
	w := &Writer{Dir: t.TempDir()}
	write(t, w, "changed=1 gone=1 sub/same=1")
	w.lstat = func(root *os.Root, name string) (fs.FileInfo, error) {
		if name == "sub" || name == "same" {
			t.Errorf("%s was looked up", name)
		}
		return root.Lstat(name)
	}
	if failed := write(t, w, "changed=2 new=1 sub/same=1"); failed != "" {
		t.Errorf("failed: %q", failed)
	}
	wantTree(t, w.Dir, "changed=2 new=1 sub/same=1")
}

func TestWriter_RepairsAnEditThatKeepsSizeAndTime(t *testing.T) {
	w := &Writer{Dir: tree(t, "a=1 b=1")}
	touched := func() int {
		give(w, "a=1 b=1")
		w.Examine = true
		r, err := w.Write()
		must(t, err)
		return len(r.Touched)
	}
	for deadline := time.Now().Add(time.Minute); touched() > 0; { // until the stamps are old enough
		if time.Now().After(deadline) {
			t.Fatal("unchanged files are read again and again")
		}
	}
	file := filepath.Join(w.Dir, "a")
	before, err := os.Stat(file)
	must(t, err)
	must(t, os.WriteFile(file, []byte("2"), 0o600))
	must(t, os.Chtimes(file, time.Time{}, before.ModTime()))
	if n := touched(); n != 1 {
		t.Errorf("%d files were touched", n)
	}
	wantTree(t, w.Dir, "a=1 b=1")
}

func TestFilter_SkipsOnlyTheDocumentedNames(t *testing.T) {
	for want, names := range map[bool]string{
		true:  "a~ #a# ## .#a a.swp a.swo a.bak a.orig .DS_Store ._a Thumbs.db desktop.ini ..a .holdfast-tmp-a .Git/a d/a~/b x/y/z",
		false: "# #a a# ~a .a a.DS_Store a.bak.txt git d/x/y x/yz",
	} {
		for name := range strings.FieldsSeq(names) {
			if (Filter{Hidden: true, Exclude: []string{"x/y"}}).Skips(name) != want {
				t.Errorf("%s: want %v", name, want)
			}
		}
	}
}
