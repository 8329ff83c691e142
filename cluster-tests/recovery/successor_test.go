package recovery

import (
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/cluster-tests/harness"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/backup/journal"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
	"github.com/holdfast-db/holdfast/store/restore"
)

// writeSuccessor replaces the data directory of a stopped voter with the successor of a backup's cluster.
func writeSuccessor(c *harness.Cluster, n *harness.Node, backup string) {
	c.T.Helper()
	c.Wipe(n)
	r, err := journal.Open(c.T.Context(), journal.Dir(backup), nil)
	c.Must(err)
	defer r.Close()
	newest, err := r.Newest()
	c.Must(err)
	_, err = r.RestoreDir(c.T.Context(), newest, restore.Target{Dir: n.Data, Node: n.Name, Site: n.Site, Succeed: true})
	c.Must(err)
}

// requireStaleReads fails the test if n does not serve the key at any time before the returned function is called.
func requireStaleReads(t *testing.T, n *harness.Node, key string) (stop func()) {
	var done atomic.Bool
	var reading sync.WaitGroup
	reading.Go(func() {
		harness.Eventually(time.Hour, func() bool {
			if r, err := harness.Read(n, key, "stale"); r.Status != http.StatusOK {
				t.Errorf("a stale read at %s: %+v, %v", n, r, err)
			}
			return done.Load() || t.Failed()
		})
	})
	return func() { done.Store(true); reading.Wait() }
}

func TestSuccessor_LearnersFollowTwice(t *testing.T) {
	long.LeaveToSoak(t)
	t.Parallel()
	specs := slices.Clone(harness.LoneVoter)
	for _, name := range []string{"behind", "level", "beyond", "stolen"} {
		specs = append(specs, harness.Spec{Name: name, Site: name, Role: command.RoleLearner})
	}
	c := harness.NewCluster(t, specs)
	home, behind, caughtUp, beyond, stolen := c.Nodes[0], c.Nodes[1], c.Nodes[2], c.Nodes[3], c.Nodes[4]
	secret, backup, source := c.NewSecret(), filepath.Join(c.Dir, "backup"), filepath.Join(c.Dir, "source")
	c.SkipFinalCheck = true
	for _, n := range c.Nodes {
		n.Args = append(n.Args, c.WithTLS(n, secret)...)
		c.Start(n)
		c.WaitReady(n)
	}
	c.Expect(home, true, "", "backup", "set", "--to", backup)
	stopJournal := harness.StartJournal(c, home, "source", "--to", source)
	harness.AwaitJournal(c, home, "source")
	c.Expect(home, true, "", "kv", "put", "a", "early")
	c.WaitInSync(time.Minute)
	c.Stop(behind)
	c.Stop(stolen)
	c.Expect(home, true, "", "operator", "lockout", "add", "--site", stolen.Site, "--yes")
	c.Expect(home, true, "", "kv", "put", "a", "kept")
	c.WaitInSync(time.Minute, home, caughtUp)
	c.Stop(caughtUp)
	harness.AwaitJournal(c, home, "source")
	stopJournal()
	c.Expect(home, true, "", "kv", "put", "a", "lost")
	c.WaitInSync(time.Minute, home, beyond)
	harness.AwaitJournal(c, home, command.BackupJournal)

	defer requireStaleReads(t, beyond, "a")()
	c.Kill(home)
	writeSuccessor(c, home, source)
	c.Start(home)
	c.Start(caughtUp)
	for _, n := range []*harness.Node{caughtUp, beyond} {
		c.ExpectSoon(n, true, "kept", "kv", "get", "a", "--consistent")
	}
	c.Expect(caughtUp, true, "", "kv", "put", "b", "second epoch")
	harness.AwaitJournal(c, home, command.BackupJournal)
	c.ExpectSoon(home, false, "writes_unrecovered", "doctor")

	c.Kill(home)
	writeSuccessor(c, home, backup)
	c.Start(home)
	c.Start(behind)
	for _, n := range []*harness.Node{behind, caughtUp, beyond} {
		c.ExpectSoon(n, true, "second epoch", "kv", "get", "b", "--consistent")
		if files, _ := filepath.Glob(filepath.Join(n.Data, "set-aside*")); len(files) > 1 || (len(files) == 1) != (n == beyond) {
			t.Errorf("%s has set aside %v", n, files)
		}
	}
	c.WaitInSync(time.Minute, c.Others(stolen)...)
	c.Start(stolen)
	c.Must(stolen.AwaitExit(time.Minute))
	stolen.ExitExpected = true
	c.AwaitLog(stolen, "locked out")
}

func TestSuccessor_FencesOldVotersAndRejectsACompetingHomeSite(t *testing.T) {
	t.Parallel()
	old, backup := harness.StartCluster(t, harness.AndLearner(harness.Voters)), filepath.Join(t.TempDir(), "backup")
	old.SkipFinalCheck = true
	stopJournal := harness.StartJournal(old, old.Nodes[0], "source", "--to", backup)
	harness.AwaitJournal(old, old.Nodes[0], "source")
	stopJournal()
	old.Kill(old.Voters()...)

	// No old node knows the successor's address.
	c := harness.NewCluster(t, harness.LoneVoter)
	home := c.Nodes[0]
	writeSuccessor(c, home, backup)
	c.Start(home)
	c.ExpectSoon(home, true, "", "kv", "put", "a", "successor")
	old.ExpectSoon(old.Node("e1"), true, "successor", "kv", "get", "a", "--consistent")
	if term, _ := strconv.ParseFloat(home.Term(t), 64); term <= 2<<32 {
		t.Errorf("the successor leads in term %v, before that of its state", term)
	}
	old.Kill(old.Node("e1"))
	for _, n := range old.Voters() {
		old.Start(n)
	}
	for _, n := range old.Voters() {
		old.ExpectSoon(n, false, "fenced", "kv", "get", "a", "--consistent")
		old.AwaitLog(n, "told the new home site")
	}

	competitor := harness.NewCluster(t, []harness.Spec{harness.Voters[1]})
	competitor.Nodes[0].Args = append(competitor.Nodes[0].Args, "--bootstrap-expect", "3", "--join", home.Raft)
	writeSuccessor(competitor, competitor.Nodes[0], backup)
	competitor.Start(competitor.Nodes[0])
	competitor.AwaitLog(competitor.Nodes[0], "second home site")
	c.Expect(home, true, "successor", "kv", "get", "a", "--consistent")
}

func TestSuccessor_VotersStartInAnyOrderWithTheirConfiguration(t *testing.T) {
	t.Parallel()
	c := harness.NewCluster(t, harness.AndLearner(harness.Voters))
	c.SkipFinalCheck = true // the final check has no token
	dir, backup, learner := filepath.Join(c.Dir, "init"), filepath.Join(c.Dir, "backup"), c.Node("e1")
	host := func(n *harness.Node) string {
		_, peerPort, _ := net.SplitHostPort(n.Raft)
		return n.Name + "=" + n.HTTP + ":" + peerPort
	}
	await := func(want string, args ...string) {
		t.Helper()
		var out []byte
		if !harness.Eventually(time.Minute, func() bool {
			var err error
			out, err = exec.Command("sh", append([]string{"-c", `. "$0" && exec "$@"`, filepath.Join(dir, "admin.env"), c.Bin}, args...)...).CombinedOutput()
			return err == nil && strings.Contains(string(out), want)
		}) {
			t.Fatalf("%q: %s", args, out)
		}
	}
	c.Must(os.Mkdir(backup, 0o700))
	c.Expect(learner, true, "", "init", "--out", dir, "--backup", backup, "--voter", host(c.Nodes[0]), "--voter", host(c.Nodes[1]), "--voter", host(c.Nodes[2]))
	for _, n := range c.Nodes {
		n.Data, n.Args = filepath.Join(dir, n.Name, "data"), []string{"agent", "--config", filepath.Join(dir, n.Name, "holdfast.yaml")}
		if n == learner {
			await("", "init", "add", "--out", dir, "--learner", host(n), "--site", n.Site)
		}
		c.Start(n)
	}
	await("", "status", "--ready", "--http-addr", learner.HTTP)
	await("", "kv", "put", "a", "before", "--journaled", command.BackupJournal)

	c.Kill(c.Voters()...)
	for _, n := range c.Voters()[1:] {
		c.Wipe(n)
		c.Start(n)
		c.AwaitLog(n, "waiting to join the existing cluster")
	}
	writeSuccessor(c, c.Nodes[0], backup)
	c.Start(c.Nodes[0])
	await("", "kv", "put", "a", "after", "--journaled", command.BackupJournal)
	for _, n := range c.Nodes {
		await("after", "kv", "get", "a", "--consistent", "--http-addr", n.HTTP)
	}
	await("", "operator", "lock-pause", "end", "--yes")
	await("", "doctor")
	c.Kill(c.Nodes[0])
	await("", "kv", "put", "a", "after a failover")
}
