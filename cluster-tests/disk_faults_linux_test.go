package clustertests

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
	"github.com/holdfast-db/holdfast/cluster-tests/workload"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/testutil/faultfs"
)

var (
	diskSeed  = flag.Uint64("disk-seed", 0, "TestDiskFaults: the seed of all that is chosen by chance; 0: another one each time")
	diskSeeds = flag.Int("disk-seeds", 1, "TestDiskFaults: how often each scene runs, each time with the next seed")
)

// disks implements fault.Disks for a cluster by putting each node's data on its own faultfs volume.
type disks struct {
	c *cluster
	// volumes is the test that owns the volumes. It must outlive the cluster.
	volumes testing.TB
	byName  map[string]*faultfs.FS
}

var _ fault.Disks = (*disks)(nil)

// onDisks returns an option that puts every node of a cluster on its own disk.
func onDisks(volumes testing.TB, specs []spec) (*disks, option) {
	d := &disks{volumes: volumes, byName: map[string]*faultfs.FS{}}
	return d, func(c *cluster) {
		d.c, c.disks = c, map[string]string{}
		for _, s := range specs {
			d.byName[s.name] = faultfs.Mount(volumes)
			c.disks[s.name] = d.byName[s.name].Path()
		}
	}
}

// FailDisk implements fault.Disks.
func (d *disks) FailDisk(_ context.Context, name string, ill fault.DiskFailure) error {
	return ill.Inject(d.byName[name])
}

// MayHang implements fault.Disks.
func (d *disks) MayHang() bool { return true }

// HealDisks implements fault.Disks.
func (d *disks) HealDisks(_ context.Context, names ...string) (err error) {
	for name, disk := range d.byName {
		if len(names) == 0 || slices.Contains(names, name) {
			err = errors.Join(err, fault.HealDisk(disk))
		}
	}
	return err
}

// OwnDisks implements fault.Power.
func (d *disks) OwnDisks() bool { return true }

// LosePower implements fault.Power.
func (d *disks) LosePower(_ context.Context, seed uint64, names ...string) error {
	for _, name := range names {
		d.byName[name].Release() // a process that is blocked in the kernel cannot be killed
	}
	var nodes []*node
	for _, name := range names {
		if n := d.c.node(name); n.running() {
			nodes = append(nodes, n)
		}
	}
	d.c.kill(nodes...)
	for i, name := range names {
		if seed != 0 {
			seed += uint64(i) // so that each disk loses different data
		}
		old := d.byName[name]
		d.byName[name] = old.Crash(-1, seed)
		old.Close()
		n := d.c.node(name)
		n.data = filepath.Join(d.byName[name].Path(), "data")
		n.args = d.c.agentArgs(n)
	}
	return nil
}

// DataDir implements fault.Disks.
func (d *disks) DataDir(name string) string { return d.c.node(name).data }

// diskCluster is a cluster under load, into whose disks a scenario injects faults. In every
// scenario, nodes must serve only values that were written, no acknowledged write may be lost, no
// replica may diverge, and a node that cannot start must print a one-line remedy.
type diskCluster struct {
	*cluster
	*disks
	w    *traffic
	r    *rand.Rand
	seed uint64
}

// injected logs an injected fault. If the injection itself failed with err, it fails the test
// instead.
func (s *diskCluster) injected(what string, err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatalf("seed %d: %v", s.seed, err)
	}
	s.t.Log(what)
}

// anyOf returns a random one of the nodes.
func (s *diskCluster) anyOf(nodes []*node) *node { return nodes[s.r.IntN(len(nodes))] }

// losePower cuts the power of the nodes and then restarts them.
func (s *diskCluster) losePower(nodes ...*node) {
	s.t.Helper()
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

func (s *diskCluster) powerOff(seed uint64, nodes ...*node) {
	s.t.Helper()
	names := make([]string, len(nodes))
	for i, n := range nodes {
		names[i] = n.name
	}
	s.injected(fmt.Sprintf("power lost at %v, seed %d", names, seed), s.LosePower(s.t.Context(), seed, names...))
	s.noteStateLoss(nodes...)
}

// noteStateLoss records in the history that the stopped nodes may serve an older state after they
// restart.
func (s *diskCluster) noteStateLoss(nodes ...*node) {
	for _, n := range nodes {
		s.w.env.History.RecordStateLoss(n.name)
	}
}

func (s *diskCluster) powerOn(nodes ...*node) {
	s.t.Helper()
	for _, n := range nodes {
		s.start(n)
	}
	for _, n := range nodes {
		s.waitReady(n)
	}
}

// restartCorrupted starts a node whose data was corrupted. The node must either become ready by
// itself or fail with a remedy, which restartCorrupted then applies. It reports whether the node
// failed.
func (s *diskCluster) restartCorrupted(n *node) (refused bool) {
	s.t.Helper()
	s.start(n)
	return s.awaitReadyOrFailed(n)
}

// awaitReadyOrFailed is like restartCorrupted, for a node that has already been started.
func (s *diskCluster) awaitReadyOrFailed(n *node) (refused bool) {
	s.t.Helper()
	s.wait(40*time.Second, n.name+" is ready, or takes no part", func() bool {
		if ok, _ := n.ready(); ok {
			return true
		}
		refused = s.hasFailed(n)
		return refused
	})
	if refused {
		s.applyRemedy(n)
	}
	return refused
}

// hasFailed reports whether a node has exited, or has left Raft and only serves its local state.
func (s *diskCluster) hasFailed(n *node) bool {
	if !n.running() {
		return true
	}
	if st, ok := n.status(); !ok || st.Status != "failed" {
		return false
	}
	ok, why := n.ready()
	return !ok && why != "" && why != "node is stopping" // a stopping node is about to exit
}

// applyRemedy checks the reason that a failed node gives, and then does what the manual prescribes:
// it restarts the node with an empty data directory.
func (s *diskCluster) applyRemedy(n *node) {
	s.t.Helper()
	if n.running() {
		_, why := n.ready()
		s.t.Logf("%s takes no part: %s", n, why)
		if !strings.Contains(why, "corrupt") {
			s.t.Errorf("%s does not say why it takes no part: %q", n, why)
		}
		s.kill(n)
		s.restartEmpty(n)
		return
	}
	n.exitExpected = true
	last := lastLines(n.log, 1)
	s.t.Logf("%s refused: %s", n, last)
	if code := n.state.ExitCode(); code != 1 || !strings.HasPrefix(last, "holdfast: ") || !strings.Contains(last, "; ") || !strings.Contains(last, "as a new member") {
		s.t.Errorf("%s ended with status %d and %q, which is no remedy", n, code, last)
	}
	s.restartEmpty(n)
}

// restartEmpty wipes a stopped node's data and waits until the node has rejoined.
func (s *diskCluster) restartEmpty(n *node) {
	s.t.Helper()
	s.injected(n.name+" comes back empty", fault.Wipe(n.data))
	s.start(n)
	s.waitReady(n)
	if n.role == command.RoleVoter {
		s.wait(40*time.Second, n.name+" votes again", func() bool { return s.votes(n) })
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
	always        bool // run even without -long
	act           func(s *diskCluster)
}

var diskFaults = []diskFault{
	{"an ill disk", "clients of others go on, and the node is whole again by itself when its disk is", false, func(s *diskCluster) {
		for _, i := range s.r.Perm(len(fault.DiskFailures)) {
			ill := fault.DiskFailures[i]
			n := s.anyOf(s.voters())
			if s.r.IntN(2) == 0 {
				n = s.waitLeader()
			}
			s.injected(fmt.Sprintf("the disk of %s is %s", n, ill.Name), s.FailDisk(s.t.Context(), n.name, ill))
			s.w.awaitWrites(100)
			if ill.FailsOneSync || ill.Tears {
				s.wait(20*time.Second, n.name+" meets it", func() bool { return s.byName[n.name].Met() != "" })
			}
			s.injected("cured", s.HealDisks(s.t.Context(), n.name))
			// Half of the time, restart the node after a power loss or a kill. Otherwise it must
			// recover without a restart.
			switch s.r.IntN(4) {
			case 0:
				s.powerOff(s.powerLossSeed(), n)
				s.start(n)
			case 1:
				s.kill(n)
				s.start(n)
			}
			s.waitReady(n)
		}
	}},
	{"power lost by one", "it comes back with all that it acknowledged, and the others go on", false, func(s *diskCluster) {
		for round := range 6 {
			n := s.waitLeader()
			if round%2 == 1 {
				n = s.anyOf(s.nodes)
			}
			s.w.awaitWrites(60)
			s.losePower(n)
		}
	}},
	{"power lost by a majority", "nothing acknowledged is lost: what was acknowledged was synced by a majority", true, func(s *diskCluster) {
		for range 4 {
			s.w.awaitWrites(100)
			s.losePower(without(s.voters(), s.anyOf(s.voters()))...)
		}
	}},
	{"power lost by all", "nothing acknowledged is lost", false, func(s *diskCluster) {
		for range 4 {
			s.w.awaitWrites(100)
			s.losePower(s.nodes...)
		}
	}},
	{"a harmed file", "the node is whole again by itself, or does not start and says what to do", false, func(s *diskCluster) {
		for _, p := range fault.Parts {
			for _, h := range corruptions {
				n := s.anyOf(s.nodes)
				s.w.awaitWrites(20)
				s.kill(n)
				what, err := h.do(n.data, p, s.r)
				if errors.Is(err, fault.ErrNothingThere) {
					s.start(n)
					s.waitReady(n)
					continue
				}
				s.injected(fmt.Sprintf("%s of the %s of %s: %s", h.name, p.Name, n, what), err)
				s.restartCorrupted(n)
			}
		}
	}},
	{"a harmed log, and nobody else who has its entries", "who has lost entries that it acknowledged does not vote", true, func(s *diskCluster) {
		s.faultOneOfTwo(func(n *node) {
			p, h := fault.Log, corruptions[s.r.IntN(len(corruptions))]
			what, err := h.do(n.data, p, s.r)
			s.injected(fmt.Sprintf("%s of the %s of %s: %s", h.name, p.Name, n, what), err)
		})
	}},
	{"a harmed vote, and nobody else who has its entries", "who may have forgotten its vote does not vote", false, func(s *diskCluster) {
		s.faultOneOfTwo(func(n *node) {
			what, err := fault.Flip(n.data, fault.Stable, s.r)
			s.injected(fmt.Sprintf("%s: %s", n, what), err)
		})
	}},
	{"a harmed record under a running node", "no wrong value is served, and it is mended from a peer", true, func(s *diskCluster) {
		const keys = 40
		// No value is a substring of another, or corrupting one would corrupt both.
		value := func(i int) string { return fmt.Sprintf("%02d is kept here: %s", i, strings.Repeat(fmt.Sprint(i), 60)) }
		key := func(i int) string { return fmt.Sprintf("kept/%02d", i) }
		for i := range keys {
			s.wait(10*time.Second, "a value is kept", func() bool { return put(s.voters()[0], key(i), value(i), "").ok })
		}
		for round := range 4 {
			n := s.nodes[(round+s.r.IntN(2)*2)%len(s.nodes)]
			i := s.r.IntN(keys)
			at, bits := s.r.IntN(len(value(i))), byte(1)<<s.r.IntN(8)
			s.wait(20*time.Second, "the value is in the state file of "+n.name, func() bool { return s.flipValue(n, value(i), at, bits) })
			s.wait(20*time.Second, n.name+" serves the value again", func() bool {
				a, err := read(n, key(i), "stale")
				if err != nil || len(a.entries) == 0 {
					return false
				}
				if got := string(a.entries[0].Value); got != value(i) {
					s.t.Fatalf("%s served %q for %q", n, got, value(i))
				}
				return true
			})
			s.w.awaitWrites(20)
		}
	}},
	{"a wiped disk", "it enters anew, and votes only when it is level", false, func(s *diskCluster) {
		for range 2 {
			n := s.anyOf(s.nodes)
			s.kill(n)
			s.w.awaitWrites(50)
			s.restartEmpty(n)
			s.w.awaitWrites(50)
		}
	}},
	{"a rolled-back disk", "the others remember more of it: it is refused, and enters anew by itself", false, func(s *diskCluster) {
		n := s.anyOf(s.nodes)
		old := filepath.Join(s.t.TempDir(), "old")
		s.kill(n)
		s.injected(n.name+" is saved", fault.Save(n.data, old))
		s.start(n)
		s.waitReady(n)
		s.w.awaitWrites(200)
		s.waitSeen(n)
		former := s.id(n)
		s.kill(n)
		s.injected(n.name+" is rolled back", fault.RollBack(n.data, old))
		// A replica serves its old state until a peer notifies it of the rollback.
		s.noteStateLoss(n)
		s.start(n)
		s.wait(30*time.Second, n.name+" is another member", func() bool { id := s.id(n); return id != "" && id != former })
		s.waitReady(n)
	}},
	{"a rolled-back disk, and nobody else who has its entries", "it is refused by who knows no more than that it had started once more", true, func(s *diskCluster) {
		old := filepath.Join(s.t.TempDir(), "old")
		n := without(s.voters(), s.waitLeader())[0]
		s.kill(n)
		s.injected(n.name+" is saved", fault.Save(n.data, old))
		s.start(n)
		s.waitReady(n)
		s.leadUntilSeen(n)
		former := s.id(n)
		refused := s.faultOneOfTwoAt(n, func(n *node) {
			s.injected(n.name+" is rolled back", fault.RollBack(n.data, old))
		})
		if !refused && s.id(n) == former {
			s.t.Errorf("%s takes part with less than it had acknowledged", n)
		}
	}},
	{"power lost by one, while others are frozen or cut off", "whoever leads then has all that was acknowledged", true, func(s *diskCluster) {
		for round := range 4 {
			leader := s.waitLeader()
			others := without(s.voters(), leader)
			switch round % 2 {
			// The leader loses power right after an acknowledged write.
			case 0:
				s.pause(others[0])
				s.w.awaitWrites(20)
				s.powerOff(s.powerLossSeed(), leader)
				s.resume(others[0])
			// A follower loses power while the other follower lacks the latest writes.
			default:
				s.split(others[0])
				s.w.awaitWrites(20)
				s.powerOff(s.powerLossSeed(), others[1])
				s.heal()
			}
			s.waitLeader(slices.DeleteFunc(s.voters(), func(n *node) bool { return !n.running() })...)
			s.w.awaitWrites(20)
			for _, n := range s.nodes {
				if !n.running() {
					s.powerOn(n)
				}
			}
		}
	}},
}

// flipValue flips bits in one byte of every occurrence of value in a node's state file, and reports
// whether it found any. It changes all occurrences because free pages may hold the value too, and a
// page that is in use may be freed a moment later.
func (s *diskCluster) flipValue(n *node, value string, at int, bits byte) (found bool) {
	s.t.Helper()
	name := filepath.Join(n.data, "state.db")
	b, err := os.ReadFile(name)
	if err != nil {
		s.t.Fatal(err)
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
func (s *diskCluster) waitSeen(n *node) {
	s.t.Helper()
	now, ok := n.status()
	if !ok {
		s.t.Fatalf("%s does not say where it is", n)
	}
	s.wait(10*time.Second, "it was seen how far "+n.name+" is", func() bool {
		seen, ok := s.server(s.waitLeader(), n.name)
		return ok && seen.Applied >= now.Applied
	})
}

// leadUntilSeen makes voter n the leader, and waits until every other voter has replicated one of
// n's writes. This ensures that all voters know about n's latest start, which they learn only
// through contact with n.
func (s *diskCluster) leadUntilSeen(n *node) {
	s.t.Helper()
	s.waitHealthy(n)
	s.wait(20*time.Second, n.name+" leads", func() bool {
		if s.waitLeader() == n {
			return true
		}
		ctx, cancel := context.WithTimeout(context.Background(), workload.RequestTimeout)
		defer cancel()
		_, _, _, _ = call(ctx, n, http.MethodPost, "/v1/operator/raft/transfer-leader?id="+n.name, nil) // may need retries on a busy machine
		return false
	})
	s.w.awaitWrites(50)
	now, ok := n.status()
	if !ok {
		s.t.Fatalf("%s does not say where it is", n)
	}
	for _, other := range without(s.voters(), n) {
		s.wait(10*time.Second, fmt.Sprintf("%s has what %s wrote", other, n), func() bool {
			st, ok := other.status()
			return ok && st.Applied >= now.Applied
		})
	}
}

// faultOneOfTwo gets writes acknowledged by only the leader and one follower, kills both, and calls
// strike to inject a fault into the follower. It then restarts that follower so that it can reach
// only the third voter. The follower and the third voter must not elect a leader that lacks the
// writes. Once the old leader is back too, the follower must either recover or fail with an error
// that gives a remedy.
func (s *diskCluster) faultOneOfTwo(strike func(*node)) {
	s.t.Helper()
	s.faultOneOfTwoAt(without(s.voters(), s.waitLeader())[s.r.IntN(2)], strike)
}

func (s *diskCluster) faultOneOfTwoAt(n *node, strike func(*node)) (refused bool) {
	s.t.Helper()
	leader := s.waitLeader()
	if leader == n {
		next := without(s.voters(), n)[0]
		s.transfer(next, next)
		leader = s.waitLeader(without(s.voters(), n)...)
	}
	third := without(s.voters(), leader, n)[0]
	s.split(third)
	s.w.awaitWrites(200)
	// Stop writing before the kill. Otherwise only the leader would know that the last writes were
	// committed.
	s.w.stop()
	s.waitInSync(10*time.Second, leader, n)
	s.kill(leader, n)
	strike(n)
	s.heal()
	s.start(n)
	eventually(4*time.Second, func() bool {
		st, ok := third.status()
		return s.hasFailed(n) || ok && st.Mode == "leader"
	})
	s.start(leader)
	s.waitReady(leader)
	// Wait until the third voter has fetched the entries that it missed. Node n may not notice
	// before then that its own copy of those entries is corrupt.
	s.waitReady(third)
	return s.awaitReadyOrFailed(n)
}

// diskSites is the cluster that the disk fault scenarios use.
var diskSites = append(slices.Clone(voters), spec{"e1", "east", false, "learner"})

// TestDiskFaults runs the scenarios that have found the most bugs, or all scenarios with -long.
// With -disk-seeds N, each scenario runs N times with consecutive seeds.
func TestDiskFaults(t *testing.T) {
	t.Parallel()
	faultfs.Mount(t) // skips the test if faultfs is unavailable
	seed := *diskSeed
	if seed == 0 {
		seed = uint64(time.Now().UnixNano())
	}
	for round := range uint64(*diskSeeds) {
		for i, f := range diskFaults {
			if !f.always && !*longFlag {
				continue
			}
			t.Run(f.name, func(st *testing.T) {
				st.Parallel()
				store := []string{"wal", "boltdb"}[(round+uint64(i)+seed)%2]
				f.run(t, st, seed+round, withLogStore(store))
			})
		}
	}
}

func (f diskFault) run(volumes, t *testing.T, seed uint64, opts ...option) {
	s := startOnDisks(volumes, t, seed, opts...)
	defer s.w.stop()
	f.act(s)
	s.w.check()
}

// startOnDisks starts a cluster on faultfs disks and puts it under load.
func startOnDisks(volumes, t *testing.T, seed uint64, opts ...option) *diskCluster {
	t.Helper()
	d, placed := onDisks(volumes, diskSites)
	s := &diskCluster{disks: d, seed: seed, r: rand.New(rand.NewPCG(seed, 0))}
	t.Logf("seed %d", seed)
	s.cluster = startCluster(t, diskSites, append(opts, placed, withFlags("--disk-stall-limit", "300ms"))...)
	t.Cleanup(func() { _ = d.HealDisks(context.Background()) }) // a process blocked in the kernel cannot be killed
	s.w = s.load()
	s.w.awaitWrites(100)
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
		s.w.awaitWrites(200)
		s.powerOff(0, s.nodes...)
		for _, n := range s.nodes {
			s.start(n)
		}
		// Voters that have recorded their peers' progress detect the loss before any client does.
		var found error
		s.wait(30*time.Second, "a voter leads, or is refused", func() bool {
			return slices.ContainsFunc(s.voters(), func(n *node) bool {
				if strings.Contains(lastLines(n.log, 20), "older than what peers have seen") {
					found = fmt.Errorf("%s has lost entries that it had acknowledged", n)
				}
				status, _ := n.status()
				return found != nil || status.Mode == "leader"
			})
		})
		if found == nil {
			s.w.awaitWrites(100)
		}
		return found
	}},
	{"rolled-back-let-in", "a peer whose disk went back is let in, and its vote counts", func(s *diskCluster) error {
		leader := s.waitLeader()
		n, third := without(s.voters(), leader)[0], without(s.voters(), leader)[1]
		old := filepath.Join(s.t.TempDir(), "old")
		s.kill(n)
		s.injected(n.name+" is saved", fault.Save(n.data, old))
		s.start(n)
		s.waitReady(n)
		s.split(third)
		s.w.awaitWrites(200)
		s.kill(leader, n)
		s.injected(n.name+" is rolled back", fault.RollBack(n.data, old))
		s.heal()
		s.start(n)
		s.waitLeader(n, third)
		s.w.awaitWrites(100)
		return nil
	}},
	{"unchecked-record", "the checksum of a record is not looked at", func(s *diskCluster) error {
		value := strings.Repeat("kept as it was written ", 10)
		s.wait(10*time.Second, "a value is kept", func() bool { return put(s.voters()[0], "kept", value, "").ok })
		n := s.node("e1")
		var found error
		s.wait(20*time.Second, "the altered value is served", func() bool { // once the value is no longer in memory
			s.flipValue(n, value, 100, 4)
			a, err := read(n, "kept", "stale")
			if err == nil && len(a.entries) == 1 && string(a.entries[0].Value) != value {
				found = fmt.Errorf("e1 served %q", a.entries[0].Value)
			}
			return found != nil
		})
		return found
	}},
}

func TestPlantedDiskBugs_AreDetected(t *testing.T) {
	t.Parallel()
	faultfs.Mount(t) // skips the test if faultfs is unavailable
	bin, err := buildPlanted()
	if err != nil {
		t.Fatal(err)
	}
	for _, bug := range plantedDiskBugs {
		t.Run(bug.name+": "+bug.breaks, func(st *testing.T) {
			s := startOnDisks(t, st, 1, withLogStore("boltdb"), withBinary(bin, "HOLDFAST_PLANTED="+bug.name))
			defer s.w.stop()
			found := bug.disturb(s)
			s.w.stop()
			all := s.w.run.Check()
			if found == nil && len(all) > 0 {
				found = errors.New(all[0].String())
			}
			for _, n := range s.nodes {
				if n.running() {
					s.kill(n)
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
