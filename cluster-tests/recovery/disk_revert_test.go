package recovery

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/cluster-tests/harness"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/store/datadir"
)

// write writes key the given number of times, and returns the revision of the last write.
func write(c *harness.Cluster, key string, values int) (last uint64) {
	c.T.Helper()
	for i := range values {
		w := harness.Put(c.WaitLeader(), key, fmt.Sprint(i), "")
		if !w.OK {
			c.T.Fatalf("put: %+v", w)
		}
		last = w.Revision
	}
	return last
}

// awaitRejoin waits until a learner that had lost writes has become a new member. Readiness does not show
// that, because the learner serves its old state until it has a new one.
func awaitRejoin(c *harness.Cluster, learner *harness.Node, former string) {
	c.T.Helper()
	c.Wait(time.Minute, learner.Name+" is another member", func() bool {
		id := c.ID(learner)
		return id != "" && id != former
	})
}

// A voter whose disk is rolled back rejoins as a new member and becomes a voter again, without
// operator action.
func TestDiskRevert_VoterRejoinsAsNewMember(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, harness.ThreeSites)
	n := c.Node("n2")
	former := c.ID(n)
	putBack := c.BackUp(n)
	write(c, "a", 20)
	c.Kill(n)
	putBack()
	c.Start(n)
	c.Wait(30*time.Second, n.Name+" votes as another member", func() bool { return c.Votes(n) && c.ID(n) != former })
	c.WaitReady(n)
	if a, err := harness.Read(n, "a", "consistent"); err != nil || len(a.Entries) != 1 || string(a.Entries[0].Value) != "19" {
		t.Errorf("it reads %+v, %v", a, err)
	}
}

// All disks are rolled back to backups that were taken at different times. The nodes with later
// backups therefore remember more progress of the other nodes than those nodes have. The test
// follows the manual's procedure for this case, and checks that watchers learn that the cluster was
// rebuilt.
func TestDiskRevert_OfAllNodesRequiresRebuild(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, harness.Voters)
	var putBack []func()
	for i, n := range c.Nodes {
		putBack = append(putBack, c.BackUp(n))
		write(c, "a", 10+i)
	}
	seen := write(c, "late", 50)
	c.Kill(c.Nodes...)
	for _, put := range putBack {
		put()
	}
	for _, n := range c.Nodes {
		c.Start(n)
	}
	last := c.Node("n3")
	for _, n := range c.Nodes[:2] {
		c.Wait(30*time.Second, n.Name+" names the way out", func() bool {
			ok, why := n.Ready()
			return !ok && strings.Contains(why, "older than what peers have seen") && strings.Contains(why, "if the disks of all voters were reverted, see docs/recover/special-cases.md")
		})
	}
	if !last.Running() {
		t.Fatalf("%s, which is ahead of the others, does not run", last)
	}
	snapshotFile := filepath.Join(t.TempDir(), "rescue.snap")
	if out, errs, err := c.Run(20*time.Second, last, "snapshot", "save", "--stale", snapshotFile); err != nil {
		t.Fatalf("%v: %s%s", err, out, errs)
	}
	for _, n := range c.Nodes {
		c.Stop(n)
		c.Wipe(n)
	}
	for _, n := range c.Nodes {
		c.Start(n)
	}
	for _, n := range c.Nodes {
		c.WaitReady(n)
	}
	if out, errs, err := c.Run(60*time.Second, last, "snapshot", "restore", snapshotFile, "--yes"); err != nil {
		t.Fatalf("%v: %s%s", err, out, errs)
	}
	now := write(c, "b", 1)
	if now <= seen {
		t.Fatalf("the new cluster is at %d, the former was at %d", now, seen)
	}
	if a, err := harness.Read(last, "a", "consistent"); err != nil || len(a.Entries) != 1 || string(a.Entries[0].Value) != "10" {
		t.Errorf("a is %+v, %v", a, err)
	}
	for _, n := range c.Nodes {
		ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
		var lost *client.Error
		err := n.Client(t).Watch(ctx, "", client.Start{After: fmt.Sprint(seen, ".0")}, func(client.Event) error { return nil })
		if !errors.Is(err, command.ErrCompacted) || !errors.As(err, &lost) || !lost.Rebuilt {
			t.Errorf("who followed hears at %s: %v", n, err)
		}
		code, _, err := harness.Get(ctx, n, fmt.Sprintf("/v1/kv/b?index=%d", seen))
		if err != nil || code != 200 {
			t.Errorf("who waits with an index of the former cluster gets %d, %v", code, err)
		}
		cancel()
	}
}

// A cluster that has grown from one node still has --bootstrap-expect 1 on that node.
func TestDiskLoss_FirstVoterDoesNotServeASecondCluster(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, harness.Voters)
	n := c.Node("n1")
	write(c, "a", 1)
	c.Kill(n)
	c.Wipe(n)
	joining := n.Args
	n.Args = append(slices.Clone(joining[:slices.Index(joining, "--bootstrap-expect")]), "--bootstrap-expect", "1")
	for range 2 { // a restart by a supervisor changes nothing
		c.Start(n)
		c.Wait(30*time.Second, n.Name+" names the remedy", func() bool {
			ok, why := n.Ready()
			return !ok && strings.Contains(why, "forms no cluster") && strings.Contains(why, "use --join")
		})
		c.Kill(n)
	}
	n.Args = joining
	c.Start(n)
	c.WaitReady(n)
	if a, err := harness.Read(n, "a", "consistent"); err != nil || len(a.Entries) != 1 {
		t.Errorf("it reads %+v, %v", a, err)
	}
}

func TestDiskRevert_OvertakenLearnerSavesTheLostWrites(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, harness.AndLearner(harness.LoneVoter))
	voter, learner := c.Nodes[0], c.Nodes[1]
	putBack := c.BackUp(voter)
	write(c, "lost", 1)
	c.WaitInSync(time.Minute, c.Nodes...)
	former := c.ID(learner)
	c.Stop(learner)
	c.Kill(voter)
	putBack()
	c.Start(voter)
	c.WaitReady(voter)
	for i := range 10 {
		_, _, err := c.Run(time.Minute, voter, "kv", "put", "new", strconv.Itoa(i))
		c.Must(err)
	}
	c.Start(learner)
	awaitRejoin(c, learner, former)
	files, _ := filepath.Glob(filepath.Join(learner.Data, "set-aside-*.jsonl"))
	if len(files) == 0 {
		t.Fatal("the learner has not saved its changes")
	}
	if !slices.ContainsFunc(readDivergentChanges(t, files[0]), func(c divergentChange) bool { return c.Key == "lost" }) {
		t.Errorf("%s lacks the lost write", files[0])
	}
}

func TestRecovery_FollowsABackupThatWasMovedInTheLostWrites(t *testing.T) {
	t.Parallel()
	c, old, next, disk := harness.StartCluster(t, harness.ThreeSites[:1]), t.TempDir(), t.TempDir(), t.TempDir()
	n := c.Nodes[0]
	c.Expect(n, true, "", "backup", "set", "--to", old, "--wait", "1m")
	c.Stop(n)
	c.Must(exec.Command("cp", "-a", n.Data+"/.", disk).Run())
	c.Start(n)
	c.WaitReady(n)
	c.Expect(n, true, "", "kv", "put", "a", "old", "--journaled", "backup", "--wait", "1m")
	c.Expect(n, true, "", "backup", "set", "--to", next, "--wait", "1m")
	c.Expect(n, true, "", "kv", "put", "b", "next", "--journaled", "backup")
	c.Stop(n)
	c.Must(os.RemoveAll(n.Data))
	c.Must(exec.Command("cp", "-a", disk, n.Data).Run())
	c.Start(n)
	c.ExpectSoon(n, true, "backup timeline 2", "backup", "status")
	c.Expect(n, false, next, "backup", "journal", "recover", old, "--timeline", "1", "--yes")
	c.Expect(n, true, "old", "kv", "get", "a")
}

func TestDiskLoss_FirstVoterDoesNotStopTheOthersAfterAPowerCut(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, harness.Voters)
	n := c.Nodes[0]
	write(c, "a", 1)
	for _, m := range c.Nodes {
		c.Wait(time.Minute, m.Name+" has joined for good", func() bool { id, _ := datadir.ReadIdentity(m.Data); return id.Epoch > 0 })
		c.ExpectSoon(m, true, "", "kv", "get", "a", "--consistent")
	}
	for _, m := range c.Nodes {
		c.Kill(m)
	}
	c.Wipe(n)
	n.Args = append(slices.Clone(n.Args[:slices.Index(n.Args, "--bootstrap-expect")]), "--bootstrap-expect", "1")
	c.SkipFinalCheck = true
	c.Start(n)
	c.WaitReady(n)
	c.Start(c.Nodes[1])
	c.Start(c.Nodes[2])
	c.ExpectSoon(c.Nodes[1], true, "", "kv", "get", "a", "--consistent")
	c.ExpectSoon(n, false, "--join", "status", "--ready") // The rest of the text depends on which connection arrives first.
}

func TestJoin_DoesNotReplaceAMemberOfAnotherSite(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, harness.ThreeSites[:4])
	east := c.Nodes[3]
	c.Stop(east)
	args := slices.Clone(east.Args)
	args[slices.Index(args, "--site")+1], args[slices.Index(args, "--data-dir")+1] = "west", t.TempDir()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	if out, _ := exec.CommandContext(ctx, c.Bin, args...).CombinedOutput(); !strings.Contains(string(out), "is a member at site "+east.Site) {
		t.Errorf("the node of the other site printed %s", out)
	}
	c.Start(east)
	c.WaitReady(east)
}

func TestDiskRevert_KeepsARequirementThatTheBackupHas(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, harness.Voters[:1])
	n := c.Nodes[0]
	c.Expect(n, true, "", "backup", "set", "--to", t.TempDir(), "--wait", "1m")
	putBack := c.BackUp(n)
	c.ExpectSoon(n, true, "", "backup", "require", "vault/")
	c.Expect(n, true, "", "kv", "put", "vault/a", "1")
	c.Stop(n)
	putBack()
	c.Start(n)
	c.ExpectSoon(n, true, "backup timeline 2", "backup", "status")
	c.Expect(n, true, "vault/", "backup", "status")
}

func TestDiskRevert_ReportsABackupThatOnlyALearnerKnows(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, append(harness.ThreeSites[:1:1], harness.ThreeSites[3]))
	n, learner := c.Nodes[0], c.Nodes[1]
	putBack := c.BackUp(n)
	c.Expect(n, true, "", "backup", "set", "--to", t.TempDir(), "--wait", "1m")
	c.ExpectSoon(n, true, "", "backup", "require", "vault/")
	c.Expect(n, true, "", "kv", "put", "vault/a", "1")
	c.ExpectSoon(learner, true, "1", "kv", "get", "vault/a", "--consistent")
	former := c.ID(learner)
	c.Stop(n)
	putBack()
	c.Start(n)
	c.ExpectSoon(n, false, "security_changes_lost", "doctor")
	c.ExpectSoon(n, false, "not journaled", "kv", "put", "vault/b", "1")
	awaitRejoin(c, learner, former)
}

func TestDiskRevert_KeepsTheRequirementsOfASecondWitness(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, append(harness.ThreeSites[:1:1], harness.ThreeSites[3:5]...))
	n, learners := c.Nodes[0], c.Nodes[1:]
	putBack := c.BackUp(n)
	c.Expect(n, true, "", "backup", "set", "--to", t.TempDir(), "--wait", "1m")
	former := map[*harness.Node]string{}
	for _, l := range learners {
		former[l] = c.ID(l)
		c.ExpectSoon(n, true, "", "backup", "require", l.Name+"/")
		c.ExpectSoon(n, true, "", "kv", "put", l.Name+"/a", "1") // the stopped learner may have written the backup
		c.ExpectSoon(l, true, "1", "kv", "get", l.Name+"/a", "--consistent")
		c.Stop(l)
	}
	c.Stop(n)
	putBack()
	c.Start(n)
	for _, l := range learners {
		c.Start(l)
		c.ExpectSoon(n, false, "not journaled", "kv", "put", l.Name+"/b", "1")
		awaitRejoin(c, l, former[l])
	}
}
