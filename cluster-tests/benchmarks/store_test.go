package benchmarks

import (
	"bytes"
	"context"
	"errors"
	"flag"
	"fmt"
	"iter"
	"math"
	"math/rand/v2"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/cluster-tests/harness"
	"github.com/holdfast-db/holdfast/cluster-tests/workload"
	"github.com/holdfast-db/holdfast/cmd/holdfast/devtools/bench"
	"github.com/holdfast-db/holdfast/command"
)

var (
	measureSizes  = flag.String("measure-keys", "1000000,5000000", "TestMeasureStore: numbers of keys, the first one where one is enough")
	measureRounds = flag.Int("measure-rounds", 3, "TestMeasureStore: how often what is cheap is repeated")
	measureLoad   = flag.Duration("measure-load", 20*time.Second, "TestMeasureStore: how long each load lasts")
)

const (
	storeValue       = 256 // bytes
	storeConnections = 64
)

// growthSizes are the key counts in the growth table. Counts above the largest value of
// -measure-keys are skipped.
var growthSizes = []int{100_000, 300_000, 1_000_000, 2_000_000, 5_000_000}

// TestMeasureStore measures the time, memory and disk space that the state costs as it grows, and
// prints Markdown tables. Each part is a subtest. Run it with make bench-store.
func TestMeasureStore(t *testing.T) {
	requireMeasureFlag(t, "make bench-store")
	var sizes []int
	for s := range strings.SplitSeq(*measureSizes, ",") {
		n, err := strconv.Atoi(s)
		if err != nil || n < 1000 {
			t.Fatalf("-measure-keys: %q is no number of keys, which is at least 1000", s)
		}
		sizes = append(sizes, n)
	}
	for _, part := range []struct {
		name  string
		sizes []int
		run   func(*testing.T, *report, int)
	}{
		{"restart", sizes, measureRestart},
		{"memory", sizes, measureMemory},
		{"memory-cluster", sizes, measureClusterMemory},
		{"catch-up", sizes[:1], measureCatchUp},
		{"copy", sizes[:1], measureCopy},
		{"delta", sizes[:1], measureDelta},
		{"compaction", sizes[:1], measureCompaction},
		{"rewrite", sizes[:1], measureRewrite},
		{"growth", slices.DeleteFunc(slices.Clone(growthSizes), func(n int) bool { return n > slices.Max(sizes) }), measureGrowth},
	} {
		t.Run(part.name, func(t *testing.T) {
			r := &report{t: t}
			defer r.print()
			for _, keys := range part.sizes {
				if !t.Run(fmt.Sprint(keys), func(t *testing.T) { part.run(t, r, keys) }) {
					return
				}
			}
		})
	}
}

// shortLog retains so little of the Raft log that a node that was down needs a state transfer. It
// selects boltdb because the default log store keeps whole files of 64 MiB regardless of the
// retention. It sets the debug level because truncateLog waits for a line of hashicorp/raft.
var shortLog = []string{"--log-retention", "64KiB", "--log-level", "debug", "--log-store", "boltdb"}

// startVoters starts only the voters of a cluster, and returns the cluster and its leader.
func startVoters(t *testing.T, specs []harness.Spec, opts ...harness.Option) (*harness.Cluster, *harness.Node) {
	t.Helper()
	c := harness.NewCluster(t, specs, opts...)
	for _, n := range c.Voters() {
		c.Start(n)
	}
	return c, c.WaitLeader()
}

// restartWith restarts the only voter of a cluster with additional flags.
func restartWith(c *harness.Cluster, n *harness.Node, flags ...string) {
	c.T.Helper()
	c.Stop(n)
	n.Args = append(c.AgentArgs(n), flags...)
	c.Start(n)
	c.WaitLeader(n)
}

// storeKey returns the i-th key. Consecutive keys cycle through a thousand prefixes.
func storeKey(i int) string { return fmt.Sprintf("app/%03d/setting/%07d", i%1000, i) }

// appendStoreValue appends the value for the i-th key to b. The value contains the key, so that
// responses can be checked, and a version, so that every write changes the value.
func appendStoreValue(b []byte, i int, version uint64) []byte {
	start := len(b)
	b = fmt.Appendf(b, "%s#%020d#", storeKey(i), version)
	for len(b) < start+storeValue {
		b = append(b, "0123456789abcdef"[len(b)&15])
	}
	return b
}

// versions numbers all writes of this process.
var versions atomic.Uint64

// fill writes the keys numbered 0 to keys-1, and returns how long that took.
func fill(c *harness.Cluster, n *harness.Node, keys int) time.Duration {
	c.T.Helper()
	began := time.Now()
	if err := upload(context.Background(), c, n, keys, func(i int) int { return i }); err != nil {
		c.T.Fatal(err)
	}
	return time.Since(began)
}

// upload imports count keys through node n as fast as possible. The function key returns the number
// of the i-th key to write.
func upload(ctx context.Context, c *harness.Cluster, n *harness.Node, count int, key func(i int) int) error {
	return importPairs(ctx, c, n, func(yield func(client.Pair, error) bool) {
		for i := range count {
			k := key(i)
			if !yield(client.Pair{Key: storeKey(k), Value: appendStoreValue(nil, k, versions.Add(1))}, nil) {
				return
			}
		}
	})
}

// importPairs imports pairs in bulk through node n, with the other voters as fallbacks.
func importPairs(ctx context.Context, c *harness.Cluster, n *harness.Node, pairs iter.Seq2[client.Pair, error]) error {
	addresses := []string{n.HTTP}
	for _, v := range harness.Without(c.Voters(), n) {
		addresses = append(addresses, v.HTTP)
	}
	to, err := client.New(client.Config{Addresses: addresses})
	if err != nil {
		return err
	}
	defer to.Close()
	// Use large batches, because the cluster is idle while the client prepares the next one.
	options := client.ImportOptions{BatchBytes: 32 << 20, BatchRecords: 100_000}
	_, err = to.Import(ctx, pairs, options)
	return err
}

// overwrite returns a request generator that writes keys chosen at random from the first keys of
// the data set. The argument is the number of keys to choose from.
func overwrite(keys int) func(connection, i int) []byte {
	return func(int, int) []byte { return overwriteKey(rand.IntN(keys)) }
}

func overwriteKey(i int) []byte {
	b := make([]byte, 0, storeValue+128)
	b = fmt.Appendf(b, "PUT /v1/kv/%s HTTP/1.1\r\nHost: localhost\r\nContent-Length: %d\r\n\r\n", storeKey(i), storeValue)
	return appendStoreValue(b, i, versions.Add(1))
}

// readAny returns a request generator that reads keys chosen at random from the first keys of the
// data set. The argument is the number of keys to choose from.
func readAny(keys int) func(connection, i int) []byte {
	return func(int, int) []byte { return harness.GetRequest(storeKey(rand.IntN(keys)), "stale") }
}

// exactly limits a request generator to count requests in total.
func exactly(count int, request func(connection, i int) []byte) func(connection, i int) []byte {
	var made atomic.Int64
	return func(connection, i int) []byte {
		if made.Add(1) > int64(count) {
			return nil
		}
		return request(connection, i)
	}
}

// mustDrive calls drive for the duration of -measure-load, and fails the test on an error.
func mustDrive(t *testing.T, connections int, n *harness.Node, request func(connection, i int) []byte) harness.LoadStats {
	t.Helper()
	f, err := harness.Drive(*measureLoad, connections, []*harness.Node{n}, request)
	if err != nil {
		t.Fatal(err)
	}
	return f
}

// firstRead starts a node that holds the given number of keys, and returns the time from the start
// of its process until it first serves a read from its local state. It polls with four concurrent
// readers. They continue a little longer after the first success, to check that no key is ever
// reported missing.
func firstRead(c *harness.Cluster, n *harness.Node, keys int) time.Duration {
	c.T.Helper()
	const beyond = 300 * time.Millisecond
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Minute)
	defer cancel()
	var first atomic.Int64 // nanoseconds since the start
	var wrong atomic.Pointer[string]
	var readers sync.WaitGroup
	began := time.Now()
	c.Start(n)
	for range 4 {
		readers.Go(func() {
			for ctx.Err() == nil && n.Running() {
				key := storeKey(rand.IntN(keys))
				status, value, err := harness.Get(ctx, n, workload.Key(key)+"?stale&raw")
				switch since := time.Since(began); {
				case err != nil || status == http.StatusServiceUnavailable:
					time.Sleep(time.Millisecond) // not serving yet
				case status != http.StatusOK || !bytes.HasPrefix(value, []byte(key+"#")):
					text := fmt.Sprintf("%v after its start %s answered %d %.80q for %s", since, n, status, value, key)
					wrong.CompareAndSwap(nil, &text)
					return
				case !first.CompareAndSwap(0, int64(since)) && since > time.Duration(first.Load())+beyond:
					return
				}
			}
		})
	}
	readers.Wait()
	if text := wrong.Load(); text != nil {
		c.T.Fatal(*text)
	}
	if first.Load() == 0 {
		c.T.Fatalf("%s served nothing", n)
	}
	return time.Duration(first.Load())
}

func measureRestart(t *testing.T, r *report, keys int) {
	r.columns("keys", "node", "killed", "first local read, median", "best", "worst")
	c, n1 := startVoters(t, harness.AndLearner(harness.LoneVoter))
	e1 := c.Node("e1")
	fill(c, n1, keys)
	c.Start(e1)
	c.Wait(5*time.Minute, "e1 is caught up", func() bool {
		a, ok := n1.Status()
		b, ok2 := e1.Status()
		return ok && ok2 && a.Applied == b.Applied
	})
	times := func(node, killed string, once func() time.Duration) {
		var took []time.Duration
		for range *measureRounds {
			took = append(took, once())
		}
		r.row(keys, node, killed, median(took), slices.Min(took), slices.Max(took))
	}
	// underWrites calls fn while random keys are overwritten at the voter, either by 64 connections
	// or in bulk. Bulk writes leave the most log to replay after a crash.
	underWrites := func(bulk bool, fn func()) {
		ctx, cancel := context.WithCancel(context.Background())
		var writes sync.WaitGroup
		writes.Go(func() { // errors are ignored, because fn may kill the voter
			if bulk {
				_ = upload(ctx, c, n1, math.MaxInt, func(int) int { return rand.IntN(keys) })
				return
			}
			until := func(connection, i int) []byte {
				if ctx.Err() != nil {
					return nil
				}
				return overwrite(keys)(connection, i)
			}
			_, _ = harness.Drive(time.Minute, storeConnections, []*harness.Node{n1}, until)
		})
		time.Sleep(*measureLoad / 2)
		fn()
		cancel()
		writes.Wait()
	}
	killed := func(bulk bool) string {
		if bulk {
			return "under bulk writes"
		}
		return "under writes"
	}
	times("voter", "at rest", func() time.Duration {
		c.Kill(n1)
		return firstRead(c, n1, keys)
	})
	for _, bulk := range []bool{false, true} {
		times("voter", killed(bulk), func() time.Duration {
			c.WaitLeader()
			underWrites(bulk, func() { c.Kill(n1) })
			return firstRead(c, n1, keys)
		})
	}
	c.WaitLeader()
	times("learner, cut off", "at rest", func() time.Duration {
		c.CutOff("east")
		c.Kill(e1)
		return firstRead(c, e1, keys)
	})
	for _, bulk := range []bool{false, true} {
		times("learner, cut off", killed(bulk), func() time.Duration {
			c.Heal()
			c.WaitInSync(time.Minute)
			underWrites(bulk, func() { c.CutOff("east"); c.Kill(e1) })
			return firstRead(c, e1, keys)
		})
	}
	c.Heal()
}

// memory tracks the anonymous memory of a process, which includes its heap and stacks but not the
// mapped state file.
type memory struct {
	pid        int
	mu         sync.Mutex
	last, most int64 // bytes; guarded by mu
	stop       chan struct{}
	stopped    sync.WaitGroup
}

// watchMemory samples the node's memory every 20 ms until the test ends.
func watchMemory(c *harness.Cluster, n *harness.Node) *memory {
	c.T.Helper()
	n.Mu.Lock()
	m := &memory{pid: n.Proc.Pid, stop: make(chan struct{})}
	n.Mu.Unlock()
	if m.sample() == 0 {
		c.T.Fatalf("there is no RssAnon of process %d: this needs Linux", m.pid)
	}
	tick := time.NewTicker(20 * time.Millisecond)
	m.stopped.Go(func() {
		defer tick.Stop()
		for {
			select {
			case <-tick.C:
				m.sample()
			case <-m.stop:
				return
			}
		}
	})
	c.T.Cleanup(func() { close(m.stop); m.stopped.Wait() })
	return m
}

func (m *memory) sample() int64 {
	b, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", m.pid)) // empty once the process is gone
	_, rest, _ := bytes.Cut(b, []byte("RssAnon:"))
	kib, _, _ := bytes.Cut(bytes.TrimSpace(rest), []byte(" "))
	v, err := strconv.ParseInt(string(kib), 10, 64)
	if err != nil {
		return 0
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.last = v << 10
	m.most = max(m.most, m.last)
	return m.last
}

// phase returns the peak memory since the previous call and the latest sample, and starts a new
// phase.
func (m *memory) phase() (most, last mebibytes) {
	m.mu.Lock()
	defer m.mu.Unlock()
	most, last = mebibytes(m.most), mebibytes(m.last)
	m.most = m.last
	return most, last
}

func measureMemory(t *testing.T, r *report, keys int) {
	r.columns("keys", "phase", "most MiB", "last MiB", "per second", "p99")
	c, n1 := startVoters(t, harness.LoneVoter)
	m := watchMemory(c, n1)
	row := func(phase string, rate float64, p99 time.Duration) {
		most, last := m.phase()
		r.row(keys, phase, most, last, rate, p99)
	}
	took := fill(c, n1, keys)
	row("bulk load", float64(keys)/took.Seconds(), 0)
	rest := func() { time.Sleep(*measureLoad / 2) }
	rest()
	row("at rest", 0, 0)
	f := mustDrive(t, storeConnections, n1, overwrite(keys))
	row("overwrites", f.Rate, f.P99)
	rest()
	row("at rest", 0, 0)
	f = mustDrive(t, storeConnections, n1, readAny(keys))
	row("reads", f.Rate, f.P99)
	// The worst case: as many changes as possible at once, spread over the whole file.
	const burst = 500_000
	began := time.Now()
	if err := upload(context.Background(), c, n1, burst, func(int) int { return rand.IntN(keys) }); err != nil {
		t.Fatal(err)
	}
	row("bulk overwrites", burst/time.Since(began).Seconds(), 0)
	rest()
	row("at rest", 0, 0)
	c.Kill(n1)
	c.Start(n1)
	c.WaitLeader()
	m = watchMemory(c, n1)
	rest()
	row("started again", 0, 0)
	f = mustDrive(t, storeConnections, n1, overwrite(keys))
	row("overwrites after that", f.Rate, f.P99)
}

func measureClusterMemory(t *testing.T, r *report, keys int) {
	r.columns("keys", "phase", "node", "most MiB", "last MiB")
	// Use the short retention, but with the default log store. Four nodes and the load share the
	// CPUs, so the Raft timeouts are raised to keep the leader stable.
	c, leader := startVoters(t, harness.AndLearner(harness.Voters), harness.WithFlags(append(shortLog[:4:4], "--raft-multiplier", "5")...))
	follower := harness.Without(c.Voters(), leader)[0]
	lm, fm := watchMemory(c, leader), watchMemory(c, follower)
	row := func(phase, node string, m *memory) {
		most, last := m.phase()
		r.row(keys, phase, node, most, last)
	}
	fill(c, leader, keys)
	row("bulk load", "leader", lm)
	row("bulk load", "follower", fm)
	mustDrive(t, storeConnections, leader, overwrite(keys))
	row("overwrites", "leader", lm)
	row("overwrites", "follower", fm)

	e1 := c.Node("e1")
	truncateLog(c, leader)
	var writes sync.WaitGroup
	writes.Go(func() { // stops after -measure-load
		if _, err := harness.Drive(*measureLoad, storeConnections, []*harness.Node{leader}, overwrite(keys)); err != nil {
			t.Error(err)
		}
	})
	c.Start(e1)
	em := watchMemory(c, e1)
	writes.Wait()
	c.WaitInSync(5*time.Minute, leader, e1)
	if how := c.LastCatchUp(e1); how.Kind != command.CopyFull {
		t.Fatalf("the learner caught up by %+v, not by a full copy: it takes more keys", how)
	}
	row("a learner takes a full copy under overwrites", "leader", lm)
	row("a learner takes a full copy under overwrites", "follower", fm)
	row("a learner takes a full copy under overwrites", "learner", em)
}

// timeToCatchUp starts a node, and returns the time from the start of its process until it has
// applied everything that the leader had at that point.
func timeToCatchUp(c *harness.Cluster, n, leader *harness.Node) time.Duration {
	c.T.Helper()
	goal, ok := leader.Status()
	if !ok {
		c.T.Fatalf("%s does not answer", leader)
	}
	began := time.Now()
	c.Start(n)
	for ; ; time.Sleep(5 * time.Millisecond) {
		s, ok := n.Status()
		switch {
		case ok && s.AppliedIndex >= goal.AppliedIndex && s.Applied >= goal.Applied:
			return time.Since(began)
		case !n.Running() || time.Since(began) > 10*time.Minute:
			c.T.Fatalf("%s did not catch up\n%s", n, c.StatusTable())
		}
	}
}

// processorTime returns the CPU time that a node's process has used so far. Unlike elapsed time, it
// does not depend on other load on the machine.
func processorTime(c *harness.Cluster, n *harness.Node) time.Duration {
	c.T.Helper()
	n.Mu.Lock()
	defer n.Mu.Unlock()
	if n.Proc == nil {
		c.T.Fatalf("%s does not run", n)
	}
	return cpuTimeOf(c.T, n.Proc.Pid)
}

// cpuTimeOf reads the CPU clock of a process on Linux. The times in /proc have a resolution of only 10 ms.
func cpuTimeOf(t testing.TB, pid int) time.Duration {
	t.Helper()
	var used unix.Timespec
	if err := unix.ClockGettime(int32(^pid<<3|2), &used); err != nil { // the result of clock_getcpuclockid(3)
		t.Fatal(err)
	}
	return time.Duration(used.Nano())
}

func measureCatchUp(t *testing.T, r *report, keys int) {
	r.columns("keys", "missed", "caught up after start, median", "best", "worst", "processor time", "kinds")
	c, leader := startVoters(t, harness.Voters)
	fill(c, leader, keys)
	c.WaitInSync(time.Minute)
	follower := harness.Without(c.Voters(), leader)[0]
	large := bytes.Repeat([]byte("0123456789abcdef"), 1<<10)
	for _, m := range []struct {
		name    string
		count   int
		request func(connection, i int) []byte
	}{
		{"nothing", 0, overwrite(keys)},
		{"200,000 writes of 256 B", 200_000, overwrite(keys)},
		{"20,000 writes of 16 KiB", 20_000, func(int, int) []byte {
			version := versions.Add(1)
			copy(large, fmt.Sprintf("%020d", version))
			return harness.PutRequest(fmt.Sprintf("large/%05d", version%1000), large)
		}},
	} {
		var took, used []time.Duration
		var kinds []string
		for range *measureRounds {
			c.Stop(follower)
			if m.count > 0 {
				if _, err := harness.Drive(5*time.Minute, 256, []*harness.Node{leader}, exactly(m.count, m.request)); err != nil {
					t.Fatal(err)
				}
			}
			took = append(took, timeToCatchUp(c, follower, leader))
			used = append(used, processorTime(c, follower))
			s, _ := follower.Status()
			kinds = append(kinds, s.LastCatchUp.Kind)
			c.WaitInSync(time.Minute)
		}
		r.row(keys, m.name, median(took), slices.Min(took), slices.Max(took), median(used), strings.Join(kinds, " "))
	}
}

// logical returns the total size in bytes of the given number of keys and their values.
func logical(keys int) float64 { return float64(keys) * float64(len(storeKey(0))+storeValue) }

// freshCopy wipes and starts the learner e, and checks that it catches up by a full state transfer.
// It returns the details of the transfer and the time to catch up.
func freshCopy(c *harness.Cluster, e, leader *harness.Node) (command.CatchUp, time.Duration) {
	c.T.Helper()
	c.Wipe(e)
	took := timeToCatchUp(c, e, leader)
	s := c.LastCatchUp(e)
	if s.Kind != command.CopyFull {
		c.T.Fatalf("%s caught up by %+v, not by a full copy", e, s)
	}
	return s, took
}

func measureCopy(t *testing.T, r *report, keys int) {
	r.columns("keys", "logical MB", "copy MB", "copied in", "logical MB/s", "caught up after start", "receiver's processor time", "state file MiB: sender", "receiver")
	c, n1 := startVoters(t, harness.AndLearner(harness.LoneVoter), harness.WithFlags(shortLog...))
	e1 := c.Node("e1")
	fill(c, n1, keys)
	truncateLog(c, n1)
	for range *measureRounds {
		copied, caughtUp := freshCopy(c, e1, n1)
		r.row(keys, logical(keys)/1e6, float64(copied.Bytes)/1e6, seconds(copied.Seconds), logical(keys)/1e6/copied.Seconds, caughtUp, processorTime(c, e1), stateFile(n1), stateFile(e1))
		c.Stop(e1)
	}
}

func seconds(s float64) time.Duration { return time.Duration(s * float64(time.Second)) }

// stateFile returns the size of a node's state file, or 0 while the file is being replaced.
func stateFile(n *harness.Node) mebibytes {
	info, err := os.Stat(filepath.Join(n.Data, "state.db"))
	if err != nil {
		return 0
	}
	return mebibytes(info.Size())
}

// compacted matches the message that hashicorp/raft logs when it truncates the start of its log.
var compacted = regexp.MustCompile(`compacting logs: .*to=(\d+)`)

// truncateLog makes a node with a short log retention drop all its current entries. Retention is
// counted in entries, so it writes new entries to push the old ones out.
func truncateLog(c *harness.Cluster, n *harness.Node) {
	c.T.Helper()
	s, ok := n.Status()
	if !ok {
		c.T.Fatalf("%s does not answer", n)
	}
	pad := exactly(1000, func(int, int) []byte { return harness.PutRequest("pad", fmt.Append(nil, versions.Add(1))) })
	if _, err := harness.Drive(time.Minute, 1, []*harness.Node{n}, pad); err != nil {
		c.T.Fatal(err)
	}
	c.Wait(time.Minute, fmt.Sprintf("%s drops its log up to %d", n, s.AppliedIndex), func() bool {
		text, err := os.ReadFile(n.Log)
		if err != nil {
			c.T.Fatal(err)
		}
		for _, m := range compacted.FindAllSubmatch(text, -1) {
			if to, _ := strconv.ParseUint(string(m[1]), 10, 64); to >= s.AppliedIndex {
				return true
			}
		}
		return false
	})
}

func measureDelta(t *testing.T, r *report, keys int) {
	r.columns("keys", "changed", "kind", "records", "bytes", "seconds", "caught up after start", "of the bytes", "times faster")
	c, n1 := startVoters(t, harness.AndLearner(harness.LoneVoter), harness.WithFlags(shortLog...))
	e1 := c.Node("e1")
	fill(c, n1, keys)
	truncateLog(c, n1)
	freshCopy(c, e1, n1)
	for range *measureRounds {
		c.Stop(e1)
		// Change one percent of the keys, each once.
		var next atomic.Int64
		changed := keys / 100
		request := exactly(changed, func(int, int) []byte { return overwriteKey(int(next.Add(1)) * 97 % keys) })
		if _, err := harness.Drive(5*time.Minute, storeConnections, []*harness.Node{n1}, request); err != nil {
			t.Fatal(err)
		}
		truncateLog(c, n1)
		took := timeToCatchUp(c, e1, n1)
		part := c.LastCatchUp(e1)
		c.Stop(e1)
		whole, wholeTook := freshCopy(c, e1, n1)
		r.row(keys, changed, part.Kind, part.Records, part.Bytes, fmt.Sprintf("%.3f", part.Seconds), took,
			fmt.Sprintf("%.1f%%", 100*float64(part.Bytes)/float64(whole.Bytes)), fmt.Sprintf("%.1f", whole.Seconds/part.Seconds))
		r.row(keys, changed, whole.Kind, whole.Records, whole.Bytes, fmt.Sprintf("%.3f", whole.Seconds), wholeTook, "", "")
	}
}

// measureCompaction compares writes under constant history compaction with writes under none. It
// alternates between two single-voter clusters, and pauses the one that is not being measured.
func measureCompaction(t *testing.T, r *report, keys int) {
	r.columns("keys", "connections", "history", "per second", "p50", "p99", "p99.9", "longest", "file MiB")
	keeping, k1 := startVoters(t, harness.LoneVoter, harness.WithFlags(harness.KeepHistory...))
	dropping, d1 := startVoters(t, harness.LoneVoter, harness.WithFlags(harness.DropHistory...))
	both := []struct {
		what string
		c    *harness.Cluster
		n    *harness.Node
	}{{"kept", keeping, k1}, {"dropped", dropping, d1}}
	for _, x := range both {
		fill(x.c, x.n, keys)
		x.c.Pause(x.n)
	}
	for _, connections := range []int{1, storeConnections} {
		tails := map[string][]time.Duration{}
		for round := range *measureRounds {
			for i := range both {
				x := both[(round+i)%2]
				x.c.Resume(x.n)
				x.c.WaitLeader()
				f := mustDrive(t, connections, x.n, overwrite(keys))
				x.c.Pause(x.n)
				r.row(keys, connections, x.what, f.Rate, f.P50, f.P99, f.P999, f.Most, stateFile(x.n))
				tails[x.what] = append(tails[x.what], f.P999)
			}
		}
		r.row(keys, connections, "ratio of the median p99.9", "", "", "",
			fmt.Sprintf("%.2f", float64(median(tails["dropped"]))/float64(median(tails["kept"]))), "", "")
	}
}

// measureRewrite deletes most keys, and compares writes during the resulting rewrite of the state
// file with writes before it.
func measureRewrite(t *testing.T, r *report, keys int) {
	r.columns("keys", "phase", "per second", "p50", "p99", "p99.9", "longest", "file MiB")
	c, n1 := startVoters(t, harness.LoneVoter, harness.WithFlags(harness.DropHistory...))
	fill(c, n1, keys)
	row := func(phase string, f harness.LoadStats) {
		r.row(keys, phase, f.Rate, f.P50, f.P99, f.P999, f.Most, stateFile(n1))
	}
	const left = 100 // prefixes kept, out of a thousand
	few := func(int, int) []byte { return overwriteKey(rand.IntN(keys/1000)*1000 + rand.IntN(left)) }
	row("all keys", mustDrive(t, storeConnections, n1, few))
	for p := left; p < 1000; p++ {
		if w := harness.Remove(n1, fmt.Sprintf("app/%03d/", p), "recurse"); !w.OK {
			t.Fatalf("%+v", w)
		}
	}
	// The obsolete records are dropped gradually while the writes continue. The file is rewritten
	// once half of it is free.
	for round, came := 0, false; ; round++ {
		before := stateFile(n1)
		f := mustDrive(t, storeConnections, n1, few)
		now := stateFile(n1)
		switch {
		case now < before/4*3:
			row("the small file comes", f)
			came = true
		case came:
			row("after it", f)
			return
		default:
			row("after deletion", f)
		}
		if round == 40 {
			t.Errorf("the file is not rewritten: %d MiB", now>>20)
			return
		}
	}
}

// measureGrowth measures throughput, restart time, memory and file size for one number of keys.
func measureGrowth(t *testing.T, r *report, keys int) {
	r.columns("keys", "bulk load /s", "overwrites /s", "p99", "gets /s", "p99", "first read after kill -9",
		"at rest MiB", "under overwrites MiB", "file MiB", "full copy MB/s")
	c, n1 := startVoters(t, harness.AndLearner(harness.LoneVoter))
	e1 := c.Node("e1")
	loaded := fill(c, n1, keys)
	restartWith(c, n1, shortLog...)
	truncateLog(c, n1)
	copied, _ := freshCopy(c, e1, n1)
	c.Stop(e1)
	restartWith(c, n1)
	size := stateFile(n1)
	m := watchMemory(c, n1)
	time.Sleep(*measureLoad / 2)
	_, rest := m.phase()
	writes := mustDrive(t, storeConnections, n1, overwrite(keys))
	most, _ := m.phase()
	reads := mustDrive(t, storeConnections, n1, readAny(keys))
	var restarts []time.Duration
	for range *measureRounds {
		c.Kill(n1)
		restarts = append(restarts, firstRead(c, n1, keys))
	}
	r.row(keys, float64(keys)/loaded.Seconds(), writes.Rate, writes.P99, reads.Rate, reads.P99, median(restarts),
		rest, most, size, logical(keys)/1e6/copied.Seconds)
}

// A load with a fixed number of requests stops after the last one.
func TestDrive_StopsWhenRequestsRunOut(t *testing.T) {
	var served atomic.Int64
	n := &harness.Node{HTTP: startStubServer(t, func() { served.Add(1) })}
	_, err := harness.Drive(time.Hour, 8, []*harness.Node{n}, exactly(1000, func(int, int) []byte { return harness.GetRequest("k", "stale") }))
	if err != nil || served.Load() != 1000 {
		t.Fatalf("%d requests served, %v; want 1000", served.Load(), err)
	}
	n = &harness.Node{HTTP: startStubServer(t, nil)}
	if _, err := harness.Drive(time.Hour, 1, []*harness.Node{n}, func(int, int) []byte { return harness.GetRequest("k", "stale") }); err == nil {
		t.Error("an answer of 500 was no error")
	}
}

// startStubServer starts an HTTP server and returns its address. The server calls seen and responds
// with 200 to each request, or responds with 500 if seen is nil.
func startStubServer(t *testing.T, seen func()) string {
	t.Helper()
	addr := harness.FreePort(t)
	s := &http.Server{Addr: addr, Handler: http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		if seen == nil {
			w.WriteHeader(http.StatusInternalServerError)
			return
		}
		seen()
	})}
	ended := make(chan error, 1)
	go func() { ended <- s.ListenAndServe() }()
	t.Cleanup(func() {
		s.Close()
		if err := <-ended; !errors.Is(err, http.ErrServerClosed) {
			t.Error(err)
		}
	})
	if !harness.Eventually(5*time.Second, func() bool {
		c, err := bench.Dial(addr, harness.DialTimeout)
		if err == nil {
			c.Close()
		}
		return err == nil
	}) {
		t.Fatal("the server does not listen")
	}
	return addr
}
