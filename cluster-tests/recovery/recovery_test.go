package recovery

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/cluster-tests/harness"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
)

func TestRecovery_RestoresThroughARunningClusterWithTLSAndACLs(t *testing.T) {
	t.Parallel()
	lost, dir := harness.StartSecuredCluster(t), t.TempDir()
	old, key := dir+"/backup", dir+"/key"
	admin := lost.SecretOf("", "acl", "bootstrap")
	reader := lost.SecretOf(admin, "acl", "token", "create", "--description", "dashboards", "--policy", "builtin/global-read-only")
	public := lost.Expect(lost.Voter, true, "age1", "backup", "journal", "keygen", key)
	lost.As(admin, true, "which match the cluster", "backup", "set", "--to", old, "--recipient", public, "--identity-file", key, "--wait", "1m")
	lost.As(admin, true, "", "kv", "put", "app/colour", "green", "--journaled", "backup")
	lost.Kill(lost.Nodes...)

	c := harness.StartSecuredCluster(t)
	c.Expect(c.Voter, true, "intact:", "backup", "journal", "verify", old, "--identity-file", key)
	temporary := c.SecretOf("", "acl", "bootstrap")
	c.As(temporary, true, "", "operator", "tls", "required") // the leader would decide that only after a few seconds
	c.As(temporary, false, "--rev", "restore", "--from", old, "--identity-file", key, "--at", time.Now().Format(time.RFC3339Nano), "--yes")
	plan := c.As(temporary, true, "app/colour", "restore", "--from", old, "--identity-file", key, "--dry-run")
	for _, want := range []string{`create +token \S+ dashboards`, `delete +token`, `all history is discarded`} {
		if !regexp.MustCompile(want).MatchString(plan) {
			t.Errorf("the dry run lacks %q:\n%s", want, plan)
		}
	}
	c.As(temporary, true, "no longer works", "restore", "--from", old, "--identity-file", key, "--yes")
	c.As(temporary, false, "", "kv", "get", "app/colour")
	c.As(reader, true, "green", "kv", "get", "app/colour")
	c.As(reader, false, "", "kv", "put", "app/colour", "red")

	c.As(admin, false, "belongs to cluster", "backup", "set", "--to", old, "--recipient", public, "--allow=weaken-backup")
	c.As(admin, true, "which match the cluster", "backup", "set", "--to", dir+"/new", "--recipient", public, "--identity-file", key, "--wait", "1m")
	c.As(admin, true, "", "kv", "put", "app/size", "12", "--journaled", "backup")
	c.As(admin, true, "saved 2 keys", "restore", "--from", dir+"/new", "--identity-file", key, "-o", dir+"/new.snap")
	bases, _ := filepath.Glob(dir + "/new/*.base.age")
	c.As(admin, true, "saved 1 key", "restore", "--from", bases[0], "--identity-file", key, "-o", dir+"/base.snap")

	// Delete the backup's files. The cluster must report the loss, even though the backup is
	// written by the learner, whose certificate does not allow it to change settings.
	c.Must(os.RemoveAll(dir + "/new"))
	c.As(admin, true, "", "kv", "put", "app/size", "13")
	c.ExpectSoon(c.Voter, false, "can no longer be restored", "backup", "status", "--token", admin)
}

func TestRecovery_RecoversJournaledWritesAfterASitePromotion(t *testing.T) {
	t.Parallel()
	c, vault := harness.StartCluster(t, []harness.Spec{harness.ThreeSites[0], harness.ThreeSites[3]}), t.TempDir()
	home, east := c.Nodes[0], c.Nodes[1]
	stopJournal := harness.StartJournal(c, home, "vault", "--to", vault)
	for _, key := range []string{"changed", "deleted", "contested"} {
		c.Expect(home, true, "", "kv", "put", key, "shared")
	}
	c.WaitInSync(30 * time.Second)
	c.CutOff("east")
	c.Expect(home, true, "", "kv", "delete", "deleted")
	for _, key := range []string{"changed", "contested", "created"} {
		c.Expect(home, true, "", "kv", "put", key, "journaled", "--journaled", "vault")
	}
	lostAt := time.Now().Format(time.RFC3339Nano)
	c.Kill(home)
	c.SkipFinalCheck = true // the old home does not come back
	stopJournal()
	c.Heal()
	c.ExpectSoon(east, true, "holdfast backup journal recover", "operator", "promote-site", "east")
	c.Promote(east, "east")
	c.Expect(east, true, "", "kv", "put", "contested", "new home")

	c.Expect(east, false, "would recover 3 keys; 1 conflict", "backup", "journal", "recover", vault, "--dry-run")
	harness.StartJournal(c, east, "vault", "--to", vault)
	c.Expect(east, true, "did not reach the new home", "backup", "journal", "verify", vault)
	c.ExpectSoon(east, false, "more than one timeline", "undo", "", "--to", lostAt, "--dry-run")
	c.Expect(east, false, "nothing was changed", "backup", "journal", "recover", vault)
	c.Expect(east, false, "recovered 3 keys; 1 conflict", "backup", "journal", "recover", vault, "--yes")
	for key, want := range map[string]string{"changed": "journaled", "created": "journaled", "contested": "new home"} {
		c.Expect(east, true, want, "kv", "get", key)
	}
	c.Expect(east, false, "", "kv", "get", "deleted")
	c.Expect(east, true, "recovered 1 key; 0 conflicts", "backup", "journal", "recover", vault, "--yes", "--force")
	c.Expect(east, true, "", "kv", "delete", "created")
	c.Expect(east, false, "deleted since", "backup", "journal", "recover", vault, "--yes")
}

func TestRecovery_FindsWhatARevertOfDisksHasLost(t *testing.T) {
	t.Parallel()
	c, backup, disk := harness.StartCluster(t, harness.ThreeSites[:1]), t.TempDir(), t.TempDir()
	n := c.Nodes[0]
	c.Expect(n, true, "", "backup", "set", "--to", backup, "--wait", "1m")
	c.Expect(n, true, "", "kv", "put", "a", "monday", "--journaled", "backup")
	c.Stop(n)
	c.Must(exec.Command("cp", "-a", n.Data+"/.", disk).Run())
	c.Start(n)
	c.WaitReady(n)
	c.Expect(n, true, "", "kv", "put", "a", "tuesday", "--journaled", "backup", "--wait", "1m")
	c.Expect(n, true, "", "kv", "put", "b", "tuesday", "--journaled", "backup")
	evening := time.Now().Format(time.RFC3339Nano)
	c.Stop(n)
	c.Must(os.RemoveAll(n.Data))
	c.Must(exec.Command("cp", "-a", disk, n.Data).Run())
	c.Start(n)
	c.ExpectSoon(n, true, "backup timeline 2", "backup", "status")
	c.Expect(n, false, "timeline 1", "restore", "--from", backup, "--at", evening, "--yes")
	c.Expect(n, true, "recovered 2 keys; 0 conflicts", "backup", "journal", "recover", backup, "--timeline", "1", "--yes")
	c.Expect(n, true, "tuesday", "kv", "get", "a")
}

func TestRestore_AsksTheClusterAboutATimeAfterTheJournalsEnd(t *testing.T) {
	t.Parallel()
	c, vault := harness.StartCluster(t, harness.ThreeSites[:1]), t.TempDir()
	n := c.Nodes[0]
	stopJournal := harness.StartJournal(c, n, "vault", "--to", vault)
	c.Expect(n, true, "", "kv", "put", "app/a", "old", "--journaled", "vault")
	c.ExpectSoon(n, true, "journal vault", "backup", "status")
	harness.AwaitJournal(c, n, "vault")
	stopJournal()
	idle := time.Now().Format(time.RFC3339Nano)
	c.Expect(n, true, "", "kv", "put", "app/a", "good")
	c.Expect(n, false, "after the end of", "restore", "--from", vault, "--prefix", "app/", "--at", time.Now().Format(time.RFC3339Nano), "--yes")
	c.Expect(n, true, "1 to revert", "restore", "--from", vault, "--prefix", "app/", "--at", idle, "--dry-run")
}

func TestBackup_ALossOfCoverageStaysUntilItIsAcknowledged(t *testing.T) {
	long.LeaveToSoak(t)
	t.Parallel()
	c, location := harness.StartCluster(t, harness.ThreeSites[:1]), t.TempDir()
	n := c.Nodes[0]
	c.Expect(n, false, "no such file", "backup", "set", "--to", location+"/not/mounted")
	c.Expect(n, true, "which match the cluster", "backup", "set", "--to", location, "--wait", "1m")
	c.Expect(n, true, "1d", "backup", "set", "--keep", "1d", "--wait", "1m")
	c.Expect(n, false, "belongs to the cluster's backup", "backup", "journal", "--name", "second", "--to", location+"/.")
	c.Expect(n, true, "", "kv", "put", "a", "1", "--journaled", "backup")

	c.Stop(n)
	c.Must(exec.Command("find", location, "-type", "f", "-delete").Run())
	c.Start(n)
	c.ExpectSoon(n, false, "can no longer be restored", "backup", "status")
	c.Stop(n)
	c.Start(n)
	c.ExpectSoon(n, false, "coverage_lost", "doctor")
	if losses, _ := n.Metric("holdfast_coverage_losses"); losses != "1" {
		t.Errorf("holdfast_coverage_losses is %q", losses)
	}
	c.Expect(n, true, "backup timeline 1", "backup", "acknowledge")
	c.ExpectSoon(n, true, "in sync", "backup", "status")
}
