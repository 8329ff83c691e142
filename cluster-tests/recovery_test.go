package clustertests

import (
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"
)

// The recovery tests follow docs/guides/disaster-recovery.md step by step.

// expect runs a CLI command against a node and returns its standard output. The command must
// succeed if ok is true and fail otherwise, and its output must contain the string want. If not,
// expect fails the test.
func (c *cluster) expect(n *node, ok bool, want string, args ...string) string {
	c.t.Helper()
	out, errs, err := c.run(2*time.Minute, n, args...)
	if (err == nil) != ok || !strings.Contains(out+errs, want) {
		c.t.Fatalf("%q: %v, want %q in\n%s%s", args, err, want, out, errs)
	}
	return strings.TrimSpace(out)
}

// expectSoon is like expect, but retries the command for up to a minute.
func (c *cluster) expectSoon(n *node, ok bool, want string, args ...string) {
	c.t.Helper()
	if !eventually(time.Minute, func() bool {
		out, errs, err := c.run(time.Minute, n, args...)
		return (err == nil) == ok && strings.Contains(out+errs, want)
	}) {
		c.expect(n, ok, want, args...)
	}
}

// securedCluster is a voter and a learner with TLS and ACLs.
type securedCluster struct {
	*cluster
	voter *node
	https []string // CLI flags for reaching the voter over HTTPS
}

func startSecuredCluster(t *testing.T) securedCluster {
	c := newCluster(t, []spec{threeSites[0], threeSites[3]})
	secret, ca, https := c.newSecret(), filepath.Join(c.dir, "ca.pem"), freePort(t)
	c.must(os.WriteFile(ca, []byte(c.operator("ca", "--tls-secret-file", secret)), 0o600))
	c.nodes[0].args = append(c.nodes[0].args, "--https", https)
	for _, n := range c.nodes {
		n.args = append(append(n.args, "--acl"), c.withTLS(n, secret)...)
		c.start(n)
	}
	for _, n := range c.nodes {
		c.waitReady(n)
	}
	c.skipFinalCheck = true // the final check has no token
	return securedCluster{c, c.nodes[0], []string{"--http-addr", "https://" + https, "--ca-file", ca}}
}

func (c securedCluster) as(token string, ok bool, want string, args ...string) string {
	c.t.Helper()
	return c.expect(c.voter, ok, want, slices.Concat(args, c.https, []string{"--token", token})...)
}

func (c securedCluster) secretOf(token string, args ...string) string {
	c.t.Helper()
	var made struct{ SecretID string }
	c.must(json.Unmarshal([]byte(c.as(token, true, "", append(args, "--json")...)), &made))
	return made.SecretID
}

func TestRecovery_RebuildsALostClusterWithTLSAndACLs(t *testing.T) {
	t.Parallel()
	lost, dir := startSecuredCluster(t), t.TempDir()
	old, key := dir+"/backup", dir+"/key"
	admin := lost.secretOf("", "acl", "bootstrap")
	reader := lost.secretOf(admin, "acl", "token", "create", "--description", "dashboards", "--policy", "builtin/global-read-only")
	public := lost.expect(lost.voter, true, "age1", "journal", "keygen", key)
	lost.as(admin, true, "which match the cluster", "backup", "set", "--to", old, "--recipient", public, "--identity-file", key, "--wait", "1m")
	lost.as(admin, true, "", "kv", "put", "app/colour", "green", "--journaled", "backup")
	lost.kill(lost.nodes...)

	backup := lostBackup{old, key, public, admin, reader}
	t.Run("from one data directory", func(t *testing.T) { rebuildFromOneDataDirectory(t, backup) })
	t.Run("through a running cluster", func(t *testing.T) { rebuildThroughARunningCluster(t, backup) })
}

// lostBackup is what an operator has kept of a lost cluster.
type lostBackup struct {
	location, key, public string
	admin, reader         string // secrets of tokens
}

func rebuildThroughARunningCluster(t *testing.T, lost lostBackup) {
	t.Parallel()
	old, key, public, admin, reader, dir := lost.location, lost.key, lost.public, lost.admin, lost.reader, t.TempDir()
	c := startSecuredCluster(t)
	c.expect(c.voter, true, "intact:", "journal", "verify", old, "--identity-file", key)
	temporary := c.secretOf("", "acl", "bootstrap")
	c.as(temporary, false, "--rev", "restore", "--from", old, "--identity-file", key, "--at", time.Now().Format(time.RFC3339Nano), "--yes")
	plan := c.as(temporary, true, "app/colour", "restore", "--from", old, "--identity-file", key, "--dry-run")
	for _, want := range []string{`create +token \S+ dashboards`, `delete +token`, `all history is discarded`} {
		if !regexp.MustCompile(want).MatchString(plan) {
			t.Errorf("the dry run lacks %q:\n%s", want, plan)
		}
	}
	c.as(temporary, true, "no longer works", "restore", "--from", old, "--identity-file", key, "--yes")
	c.as(temporary, false, "", "kv", "get", "app/colour")
	c.as(reader, true, "green", "kv", "get", "app/colour")
	c.as(reader, false, "", "kv", "put", "app/colour", "red")

	c.as(admin, false, "belongs to cluster", "backup", "set", "--to", old, "--recipient", public, "--override")
	c.as(admin, true, "which match the cluster", "backup", "set", "--to", dir+"/new", "--recipient", public, "--identity-file", key, "--wait", "1m")
	c.as(admin, true, "", "kv", "put", "app/size", "12", "--journaled", "backup")
	c.as(admin, true, "saved 2 keys", "restore", "--from", dir+"/new", "--identity-file", key, "-o", dir+"/new.snap")
	bases, _ := filepath.Glob(dir + "/new/*.base.age")
	c.as(admin, true, "saved 1 key", "restore", "--from", bases[0], "--identity-file", key, "-o", dir+"/base.snap")

	// Delete the backup's files. The cluster must report the loss, even though the backup is
	// written by the learner, whose certificate does not allow it to change settings.
	c.must(os.RemoveAll(dir + "/new"))
	c.as(admin, true, "", "kv", "put", "app/size", "13")
	c.expectSoon(c.voter, false, "can no longer be restored", "backup", "status", "--token", admin)
}

func rebuildFromOneDataDirectory(t *testing.T, lost lostBackup) {
	t.Parallel()
	old, key, admin, dir := lost.location, lost.key, lost.admin, t.TempDir()
	c := newCluster(t, threeSites[:4])
	c.skipFinalCheck = true // the final check has no token
	first, secret := c.nodes[0], c.newSecret()
	restore := []string{"restore", "--from", old, "--data-dir", first.data, "--node", first.name, "--site", first.site}
	c.expect(first, false, "--identity-file", restore...)
	c.expect(first, true, "restored 1 key", append(restore, "--identity-file", key)...)
	for _, n := range c.nodes {
		n.args = append(append(n.args, "--acl"), c.withTLS(n, secret)...)
		c.start(n)
	}
	for _, n := range c.nodes {
		c.waitReady(n)
		c.expectSoon(n, true, "green", "kv", "get", "app/colour", "--stale", "--token", admin)
	}
	c.expect(first, false, "", "kv", "get", "app/colour")
	c.expect(first, false, "", "acl", "bootstrap")
	c.expect(first, true, "which match the cluster", "backup", "set", "--to", dir+"/new", "--wait", "1m", "--token", admin)
	c.expect(first, true, "", "kv", "put", "app/size", "12", "--journaled", "backup", "--token", admin)
	c.expect(first, true, "saved 2 keys", "restore", "--from", dir+"/new", "-o", dir+"/new.snap")
}

func TestRecovery_RecoversJournaledWritesAfterASitePromotion(t *testing.T) {
	t.Parallel()
	c, vault := startCluster(t, []spec{threeSites[0], threeSites[3]}), t.TempDir()
	home, east := c.nodes[0], c.nodes[1]
	stopJournal := startJournal(c, home, "vault", "--to", vault)
	for _, key := range []string{"changed", "deleted", "contested"} {
		c.expect(home, true, "", "kv", "put", key, "shared")
	}
	c.waitInSync(30 * time.Second)
	c.cutOff("east")
	c.expect(home, true, "", "kv", "delete", "deleted")
	for _, key := range []string{"changed", "contested", "created"} {
		c.expect(home, true, "", "kv", "put", key, "journaled", "--journaled", "vault")
	}
	lostAt := time.Now().Format(time.RFC3339Nano)
	c.kill(home)
	c.skipFinalCheck = true // the old home does not come back
	stopJournal()
	c.heal()
	c.expectSoon(east, true, "holdfast backup journal recover", "operator", "promote-site", "east")
	c.promote(east, "east")
	c.expect(east, true, "", "kv", "put", "contested", "new home")

	c.expect(east, true, "would recover 3 keys; 1 conflict", "journal", "recover", vault, "--dry-run")
	startJournal(c, east, "vault", "--to", vault)
	c.expect(east, true, "did not reach the new home", "journal", "verify", vault)
	c.expectSoon(east, false, "more than one timeline", "undo", "", "--to", lostAt, "--dry-run")
	c.expect(east, false, "nothing was changed", "journal", "recover", vault)
	c.expect(east, false, "recovered 3 keys; 1 conflict", "journal", "recover", vault, "--yes")
	for key, want := range map[string]string{"changed": "journaled", "created": "journaled", "contested": "new home"} {
		c.expect(east, true, want, "kv", "get", key)
	}
	c.expect(east, false, "", "kv", "get", "deleted")
	c.expect(east, true, "recovered 1 key; 0 conflicts", "journal", "recover", vault, "--yes", "--force")
	c.expect(east, true, "", "kv", "delete", "created")
	c.expect(east, false, "deleted since", "journal", "recover", vault, "--yes")
}

func TestRecovery_FindsWhatARollbackOfDisksHasLost(t *testing.T) {
	t.Parallel()
	c, backup, disk := startCluster(t, threeSites[:1]), t.TempDir(), t.TempDir()
	n := c.nodes[0]
	c.expect(n, true, "", "backup", "set", "--to", backup, "--wait", "1m")
	c.expect(n, true, "", "kv", "put", "a", "monday", "--journaled", "backup")
	c.stop(n)
	c.must(exec.Command("cp", "-a", n.data+"/.", disk).Run())
	c.start(n)
	c.waitReady(n)
	c.expect(n, true, "", "kv", "put", "a", "tuesday", "--journaled", "backup", "--wait", "1m")
	c.expect(n, true, "", "kv", "put", "b", "tuesday", "--journaled", "backup")
	evening := time.Now().Format(time.RFC3339Nano)
	c.stop(n)
	c.must(os.RemoveAll(n.data))
	c.must(exec.Command("cp", "-a", disk, n.data).Run())
	c.start(n)
	c.expectSoon(n, true, "backup timeline 2", "backup", "status")
	c.expect(n, false, "timeline 1", "restore", "--from", backup, "--at", evening, "--yes")
	c.expect(n, true, "recovered 2 keys; 0 conflicts", "journal", "recover", backup, "--timeline", "1", "--yes")
	c.expect(n, true, "tuesday", "kv", "get", "a")
}

func TestRestore_AsksTheClusterAboutATimeAfterTheJournalsEnd(t *testing.T) {
	t.Parallel()
	c, vault := startCluster(t, threeSites[:1]), t.TempDir()
	n := c.nodes[0]
	stopJournal := startJournal(c, n, "vault", "--to", vault)
	c.expect(n, true, "", "kv", "put", "app/a", "old", "--journaled", "vault")
	c.expectSoon(n, true, "journal vault", "backup", "status")
	awaitJournal(c, n, "vault")
	stopJournal()
	idle := time.Now().Format(time.RFC3339Nano)
	c.expect(n, true, "", "kv", "put", "app/a", "good")
	c.expect(n, false, "after the end of", "restore", "--from", vault, "--prefix", "app/", "--at", time.Now().Format(time.RFC3339Nano), "--yes")
	c.expect(n, true, "1 to revert", "restore", "--from", vault, "--prefix", "app/", "--at", idle, "--dry-run")
}

func TestBackup_ALossOfCoverageStaysUntilItIsAcknowledged(t *testing.T) {
	t.Parallel()
	c, location := startCluster(t, threeSites[:1]), t.TempDir()
	n := c.nodes[0]
	c.expect(n, false, "no such file", "backup", "set", "--to", location+"/not/mounted")
	c.expect(n, true, "which match the cluster", "backup", "set", "--to", location, "--wait", "1m")
	c.expect(n, false, "would be deleted", "backup", "set", "--keep", "1d")
	c.expect(n, true, "1d", "backup", "set", "--keep", "1d", "--override", "--wait", "1m")
	c.expect(n, false, "belongs to the cluster's backup", "journal", "--name", "second", "--to", location+"/.")
	c.expect(n, true, "", "kv", "put", "a", "1", "--journaled", "backup")

	c.stop(n)
	c.must(exec.Command("find", location, "-type", "f", "-delete").Run())
	c.start(n)
	c.expectSoon(n, false, "can no longer be restored", "backup", "status")
	c.stop(n)
	c.start(n)
	c.expectSoon(n, false, "lost backup coverage", "doctor")
	if losses, _ := n.metric("holdfast_coverage_losses"); losses != "1" {
		t.Errorf("holdfast_coverage_losses is %q", losses)
	}
	c.expect(n, true, "backup timeline 1", "backup", "acknowledge")
	c.expectSoon(n, true, "in sync", "backup", "status")
}
