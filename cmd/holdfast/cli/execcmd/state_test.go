package execcmd

import (
	"errors"
	"os"
	"reflect"
	"testing"

	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/clitest"
	"github.com/holdfast-db/holdfast/feature/delivery/localstate"
	"github.com/holdfast-db/holdfast/feature/delivery/loop"
)

// The sample must not be regenerated. It detects a renamed field, which gob would drop without an error.
func TestSavedState_ReadsTheStoredSample(t *testing.T) {
	want := savedState{Owner: "exec app"}
	want.History.Current = loop.Version[[]string]{Digest: "2", ID: "two", Index: 2, Saved: []string{"V=2"}}
	want.History.Earlier = []loop.Version[[]string]{{Digest: "1", Saved: []string{"V=1"}, WasHealthy: true}}
	var got savedState
	parent := t.TempDir()
	dir := localstate.Dir(parent, "")
	if err := errors.Join(os.Mkdir(dir, 0o700), os.WriteFile(dir+"/state", clitest.ContentsOf("testdata/state.gob"), 0o600)); err != nil {
		t.Fatal(err)
	}
	if err := localstate.Read(statePath(parent, ""), &got); err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("got %+v, %v; want %+v", got, err, want)
	}
}
