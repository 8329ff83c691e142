package clustertests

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
	"github.com/holdfast-db/holdfast/cluster-tests/fault"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/store/datadir"
)

// backUp stops a node, copies its data directory and restarts it, as an operator would. The
// returned function restores the copy, and must be called while the node is stopped.
func (c *cluster) backUp(n *node) (putBack func()) {
	c.t.Helper()
	saved := filepath.Join(c.t.TempDir(), n.name)
	c.stop(n)
	c.must(fault.Save(n.data, saved))
	c.start(n)
	c.waitReady(n)
	return func() { c.t.Helper(); c.must(fault.RollBack(n.data, saved)) }
}

// write writes key the given number of times, and returns the revision of the last write.
func (c *cluster) write(key string, values int) (last uint64) {
	c.t.Helper()
	for i := range values {
		w := put(c.waitLeader(), key, fmt.Sprint(i), "")
		if !w.ok {
			c.t.Fatalf("put: %+v", w)
		}
		last = w.revision
	}
	return last
}

// A voter whose disk is rolled back rejoins as a new member and becomes a voter again, without
// operator action.
func TestDiskRollback_VoterRejoinsAsNewMember(t *testing.T) {
	t.Parallel()
	c := startCluster(t, threeSites)
	n := c.node("n2")
	former := c.id(n)
	putBack := c.backUp(n)
	c.write("a", 20)
	c.kill(n)
	putBack()
	c.start(n)
	c.wait(30*time.Second, n.name+" votes as another member", func() bool { return c.votes(n) && c.id(n) != former })
	c.waitReady(n)
	if a, err := read(n, "a", "consistent"); err != nil || len(a.entries) != 1 || string(a.entries[0].Value) != "19" {
		t.Errorf("it reads %+v, %v", a, err)
	}
}

// All disks are rolled back to backups that were taken at different times. The nodes with later
// backups therefore remember more progress of the other nodes than those nodes have. The test
// follows the manual's procedure for this case, and checks that watchers learn that the cluster was
// rebuilt.
func TestDiskRollback_OfAllNodesRequiresRebuild(t *testing.T) {
	t.Parallel()
	c := startCluster(t, voters)
	var putBack []func()
	for i, n := range c.nodes {
		putBack = append(putBack, c.backUp(n))
		c.write("a", 10+i)
	}
	seen := c.write("late", 50)
	c.kill(c.nodes...)
	for _, put := range putBack {
		put()
	}
	for _, n := range c.nodes {
		c.start(n)
	}
	last := c.node("n3")
	for _, n := range c.nodes[:2] {
		c.wait(30*time.Second, n.name+" names the way out", func() bool {
			ok, why := n.ready()
			return !ok && strings.Contains(why, "older than what peers have seen") && strings.Contains(why, "if the disks of all voters were rolled back, see the disaster recovery guide")
		})
	}
	if !last.running() {
		t.Fatalf("%s, which is ahead of the others, does not run", last)
	}
	snapshotFile := filepath.Join(t.TempDir(), "rescue.snap")
	if out, errs, err := c.run(20*time.Second, last, "snapshot", "save", "--stale", snapshotFile); err != nil {
		t.Fatalf("%v: %s%s", err, out, errs)
	}
	for _, n := range c.nodes {
		c.stop(n)
		c.wipe(n)
	}
	for _, n := range c.nodes {
		c.start(n)
	}
	for _, n := range c.nodes {
		c.waitReady(n)
	}
	if out, errs, err := c.run(60*time.Second, last, "snapshot", "restore", snapshotFile); err != nil {
		t.Fatalf("%v: %s%s", err, out, errs)
	}
	now := c.write("b", 1)
	if now <= seen {
		t.Fatalf("the new cluster is at %d, the former was at %d", now, seen)
	}
	if a, err := read(last, "a", "consistent"); err != nil || len(a.entries) != 1 || string(a.entries[0].Value) != "10" {
		t.Errorf("a is %+v, %v", a, err)
	}
	for _, n := range c.nodes {
		ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
		var lost *client.Error
		err := n.client(t).Watch(ctx, "", client.Start{After: fmt.Sprint(seen, ".0")}, func(client.Event) error { return nil })
		if !errors.Is(err, command.ErrCompacted) || !errors.As(err, &lost) || !lost.Rebuilt {
			t.Errorf("who followed hears at %s: %v", n, err)
		}
		code, _, err := get(ctx, n, fmt.Sprintf("/v1/kv/b?index=%d", seen))
		if err != nil || code != 200 {
			t.Errorf("who waits with an index of the former cluster gets %d, %v", code, err)
		}
		cancel()
	}
}

// A cluster that has grown from one node still has --bootstrap-expect 1 on that node.
func TestDiskLoss_FirstVoterDoesNotServeASecondCluster(t *testing.T) {
	t.Parallel()
	c := startCluster(t, voters)
	n := c.node("n1")
	c.write("a", 1)
	c.kill(n)
	c.wipe(n)
	joining := n.args
	n.args = append(slices.Clone(joining[:slices.Index(joining, "--bootstrap-expect")]), "--bootstrap-expect", "1")
	for range 2 { // a restart by a supervisor changes nothing
		c.start(n)
		c.wait(30*time.Second, n.name+" names the remedy", func() bool {
			ok, why := n.ready()
			return !ok && strings.Contains(why, "replace --bootstrap-expect with --join")
		})
		c.kill(n)
	}
	n.args = joining
	c.start(n)
	c.waitReady(n)
	if a, err := read(n, "a", "consistent"); err != nil || len(a.entries) != 1 {
		t.Errorf("it reads %+v, %v", a, err)
	}
}

func TestDiskRollback_OvertakenLearnerSavesTheLostWrites(t *testing.T) {
	t.Parallel()
	c := startCluster(t, andLearner(loneVoter))
	voter, learner := c.nodes[0], c.nodes[1]
	putBack := c.backUp(voter)
	c.write("lost", 1)
	c.waitInSync(time.Minute, c.nodes...)
	c.stop(learner)
	c.kill(voter)
	putBack()
	c.start(voter)
	c.waitReady(voter)
	for i := range 10 {
		_, _, err := c.run(time.Minute, voter, "kv", "put", "new", strconv.Itoa(i))
		c.must(err)
	}
	c.start(learner)
	var files []string
	c.wait(30*time.Second, "the learner has saved its changes", func() bool {
		files, _ = filepath.Glob(filepath.Join(learner.data, "set-aside-*.jsonl"))
		return len(files) > 0
	})
	if !slices.ContainsFunc(readDivergentChanges(t, files[0]), func(c divergentChange) bool { return c.Key == "lost" }) {
		t.Errorf("%s lacks the lost write", files[0])
	}
	c.waitReady(learner)
}

func TestRecovery_FollowsABackupThatWasMovedInTheLostWrites(t *testing.T) {
	t.Parallel()
	c, old, next, disk := startCluster(t, threeSites[:1]), t.TempDir(), t.TempDir(), t.TempDir()
	n := c.nodes[0]
	c.expect(n, true, "", "backup", "set", "--to", old, "--wait", "1m")
	c.stop(n)
	c.must(exec.Command("cp", "-a", n.data+"/.", disk).Run())
	c.start(n)
	c.waitReady(n)
	c.expect(n, true, "", "kv", "put", "a", "old", "--journaled", "backup", "--wait", "1m")
	c.expect(n, true, "", "backup", "set", "--to", next, "--wait", "1m")
	c.expect(n, true, "", "kv", "put", "b", "next", "--journaled", "backup")
	c.stop(n)
	c.must(os.RemoveAll(n.data))
	c.must(exec.Command("cp", "-a", disk, n.data).Run())
	c.start(n)
	c.expectSoon(n, true, "backup timeline 2", "backup", "status")
	c.expect(n, false, next, "journal", "recover", old, "--timeline", "1", "--yes")
	c.expect(n, true, "old", "kv", "get", "a")
}

func TestDiskLoss_FirstVoterDoesNotStopTheOthersAfterAPowerCut(t *testing.T) {
	t.Parallel()
	c := startCluster(t, voters)
	n := c.nodes[0]
	c.write("a", 1)
	for _, m := range c.nodes {
		c.wait(time.Minute, m.name+" has joined for good", func() bool { id, _ := datadir.ReadIdentity(m.data); return id.Epoch > 0 })
		c.expectSoon(m, true, "", "kv", "get", "a", "--consistent")
	}
	for _, m := range c.nodes {
		c.kill(m)
	}
	c.wipe(n)
	n.args = append(slices.Clone(n.args[:slices.Index(n.args, "--bootstrap-expect")]), "--bootstrap-expect", "1")
	c.skipFinalCheck = true
	c.start(n)
	c.waitReady(n)
	c.start(c.nodes[1])
	c.start(c.nodes[2])
	c.expectSoon(c.nodes[1], true, "", "kv", "get", "a", "--consistent")
	c.expectSoon(n, false, "--bootstrap-expect with --join", "status", "--ready")
}

func TestJoin_DoesNotReplaceAMemberOfAnotherSite(t *testing.T) {
	t.Parallel()
	c := startCluster(t, threeSites[:4])
	east := c.nodes[3]
	c.stop(east)
	args := slices.Clone(east.args)
	args[slices.Index(args, "--site")+1], args[slices.Index(args, "--data-dir")+1] = "west", t.TempDir()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	if out, _ := exec.CommandContext(ctx, c.bin, args...).CombinedOutput(); !strings.Contains(string(out), "is a member at site "+east.site) {
		t.Errorf("the node of the other site printed %s", out)
	}
	c.start(east)
	c.waitReady(east)
}

func TestRollback_KeepsARequirementThatTheBackupHas(t *testing.T) {
	t.Parallel()
	c := startCluster(t, voters[:1])
	n := c.nodes[0]
	c.expect(n, true, "", "backup", "set", "--to", t.TempDir(), "--wait", "1m")
	putBack := c.backUp(n)
	c.expectSoon(n, true, "", "backup", "require", "vault/")
	c.expect(n, true, "", "kv", "put", "vault/a", "1")
	c.stop(n)
	putBack()
	c.start(n)
	c.expectSoon(n, true, "backup timeline 2", "backup", "status")
	c.expect(n, true, "vault/", "backup", "status")
}

func TestRollback_ReportsABackupThatOnlyALearnerKnows(t *testing.T) {
	t.Parallel()
	c := startCluster(t, append(threeSites[:1:1], threeSites[3]))
	n, learner := c.nodes[0], c.nodes[1]
	putBack := c.backUp(n)
	c.expect(n, true, "", "backup", "set", "--to", t.TempDir(), "--wait", "1m")
	c.expectSoon(n, true, "", "backup", "require", "vault/")
	c.expect(n, true, "", "kv", "put", "vault/a", "1")
	c.expectSoon(learner, true, "1", "kv", "get", "vault/a", "--consistent")
	c.stop(n)
	putBack()
	c.start(n)
	c.expectSoon(n, false, "backup settings", "doctor")
	c.expectSoon(n, false, "not journaled", "kv", "put", "vault/b", "1")
}

func TestRollback_KeepsTheRequirementsOfASecondWitness(t *testing.T) {
	t.Parallel()
	c := startCluster(t, append(threeSites[:1:1], threeSites[3:5]...))
	n, learners := c.nodes[0], c.nodes[1:]
	putBack := c.backUp(n)
	c.expect(n, true, "", "backup", "set", "--to", t.TempDir(), "--wait", "1m")
	for _, l := range learners {
		c.expectSoon(n, true, "", "backup", "require", l.name+"/")
		c.expect(n, true, "", "kv", "put", l.name+"/a", "1")
		c.expectSoon(l, true, "1", "kv", "get", l.name+"/a", "--consistent")
		c.stop(l)
	}
	c.stop(n)
	putBack()
	c.start(n)
	for _, l := range learners {
		c.start(l)
		c.expectSoon(n, false, "not journaled", "kv", "put", l.name+"/b", "1")
	}
}
