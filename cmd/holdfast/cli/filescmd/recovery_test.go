package filescmd

import (
	"bytes"
	"fmt"
	"io"
	"io/fs"
	"os"
	"testing"

	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/clitest"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
)

func TestKVPull_GivesAReturningFileItsPermissions(t *testing.T) {
	clitest.NeedExtendedAttributes(t)
	for _, flags := range []string{"--reload=true", "--prune --yes"} {
		_, work := clitest.StartSite(t)
		pull := "kv pull app/ " + work + "/conf " + flags
		clitest.SucceedLines(t, "kv put app/v 1", "kv put app/sub/x 1", pull)
		must(t, os.Chmod(work+"/conf/sub/x", 0o644), os.Chmod(work+"/conf/sub", 0o755))
		clitest.SucceedLines(t, "kv delete app/sub/x", pull, "kv put app/sub/x 1")
		if flags == "--reload=true" {
			clitest.WantLine(t, "kv pull app/ "+work+"/conf --reload=false", 1, "going back")
		}
		clitest.SucceedLines(t, pull)
		for name, want := range map[string]fs.FileMode{"sub": 0o755, "sub/x": 0o644} {
			info, err := os.Stat(work + "/conf/" + name)
			must(t, err)
			if info.Mode().Perm() != want {
				t.Errorf("with %s, %s has the mode %v", flags, name, info.Mode())
			}
		}
	}
}

func TestKVPull_ReportsOmittedHooksWhereverTheStateIs(t *testing.T) {
	clitest.NeedExtendedAttributes(t)
	s, work := clitest.StartSite(t)
	pull, state := "kv pull app/ "+work+"/conf", " --state-dir="+work+"/state"
	clitest.SucceedLines(t, "kv put app/v 1", pull+state+" --reload=true")
	clitest.WantLine(t, pull, 1, "bypasses")
	s.AwaitReport("app/", 0, "") // The site still runs the newest version.
	for flags, want := range map[string]string{"": "bypasses", state + " --check=true": "omits", " --check=true": "omits", state + "2 --check=true": "has its state in"} {
		index := s.Put("app/v", want+flags)
		clitest.WantLine(t, pull+flags, 1, want)
		s.AwaitReport("app/", index, want)
	}
	clitest.SucceedLines(t, pull+" --check=true --force", pull+" --check=true")
}

func TestKVPull_RevWithdrawsTheReportOfALaterVersion(t *testing.T) {
	for _, flags := range []string{"--check=true", ""} {
		s, work := clitest.StartSite(t)
		pull, old := "kv pull app/ "+work+"/conf ", s.Put("app/v", "1")
		clitest.SucceedLines(t, "kv put app/v 2", pull+"--check=true", fmt.Sprint(pull, flags, " --force --rev=", old))
		clitest.Eventually(t, "the report names the old version", func() bool {
			reports, _ := s.Client.Reports(t.Context(), "app/")
			return len(reports) == 1 && reports[0].Index == old
		})
	}
}

func TestKVPull_ReportsASkippedHiddenKeyAsFailed(t *testing.T) {
	for _, flag := range []string{"--check=true", "--mode=0600"} {
		t.Run(flag, func(t *testing.T) {
			s, work := clitest.StartSite(t)
			clitest.SucceedLines(t, "kv put app/.keep 1", "kv put app/v 1")
			runUntilCleanup(t, "kv", "pull", "--watch", "app/", work+"/conf", "--exclude=.keep", flag)
			s.AwaitReport("app/", 0, "")
			s.AwaitReport("app/", s.Put("app/.htpasswd", "1"), ".htpasswd")
		})
	}
}

func TestKVPull_RestoresADeletedTargetIfTheNewestVersionFails(t *testing.T) {
	for _, hook := range []string{"check", "reload"} {
		s, work := clitest.StartSite(t)
		clitest.SucceedLines(t, "kv put app/v 1", "kv put app/sub/x 1")
		clitest.Succeed(t, pullWithHooks(work)...)
		must(t, os.Chmod(work+"/conf/v", 0o644), os.Chmod(work+"/conf", 0o755))
		clitest.Succeed(t, pullWithHooks(work)...)
		good := describeTree(t, work+"/conf")
		s.Put("app/v", hook)
		must(t, os.RemoveAll(work+"/conf"))
		clitest.Run(t, "", pullWithHooks(work)...).WantResult(t, 1, "--"+hook+" failed")
		wantFile(t, work+"/conf/v", "1")
		if describeTree(t, work+"/conf") != good {
			t.Errorf("after --%s:\n%swant:\n%s", hook, describeTree(t, work+"/conf"), good)
		}
	}
}

func TestKVPull_WatchReloadsAVersionThatAnotherCommandWrote(t *testing.T) {
	s, work := clitest.StartSite(t)
	index := s.Put("app/v", "1")
	runUntilCleanup(t, pullWithHooks(work, "--watch")...)
	s.AwaitReport("app/", index, "")
	must(t, os.WriteFile(work+"/conf/v", []byte("2"), 0o600))
	s.AwaitReport("app/", s.Put("app/v", "2"), "")
	wantFile(t, work+"/loaded", "1,2,")
}

func TestKVPull_NeverGoesBackToAVersionThatBypassedTheHooks(t *testing.T) {
	long.Skip(t)
	clitest.NeedExtendedAttributes(t)
	for _, change := range []string{"kv put app/v 2", "kv put app/x 2", "kv put app/new 2", "kv delete app/x"} {
		t.Run(change, func(t *testing.T) {
			_, work := clitest.StartSite(t)
			clitest.SucceedLines(t, "kv put app/v 1", "kv put app/x 1")
			clitest.Succeed(t, pullWithHooks(work)...)
			clitest.SucceedLines(t, change, "kv pull app/ "+work+"/conf --force --prune --yes", "kv put app/v reload")
			clitest.Run(t, "", pullWithHooks(work)...).WantResult(t, 1, "going back")
			wantFile(t, work+"/loaded", "1,reload,1,")
			wantFile(t, work+"/conf/x", "1")
			if _, err := os.Stat(work + "/conf/new"); err == nil {
				t.Error("the untested file remains")
			}
		})
	}
}

func TestKVPull_WatchNoticesHooksThatAreAddedLater(t *testing.T) {
	s, work := clitest.StartSite(t)
	index := s.Put("app/v", "1")
	p := clitest.StartProcess(t, "kv", "pull", "--watch", "app/", work+"/conf")
	s.AwaitReport("app/", index, "")
	clitest.Succeed(t, pullWithHooks(work)...)
	s.Put("app/v", "2")
	p.WantExit(1, "bypasses")
	wantFile(t, work+"/conf/v", "1")
}

func TestKVPull_DoesNotWarnOfTheHistoryThatARestoreLacks(t *testing.T) {
	s, work := clitest.StartSite(t)
	pull := "kv pull app/ " + work + "/conf --check=true"
	clitest.SucceedLines(t, "kv put app/v 1", pull)
	snapshot, _, err := s.Client.Snapshot(t.Context())
	must(t, err)
	saved, err := io.ReadAll(snapshot)
	must(t, err, snapshot.Close())
	s.Put("app/v", "2")
	_, err = s.Client.Restore(t.Context(), bytes.NewReader(saved))
	must(t, err)
	s.Put("app/v", "3")
	clitest.WantNoWarning(t, pull)
}
