package disks

import (
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/holdfast-db/holdfast/cluster-tests/harness"
	"github.com/holdfast-db/holdfast/cluster-tests/history"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/testutil/faultfs"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
)

// awaitMemberState waits until a member is in the given state according to /v1/sites. The first
// node is the one to query, and the second is the member.
func awaitMemberState(c *harness.Cluster, at, whom *harness.Node, state string) {
	c.T.Helper()
	c.Wait(10*time.Second, fmt.Sprintf("%s shows %s as %s", at, whom, state), func() bool {
		s, ok := c.Server(at, whom.Name)
		return ok && s.State == state
	})
}

// A leader whose disk hangs is replaced, even though it could still send heartbeats. It forwards
// its clients' requests to the new leader. When the disk recovers, the node becomes a healthy
// follower without intervention.
func TestHangingDisk_LeaderIsReplaced(t *testing.T) {
	t.Parallel()
	disks, onDisks := harness.WithDisks(t, "n1", "n2", "n3")
	c := harness.StartCluster(t, harness.Voters, onDisks)
	rounds := 1
	if long.Soaking() {
		rounds = 12
	}
	for round := range rounds {
		leader := c.WaitLeader()
		disk := disks[leader.Name]
		t.Cleanup(disk.Release)
		others := c.Others(leader)
		if w := harness.Put(leader, "before", fmt.Sprint(round), ""); !w.OK {
			t.Fatalf("put: %+v", w)
		}
		began := time.Now()
		harness.FailDisk(disk, faultfs.Fault{Hang: true})
		took := c.AwaitAck(others[0], fmt.Sprint("after/", round), began, 30*time.Second)
		t.Logf("acknowledged again after %v", took)
		next := c.WaitLeader(others...)
		awaitMemberState(c, next, leader, "stalled")
		if ok, why := leader.Ready(); ok || !strings.Contains(why, "disk is stalled") {
			t.Errorf("%s says %v, %q", leader, ok, why)
		}
		if w := harness.Put(leader, "through the node that hangs", fmt.Sprint(round), ""); !w.OK {
			t.Errorf("a write at %s: %+v", leader, w)
		}
		disk.Heal()
		c.WaitReady(leader)
		c.WaitInSync(20 * time.Second)
		if s, _ := leader.Status(); s.Mode != "voter" {
			t.Errorf("%s is %+v", leader, s)
		}
	}
}

// A leader with a slow disk transfers leadership to a voter with a faster disk, and leadership then
// stays there.
func TestSlowDisk_LeaderTransfersLeadership(t *testing.T) {
	disks, onDisks := harness.WithDisks(t, "n1", "n2", "n3")
	c := harness.StartCluster(t, harness.Voters, onDisks, harness.WithFlags("--slow-disk-limit", "40ms"))
	leader := c.WaitLeader()
	harness.FailDisk(disks[leader.Name], faultfs.Fault{Delay: 120 * time.Millisecond})
	others := c.Others(leader)
	written := 0
	c.Wait(20*time.Second, "another voter leads", func() bool {
		written++
		if w := harness.Put(leader, "k", fmt.Sprint(written), ""); !w.OK {
			t.Errorf("put %d: %+v", written, w)
		}
		return slices.ContainsFunc(others, func(n *harness.Node) bool { s, ok := n.Status(); return ok && s.Mode == "leader" })
	})
	next := c.WaitLeader(others...)
	for i := range 20 {
		if w := harness.Put(next, "k", fmt.Sprint("settled ", i), ""); !w.OK {
			t.Errorf("put: %+v", w)
		}
	}
	if s, _ := next.Status(); s.Mode != "leader" {
		t.Errorf("%s leads no longer", next)
	}
	disks[leader.Name].Heal()
}

// After a failed disk write, a node immediately stops taking part in Raft, and every node reports
// it as failed. The node still serves stale reads.
func TestFailedDisk_IsReportedByEveryNode(t *testing.T) {
	t.Parallel()
	disks, onDisks := harness.WithDisks(t, "n1", "n2", "n3")
	c := harness.StartCluster(t, harness.Voters, onDisks)
	leader := c.WaitLeader()
	if w := harness.Put(leader, "kept", "value", ""); !w.OK {
		t.Fatalf("put: %+v", w)
	}
	others := c.Others(leader)
	began := time.Now()
	harness.FailDisk(disks[leader.Name], faultfs.Fault{})
	took := c.AwaitAck(others[1], "after", began, 30*time.Second)
	t.Logf("acknowledged again after %v", took)
	for _, n := range c.Nodes {
		awaitMemberState(c, n, leader, "failed")
	}
	if ok, why := leader.Ready(); ok || !strings.Contains(why, "input/output error") {
		t.Errorf("%s says %v, %q", leader, ok, why)
	}
	if v, _ := leader.Metric("holdfast_disk_failed"); v != "1" {
		t.Errorf("holdfast_disk_failed is %s", v)
	}
	a, err := harness.Read(leader, "kept", "stale")
	if err != nil || len(a.Entries) != 1 || string(a.Entries[0].Value) != "value" {
		t.Errorf("a stale read at %s: %+v %v", leader, a, err)
	}
	disks[leader.Name].Heal()
	c.Kill(leader)
}

// smallDisk mounts a tmpfs of the given size and returns its path. It skips the test without root.
func smallDisk(t testing.TB, size string) string {
	t.Helper()
	dir, err := os.MkdirTemp("", "hf-disk-")
	if err != nil {
		t.Fatal(err)
	}
	if err := unix.Mount("tmpfs", dir, "tmpfs", 0, "size="+size); err != nil {
		os.Remove(dir)
		t.Skipf("SKIPPED: a small disk needs root: %v", err)
	}
	t.Cleanup(func() {
		if err := unix.Unmount(dir, unix.MNT_DETACH); err != nil {
			t.Error(err)
		}
		os.Remove(dir)
	})
	return dir
}

// fill allocates space on a disk, leaving only the given number of bytes free. The returned
// function frees the space again.
func fill(t testing.TB, disk string, left uint64) (free func()) {
	t.Helper()
	f, err := os.CreateTemp(disk, "filler")
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	// Retry on ENOSPC, because the node may use some of the free space after it is measured and
	// before it is allocated here.
	for err = unix.ENOSPC; err == unix.ENOSPC; {
		var fs unix.Statfs_t
		if err = unix.Statfs(disk, &fs); err != nil {
			break
		}
		if have := fs.Bavail * uint64(fs.Bsize); have > left {
			err = unix.Fallocate(int(f.Fd()), 0, 0, int64(have-left))
		}
	}
	if err != nil {
		t.Fatal(err)
	}
	return func() {
		if err := os.Remove(f.Name()); err != nil {
			t.Error(err)
		}
	}
}

// A leader whose disk is full transfers leadership to a voter that has space. When all disks are
// full, writes that add data are rejected, while deletes and reads still work. Writes resume
// automatically once there is space.
func TestFullDisk_RejectsOnlyWritesThatAddData(t *testing.T) {
	t.Parallel()
	small := map[string]string{}
	for _, n := range harness.Voters {
		small[n.Name] = smallDisk(t, "96m")
	}
	c := harness.StartCluster(t, harness.Voters, func(c *harness.Cluster) { c.Disks = small }, harness.WithFlags("--disk-reserve", "16MiB"))
	leader := c.WaitLeader()
	for i := range 20 {
		if w := harness.Put(leader, fmt.Sprint("key/", i), "value", ""); !w.OK {
			t.Fatalf("put: %+v", w)
		}
	}
	free := []func(){fill(t, small[leader.Name], 10<<20)}
	others := c.Others(leader)
	c.Wait(10*time.Second, "a voter with space leads", func() bool {
		return slices.ContainsFunc(others, func(n *harness.Node) bool { s, ok := n.Status(); return ok && s.Mode == "leader" })
	})
	next := c.WaitLeader(others...)
	if w := harness.Put(next, "while one is full", "value", ""); !w.OK {
		t.Errorf("put: %+v", w)
	}
	for _, n := range others {
		free = append(free, fill(t, small[n.Name], 10<<20))
	}
	c.Wait(10*time.Second, "all know that all disks are full", func() bool {
		return !slices.ContainsFunc(c.Nodes, func(n *harness.Node) bool {
			s, ok := c.Server(next, n.Name)
			return !ok || s.Disk != command.DiskFull
		})
	})
	next = c.WaitLeader()
	c.Wait(10*time.Second, "what adds data is refused", func() bool {
		w := harness.Put(next, "more", "value", "")
		return w.Status == http.StatusInsufficientStorage && strings.Contains(w.Text, "disk is full")
	})
	term, _ := next.Metric("holdfast_raft_term")
	for i := range 10 {
		if w := harness.Remove(next, fmt.Sprint("key/", i), ""); !w.OK {
			t.Errorf("a delete on full disks: %+v", w)
		}
	}
	if a, err := harness.Read(next, "key/15", "consistent"); err != nil || len(a.Entries) != 1 {
		t.Errorf("a read on full disks: %+v %v", a, err)
	}
	for began := time.Now(); time.Since(began) < time.Second; {
		if w := harness.Remove(next, "none", ""); w.Outcome != history.Decided {
			t.Fatalf("a delete on full disks: %+v", w)
		}
	}
	if now, _ := next.Metric("holdfast_raft_term"); now != term {
		t.Errorf("leadership moves about among full disks: term %s, then %s", term, now)
	}
	for _, give := range free {
		give()
	}
	c.Wait(10*time.Second, "writes go on", func() bool { return harness.Put(next, "more", "value", "").OK })
	c.WaitInSync(10 * time.Second)
	for _, n := range c.Nodes {
		if _, err := os.Stat(filepath.Join(n.Data, "ballast")); err != nil {
			t.Errorf("the ballast of %s was not made again: %v", n, err)
		}
	}
}

// A follower with a completely full disk falls behind, and catches up automatically once there is
// space.
func TestFullDisk_FollowerCatchesUpWhenSpaceReturns(t *testing.T) {
	t.Parallel()
	disk := smallDisk(t, "96m")
	c := harness.StartCluster(t, harness.Voters, func(c *harness.Cluster) { c.Disks = map[string]string{"n3": disk} }, harness.WithFlags("--disk-reserve", "16MiB"))
	n3 := c.Node("n3")
	leader := c.WaitLeader()
	if leader == n3 {
		if _, stderr, err := c.Run(10*time.Second, n3, "operator", "transfer-leader", "n1"); err != nil {
			t.Fatal(stderr)
		}
		leader = c.WaitLeader(c.Node("n1"))
	}
	ballast := filepath.Join(n3.Data, "ballast")
	free := []func(){fill(t, disk, 0)}
	write := func(key string) {
		t.Helper()
		if w := harness.Put(leader, key, strings.Repeat("x", 100<<10), ""); !w.OK {
			t.Fatalf("put: %+v", w)
		}
	}
	c.Wait(10*time.Second, "the ballast is given up", func() bool {
		write("a")
		_, err := os.Stat(ballast)
		return err != nil
	})
	free = append(free, fill(t, disk, 0))
	for i := range 20 {
		write(fmt.Sprint("key/", i))
	}
	ahead, _ := leader.Status()
	if s, ok := n3.Status(); !ok || s.Applied == ahead.Applied {
		t.Errorf("without space n3 holds it all: %+v", s)
	}
	if s, _ := n3.Status(); s.Disk != command.DiskFull || !s.Running {
		t.Errorf("n3: %+v", s)
	}
	for _, give := range free {
		give()
	}
	c.WaitInSync(20 * time.Second)
	c.Wait(10*time.Second, "the ballast is made again", func() bool { _, err := os.Stat(ballast); return err == nil })

	// On a completely full disk, the node starts by deleting its ballast file. If the ballast is
	// already gone, the node exits with a clear error. The disk is filled while the node is down, because
	// a running node may free some space.
	c.Kill(n3)
	give := fill(t, disk, 0)
	c.Start(n3)
	c.Wait(10*time.Second, "n3 is there again, without space", func() bool { s, ok := n3.Status(); return ok && s.Disk == command.DiskFull })
	c.Kill(n3)
	giveMore := fill(t, disk, 0)
	c.Start(n3)
	c.Must(n3.AwaitExit(10 * time.Second))
	if last := harness.LastLines(n3.Log, 1); !strings.Contains(last, "cannot be updated at startup: no space left on device; free space on its disk") {
		t.Errorf("n3 ended with %q", last)
	}
	give()
	giveMore()
	c.Start(n3)
}

// If a write fails with ENOSPC although the disk seemed to have space, the node leaves Raft only
// until it can write again.
func TestFullDisk_NodeRecoversFromENOSPC(t *testing.T) {
	t.Parallel()
	disks, onDisks := harness.WithDisks(t, "n1", "n2", "n3")
	c := harness.StartCluster(t, harness.Voters, onDisks)
	leader := c.WaitLeader()
	if w := harness.Put(leader, "kept", "value", ""); !w.OK {
		t.Fatalf("put: %+v", w)
	}
	harness.FailDisk(disks[leader.Name], faultfs.Fault{Err: syscall.ENOSPC})
	c.AwaitAck(c.Others(leader)[0], "after", time.Now(), 30*time.Second)
	c.Wait(30*time.Second, leader.Name+" says that it takes part no longer", func() bool {
		s, ok := leader.Status()
		return ok && s.Status == "failed"
	})
	if a, err := harness.Read(leader, "kept", "stale"); err != nil || len(a.Entries) != 1 {
		t.Errorf("a stale read at %s: %+v %v", leader, a, err)
	}
	disks[leader.Name].Heal()
	c.WaitReady(leader)
	c.WaitInSync(10 * time.Second)
}

// A node whose disk fails switches to its standby directory and rejoins as a new member with the
// same name. It becomes a voter again, and keeps using that directory after a restart.
func TestFailedDisk_NodeSwitchesToStandbyDirectory(t *testing.T) {
	long.LeaveToSoak(t)
	t.Parallel()
	disks, onDisks := harness.WithDisks(t, "n1", "n2", "n3")
	c := harness.NewCluster(t, harness.Voters, onDisks)
	for _, n := range c.Nodes {
		n.Args = append(n.Args, "--standby-data-dir", filepath.Join(c.Dir, n.Name+"-standby"), "--standby-after", "1s", "--disk-stall-limit", "300ms")
		c.Start(n)
	}
	leader := c.WaitLeader()
	c.WaitInSync(20 * time.Second)
	if w := harness.Put(leader, "kept", "value", ""); !w.OK {
		t.Fatalf("put: %+v", w)
	}
	moved := map[*harness.Node]bool{}
	goesOver := func(n *harness.Node, was string) {
		c.Wait(30*time.Second, n.Name+" votes from its standby directory", func() bool {
			id := c.ID(n)
			v, ok := n.Metric("holdfast_raft_voters")
			return id != "" && id != was && ok && v == "3" && c.Votes(n)
		})
		n.Data, moved[n] = filepath.Join(c.Dir, n.Name+"-standby"), true
		c.WaitInSync(20 * time.Second)
		if a, err := harness.Read(n, "kept", "consistent"); err != nil || len(a.Entries) != 1 {
			t.Errorf("a read at %s: %+v %v", n, a, err)
		}
		disks[n.Name].Heal()
	}
	for i, fault := range []faultfs.Fault{{Err: syscall.EIO}, {Hang: true}} {
		leader := c.WaitLeader()
		t.Cleanup(disks[leader.Name].Release)
		was := c.ID(leader)
		harness.FailDisk(disks[leader.Name], fault)
		c.AwaitAck(c.Others(leader)[0], fmt.Sprint("after/", i), time.Now(), 10*time.Second)
		goesOver(leader, was)
		is := c.ID(leader)
		c.Kill(leader)
		c.Start(leader)
		c.WaitReady(leader)
		if id := c.ID(leader); id != is {
			t.Errorf("after a restart %s is %s, was %s", leader, id, is)
		}
	}
	// Use a node that has not switched directories yet to test a disk that has already failed at
	// startup.
	for _, n := range c.Nodes {
		if !moved[n] {
			was := c.ID(n)
			c.Kill(n)
			harness.FailDisk(disks[n.Name], faultfs.Fault{Err: syscall.EIO})
			c.Start(n)
			goesOver(n, was)
			break
		}
	}
}

// If the disk fails at any point during startup, the node either exits with one line that gives
// cause and remedy, or keeps running in the failed state.
func TestFailedDisk_StartupReportsTheError(t *testing.T) {
	long.LeaveToSoak(t)
	t.Parallel()
	ended := 0
	for op := 1; op <= 121; op += 8 {
		disk := faultfs.Mount(t)
		c := harness.NewCluster(t, harness.Voters[:1], func(c *harness.Cluster) { c.Disks = map[string]string{"n1": disk.Path()} })
		n := c.Nodes[0]
		disk.Fail(faultfs.Fault{At: op, Forever: true})
		c.Start(n)
		c.Wait(10*time.Second, fmt.Sprintf("a start whose disk fails at operation %d comes to an end", op), func() bool {
			s, ok := n.Status()
			return !n.Running() || (ok && s.Status == "failed")
		})
		if n.Running() {
			c.Kill(n)
			continue
		}
		ended++
		n.ExitExpected = true
		last := harness.LastLines(n.Log, 1)
		if code := n.State.ExitCode(); code != 1 || !strings.HasPrefix(last, "holdfast: ") || !strings.HasSuffix(last, "input/output error; check the disk") {
			t.Errorf("failing at operation %d: status %d, %q", op, code, last)
		}
	}
	if ended == 0 {
		t.Error("no start ended")
	}
}

// The disks of successive leaders hang, fill up and fail. No acknowledged write may be lost, and no
// read may go back in time.
func TestFailedDisk_LosesNoAcknowledgedWrite(t *testing.T) {
	t.Parallel()
	disks, onDisks := harness.WithDisks(t, "n1", "n2", "n3")
	for _, disk := range disks {
		t.Cleanup(disk.Release)
	}
	c := harness.StartCluster(t, harness.ThreeSites, onDisks, harness.WithFlags("--disk-stall-limit", "300ms"))
	w := c.Load()
	defer w.Stop()
	for _, fault := range []faultfs.Fault{{Hang: true}, {Err: syscall.ENOSPC}, {}, {Hang: true}} {
		w.AwaitWrites(100)
		leader := c.WaitLeader()
		harness.FailDisk(disks[leader.Name], fault)
		c.WaitLeader(harness.Without(c.Voters(), leader)...)
		w.AwaitWrites(100)
		disks[leader.Name].Heal()
		c.WaitReady(leader)
	}
	w.Check()
}
