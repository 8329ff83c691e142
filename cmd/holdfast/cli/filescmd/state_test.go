package filescmd

import (
	"bytes"
	"fmt"
	"os"
	"reflect"
	"testing"

	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/clitest"
	"github.com/holdfast-db/holdfast/feature/delivery/keydir"
	"github.com/holdfast-db/holdfast/feature/delivery/localstate"
	"github.com/holdfast-db/holdfast/feature/delivery/loop"
	"github.com/holdfast-db/holdfast/internal/util/atomicfile"
)

// The sample must not be regenerated. It detects a renamed field, which gob would drop without an error.
func TestReleasedState_ReadsTheStoredSample(t *testing.T) {
	files := savedFiles{"v": {Exists: true, Owned: true, Recreated: true, Mode: 0o640, UID: 1, GID: 2, Contents: []byte("1"), Attributes: map[string]string{"a": "b"}}}
	want := releasedState{
		Step: loop.Restoring, Undo: files, Copy: files, Known: map[string]localstate.Sum{"v": {1}},
		Former:  map[string]*atomicfile.Permissions{"x": {Path: "conf/x", Mode: 0o644, UID: 1, GID: 2, AccessList: map[string]string{"a": "b"}}},
		Reports: true, Checks: true, Reloads: true, Monitors: true,
	}
	want.History.Current = loop.Version[savedFiles]{Digest: "2", ID: "two", Index: 2, Layers: []string{"l"}, RolledBack: true, LastResort: true}
	want.History.Earlier = []loop.Version[savedFiles]{{Digest: "1", Saved: files, WasHealthy: true}}
	want.History.Previous, want.History.Rejected.ID, want.History.Rejected.Reason, want.History.Rejected.Evidence = "1", "three", "it failed", 2
	var got releasedState
	parent := t.TempDir()
	dir := localstate.Dir(parent, "")
	must(t, os.Mkdir(dir, 0o700), os.WriteFile(dir+"/state", clitest.ContentsOf("testdata/state.gob"), 0o600))
	if err := localstate.Read(dir+"/state", &got); err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("got %+v, %v; want %+v", got, err, want)
	}
}

func TestKVPull_CompletesTheInterruptedStepOfTheStoredSample(t *testing.T) {
	_, work := clitest.StartSite(t)
	dir := localstate.Dir(work, realPath(work+"/conf")+"\x00app/")
	must(t, os.Mkdir(dir, 0o700), os.WriteFile(dir+"/state", clitest.ContentsOf("testdata/state.gob"), 0o600))
	must(t, os.Mkdir(work+"/conf", 0o700), os.WriteFile(work+"/conf/v", []byte("half"), 0o600))
	clitest.Run(t, "", pullWithHooks(work)...).WantResult(t, 1) // There are no keys.
	wantFile(t, work+"/loaded", "1,")
	if exists(dir) {
		t.Error("the state is still next to the directory")
	}
}

// stateHistory returns states that differ in every way that an update can express.
func stateHistory() []releasedState {
	large, small := savedFile{Exists: true, Contents: bytes.Repeat([]byte("x"), 5000)}, savedFile{Exists: true, Contents: []byte("1")}
	return []releasedState{
		{Copy: savedFiles{"large": large, "a": small, "b": small}, Known: map[string]localstate.Sum{"a": {1}, "b": {1}}, Undo: savedFiles{"a": small}, Checks: true},
		{Copy: savedFiles{"large": large, "a": {Exists: true, Mode: 0o640}}, Known: map[string]localstate.Sum{"a": {2}}, Former: map[string]*atomicfile.Permissions{"b": {Mode: 0o644}}},
		{Step: loop.Reloading, Copy: savedFiles{"large": large, "c": small}, Reloads: true},
	}
}

// The sample must not be regenerated. It holds stateHistory as a whole value and two updates.
func TestReleasedState_ReadsTheStoredSampleWithUpdates(t *testing.T) {
	file, sample, states := t.TempDir()+"/state", clitest.ContentsOf("testdata/state-updates.gob"), stateHistory()
	zeroed := append(bytes.Clone(sample[:len(sample)-100]), make([]byte, 100)...)
	for name, c := range map[string]struct {
		contents []byte
		want     releasedState
	}{
		"whole":                   {sample, states[2]},
		"zeros after the end":     {append(bytes.Clone(sample), make([]byte, 100)...), states[2]},
		"the last update is cut":  {sample[:len(sample)-1], states[1]},
		"the last update is torn": {zeroed, states[1]},
	} {
		var got releasedState
		must(t, os.WriteFile(file, c.contents, 0o600), localstate.Read(file, &got))
		if !reflect.DeepEqual(got, c.want) {
			t.Errorf("%s: got %+v", name, got)
		}
	}
}

// change makes one of a cycle of changes, which cover all that an update can express.
func (s *installState) change(i int) {
	small := savedFile{Exists: true, Owned: true, Mode: 0o640, Sum: localstate.Sum{1}, Size: 1, Contents: []byte("1")}
	for n := 0; i == 0 && n < 100; n++ {
		s.Copy.Set(fmt.Sprint(n), savedFile{Exists: true, Sum: localstate.Sum{2}, Size: 5000})
	}
	s.Copy.Set(fmt.Sprint("new", i), small)
	s.Copy.Delete(fmt.Sprint("new", i-1))
	s.Undoes, s.LastUndo = map[int]undoLayer{i + 1: {localstate.Sum{3}, 7}}, i+1
	s.History.Earlier = []loop.Version[int]{{Digest: "d", Saved: s.LastUndo}}
	s.History.Step, s.Undo, s.Checks = loop.Reloading, savedFiles{"u": small}, true
}

func TestInstallState_IsReadBackAndStaysWithinTwiceItsSize(t *testing.T) {
	var s installState
	file := t.TempDir() + "/" + versionsFile
	store, err := localstate.Open(file, &s)
	must(t, err)
	defer store.Close()
	var before os.FileInfo
	replaced := 0
	for i := range 30 {
		s.change(i)
		var got installState
		must(t, store.Update(s.changes(), &s), localstate.Read(file, &got))
		info, err := os.Stat(file)
		must(t, err)
		if !reflect.DeepEqual(got, s) || info.Size() > 14_000 {
			t.Fatalf("state %d takes %d bytes, and is\n%+v, want\n%+v", i, info.Size(), got, s)
		}
		if !os.SameFile(before, info) {
			replaced++
		}
		before = info
	}
	if replaced > 10 {
		t.Errorf("the whole state was saved %d times", replaced)
	}
}

// The samples must not be regenerated.
func TestStateOfAPull_ReadsTheStoredSamples(t *testing.T) {
	var got, want installState
	var manifest keydir.Manifest
	dir := t.TempDir()
	must(t, os.CopyFS(dir, os.DirFS("testdata")), localstate.Read(dir+"/versions.gob", &got), localstate.Read(dir+"/manifest.gob", &manifest))
	for i := range 3 {
		want.change(i)
		want.changes()
	}
	if !reflect.DeepEqual(got, want) {
		t.Errorf("got %+v, want %+v", got, want)
	}
	wantManifest := keydir.Manifest{Source: "s", NextFiles: map[string]keydir.Claim{"n/a": {Sum: localstate.Sum{3}}}, NextFolders: []string{"n"}}
	wantManifest.Files.Entries = map[string]keydir.Claim{"d/a": {Sum: localstate.Sum{1}}, "b": {Sum: localstate.Sum{2}, Borrowed: true}}
	wantManifest.Folders.Entries = map[string]int64{"d": 7}
	wantManifest.Former.Entries = map[string]*atomicfile.Permissions{"x": {Mode: 0o644}}
	if !reflect.DeepEqual(manifest, wantManifest) {
		t.Errorf("got %+v, want %+v", manifest, wantManifest)
	}
}

func TestInstallState_MergesLayersWithoutChangingAVersion(t *testing.T) {
	var s installState
	store, err := localstate.Open(t.TempDir()+"/"+versionsFile, &s)
	must(t, err)
	defer store.Close()
	contents := store.Contents()
	s.History.Earlier = []loop.Version[int]{{Saved: 3}, {Saved: 20}}
	for n := 1; n <= 2*maxUndoes; n++ {
		must(t, s.setUndo(n, savedFiles{"shared": {UID: n}, fmt.Sprint(n): {}}, contents))
	}
	must(t, s.trimUndoes(contents), contents.Sync())
	contents.Sweep(s.usedContents(contents))
	for _, first := range []int{3, 20} {
		files, err := s.loadUndoes(first, s.LastUndo+1, contents)
		if err != nil || files["shared"].UID != first || len(files) != s.LastUndo-first+2 {
			t.Errorf("from layer %d on, the files are %v: %v", first, files, err)
		}
	}
	if left, _ := os.ReadDir(store.Dir() + "/contents"); len(left) != 2 {
		t.Errorf("%d layers are left", len(left))
	}
}
