package filescmd

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/clitest"
	"github.com/holdfast-db/holdfast/feature/delivery/origin"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
)

// pullWithHooks returns a command line for a program that logs each value of app/v that it loads. A value that
// names a hook fails that hook, and so does --health while a file down-VALUE exists.
func pullWithHooks(work string, flags ...string) []string {
	return append([]string{
		"kv", "pull", "app/", work + "/conf", "--health-grace=0", "--health-interval=20ms",
		`--check=! grep check "$HOLDFAST_STAGED/v"`,
		`--reload=cd "$WORK"; printf '%s,' $(cat conf/v) >>loaded; ! grep reload conf/v`,
		`--health=cd "$WORK"; ! grep health conf/v && ! test -e down-$(cat conf/v)`,
	}, flags...)
}

func awaitFile(t *testing.T, path, want string) {
	t.Helper()
	clitest.Eventually(t, path+" holds "+want, func() bool { return clitest.FileEquals(path, []byte(want)) })
}

func must(t *testing.T, errs ...error) {
	t.Helper()
	if err := errors.Join(errs...); err != nil {
		t.Fatal(err)
	}
}

func describeTree(t *testing.T, dir string) (text string) {
	must(t, filepath.Walk(dir, func(path string, info fs.FileInfo, err error) error {
		text += fmt.Sprintln(path, info.Mode(), string(clitest.ContentsOf(path)), origin.FileNotes(path))
		return err
	}))
	return text
}

func TestKVPull_FailedHookLeavesTheLastGoodVersion(t *testing.T) {
	long.Skip(t)
	s, work := clitest.StartSite(t)
	for _, key := range []string{"app/v", "app/gone/x", "app/kind"} {
		s.Put(key, "1")
	}
	line := pullWithHooks(work, "--prune", "--yes", "--force")
	clitest.Succeed(t, line...)
	must(t, os.Chmod(work+"/conf/gone/x", 0o440), os.Chmod(work+"/conf/gone", 0o750), os.Symlink("v", work+"/conf/link"))
	good := describeTree(t, work+"/conf")
	clitest.SucceedLines(t, "kv delete app/gone/x", "kv delete app/kind", "kv put app/kind/sub/x 2", "kv put app/new 2")
	for _, hook := range []string{"check", "reload", "health"} {
		index := s.Put("app/v", hook)
		for range 2 {
			clitest.Run(t, "", line...).WantResult(t, 1, "--"+hook+" failed (exit status 1): "+hook)
		}
		s.AwaitReport("app/", index, hook)
		if describeTree(t, work+"/conf") != good {
			t.Errorf("after --%s:\n%swant:\n%s", hook, describeTree(t, work+"/conf"), good)
		}
	}
	awaitFile(t, work+"/loaded", "1,reload,1,health,1,")
}

func TestKVPull_CheckSeesLocalFilesAndLinks(t *testing.T) {
	s, work := clitest.StartSite(t)
	s.Put("app/v", "new")
	dir := clitest.DirWith(t, map[string]string{"local": "own"})
	must(t, os.Symlink(dir+"/v", dir+"/link"))
	clitest.Succeed(t, "kv", "pull", "app/", dir, "--state-dir", work, `--check=cd "$HOLDFAST_STAGED"; cat local link >"$WORK/seen"`)
	awaitFile(t, work+"/seen", "ownnew")
	if left, _ := filepath.Glob(work + "/*/staged"); left != nil {
		t.Errorf("%q remains", left)
	}
}

func TestKVPull_WatchUndoesALateFailureWhileCutOff(t *testing.T) {
	long.Skip(t)
	s, work := clitest.StartSite(t)
	index := s.Put("app/v", "1")
	p := clitest.StartProcess(t, pullWithHooks(work, "--watch")...)
	s.AwaitReport("app/", index, "")
	index = s.Put("app/v", "2")
	s.AwaitReport("app/", index, "")
	s.CutOff.Store(true)
	must(t, os.WriteFile(work+"/down-2", nil, 0o600))
	awaitFile(t, work+"/loaded", "1,2,1,")
	s.AwaitReport("app/", index, "--health")
	s.Put("app/v", "replayed")
	p.Await("until the leader confirms")
	index = s.Put("app/v", "1")
	s.CutOff.Store(false)
	s.AwaitReport("app/", index, "")
	awaitFile(t, work+"/loaded", "1,2,1,")
}

func TestKVPull_OutageBringsNoOldVersionBack(t *testing.T) {
	long.Skip(t)
	for flag, versions := range map[string]string{"--revert-within=0": "2,1", "--revert-within=1h": "1,2,1"} {
		t.Run(versions, func(t *testing.T) {
			s, work := clitest.StartSite(t)
			runUntilCleanup(t, pullWithHooks(work, "--watch", flag)...)
			for v := range strings.SplitSeq(versions, ",") {
				s.AwaitReport("app/", s.Put("app/v", v), "")
			}
			must(t, os.WriteFile(work+"/down-1", nil, 0o600))
			s.AwaitReport("app/", 0, "--health")
			s.AwaitReport("app/", s.Put("app/v", "fix"), "")
			awaitFile(t, work+"/loaded", versions+",fix,")
		})
	}
}

func TestKVPull_ResumesAfterAKillWithoutANode(t *testing.T) {
	long.Skip(t)
	s, work := clitest.StartSite(t)
	s.Put("app/v", "1")
	clitest.Succeed(t, pullWithHooks(work)...)
	s.Put("app/v", "health")
	p := clitest.StartProcess(t, pullWithHooks(work, "--watch", "--health-grace=1h")...)
	awaitFile(t, work+"/loaded", "1,health,")
	clitest.Run(t, "", pullWithHooks(work)...).WantResult(t, 1, "another holdfast command")
	must(t, p.Cmd.Process.Kill())
	_ = p.Cmd.Wait()
	clitest.ServeFixed(t, 503, nil, "")
	clitest.StartProcess(t, pullWithHooks(work, "--watch")...)
	awaitFile(t, work+"/loaded", "1,health,health,1,")
}

func TestKVRender_LayersPrefixesAndReportsOnEach(t *testing.T) {
	long.Skip(t)
	s, work := clitest.StartSite(t)
	clitest.Run(t, "{a: 1, b: 1, l: [1, 2]}", "kv", "load", "--format=yaml", "-", "base/").WantResult(t, 0)
	clitest.Run(t, "{b: 2, l: [3]}", "kv", "load", "--format=yaml", "-", "own/").WantResult(t, 0)
	clitest.Run(t, "", "kv", "render", "--format=env", "base/", "own/").WantOutput(t, "a=1\nb=2\nl_0=3\n")
	clitest.Succeed(t, "kv", "pull", "own/", work+"/copy")
	clitest.Succeed(t, "kv", "render", "base/", "own/", "-o", work+"/past.env", "--check=true", fmt.Sprint("--rev=", s.Put("other", "")))
	if reports, err := s.Client.Reports(t.Context(), ""); len(reports) > 0 || err != nil {
		t.Errorf("single runs have reported %v, %v", reports, err)
	}
	runUntilCleanup(t, "kv", "render", "--watch", "base/", "own/", "-o", work+"/app.env", `--check=test -s "${HOLDFAST_STAGED%.*}.env"`, `--reload=! grep bad "$WORK/app.env"`)
	s.AwaitReport("base/", s.Put("base/a", "4"), "")
	s.AwaitReport("own/", s.Put("own/b", "5"), "")
	s.AwaitReport("own/", s.Put("own/b", "bad"), "b=bad")
	s.AwaitReport("own/", s.Put("own/b/c", "6"), "own/b")
	awaitFile(t, work+"/app.env", "a=4\nb=5\nl_0=3\n")
}

func TestKVPull_WatchReportsWithoutHooks(t *testing.T) {
	s, work := clitest.StartSite(t)
	runUntilCleanup(t, "kv", "pull", "--watch", "app/", work)
	s.AwaitReport("app/", 0, "there are no keys")
	s.AwaitReport("app/", s.Put("app/v", "1"), "")
	s.AwaitReport("app/", s.Put("app/v/x", "1"), "cannot update v")
}

func TestKVPull_WatchRefillsAnEmptiedDirectoryAtTheNextChange(t *testing.T) {
	s, work := clitest.StartSite(t)
	index := s.Put("app/old", "1")
	runUntilCleanup(t, "kv", "pull", "--watch", "app/", work+"/conf")
	s.AwaitReport("app/", index, "")
	must(t, os.Remove(work+"/conf/old"))
	s.AwaitReport("app/", s.Put("app/new", "2"), "")
	if !clitest.FileEquals(work+"/conf/old", []byte("1")) {
		t.Error("the watch has reported a version whose unchanged key has no file")
	}
}

func TestHookFlags_AreRejectedWhereTheyCannotWork(t *testing.T) {
	clitest.ServeFixed(t, 400, nil, `{"error":"bad_request","message":"refused"}`)
	t.Chdir(t.TempDir())
	for line, want := range map[string]string{
		"kv pull a/ d --check=":                               "--check is empty",
		"kv pull a/ d --reload=true --dry-run":                "--dry-run cannot",
		"kv pull a/ d --reload=true --health-grace=1s":        "only apply to --health",
		"kv render a/ --state-dir=s":                          "only applies to a hook",
		"kv render a/ --check=true":                           "need a file",
		"kv render a/ out.yaml":                               "--output",
		"exec --prefix a/ --health=true --signal=HUP -- true": "needs --restart",
	} {
		clitest.WantParts(t, clitest.WantLine(t, line, 1, want), 1, "!warning")
	}
}

func TestKVPull_TellsABadVersionFromAnOutage(t *testing.T) {
	long.Skip(t)
	type run struct {
		value, down string // down lists the values that fail --health
		cutOff, ok  bool
		loads       string
	}
	for name, runs := range map[string][]run{
		"bad change in an outage":  {{value: "2", down: "1 2", loads: "2,1,"}, {down: "2", loads: "2,1,"}, {}},
		"outage after good change": {{value: "2", ok: true, loads: "2,"}, {down: "1 2", loads: "2,1,"}, {cutOff: true}, {ok: true, loads: "2,"}},
		"slow failure":             {{value: "2", ok: true, loads: "2,"}, {value: "3", ok: true, loads: "3,"}, {down: "2 3", loads: "3,2,1,"}},
	} {
		t.Run(name, func(t *testing.T) {
			s, work := clitest.StartSite(t)
			line := []string{"kv", "pull", "app/", work + "/conf", "--health-grace=0", "--health-interval=1ms",
				`--reload=cd "$WORK"; printf '%s,' $(cat conf/v) >>loaded`, `--health=cd "$WORK"; ! grep -f conf/v down`}
			for i, r := range append([]run{{value: "1", ok: true, loads: "1,"}}, runs...) {
				s.CutOff.Store(r.cutOff)
				if r.value != "" {
					s.Put("app/v", r.value)
				}
				must(t, os.WriteFile(work+"/down", []byte(r.down), 0o600), os.RemoveAll(work+"/loaded"))
				result := clitest.Run(t, "", line...)
				if got := string(clitest.ContentsOf(work + "/loaded")); got != r.loads || (result.Status == 0) != r.ok {
					t.Fatalf("run %d has loaded %q, want %+v: %+v", i, got, r, result)
				}
			}
		})
	}
}

func TestKVPull_UndoesAVersionThatFailsSomeChecks(t *testing.T) {
	long.Skip(t)
	s, work := clitest.StartSite(t)
	index := s.Put("app/v", "1")
	p := clitest.StartProcess(t, "kv", "pull", "--watch", "app/", work+"/conf", "--health-grace=0", "--health-interval=20ms",
		`--health=cd "$WORK"; grep 1 conf/v || { echo >>runs; [ $(($(wc -l <runs) % 4)) != 0 ]; }`)
	s.AwaitReport("app/", index, "")
	s.AwaitReport("app/", s.Put("app/v", "2"), "--health failed")
	awaitFile(t, work+"/conf/v", "1")
	p.Await("2 of the last 10")
}

func TestKVPull_RefillsAnEmptiedTargetWithTheGoodVersion(t *testing.T) {
	long.Skip(t)
	s, work := clitest.StartSite(t)
	s.Put("app/sub/unchanged", "1")
	s.Put("app/v", "1")
	clitest.Succeed(t, pullWithHooks(work)...)
	good := describeTree(t, work+"/conf")
	s.Put("app/v", "health")
	for range 3 {
		clitest.Run(t, "", pullWithHooks(work)...).WantResult(t, 1, "--health failed")
		if got := describeTree(t, work+"/conf"); got != good {
			t.Fatalf("got:\n%swant:\n%s", got, good)
		}
		must(t, os.RemoveAll(work+"/conf"))
	}
}

func TestKVRender_TellsALostLayerFromAnUnusedOne(t *testing.T) {
	clitest.NeedExtendedAttributes(t)
	_, work := clitest.StartSite(t)
	render := "kv render base/ own/ --check=true -o " + work + "/app.env"
	clitest.WantNoWarning(t, "kv put base/a 1", render, "kv put base/a 2", render, "kv put own/a 3", render, "kv delete own/a")
	clitest.WantLine(t, render, 1, `no keys under "own/"`)
	must(t, os.WriteFile(work+"/unknown.env", []byte("a=3\n"), 0o600))
	clitest.WantNoWarning(t, "kv render base/ own/ -o "+work+"/unknown.env", "kv render base/ own/")
	clitest.SucceedLines(t, render+" --allow-empty", "kv put base/a 4", render)
}

func TestKVPull_NeverGoesBackToARolledBackVersion(t *testing.T) {
	long.Skip(t)
	s, work := clitest.StartSite(t)
	s.Put("app/v", "1")
	clitest.Succeed(t, pullWithHooks(work)...)
	clitest.Succeed(t, "kv", "put", "app/v", "2", "--reason=rollout r: text")
	clitest.Succeed(t, pullWithHooks(work)...)
	clitest.Succeed(t, "kv", "put", "app/v", "1", "--reason=rollback of rollout r")
	s.Put("app/v", "health")
	clitest.Run(t, "", pullWithHooks(work)...).WantResult(t, 1, "--health failed")
	wantFile(t, work+"/loaded", "1,2,health,1,")
}

func TestKVRender_TakesTheReturnOfALayerForARollback(t *testing.T) {
	s, work := clitest.StartSite(t)
	line := []string{"kv", "render", "base/", "own/", "-o", work + "/app.env", "--health-grace=0", "--health-interval=1ms", `--health=! grep bad "$WORK/app.env"`}
	s.Put("base/a", "1")
	for _, value := range []string{"1", "2"} {
		s.Put("own/b", value)
		clitest.Succeed(t, line...)
	}
	clitest.SucceedLines(t, "kv put own/b 1", "kv put base/a bad")
	clitest.Run(t, "", line...).WantResult(t, 1, "--health failed")
	wantFile(t, work+"/app.env", "a=1\nb=1\n")
}

func wantFile(t *testing.T, path, want string) {
	t.Helper()
	if got := string(clitest.ContentsOf(path)); got != want {
		t.Fatalf("%s holds %q, want %q", path, got, want)
	}
}

func TestKVRender_AppliesARollbackThatEmptiesALayer(t *testing.T) {
	clitest.NeedExtendedAttributes(t)
	_, work := clitest.StartSite(t)
	render := "kv render base/ own/ -o " + work + "/app.env"
	clitest.SucceedLines(t, "kv put base/a 1", "kv put own/a 2", render)
	clitest.Succeed(t, "kv", "delete", "own/a", "--reason=rollback of rollout r")
	clitest.SucceedLines(t, render, "kv put base/a 3", render)
	if got := string(clitest.ContentsOf(work + "/app.env")); !strings.HasPrefix(got, "a=3\n") {
		t.Errorf("the file holds %q", got)
	}
}

func TestKVPull_DeletesItsOwnFilesAfterARestart(t *testing.T) {
	_, work := clitest.StartSite(t)
	clitest.SucceedLines(t, "kv put app/v 1", "kv put app/gone 1", "kv put app/edited 1", "kv put app/excluded 1")
	clitest.Succeed(t, pullWithHooks(work)...)
	must(t, os.WriteFile(work+"/conf/edited", []byte("own"), 0o600))
	clitest.SucceedLines(t, "kv delete app/gone", "kv delete app/edited")
	clitest.Succeed(t, pullWithHooks(work, "--exclude=excluded")...)
	for name, want := range map[string]string{"gone": "", "edited": "own", "excluded": "1"} {
		wantFile(t, work+"/conf/"+name, want)
	}
}

func TestKVPull_WatchReplacesALocalFileOnlyIfAllowed(t *testing.T) {
	for flag, want := range map[string]string{"--check=true": "own", "--mode=0600": "own", "--allow=overwrite": "new", "--prune": "new"} {
		s, work := clitest.StartSite(t)
		index := s.Put("app/v", "1")
		clitest.StartProcess(t, "kv", "pull", "--watch", "app/", work+"/conf", flag)
		s.AwaitReport("app/", index, "")
		must(t, os.WriteFile(work+"/conf/local", []byte("own"), 0o600))
		s.AwaitReport("app/", s.Put("app/local", "new"), map[string]string{"own": "is a local file"}[want])
		wantFile(t, work+"/conf/local", want)
	}
}

func TestKVPull_PrefersARolledBackVersionToHavingNoneThatWorks(t *testing.T) {
	s, work := clitest.StartSite(t)
	clitest.Succeed(t, "kv", "put", "app/v", "1", "--reason=rollout r")
	clitest.Succeed(t, pullWithHooks(work)...)
	clitest.Succeed(t, "kv", "delete", "app/v", "--reason=rollback of rollout r")
	s.Put("app/v", "health")
	clitest.Run(t, "", pullWithHooks(work)...).WantResult(t, 1, "going back")
	awaitFile(t, work+"/loaded", "1,health,1,")
}

func TestKVPull_NoticesARunWithoutTheHooks(t *testing.T) {
	s, work := clitest.StartSite(t)
	s.Put("app/v", "1")
	clitest.Succeed(t, pullWithHooks(work)...)
	s.Put("app/v", "reload")
	s.Put("app/sub/new", "x")
	plain := []string{"kv", "pull", "app/", work + "/conf"}
	clitest.Run(t, "", plain...).WantResult(t, 1, "installed with hooks")
	clitest.Run(t, "", append(plain, "--dry-run")...).WantResult(t, 1, "installed with hooks")
	clitest.Succeed(t, append(plain, "--force")...)
	clitest.Run(t, "", pullWithHooks(work)...).WantResult(t, 1, "--reload failed")
	awaitFile(t, work+"/loaded", "1,reload,1,")
	if _, err := os.Stat(work + "/conf/sub/new"); err == nil {
		t.Error("a file of the failed version remains")
	}
}

func TestKVPull_NoticesARunWithOnlySomeHooks(t *testing.T) {
	s, work := clitest.StartSite(t)
	s.Put("app/v", "1")
	clitest.Succeed(t, pullWithHooks(work)...)
	s.Put("app/v", "health")
	checked := []string{"kv", "pull", "app/", work + "/conf", "--check=true"}
	clitest.Run(t, "", checked...).WantResult(t, 1, "this command omits")
	clitest.Run(t, "", "kv", "pull", "app/", work+"/conf", "--reload=true", "--health=true").WantResult(t, 1, "this command omits")
	clitest.Succeed(t, append(checked, "--force")...)
	clitest.Run(t, "", pullWithHooks(work)...).WantResult(t, 1, "--health failed")
	awaitFile(t, work+"/loaded", "1,health,") // The forced run has given up the earlier version.
}

func TestKVPull_RepeatsTheFailedCheckOfARollback(t *testing.T) {
	long.Skip(t) // a watch lists its keys again after 15 s
	long.LeaveToSoak(t)
	s, work := clitest.StartSite(t)
	runUntilCleanup(t, "kv", "pull", "--watch", "app/", work+"/conf", `--check=test ! -e "$WORK/down"`)
	s.AwaitReport("app/", s.Put("app/v", "1"), "")
	s.AwaitReport("app/", s.Put("app/v", "2"), "")
	must(t, os.WriteFile(work+"/down", nil, 0o600))
	s.AwaitReport("app/", s.Put("app/v", "1"), "--check")
	must(t, os.Remove(work+"/down"))
	for tick, deadline := time.Tick(50*time.Millisecond), time.Now().Add(time.Minute); !clitest.FileEquals(work+"/conf/v", []byte("1")); {
		if (<-tick).After(deadline) {
			t.Fatal("the rollback was not tried again")
		}
	}
}

func TestKVPull_WatchJudgesAVersionOnProbationBeforeItGivesUp(t *testing.T) {
	s, work := clitest.StartSite(t)
	line := []string{"kv", "pull", "app/", work + "/conf", "--health-grace=300ms", "--health-interval=20ms", `--health=cp "$WORK/conf/v" "$WORK/probed"`}
	for _, v := range []string{"1", "2"} {
		s.Put("app/v", v)
		clitest.Succeed(t, line...)
	}
	must(t, os.Remove(work+"/probed"))
	clitest.ServeFixed(t, 400, nil, `{"error":"bad_request","message":"refused"}`)
	clitest.Run(t, "", append(line, "--watch")...).WantResult(t, 1)
	wantFile(t, work+"/probed", "2")
}
