package filescmd

import (
	"bytes"
	"os"
	"reflect"
	"testing"

	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/clitest"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/hooks"
	"github.com/holdfast-db/holdfast/feature/delivery/keydir"
	"github.com/holdfast-db/holdfast/feature/delivery/loop"
)

// The sample must not be regenerated. It detects a renamed field, which gob would drop without an error.
func TestInstallState_ReadsTheStoredSample(t *testing.T) {
	files := savedFiles{"v": {Exists: true, Owned: true, Recreated: true, Mode: 0o640, UID: 1, GID: 2, Contents: []byte("1"), Attributes: map[string]string{"a": "b"}}}
	want := installState{
		Step: loop.Restoring, Undo: files, Copy: files, Known: keydir.Hashes{"v": {1}},
		Former:  keydir.Former{"x": {Path: "conf/x", Mode: 0o644, UID: 1, GID: 2, AccessList: map[string]string{"a": "b"}}},
		Reports: true, Checks: true, Reloads: true, Monitors: true,
	}
	want.History.Current = loop.Version[savedFiles]{Digest: "2", ID: "two", Index: 2, Layers: []string{"l"}, RolledBack: true, LastResort: true}
	want.History.Earlier = []loop.Version[savedFiles]{{Digest: "1", Saved: files, WasHealthy: true}}
	want.History.Previous, want.History.Rejected.ID, want.History.Rejected.Reason, want.History.Rejected.Evidence = "1", "three", "it failed", 2
	var got installState
	parent := t.TempDir()
	dir := hooks.StateDir(parent, "")
	must(t, os.Mkdir(dir, 0o700), os.WriteFile(dir+"/state", clitest.ContentsOf("testdata/state.gob"), 0o600))
	if err := hooks.ReadState(parent, "", &got); err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("got %+v, %v; want %+v", got, err, want)
	}
}

func TestKVPull_CompletesTheInterruptedStepOfTheStoredSample(t *testing.T) {
	_, work := clitest.StartSite(t)
	dir := hooks.StateDir(work, realPath(work+"/conf")+"\x00app/")
	must(t, os.Mkdir(dir, 0o700), os.WriteFile(dir+"/state", clitest.ContentsOf("testdata/state.gob"), 0o600))
	must(t, os.Mkdir(work+"/conf", 0o700), os.WriteFile(work+"/conf/v", []byte("half"), 0o600))
	clitest.Run(t, "", pullWithHooks(work)...).WantResult(t, 1) // There are no keys.
	wantFile(t, work+"/loaded", "1,")
}

// stateHistory returns states that differ in every way that a stateUpdate can express.
func stateHistory() []installState {
	large, small := savedFile{Exists: true, Contents: bytes.Repeat([]byte("x"), 5000)}, savedFile{Exists: true, Contents: []byte("1")}
	return []installState{
		{Copy: savedFiles{"large": large, "a": small, "b": small}, Known: keydir.Hashes{"a": {1}, "b": {1}}, Undo: savedFiles{"a": small}, Checks: true},
		{Copy: savedFiles{"large": large, "a": {Exists: true, Mode: 0o640}}, Known: keydir.Hashes{"a": {2}}, Former: keydir.Former{"b": {Mode: 0o644}}},
		{Step: loop.Reloading, Copy: savedFiles{"large": large, "c": small}, Reloads: true},
	}
}

func openStateOf(t *testing.T, parent string, contents []byte) (store *hooks.State, state installState) {
	t.Helper()
	dir := hooks.StateDir(parent, "")
	must(t, os.MkdirAll(dir, 0o700), os.WriteFile(dir+"/state", contents, 0o600))
	store, err := hooks.OpenState(parent, "", &state)
	must(t, err)
	return store, state
}

// The sample must not be regenerated. It holds stateHistory as a whole value and two updates.
func TestInstallState_ReadsTheStoredSampleWithUpdates(t *testing.T) {
	parent, sample, states := t.TempDir(), clitest.ContentsOf("testdata/state-updates.gob"), stateHistory()
	zeroed := append(bytes.Clone(sample[:len(sample)-100]), make([]byte, 100)...)
	for name, c := range map[string]struct {
		contents []byte
		want     installState
	}{
		"whole":                   {sample, states[2]},
		"zeros after the end":     {append(bytes.Clone(sample), make([]byte, 100)...), states[2]},
		"the last update is cut":  {sample[:len(sample)-1], states[1]},
		"the last update is torn": {zeroed, states[1]},
	} {
		store, got := openStateOf(t, parent, c.contents)
		if !reflect.DeepEqual(got, c.want) {
			t.Errorf("%s: got %+v", name, got)
		}
		if appended := store.Append(got.since(got)); appended != (name == "whole") {
			t.Errorf("%s: Append returned %v", name, appended)
		}
		store.Close()
	}
}

func TestInstallState_StaysWithinTwiceItsSize(t *testing.T) {
	parent, states := t.TempDir(), stateHistory()
	store, last := openStateOf(t, parent, clitest.ContentsOf("testdata/state.gob"))
	defer store.Close()
	whole := 0
	for i := range 30 {
		next := states[i%len(states)]
		if !store.Append(next.since(last)) {
			whole++
			must(t, store.Save(next))
		}
		last = installState{}
		must(t, hooks.ReadState(parent, "", &last))
		if size := len(clitest.ContentsOf(store.Dir + "/state")); !reflect.DeepEqual(last, next) || size > 14_000 {
			t.Fatalf("state %d takes %d bytes, and is %+v", i, size, last)
		}
	}
	if whole > 10 {
		t.Errorf("the whole state was saved %d times", whole)
	}
}
