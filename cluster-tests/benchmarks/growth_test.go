package benchmarks

import (
	"cmp"
	"encoding/base64"
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/cluster-tests/harness"
	"github.com/holdfast-db/holdfast/cmd/holdfast/devtools/bench"
	"github.com/holdfast-db/holdfast/command"
)

var (
	growthRounds = flag.Int("growth-rounds", 1, "TestMeasureGrowth: how often everything is measured")
	growthTime   = flag.Duration("growth-time", 3*time.Second, "TestMeasureGrowth: how long each load is measured")
	growthChosen = flag.String("growth-dims", "", "TestMeasureGrowth: measure only points, such as `keys 10000`, that match this regexp")
)

// setting holds the parameters of the cluster and the load at one point of TestMeasureGrowth.
type setting struct{ keys, value, connections, learners, watchers int }

// growthBase holds the values that the other parameters keep while one parameter grows.
var growthBase = setting{keys: harness.MeasureKeys, value: harness.MeasureValue, connections: 64, learners: 2}

// growthLoad is a load that is put on the cluster at each point of a dimension.
type growthLoad struct {
	name string
	op   bench.Op
	at   place
	by   bench.WatchBy // how watchers are notified
	rate float64       // requests per second; 0 for a closed loop
}

var (
	writesAndReads = []growthLoad{
		{name: "writes, the leader", op: bench.Put, at: leaderPlace},
		{name: "stale reads, a follower", op: bench.Stale, at: followerPlace},
		{name: "consistent reads, the leader", op: bench.Consistent, at: leaderPlace},
	}
	// A closed loop slows down as learners take CPU time from it, which changes the size of its batches.
	// A fixed rate shows the cost of the learners alone.
	replicatedLoads = append([]growthLoad{{name: "2,000 writes/s, the leader", op: bench.Put, at: leaderPlace, rate: 2000}}, writesAndReads...)
	watchedWrites   = []growthLoad{
		{name: "writes, streams", op: bench.Put, at: leaderPlace, by: bench.WatchStream},
		{name: "writes, blocking queries", op: bench.Put, at: leaderPlace, by: bench.WatchQuery},
		{name: "500 writes/s, streams", op: bench.Put, at: leaderPlace, by: bench.WatchStream, rate: 500},
		{name: "500 writes/s, blocking queries", op: bench.Put, at: leaderPlace, by: bench.WatchQuery, rate: 500},
	}
)

// mostFill limits the total size of the data set when values are large, because each node writes it
// twice.
const mostFill = 64 << 20

// growthDim is a parameter that TestMeasureGrowth varies.
type growthDim struct {
	name, note string
	points     []int
	point      func(int) string // formats a point for the report
	set        func(s *setting, to int)
	loads      []growthLoad
	fresh      bool // each point gets a new cluster
	zipf       bool // key popularity follows a Zipf distribution
}

func plain(n int) string { return grouped(fmt.Sprint(n)) }

var growthDims = []growthDim{
	{
		name: "keys", note: "One cluster is used, and keys are added by bulk import between measurements.",
		points: []int{10_000, 100_000, 1_000_000, 5_000_000}, point: plain, loads: writesAndReads,
		set: func(s *setting, n int) { s.keys = n },
	},
	{
		name: "values", note: "Each size gets a new cluster. The data is capped at 64 MiB, which is 4,096 keys at 16 KiB and 256 keys at 256 KiB.",
		points: []int{64, 1 << 10, 16 << 10, 64 << 10, 256 << 10}, point: byteCount, loads: writesAndReads, fresh: true,
		set: func(s *setting, n int) { s.value, s.keys = n, min(s.keys, mostFill/n) },
	},
	{
		name: "connections", note: "Each connection has one request in flight.",
		points: []int{1, 4, 16, 64, 256, 1024}, point: plain, loads: writesAndReads,
		set: func(s *setting, n int) { s.connections = n },
	},
	{
		name: "learners", note: "Each learner is a separate process on the same machine, and has caught up before the measurement starts.",
		points: []int{0, 2, 10, 50}, point: plain, loads: replicatedLoads,
		set: func(s *setting, n int) { s.learners = n },
	},
	{
		name: "watchers", note: "Each watcher has its own connection to the leader and watches a different key, starting with the most popular. Key popularity follows Zipf's law. " +
			"The delay is the time from the acknowledgement of a write until the watcher receives it, or 0 if the watcher receives it first.",
		points: []int{0, 1, 100, 1000, 10_000}, point: plain, loads: watchedWrites, zipf: true,
		set: func(s *setting, n int) { s.watchers = n },
	},
}

func byteCount(n int) string {
	if n < 1<<10 {
		return fmt.Sprint(n, " B")
	}
	return fmt.Sprint(n>>10, " KiB")
}

// TestMeasureGrowth measures each load while one parameter grows and all others stay fixed, and
// publishes the results. Run it with make bench-growth.
//
// The results list failed requests, and points that could not be measured along with the reason.
func TestMeasureGrowth(t *testing.T) {
	requireMeasureFlag(t, "make bench-growth")
	chosen, err := regexp.Compile(*growthChosen)
	if err != nil {
		t.Fatal(err)
	}
	result := &growth{Method: fmt.Sprintf("Measured on %d CPUs, shared with the load generator, with %s. The load average before the run was %s. Results are medians (rounds: %d, each %v per load). "+
		"The baseline is three voters and %d learners in separate processes, %s keys, %d-byte values, %d connections in a closed loop, and no watchers. CPU time is the total of all nodes",
		runtime.NumCPU(), runtime.Version(), loadAverage(), *growthRounds, *growthTime,
		growthBase.learners, plain(growthBase.keys), growthBase.value, growthBase.connections)}
	for round := range *growthRounds {
		for _, d := range growthDims {
			points := slices.DeleteFunc(slices.Clone(d.points), func(n int) bool { return !chosen.MatchString(fmt.Sprint(d.name, " ", n)) })
			perCluster := max(len(points), 1)
			if d.fresh {
				perCluster = 1
			}
			for some := range slices.Chunk(points, perCluster) {
				t.Run(fmt.Sprintf("round %d/%s %d", round+1, d.name, some[0]), func(t *testing.T) {
					growOn(t, &d, some, uint64(round+1), result.dimension(&d))
				})
			}
		}
	}
	if len(result.Dimensions) == 0 {
		t.Fatal("nothing was measured")
	}
	result.publication().publish(t)
}

// growthTurn measures some points of a dimension on one cluster.
type growthTurn struct {
	t      testing.TB
	c      *harness.Cluster
	dim    *growthDim
	seed   uint64
	filled int // number of keys written so far
	result *dimResult
	// alone is the leader's CPU time per write without learners, in microseconds, by load.
	alone map[string]float64
}

// growOn measures points, in ascending order, on a new cluster.
func growOn(t *testing.T, d *growthDim, points []int, seed uint64, result *dimResult) {
	heard := &failureRecorder{TB: t}
	measuring := 0 // index of the current point
	defer func() {
		if why := heard.first(); why != "" {
			for _, n := range points[measuring:] {
				result.addProblem("%s %s: not measured completely: %s", d.name, d.point(n), why)
			}
		}
	}()
	settings := make([]setting, len(points))
	most := 0
	for i, n := range points {
		settings[i] = growthBase
		d.set(&settings[i], n)
		most = max(most, settings[i].learners)
	}
	g := &growthTurn{t: heard, c: harness.NewCluster(heard, withLearners(most)), dim: d, seed: seed, result: result, alone: map[string]float64{}}
	for measuring < len(points) {
		g.point(points[measuring], settings[measuring])
		measuring++
	}
}

// withLearners returns three voters and the given number of learners, spread over two sites.
func withLearners(learners int) []harness.Spec {
	all := slices.Clone(harness.Voters)
	for i := range learners {
		all = append(all, harness.Spec{Name: fmt.Sprintf("l%02d", i+1), Site: []string{"east", "west"}[i%2], Home: false, Role: command.RoleLearner})
	}
	return all
}

// growthTimeout is how long nodes may take to become ready and to catch up. It is long because 40
// new nodes may fetch the whole state at once.
const growthTimeout = 4 * time.Minute

// point adds the nodes and keys that the setting requires, and then measures all loads.
func (g *growthTurn) point(n int, s setting) {
	name, began := g.dim.point(n), time.Now()
	// New nodes join all at once, and before more keys are added, so that they have less to fetch.
	for _, m := range g.c.Nodes[:len(g.c.Voters())+s.learners] {
		if !m.Running() {
			g.c.Start(m)
		}
	}
	nodes := g.running()
	for _, m := range nodes {
		g.c.WaitReadyWithin(growthTimeout, m)
	}
	leader := g.c.WaitLeader()
	if s.keys > g.filled {
		if err := importPairs(g.t.Context(), g.c, leader, growthPairs(g.filled, s.keys, s.value)); err != nil {
			g.t.Fatalf("fill: %v", err)
		}
		g.filled = s.keys
	}
	g.c.WaitInSync(growthTimeout, nodes...)
	used, rests := g.rest(nodes)
	g.t.Logf("%s %s: there after %.1f s; at rest the nodes use %.0f ms of a processor per second", g.dim.name, name, time.Since(began).Seconds(), used)
	if !rests {
		g.result.addProblem("%s %s: the nodes still used %.0f ms of CPU time per second before the loads started", g.dim.name, name, used)
	}
	p := g.result.point(name, float64(n))
	p.add(atRest, "idle", used)
	// Run the loads in reverse so that the write loads come last, because they leave background
	// work behind. The measurement of the next point waits for that work to finish.
	for _, l := range slices.Backward(g.dim.loads) {
		g.load(p, l, s, nodes)
	}
}

// rest waits until the nodes have finished flushing and compacting after earlier loads. It returns
// their total CPU use in milliseconds per second, and false if they are still busy after a minute.
func (g *growthTurn) rest(nodes []*harness.Node) (used float64, rests bool) {
	const look = time.Second
	total := func() (sum time.Duration) {
		for _, n := range nodes {
			sum += processorTime(g.c, n)
		}
		return sum
	}
	before, at := total(), time.Now()
	rests = harness.Eventually(time.Minute, func() bool {
		time.Sleep(look) // sample rarely, so as not to disturb the measurement
		after, now := total(), time.Now()
		used = millis(after-before) / now.Sub(at).Seconds()
		before, at = after, now
		return used <= idleCPUBase+idleCPUPerNode*float64(len(nodes))
	})
	return used, rests
}

// An idle cluster may use idleCPUBase milliseconds of CPU time per second, plus idleCPUPerNode for
// each node. This is twice what nodes were seen to use for heartbeats on a busy machine.
const (
	idleCPUBase    = 100
	idleCPUPerNode = 50
)

func (g *growthTurn) running() []*harness.Node {
	return slices.DeleteFunc(slices.Clone(g.c.Nodes), func(n *harness.Node) bool { return !n.Running() })
}

// load waits until all nodes are in sync, and then measures one load at a point.
func (g *growthTurn) load(p *pointResult, l growthLoad, s setting, nodes []*harness.Node) {
	before := g.c.WaitInSync(growthTimeout, nodes...)
	leader := g.c.WaitLeader()
	at := leader
	if l.at == followerPlace {
		at = harness.Without(g.c.Voters(), leader)[0]
	}
	cfg := bench.Config{
		Target: bench.Holdfast, Addresses: []string{at.HTTP}, Connections: s.connections, Rate: l.rate, Mix: bench.Mix{l.op: 1},
		Keys: s.keys, Prefix: growthPrefix, Distribution: bench.Uniform, ValueSize: s.value, Seed: g.seed,
		Watchers: s.watchers, WatchBy: l.by, WarmUp: harness.MeasureWarmUp, Duration: *growthTime, Timeout: 30 * time.Second,
	}
	for _, n := range nodes {
		cfg.CPUOf = append(cfg.CPUOf, n.HTTP)
	}
	if g.dim.zipf {
		cfg.Distribution = bench.Zipf
	}
	what := fmt.Sprintf("%s %s, %s", g.dim.name, p.Name, l.name)
	spent := -processorTime(g.c, leader)
	res, err := bench.Run(g.t.Context(), cfg)
	if err != nil {
		g.result.addProblem("%s: not measured: %v", what, err)
		g.t.Logf("%s: not measured: %v", what, err)
		return
	}
	g.keep(p, l.name, what, res)
	if g.dim.name == "learners" && l.op == bench.Put {
		// The leader's work for a write ends only when all learners have it.
		writes := g.c.WaitInSync(growthTimeout, nodes...).Applied - before.Applied
		g.keepLeaderCost(p, l.name, spent+processorTime(g.c, leader), writes)
	}
	if s, ok := leader.Status(); !ok || s.Mode != "leader" {
		g.result.addProblem("%s: the leader changed during the measurement", what)
	}
}

// keepLeaderCost records the leader's own CPU time per write at point p of the learners' dimension, and
// how much each learner adds to it.
func (g *growthTurn) keepLeaderCost(p *pointResult, load string, spent time.Duration, writes uint64) {
	if writes == 0 {
		return
	}
	each := float64(spent.Microseconds()) / float64(writes)
	p.add(load, "leader-cpu", each)
	if p.X == 0 {
		g.alone[load] = each
	} else if alone, ok := g.alone[load]; ok {
		p.add(load, "learner-cost", (each-alone)/p.X)
	}
}

// keep records the values and the failures of a benchmark result at point p.
func (g *growthTurn) keep(p *pointResult, load, what string, res *bench.Result) {
	failed := int64(0)
	for _, o := range res.Operations {
		of := what
		if o.Name == watchedOp {
			of += ", watchers"
		}
		for _, f := range harness.Failures(of, o) {
			g.result.addProblem("%s", f)
		}
		for n := range maps.Values(o.Errors) {
			failed += n
		}
	}
	if res.Unsent > 0 {
		g.result.addProblem("%s: %d requests were due and could not be sent", what, res.Unsent)
	}
	o := res.Operations[0]
	g.t.Logf("%s: %.0f/s, p50 %.2f ms, p99 %.2f ms, %d failed", what, o.PerSecond, o.Milliseconds.P50, o.Milliseconds.P99, failed)
	p.add(load, "failed", float64(failed))
	if o.Count == 0 {
		g.result.addProblem("%s: not measured: no request succeeded", what)
		return
	}
	p.add(load, "throughput", o.PerSecond)
	p.add(load, "p50", o.Milliseconds.P50)
	p.add(load, "p99", o.Milliseconds.P99)
	if g.dim.name == "values" {
		p.add(load, "megabytes", o.PerSecond*float64(res.ValueSize)/1e6)
	}
	if used := res.Server.MicrosecondsPerOperation; used != nil {
		p.add(load, "cpu", *used)
	} else {
		g.result.addProblem("%s: the CPU time is unknown: %s", what, strings.Join(res.Server.Problems, "; "))
	}
	i := slices.IndexFunc(res.Operations, func(o bench.Operation) bool { return o.Name == watchedOp })
	if i < 0 {
		return
	}
	told := res.Operations[i]
	p.add(load, "told", told.PerSecond)
	if told.Count == 0 {
		g.result.addProblem("%s: no watcher received an event", what)
		return
	}
	p.add(load, "told-p50", told.Milliseconds.P50)
	p.add(load, "told-p99", told.Milliseconds.P99)
}

// watchedOp is the operation name that package bench uses for notifications of watchers.
const watchedOp = "watch"

// growthPrefix is the prefix of all benchmark keys.
const growthPrefix = "bench/"

// growthPairs yields the keys of package bench with numbers in [from, to). Their values compress no
// better than the values that package bench writes.
func growthPairs(from, to, size int) func(yield func(client.Pair, error) bool) {
	raw := make([]byte, (size+1<<18)*3/4+3)
	rng := rand.New(rand.NewPCG(1, 1))
	for i := range raw {
		raw[i] = byte(rng.Uint32())
	}
	text := base64.RawURLEncoding.AppendEncode(nil, raw)
	return func(yield func(client.Pair, error) bool) {
		for i := from; i < to; i++ {
			begin := rng.IntN(len(text) - size)
			if !yield(client.Pair{Key: fmt.Sprintf("%s%010d", growthPrefix, i), Value: text[begin : begin+size]}, nil) {
				return
			}
		}
	}
}

// failureRecorder is a testing.TB that remembers the message of its first failure.
type failureRecorder struct {
	testing.TB
	mu   sync.Mutex
	said string
}

func (h *failureRecorder) record(s string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.said = cmp.Or(h.said, s)
}

// first returns the first line of the first failure, or "" if there was none.
func (h *failureRecorder) first() string {
	h.mu.Lock()
	defer h.mu.Unlock()
	line, _, _ := strings.Cut(strings.TrimSpace(h.said), "\n")
	return line
}

func (h *failureRecorder) Error(args ...any) {
	h.Helper()
	h.record(fmt.Sprint(args...))
	h.TB.Error(args...)
}

func (h *failureRecorder) Errorf(format string, args ...any) {
	h.Helper()
	h.record(fmt.Sprintf(format, args...))
	h.TB.Errorf(format, args...)
}

func (h *failureRecorder) Fatal(args ...any) {
	h.Helper()
	h.record(fmt.Sprint(args...))
	h.TB.Fatal(args...)
}

func (h *failureRecorder) Fatalf(format string, args ...any) {
	h.Helper()
	h.record(fmt.Sprintf(format, args...))
	h.TB.Fatalf(format, args...)
}
