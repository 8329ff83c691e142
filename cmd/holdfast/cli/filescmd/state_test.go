package filescmd

import (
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
