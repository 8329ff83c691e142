package filescmd

import (
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/clitest"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/hooks"
	"github.com/holdfast-db/holdfast/feature/delivery/localstate"
	"github.com/holdfast-db/holdfast/feature/delivery/loop"
)

func wantEntries(t *testing.T, dir string, want entries) {
	t.Helper()
	if got := readEntries(dir); !maps.Equal(got, want) {
		t.Errorf("the directory has %q, want %q", got, want)
	}
}

// The last release left only notes, and so does a container that loses its state.
func TestKVPull_WatchKnowsItsFilesByTheirNotes(t *testing.T) {
	clitest.NeedExtendedAttributes(t)
	s, work := clitest.StartSite(t)
	clitest.SucceedLines(t, "kv put app/gone 1", "kv put app/d/x 1", "kv put app/e/x 1", "kv put other/o 1",
		"kv pull other/ "+work+"/conf", "kv pull app/ "+work+"/conf", "kv delete app/gone", "kv delete app/d/x", "kv delete app/e/x")
	t.Setenv("STATE_DIRECTORY", t.TempDir())
	index := s.Put("app/d", "2")
	runUntilCleanup(t, "kv", "pull", "--watch", "app/", work+"/conf")
	s.AwaitReport("app/", index, "")
	wantEntries(t, work+"/conf", entries{"d": "2", "e/": "", "o": "1"}) // Nothing shows who has made e.
}

func TestKVPull_WatchKeepsTheFilesOfAnotherCluster(t *testing.T) {
	_, work := clitest.StartSite(t)
	state := os.Getenv("STATE_DIRECTORY")
	clitest.SucceedLines(t, "kv put app/old 1", "kv pull app/ "+work+"/conf")
	s, _ := clitest.StartSite(t)
	t.Setenv("STATE_DIRECTORY", state)
	index := s.Put("app/new", "2")
	runUntilCleanup(t, "kv", "pull", "--watch", "app/", work+"/conf")
	s.AwaitReport("app/", index, "")
	wantEntries(t, work+"/conf", entries{"old": "1", "new": "2"})
}

func TestKVPull_WatchKeepsWhatAnotherProgramHasMade(t *testing.T) {
	s, work := clitest.StartSite(t)
	dir, index := work+"/conf", s.Put("app/again/x", "1")
	s.Put("app/v", "1")
	runUntilCleanup(t, "kv", "pull", "--watch", "app/", dir)
	s.AwaitReport("app/", index, "")
	must(t, os.Mkdir(work+"/again", 0o700), os.RemoveAll(dir+"/again"), os.Rename(work+"/again", dir+"/again"))
	entries{"equal": "1", "blocking/": ""}.writeTo(t, dir)
	s.AwaitReport("app/", s.Put("app/equal", "1"), "")
	s.AwaitReport("app/", s.Put("app/blocking", "1"), "not made by a pull")
	clitest.SucceedLines(t, "kv delete app/equal", "kv delete app/again/x", "kv delete app/blocking")
	s.AwaitReport("app/", s.Put("app/v", "2"), "")
	wantEntries(t, dir, entries{"v": "2", "equal": "1", "again/": "", "blocking/": ""})
}

func TestKVPull_RetriesAFirstVersionOverTheFilesThatItRestored(t *testing.T) {
	s, work := clitest.StartSite(t)
	entries{"v": "packaged"}.writeTo(t, work+"/conf")
	index := s.Put("app/v", "reload")
	runUntilCleanup(t, pullWithHooks(work, "--watch")...)
	s.AwaitReport("app/", index, "--reload failed")
	s.AwaitReport("app/", s.Put("app/v", "1"), "")
	wantFile(t, work+"/loaded", "reload,packaged,1,")
}

func TestKVPull_KeepsItsStateOutsideTheDirectoryAndOnlyWhileThatExists(t *testing.T) {
	_, work := clitest.StartSite(t)
	t.Setenv("STATE_DIRECTORY", work+"/first")
	t.Setenv("XDG_STATE_HOME", work+"/xdg")
	clitest.SucceedLines(t, "kv put app/v 1", "kv pull app/ "+work+"/first")
	wantEntries(t, work+"/first", entries{"v": "1"})
	must(t, os.RemoveAll(work+"/first"))
	t.Setenv("STATE_DIRECTORY", "")
	clitest.SucceedLines(t, "kv pull app/ "+work+"/second", "kv pull app/ "+work+"/third")
	if manifests, _ := filepath.Glob(work + "/xdg/holdfast/*/" + manifestFile); len(manifests) != 2 {
		t.Errorf("the manifests are %q", manifests)
	}
}

func TestKVPull_TakesOverTheVersionsOfTheLastRelease(t *testing.T) {
	s, work := clitest.StartSite(t)
	large := fmt.Sprintf("%0*d", 2*maxInside, 0)
	file := func(contents string) savedFile {
		return savedFile{Exists: true, Owned: true, Mode: 0o600, UID: os.Getuid(), GID: os.Getgid(), Contents: []byte(contents)}
	}
	index := s.Put("app/v", "2")
	view, err := s.Client.View(t.Context(), "app/")
	must(t, err)
	digest := hooks.LayerDigest(view.List(""))
	old := releasedState{Copy: savedFiles{"v": file("2")}, Reports: true, Checks: true, Reloads: true, Monitors: true, Step: loop.Reloading}
	old.History.Current = loop.Version[savedFiles]{Digest: digest, ID: digest + " 1", Index: index, Layers: []string{digest}}
	old.History.Earlier = []loop.Version[savedFiles]{{Digest: "1", ID: "1", WasHealthy: true, Saved: savedFiles{"v": file("1"), "large": file(large)}}}
	dir := localstate.Dir(work, realPath(work+"/conf")+"\x00app/")
	store, err := localstate.Open(dir+"/"+releasedFile, new(releasedState))
	must(t, err, store.Save(old))
	store.Close()
	entries{"conf/v": "2", "down-2": "", filepath.Base(dir) + "/staged/conf/v": "rejected"}.writeTo(t, work)

	clitest.Run(t, "", pullWithHooks(work)...).WantResult(t, 1, "going back")
	wantEntries(t, work+"/conf", entries{"v": "1", "large": large})
	if exists(dir) {
		t.Error("the state is still next to the directory")
	}
}

func TestKVPull_CheckSeesNothingOfAnUndoneVersionInALargeDirectory(t *testing.T) {
	s, work := clitest.StartSite(t)
	files := entries{"v": "1"}
	for i := range 2 * smallDirectory {
		files[fmt.Sprint("many/", i)] = "x"
	}
	files.writeTo(t, work+"/repo")
	clitest.SucceedLines(t, "kv sync "+work+"/repo app/")
	index := s.Put("app/v", "1")
	runUntilCleanup(t, "kv", "pull", "--watch", "app/", work+"/conf",
		`--check=ls "$HOLDFAST_STAGED" >"$WORK/checked"`, `--reload=! test -e "$WORK/conf/bad"`)
	s.AwaitReport("app/", index, "")
	s.AwaitReport("app/", s.Put("app/bad", "1"), "--reload failed")
	next := client.DeployRequest{Keys: []client.DeployKey{{Key: "bad", Delete: true}, {Key: "v", Value: []byte("2")}}}
	_, err := s.Client.Deploy(t.Context(), "app/", next)
	must(t, err)
	awaitFile(t, work+"/conf/v", "2")
	wantFile(t, work+"/checked", "many\nv\n")
}

func TestKVPull_SaysIfItCannotUseTheGivenStateDirectory(t *testing.T) {
	s, work := clitest.StartSite(t)
	s.Put("app/v", "1")
	entries{"file": ""}.writeTo(t, work)
	clitest.WantLine(t, "kv pull app/ "+work+"/conf --state-dir "+work+"/file", 1, "cannot keep the command's state")
	clitest.SucceedLines(t, "kv pull app/ "+work+"/conf --state-dir "+work+"/state")
}

func TestKVPull_WatchDeletesAFileThatAnOperatorHasPulledMeanwhile(t *testing.T) {
	clitest.NeedExtendedAttributes(t)
	s, work := clitest.StartSite(t)
	pull, service := "kv pull app/ "+work+"/conf", " --state-dir "+work+"/state"
	clitest.SucceedLines(t, "kv put app/old 1", "kv put app/v 1", pull+service, "kv put app/old 2", pull, "kv delete app/old")
	index := s.Put("app/v", "3")
	runUntilCleanup(t, strings.Fields(pull+service+" --watch")...)
	s.AwaitReport("app/", index, "")
	wantEntries(t, work+"/conf", entries{"v": "3"})
}

func TestKVPull_SingleRunDeletesOnlyItsFilesThatAreInTheWay(t *testing.T) {
	_, work := clitest.StartSite(t)
	pull := "kv pull app/ " + work + "/conf"
	clitest.SucceedLines(t, "kv put app/f 1", "kv put app/d/e/x 1", "kv put app/old 1", pull,
		"kv delete app/f", "kv delete app/d/e/x", "kv delete app/old", "kv put app/f/x 2", "kv put app/d 2", pull)
	wantEntries(t, work+"/conf", entries{"f/": "", "f/x": "2", "d": "2", "old": "1"})
	entries{"local": "mine"}.writeTo(t, work+"/conf")
	clitest.SucceedLines(t, "kv put app/local/x 3")
	clitest.WantLine(t, pull, 1, "could not be updated")
	wantFile(t, work+"/conf/local", "mine")
}

func TestKVPull_LeavesTheStateOfAnotherUserWithForce(t *testing.T) {
	clitest.NeedExtendedAttributes(t)
	if os.Geteuid() != 0 {
		t.Skip("this test runs only as root, which can give a directory to another user")
	}
	s, work := clitest.StartSite(t)
	s.Put("app/v", "1")
	clitest.Succeed(t, pullWithHooks(work, "--state-dir="+work+"/other")...)
	must(t, os.Chown(localstate.Dir(work+"/other", realPath(work+"/conf")+"\x00app/"), 1, 1))
	clitest.Run(t, "", pullWithHooks(work)...).WantResult(t, 1, "add --force once")
	clitest.Succeed(t, pullWithHooks(work, "--force")...)
	clitest.Succeed(t, pullWithHooks(work)...)
}
