package disks

import (
	"bytes"
	"context"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/cluster-tests/fault"
	"github.com/holdfast-db/holdfast/cluster-tests/harness"
	"github.com/holdfast-db/holdfast/cluster-tests/workload"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/testutil/faultfs"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
	"github.com/holdfast-db/holdfast/internal/testutil/seed"
)

var diskSeeds = flag.Int("disk-seeds", 1, "TestDiskFaults: how often each scene runs, each time with the next seed")

var _ fault.Disks = (*harness.Disks)(nil)

// diskCluster is a cluster under load, into whose disks a scenario injects faults. In every
// scenario, nodes must serve only values that were written, no acknowledged write may be lost, no
// replica may diverge, and a node that cannot start must print a one-line remedy.
type diskCluster struct {
	*harness.Cluster
	*harness.Disks
	w    *harness.Traffic
	r    *rand.Rand
	seed uint64
}

// injected logs an injected fault. If the injection itself failed with err, it fails the test
// instead.
func (s *diskCluster) injected(what string, err error) {
	s.T.Helper()
	if err != nil {
		s.T.Fatalf("seed %d: %v", s.seed, err)
	}
	s.T.Log(what)
}

// anyOf returns a random one of the nodes.
func (s *diskCluster) anyOf(nodes []*harness.Node) *harness.Node { return nodes[s.r.IntN(len(nodes))] }

// losePower cuts the power of the nodes and then restarts them.
func (s *diskCluster) losePower(nodes ...*harness.Node) {
	s.T.Helper()
	s.powerOff(s.powerLossSeed(), nodes...)
	s.powerOn(nodes...)
}

// powerLossSeed returns the seed that decides which unsynced data survives a power loss. One time
// in four it returns 0, which keeps only synced data.
func (s *diskCluster) powerLossSeed() uint64 {
	if s.r.IntN(4) == 0 {
		return 0
	}
	return 1 + s.r.Uint64N(1<<32)
}

func (s *diskCluster) powerOff(seed uint64, nodes ...*harness.Node) {
	s.T.Helper()
	names := make([]string, len(nodes))
	for i, n := range nodes {
		names[i] = n.Name
	}
	s.injected(fmt.Sprintf("power lost at %v, seed %d", names, seed), s.LosePower(s.T.Context(), seed, names...))
	s.noteStateLoss(nodes...)
}

// noteStateLoss records in the history that the stopped nodes may serve an older state after they
// restart.
func (s *diskCluster) noteStateLoss(nodes ...*harness.Node) {
	for _, n := range nodes {
		s.w.Env.History.RecordStateLoss(n.Name)
	}
}

func (s *diskCluster) powerOn(nodes ...*harness.Node) {
	s.T.Helper()
	for _, n := range nodes {
		s.Start(n)
	}
	for _, n := range nodes {
		s.WaitReady(n)
	}
}

// restartCorrupted starts a node whose data was corrupted. The node must either become ready by
// itself or fail with a remedy, which restartCorrupted then applies. It reports whether the node
// failed.
func (s *diskCluster) restartCorrupted(n *harness.Node) (refused bool) {
	s.T.Helper()
	s.noteStateLoss(n) // stale reads may return older data until the node has caught up
	s.Start(n)
	return s.awaitReadyOrFailed(n)
}

// awaitReadyOrFailed is like restartCorrupted, for a node that has already been started.
func (s *diskCluster) awaitReadyOrFailed(n *harness.Node) (refused bool) {
	s.T.Helper()
	s.Wait(40*time.Second, n.Name+" is ready, or takes no part", func() bool {
		if ok, _ := n.Ready(); ok {
			return true
		}
		// A running learner replaces its replica by itself.
		refused = s.hasFailed(n) && !(n.Learner() && n.Running())
		return refused
	})
	if refused {
		s.applyRemedy(n)
	}
	return refused
}

// hasFailed reports whether a node has exited, or has left Raft and only serves its local state.
func (s *diskCluster) hasFailed(n *harness.Node) bool {
	if !n.Running() {
		return true
	}
	if st, ok := n.Status(); !ok || st.Status != "failed" {
		return false
	}
	ok, why := n.Ready()
	return !ok && why != "" && why != "node is stopping" // a stopping node is about to exit
}

// applyRemedy checks the reason that a failed node gives, and then does what the manual prescribes:
// it restarts the node with an empty data directory.
func (s *diskCluster) applyRemedy(n *harness.Node) {
	s.T.Helper()
	if n.Running() {
		_, why := n.Ready()
		s.T.Logf("%s takes no part: %s", n, why)
		if !strings.Contains(why, "corrupt") {
			s.T.Errorf("%s does not say why it takes no part: %q", n, why)
		}
		s.Kill(n)
		s.restartEmpty(n)
		return
	}
	n.ExitExpected = true
	last := harness.LastLines(n.Log, 1)
	s.T.Logf("%s refused: %s", n, last)
	if code := n.State.ExitCode(); code != 1 || !strings.HasPrefix(last, "holdfast: ") || !strings.Contains(last, "; ") || !strings.Contains(last, "as a new member") {
		s.T.Errorf("%s ended with status %d and %q, which is no remedy", n, code, last)
	}
	s.restartEmpty(n)
}

// restartEmpty wipes a stopped node's data and waits until the node has rejoined.
func (s *diskCluster) restartEmpty(n *harness.Node) {
	s.T.Helper()
	s.injected(n.Name+" comes back empty", fault.Wipe(n.Data))
	s.Start(n)
	s.WaitReady(n)
	if n.Role == command.RoleVoter {
		s.Wait(40*time.Second, n.Name+" votes again", func() bool { return s.Votes(n) })
	}
}

// corruptions are the ways to corrupt a part of a data directory.
var corruptions = []struct {
	name string
	do   func(dir string, p fault.Part, r *rand.Rand) (string, error)
}{
	{"a flipped bit", fault.Flip},
	{"a cut-off end", fault.Truncate},
}

// diskFault is a disk fault scenario and the guarantee that it tests.
type diskFault struct {
	name, promise string
	act           func(s *diskCluster)
}

var diskFaults = []diskFault{
	{"an ill disk", "clients of others go on, and the node is whole again by itself when its disk is", func(s *diskCluster) {
		for _, i := range s.r.Perm(len(fault.DiskFailures)) {
			ill := fault.DiskFailures[i]
			n := s.anyOf(s.Voters())
			if s.r.IntN(2) == 0 {
				n = s.WaitLeader()
			}
			s.injected(fmt.Sprintf("the disk of %s is %s", n, ill.Name), s.FailDisk(s.T.Context(), n.Name, ill))
			s.w.AwaitWrites(100)
			if ill.FailsOneSync || ill.Tears {
				s.Wait(20*time.Second, n.Name+" meets it", func() bool { return s.ByName[n.Name].Met() != "" })
			}
			s.injected("cured", s.HealDisks(s.T.Context(), n.Name))
			// Half of the time, restart the node after a power loss or a kill. Otherwise it must
			// recover without a restart.
			switch s.r.IntN(4) {
			case 0:
				s.powerOff(s.powerLossSeed(), n)
				s.Start(n)
			case 1:
				s.Kill(n)
				if ill.Fails || ill.FailsOneSync {
					// A failed sync may drop the commit marker, and the kill may come before the node has
					// written it again. docs/concepts/consistency.md allows older stale reads then.
					s.noteStateLoss(n)
				}
				s.Start(n)
			}
			s.WaitReady(n)
		}
	}},
	{"power lost by one", "it comes back with all that it acknowledged, and the others go on", func(s *diskCluster) {
		for round := range 6 {
			n := s.WaitLeader()
			if round%2 == 1 {
				n = s.anyOf(s.Nodes)
			}
			s.w.AwaitWrites(60)
			s.losePower(n)
		}
	}},
	{"power lost by a majority", "nothing acknowledged is lost: what was acknowledged was synced by a majority", func(s *diskCluster) {
		for range 4 {
			s.w.AwaitWrites(100)
			s.losePower(harness.Without(s.Voters(), s.anyOf(s.Voters()))...)
		}
	}},
	{"power lost by all", "nothing acknowledged is lost", func(s *diskCluster) {
		for range 4 {
			s.w.AwaitWrites(100)
			s.losePower(s.Nodes...)
		}
	}},
	{"a harmed file", "the node is whole again by itself, or does not start and says what to do", func(s *diskCluster) {
		for _, p := range fault.Parts {
			for _, h := range corruptions {
				n := s.anyOf(s.Nodes)
				s.w.AwaitWrites(20)
				s.Kill(n)
				what, err := h.do(n.Data, p, s.r)
				if errors.Is(err, fault.ErrNothingThere) {
					s.Start(n)
					s.WaitReady(n)
					continue
				}
				s.injected(fmt.Sprintf("%s of the %s of %s: %s", h.name, p.Name, n, what), err)
				s.restartCorrupted(n)
			}
		}
	}},
	{"a harmed log, and nobody else who has its entries", "who has lost entries that it acknowledged does not vote", func(s *diskCluster) {
		s.faultOneOfTwo(func(n *harness.Node) {
			p, h := fault.Log, corruptions[s.r.IntN(len(corruptions))]
			what, err := h.do(n.Data, p, s.r)
			s.injected(fmt.Sprintf("%s of the %s of %s: %s", h.name, p.Name, n, what), err)
		})
	}},
	{"a harmed vote, and nobody else who has its entries", "who may have forgotten its vote does not vote", func(s *diskCluster) {
		s.faultOneOfTwo(func(n *harness.Node) {
			what, err := fault.Flip(n.Data, fault.Stable, s.r)
			s.injected(fmt.Sprintf("%s: %s", n, what), err)
		})
	}},
	{"a harmed record under a running node", "no wrong value is served, and it is mended from a peer", func(s *diskCluster) {
		const keys = 40
		// No value is a substring of another, or corrupting one would corrupt both.
		value := func(i int) string { return fmt.Sprintf("%02d is kept here: %s", i, strings.Repeat(fmt.Sprint(i), 60)) }
		key := func(i int) string { return fmt.Sprintf("kept/%02d", i) }
		for i := range keys {
			s.Wait(10*time.Second, "a value is kept", func() bool { return harness.Put(s.Voters()[0], key(i), value(i), "").OK })
		}
		for round := range 4 {
			n := s.Nodes[(round+s.r.IntN(2)*2)%len(s.Nodes)]
			i := s.r.IntN(keys)
			at, bits := s.r.IntN(len(value(i))), byte(1)<<s.r.IntN(8)
			s.Wait(20*time.Second, "the value is in the state file of "+n.Name, func() bool { return s.flipValue(n, value(i), at, bits) })
			s.Wait(20*time.Second, n.Name+" serves the value again", func() bool {
				a, err := harness.Read(n, key(i), "stale")
				if err != nil || len(a.Entries) == 0 {
					return false
				}
				if got := string(a.Entries[0].Value); got != value(i) {
					s.T.Fatalf("%s served %q for %q", n, got, value(i))
				}
				return true
			})
			s.w.AwaitWrites(20)
		}
	}},
	{"a wiped disk", "it enters anew, and votes only when it is caught up", func(s *diskCluster) {
		for range 2 {
			n := s.anyOf(s.Nodes)
			s.Kill(n)
			s.w.AwaitWrites(50)
			s.restartEmpty(n)
			s.w.AwaitWrites(50)
		}
	}},
	{"a rolled-back disk", "the others remember more of it: it is refused, and enters anew by itself", func(s *diskCluster) {
		n := s.anyOf(s.Nodes)
		old := filepath.Join(s.T.TempDir(), "old")
		s.Kill(n)
		s.injected(n.Name+" is saved", fault.Save(n.Data, old))
		s.Start(n)
		s.WaitReady(n)
		s.w.AwaitWrites(200)
		s.waitSeen(n)
		former := s.ID(n)
		s.Kill(n)
		s.injected(n.Name+" is rolled back", fault.Revert(n.Data, old))
		// A replica serves its old state until a peer notifies it of the rollback.
		s.noteStateLoss(n)
		s.Start(n)
		s.Wait(30*time.Second, n.Name+" is another member", func() bool { id := s.ID(n); return id != "" && id != former })
		s.WaitReady(n)
	}},
	{"a rolled-back disk, and nobody else who has its entries", "it is refused by who knows no more than that it had started once more", func(s *diskCluster) {
		old := filepath.Join(s.T.TempDir(), "old")
		n := harness.Without(s.Voters(), s.WaitLeader())[0]
		s.Kill(n)
		s.injected(n.Name+" is saved", fault.Save(n.Data, old))
		s.Start(n)
		s.WaitReady(n)
		s.leadUntilSeen(n)
		former := s.ID(n)
		refused := s.faultOneOfTwoAt(n, func(n *harness.Node) {
			s.injected(n.Name+" is rolled back", fault.Revert(n.Data, old))
		})
		if !refused && s.ID(n) == former {
			s.T.Errorf("%s takes part with less than it had acknowledged", n)
		}
	}},
	{"power lost by one, while others are frozen or cut off", "whoever leads then has all that was acknowledged", func(s *diskCluster) {
		for round := range 4 {
			leader := s.WaitLeader()
			others := harness.Without(s.Voters(), leader)
			switch round % 2 {
			// The leader loses power right after an acknowledged write.
			case 0:
				s.Pause(others[0])
				s.w.AwaitWrites(20)
				s.powerOff(s.powerLossSeed(), leader)
				s.Resume(others[0])
			// A follower loses power while the other follower lacks the latest writes.
			default:
				s.Split(others[0])
				s.w.AwaitWrites(20)
				s.powerOff(s.powerLossSeed(), others[1])
				s.Heal()
			}
			s.WaitLeader(slices.DeleteFunc(s.Voters(), func(n *harness.Node) bool { return !n.Running() })...)
			s.w.AwaitWrites(20)
			for _, n := range s.Nodes {
				if !n.Running() {
					s.powerOn(n)
				}
			}
		}
	}},
}

// flipValue flips bits in one byte of every occurrence of value in a node's state file, and reports
// whether it found any. It changes all occurrences because free pages may hold the value too, and a
// page that is in use may be freed a moment later.
func (s *diskCluster) flipValue(n *harness.Node, value string, at int, bits byte) (found bool) {
	s.T.Helper()
	name := filepath.Join(n.Data, "state.db")
	b, err := os.ReadFile(name)
	if err != nil {
		s.T.Fatal(err)
	}
	for end := 0; ; found = true {
		i := bytes.Index(b[end:], []byte(value))
		if i < 0 {
			return found
		}
		what, err := fault.FlipAt(name, int64(end+i+at), bits)
		s.injected(fmt.Sprintf("under %s: %s", n, what), err)
		end += i + len(value)
	}
}

// waitSeen waits until the leader has learned n's current revision.
func (s *diskCluster) waitSeen(n *harness.Node) {
	s.T.Helper()
	now, ok := n.Status()
	if !ok {
		s.T.Fatalf("%s does not say where it is", n)
	}
	s.Wait(10*time.Second, "it was seen how far "+n.Name+" is", func() bool {
		seen, ok := s.Server(s.WaitLeader(), n.Name)
		return ok && seen.Applied >= now.Applied
	})
}

// leadUntilSeen makes voter n the leader, and waits until every other voter has replicated one of
// n's writes. This ensures that all voters know about n's latest start, which they learn only
// through contact with n.
func (s *diskCluster) leadUntilSeen(n *harness.Node) {
	s.T.Helper()
	s.WaitHealthy(n)
	s.Wait(20*time.Second, n.Name+" leads", func() bool {
		if s.WaitLeader() == n {
			return true
		}
		ctx, cancel := context.WithTimeout(context.Background(), workload.RequestTimeout)
		defer cancel()
		_, _, _, _ = harness.Call(ctx, n, http.MethodPost, "/v1/operator/raft/transfer-leader?id="+n.Name, nil) // may need retries on a busy machine
		return false
	})
	s.w.AwaitWrites(50)
	now, ok := n.Status()
	if !ok {
		s.T.Fatalf("%s does not say where it is", n)
	}
	for _, other := range harness.Without(s.Voters(), n) {
		s.Wait(10*time.Second, fmt.Sprintf("%s has what %s wrote", other, n), func() bool {
			st, ok := other.Status()
			return ok && st.Applied >= now.Applied
		})
	}
}

// faultOneOfTwo gets writes acknowledged by only the leader and one follower, kills both, and calls
// strike to inject a fault into the follower. It then restarts that follower so that it can reach
// only the third voter. The follower and the third voter must not elect a leader that lacks the
// writes. Once the old leader is back too, the follower must either recover or fail with an error
// that gives a remedy.
func (s *diskCluster) faultOneOfTwo(strike func(*harness.Node)) {
	s.T.Helper()
	s.faultOneOfTwoAt(harness.Without(s.Voters(), s.WaitLeader())[s.r.IntN(2)], strike)
}

func (s *diskCluster) faultOneOfTwoAt(n *harness.Node, strike func(*harness.Node)) (refused bool) {
	s.T.Helper()
	leader := s.WaitLeader()
	if leader == n {
		next := harness.Without(s.Voters(), n)[0]
		s.Transfer(next, next)
		leader = s.WaitLeader(harness.Without(s.Voters(), n)...)
	}
	third := harness.Without(s.Voters(), leader, n)[0]
	s.Split(third)
	s.w.AwaitWrites(200)
	// Stop writing before the kill. Otherwise only the leader would know that the last writes were
	// committed.
	s.w.Stop()
	s.WaitInSync(10*time.Second, leader, n)
	s.Kill(leader, n)
	strike(n)
	s.Heal()
	s.Start(n)
	harness.Eventually(4*time.Second, func() bool {
		st, ok := third.Status()
		return s.hasFailed(n) || (ok && st.Mode == "leader")
	})
	s.Start(leader)
	s.WaitReady(leader)
	// Wait until the third voter has fetched the entries that it missed. Node n may not notice
	// before then that its own copy of those entries is corrupt.
	s.WaitReady(third)
	return s.awaitReadyOrFailed(n)
}

// diskSites is the cluster that the disk fault scenarios use.
var diskSites = append(slices.Clone(harness.Voters), harness.Spec{Name: "e1", Site: "east", Home: false, Role: "learner"})

// TestDiskFaults runs every scenario under load.
// With -disk-seeds N, each scenario runs N times with consecutive seeds.
func TestDiskFaults(t *testing.T) {
	long.LeaveToSoak(t)
	t.Parallel()
	faultfs.Mount(t) // skips the test if faultfs is unavailable
	seed := seed.Value()
	for round := range uint64(*diskSeeds) {
		for i, f := range diskFaults {
			t.Run(f.name, func(st *testing.T) {
				st.Parallel()
				store := []string{"wal", "boltdb"}[(round+uint64(i)+seed)%2]
				f.run(t, st, seed+round, harness.WithLogStore(store))
			})
		}
	}
}

func (f diskFault) run(volumes, t *testing.T, seed uint64, opts ...harness.Option) {
	s := startOnDisks(volumes, t, seed, opts...)
	defer s.w.Stop()
	f.act(s)
	s.w.Check()
}

// startOnDisks starts a cluster on faultfs disks and puts it under load.
func startOnDisks(volumes, t *testing.T, seed uint64, opts ...harness.Option) *diskCluster {
	t.Helper()
	d, placed := harness.OnDisks(volumes, diskSites)
	s := &diskCluster{Disks: d, seed: seed, r: rand.New(rand.NewPCG(seed, 0))}
	t.Logf("seed %d", seed)
	s.Cluster = harness.StartCluster(t, diskSites, append(opts, placed, harness.WithFlags("--disk-stall-limit", "300ms"))...)
	t.Cleanup(func() { _ = d.HealDisks(context.Background()) }) // a process blocked in the kernel cannot be killed
	s.w = s.Load()
	s.w.AwaitWrites(100)
	return s
}

// plantedDiskBug is like plantedBug, for bugs that only disk faults expose. A cluster that has hit
// such a bug cannot recover, so it gets no final check.
type plantedDiskBug struct {
	name, breaks string
	// disturb triggers the bug and returns the evidence. It returns nil if the workloads' checkers
	// must find the bug instead.
	disturb func(s *diskCluster) (found error)
}

var plantedDiskBugs = []plantedDiskBug{
	{"unsynced-log", "entries of a boltdb log are acknowledged before they are synced", func(s *diskCluster) error {
		s.w.AwaitWrites(200)
		s.powerOff(0, s.Nodes...)
		for _, n := range s.Nodes {
			s.Start(n)
		}
		// Voters that have recorded their peers' progress detect the loss before any client does.
		var found error
		s.Wait(30*time.Second, "a voter leads, or is refused", func() bool {
			return slices.ContainsFunc(s.Voters(), func(n *harness.Node) bool {
				if strings.Contains(harness.LastLines(n.Log, 20), "older than what peers have seen") {
					found = fmt.Errorf("%s has lost entries that it had acknowledged", n)
				}
				status, _ := n.Status()
				return found != nil || status.Mode == "leader"
			})
		})
		if found == nil {
			s.w.AwaitWrites(100)
		}
		return found
	}},
	{"rolled-back-let-in", "a peer whose disk went back is let in, and its vote counts", func(s *diskCluster) error {
		leader := s.WaitLeader()
		n, third := harness.Without(s.Voters(), leader)[0], harness.Without(s.Voters(), leader)[1]
		old := filepath.Join(s.T.TempDir(), "old")
		s.Kill(n)
		s.injected(n.Name+" is saved", fault.Save(n.Data, old))
		s.Start(n)
		s.WaitReady(n)
		s.Split(third)
		s.w.AwaitWrites(200)
		s.Kill(leader, n)
		s.injected(n.Name+" is rolled back", fault.Revert(n.Data, old))
		s.Heal()
		s.Start(n)
		s.WaitLeader(n, third)
		s.w.AwaitWrites(100)
		return nil
	}},
	{"unchecked-record", "the checksum of a record is not looked at", func(s *diskCluster) error {
		value := strings.Repeat("kept as it was written ", 10)
		s.Wait(10*time.Second, "a value is kept", func() bool { return harness.Put(s.Voters()[0], "kept", value, "").OK })
		n := s.Node("e1")
		var found error
		s.Wait(20*time.Second, "the altered value is served", func() bool { // once the value is no longer in memory
			s.flipValue(n, value, 100, 4)
			a, err := harness.Read(n, "kept", "stale")
			if err == nil && len(a.Entries) == 1 && string(a.Entries[0].Value) != value {
				found = fmt.Errorf("e1 served %q", a.Entries[0].Value)
			}
			return found != nil
		})
		return found
	}},
}

func TestPlantedDiskBugs_AreDetected(t *testing.T) {
	long.SoakOnly(t)
	t.Parallel()
	faultfs.Mount(t) // skips the test if faultfs is unavailable
	bin, err := harness.BuildPlanted()
	if err != nil {
		t.Fatal(err)
	}
	for _, bug := range plantedDiskBugs {
		t.Run(bug.name+": "+bug.breaks, func(st *testing.T) {
			s := startOnDisks(t, st, 1, harness.WithLogStore("boltdb"), harness.WithBinary(bin, "HOLDFAST_PLANTED="+bug.name))
			defer s.w.Stop()
			found := bug.disturb(s)
			s.w.Stop()
			all := s.w.Run.Check()
			if found == nil && len(all) > 0 {
				found = errors.New(all[0].String())
			}
			for _, n := range s.Nodes {
				if n.Running() {
					s.Kill(n)
				}
			}
			if found == nil {
				st.Errorf("a cluster in which %s passed as sound", bug.breaks)
			} else {
				st.Logf("found: %.600s", found)
			}
		})
	}
}
