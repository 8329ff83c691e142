package benchmarks

import (
	"cmp"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/cluster-tests/harness"
	"github.com/holdfast-db/holdfast/cmd/holdfast/devtools/bench"
)

var peersPlan = planFlags("peers", 5*time.Second, publishedLoads)

// publishedLoads selects the rows of the manual. Measuring all loads takes about four times as long.
var publishedLoads = strings.Join([]string{
	"^app: ",
	"^client: writes, the leader, (1|64)$",
	"^client: (linearizable|stale) reads, .*, 64$",
	"^client: turns at one lock, a learner",
	"^client: turns at separate locks, ",
	"^client: transactions",
	leaderKilled,
	followerKilled,
}, "|")

// place is the kind of node that a load is sent to.
type place string

const (
	leaderPlace   place = "the leader"
	followerPlace place = "a follower"
	learnerPlace  place = "a learner" // a follower in other products
	edgePlace     place = "an edge"
)

// way is the kind of client that sends a load.
type way string

const (
	byHTTP   way = "HTTP"   // one connection for each request in flight
	byClient way = "client" // one shared Go client
	byTLS    way = "TLS"    // the same, with TLS to the nodes and between them
)

// etcdClient is the series name for etcd measured through its Go client. These results are also
// shown in the rows of the HTTP loads, because etcd is faster through that client than through its
// HTTP gateway.
const etcdClient = "etcd by gRPC"

// peersLoad is one load of TestMeasurePeers.
type peersLoad struct {
	what     string
	op       bench.Op
	at       place
	underWay int
	ways     []way
	// The remaining fields are optional. A load with its own number of keys gets its own prefix.
	keys, value int // value is in bytes
	watchers    int
	watchBy     bench.WatchBy
}

var (
	allWays    = []way{byClient, byTLS, byHTTP}
	clientWays = []way{byClient, byTLS}
	plainWay   = []way{byClient}
	// siteLoads lists the loads for which Holdfast runs a learner in addition to its three voters.
	siteLoads = []peersLoad{
		{what: "writes", op: bench.Put, at: leaderPlace, underWay: 1, ways: clientWays},
		{what: "writes", op: bench.Put, at: leaderPlace, underWay: 64, ways: allWays},
		{what: "writes", op: bench.Put, at: leaderPlace, underWay: 256, ways: allWays},
		{what: "writes", op: bench.Put, at: followerPlace, underWay: 64, ways: clientWays},
		{what: "writes", op: bench.Put, at: learnerPlace, underWay: 64, ways: plainWay},
		{what: "linearizable reads", op: bench.Consistent, at: leaderPlace, underWay: 1, ways: plainWay},
		{what: "linearizable reads", op: bench.Consistent, at: leaderPlace, underWay: 64, ways: allWays},
		{what: "linearizable reads", op: bench.Consistent, at: leaderPlace, underWay: 256, ways: allWays},
		{what: "stale reads", op: bench.Stale, at: learnerPlace, underWay: 64, ways: allWays},
		{what: "stale reads", op: bench.Stale, at: learnerPlace, underWay: 256, ways: allWays},
		{what: "lists of 1,000 keys", op: bench.List, at: learnerPlace, underWay: 8, ways: plainWay, keys: 1000},
		{what: "turns at one lock", op: bench.Lock, at: learnerPlace, underWay: 16, ways: plainWay, keys: 1},
	}
	// programLoads lists the loads that run on three voters alone.
	programLoads = []peersLoad{
		{what: "lists of 1,000 keys", op: bench.List, at: leaderPlace, underWay: 8, ways: plainWay, keys: 1000},
		{what: "lists of 20 keys", op: bench.List, at: leaderPlace, underWay: 8, ways: plainWay, keys: 20},
		{what: "lists of 1,000 names", op: bench.ListKeys, at: leaderPlace, underWay: 8, ways: plainWay, keys: 1000},
		{what: "replays of 1,000 changes", op: bench.Replay, at: leaderPlace, underWay: 8, ways: plainWay, keys: 1000},
		{what: "writes to 200 watchers on one client", op: bench.Put, at: leaderPlace, underWay: 8, ways: plainWay, keys: 1000, watchers: 200, watchBy: bench.WatchClient},
		{what: "writes to 200 watchers on 200 clients", op: bench.Put, at: leaderPlace, underWay: 8, ways: plainWay, keys: 1000, watchers: 200, watchBy: bench.WatchClients},
		{what: "turns at one lock", op: bench.Lock, at: leaderPlace, underWay: 16, ways: plainWay, keys: 1},
		{what: "turns at separate locks with reused sessions", op: bench.Acquire, at: leaderPlace, underWay: 64, ways: plainWay, keys: 64},
		{what: "writes with deletes", op: bench.Delete, at: leaderPlace, underWay: 64, ways: plainWay, keys: harness.MeasureKeys},
	}
	// heavyLoads is like programLoads, but each load gets a new cluster, so that it does not pay for
	// flushing and compacting the writes of another.
	heavyLoads = []peersLoad{
		{what: "turns at separate locks", op: bench.OwnLock, at: leaderPlace, underWay: 64, ways: plainWay, keys: 64},
		{what: "writes beside 2,000 watches of separate prefixes", op: bench.Put, at: leaderPlace, underWay: 16, ways: plainWay, keys: 2000, watchers: 2000, watchBy: bench.WatchPrefixes},
		{what: "writes with a TTL", op: bench.PutTTL, at: leaderPlace, underWay: 64, ways: plainWay, keys: harness.MeasureKeys},
		{what: "lists of 50,000 keys", op: bench.List, at: leaderPlace, underWay: 1, ways: plainWay, keys: 50_000},
		{what: "transactions of 10 writes", op: bench.Txn, at: leaderPlace, underWay: 64, ways: plainWay},
		{what: "linearizable reads of 64 KiB", op: bench.Consistent, at: leaderPlace, underWay: 16, ways: plainWay, keys: 1000, value: 64 << 10},
		{what: "writes of 64 KiB", op: bench.Put, at: leaderPlace, underWay: 16, ways: plainWay, keys: 1000, value: 64 << 10},
		{what: "writes among 1,000,000 keys", op: bench.Put, at: leaderPlace, underWay: 64, ways: plainWay, keys: 1_000_000},
	}
)

// row returns the name of the table row for this load and the given way of sending requests.
func (l peersLoad) row(w way) string {
	return fmt.Sprintf("%s: %s, %s, %d", w, l.what, l.at, l.underWay)
}

// Names of the rows that measure recovery after kill -9.
const (
	leaderKilled   = "Longest time without an acknowledged write after the leader is killed"
	followerKilled = "Time until a restarted follower serves a linearizable read"
)

// TestMeasurePeers puts the same loads on Holdfast and on the other products, and publishes the
// results side by side. Run it with make bench-peers.
//
// In each round the systems take turns, each with a new cluster that has the machine to itself, so
// that changes in the machine's performance affect all systems alike. Where Holdfast runs a
// learner, the learner's CPU time is counted.
func TestMeasurePeers(t *testing.T) {
	requireMeasureFlag(t, "make bench-peers")
	all, absent := harness.Products(harness.ThreeSites[:len(harness.Voters)+1])
	withoutLearner, _ := harness.Products(harness.ThreeSites[:len(harness.Voters)])
	unwanted := func(p harness.Product) bool { return !peersPlan.wants(p.Name) }
	all, withoutLearner = slices.DeleteFunc(all, unwanted), slices.DeleteFunc(withoutLearner, unwanted)
	var systems []compared
	for _, p := range all {
		if p.Name == "etcd" {
			systems = append(systems, compared{etcdClient, p.Version})
		}
		systems = append(systems, compared{p.Name, p.Version})
	}
	var nats string
	if path, version, err := harness.FindPeer("nats-server"); err != nil {
		absent = append(absent, fmt.Sprintf("%s: %v", natsName, err))
	} else if peersPlan.wants(natsName) {
		nats, systems = path, append(systems, compared{natsName, version})
	}
	if peersPlan.systems != "" {
		for name := range strings.SplitSeq(peersPlan.systems, ",") {
			if !slices.ContainsFunc(systems, func(s compared) bool { return s.Name == name }) {
				t.Fatalf("-peers-systems: %s is unknown or absent; absent: %q", name, absent)
			}
		}
		absent = nil
	}
	for _, a := range absent {
		t.Log("left out: ", a)
	}
	result := &comparison{Absent: absent, Method: peersPlan.method()}
	for round := range peersPlan.rounds {
		appRound(t, round, withoutLearner, nats, result)
		take := func(name string, p harness.Product, loads []peersLoad, ways ...way) {
			start := p.Start
			if slices.Contains(ways, byTLS) {
				start = p.StartTLS
			}
			turn := &peersTurn{name: p.Name, seed: uint64(round+1) << 16, chosen: peersPlan.loads, result: result, kills: slices.Contains(ways, byHTTP)}
			if start != nil && turn.hasWork(loads, ways) {
				t.Run(fmt.Sprintf("round %d/%s/%s", round+1, p.Name, name), func(t *testing.T) {
					turn.t, turn.system = t, start(t)
					turn.run(loads, ways)
				})
			}
		}
		for i, p := range all {
			take("sites", p, siteLoads, byClient, byHTTP)
			take("TLS", p, siteLoads, byTLS)
			take("programs", withoutLearner[i], programLoads, byClient)
		}
		for _, l := range heavyLoads {
			for _, p := range withoutLearner {
				take(l.what, p, []peersLoad{l}, byClient)
			}
		}
	}
	rank := func(r *measurement) int {
		return slices.IndexFunc(allWays, func(w way) bool { return strings.HasPrefix(r.Name, string(w)) })
	}
	slices.SortStableFunc(result.Rows, func(a, b *measurement) int { return rank(a) - rank(b) })
	if len(result.Rows) == 0 {
		t.Fatal("nothing was measured")
	}
	result.Systems = slices.DeleteFunc(systems, func(s compared) bool {
		return !slices.ContainsFunc(result.Rows, func(r *measurement) bool { return r.Of[s.Name] != nil })
	})
	result.publication().publish(t)
}

// peersTurn is one system's turn in a round.
type peersTurn struct {
	t      *testing.T
	name   string
	system harness.System
	seed   uint64
	chosen *regexp.Regexp
	result *comparison
	kills  bool // the turn also measures recovery after kill -9
}

// warmUp writes all keys, and then keeps writing for a while.
func (p *peersTurn) warmUp() {
	fill := p.config(bench.Put, p.system.Leader(), 64)
	fill.Fill, fill.WarmUp, fill.Count = true, peersPlan.warmUp, 1
	p.bench(fill)
}

// hasWork reports whether any of the turn's measurements is chosen.
func (p *peersTurn) hasWork(loads []peersLoad, ways []way) bool {
	if p.kills && (p.chosen.MatchString(leaderKilled) || p.chosen.MatchString(followerKilled)) {
		return true
	}
	return slices.ContainsFunc(loads, func(l peersLoad) bool {
		return slices.ContainsFunc(ways, func(w way) bool { return p.measures(l, w) })
	})
}

// measures reports whether a load is measured in the given way. Only Holdfast and etcd are measured
// through a Go client.
func (p *peersTurn) measures(l peersLoad, w way) bool {
	return slices.Contains(l.ways, w) && p.chosen.MatchString(l.row(w)) && (w == byHTTP || p.name == harness.OwnName || p.name == "etcd")
}

func (p *peersTurn) run(loads []peersLoad, ways []way) {
	p.warmUp()
	for _, l := range loads {
		for _, w := range ways {
			if p.measures(l, w) {
				p.load(l, w)
			}
		}
	}
	if p.kills {
		p.interruptions()
	}
}

// interruptions measures the downtime after kill -9 of the leader and of a follower.
func (p *peersTurn) interruptions() {
	if p.chosen.MatchString(leaderKilled) {
		gap, _ := harness.MeasureLeaderLoss(p.t, p.system, "killed")
		p.result.add(leaderKilled, p.name, "interruption", millis(gap))
	}
	if p.chosen.MatchString(followerKilled) {
		p.result.add(followerKilled, p.name, "interruption", millis(p.restart()))
	}
}

// nodeAt waits until all nodes are in sync, and returns the index of a node of the given kind.
func (p *peersTurn) nodeAt(at place) int {
	switch leader := p.system.Leader(); {
	case at == leaderPlace:
		return leader
	case at == learnerPlace && len(p.system.Addresses()) > 3:
		return 3
	default:
		return (leader + 1) % 3
	}
}

// config returns the configuration of a load that goes to one node and measures the CPU time of all
// nodes.
func (p *peersTurn) config(op bench.Op, node, connections int) bench.Config {
	all := p.system.Addresses()
	return bench.Config{
		Target: p.system.Target(), Addresses: all[node : node+1], CPUOf: all, Connections: connections, Mix: bench.Mix{op: 1},
		Keys: harness.MeasureKeys, Prefix: "bench/", Distribution: bench.Uniform, ValueSize: harness.MeasureValue, TxnOps: 10, Seed: p.seed,
		WarmUp: harness.MeasureWarmUp, Duration: peersPlan.time, Timeout: 10 * time.Second,
	}
}

func (p *peersTurn) bench(cfg bench.Config) *bench.Result {
	p.t.Helper()
	res, err := bench.Run(p.t.Context(), cfg)
	if err != nil {
		p.t.Fatal(err)
	}
	return res
}

// prepare returns the configuration of load l at a node. If the load has its own keys, prepare writes
// them first.
func (p *peersTurn) prepare(l peersLoad, node int) bench.Config {
	p.seed++ // With the same seed, a load would write values that are already stored.
	cfg := p.config(l.op, node, l.underWay)
	cfg.ValueSize = cmp.Or(l.value, cfg.ValueSize)
	if l.keys > 0 {
		cfg.Keys, cfg.Prefix = l.keys, fmt.Sprintf("load%d/", p.seed)
		fill := cfg
		fill.Mix, fill.Fill, fill.WarmUp, fill.Count, fill.Timeout = bench.Mix{bench.Put: 1}, true, 0, 1, time.Minute
		p.bench(fill)
		p.system.Leader()
		cfg.Seed = ^cfg.Seed
	}
	cfg.Watchers, cfg.WatchBy = l.watchers, l.watchBy
	if l.watchBy == bench.WatchClient || l.watchBy == bench.WatchClients {
		// Without a warm-up, no watcher begins the measurement with a backlog.
		cfg.WarmUp = 0
	} else if l.watchBy == bench.WatchPrefixes {
		cfg.WarmUp = 2 * time.Second // The watchers need this time to connect.
	}
	return cfg
}

// benchCommand returns the `holdfast bench` command that sends a load to address.
func benchCommand(s *harness.OwnSystem, cfg bench.Config, op bench.Op, address string, w way) *exec.Cmd {
	cmd := exec.Command(s.Bin, "bench", fmt.Sprint("--client=", w != byHTTP), "--json", "--http-addr", address, "--cpu-of", strings.Join(cfg.CPUOf, ","),
		"--connections", fmt.Sprint(cfg.Connections), "--mix", op.String(), "--keys", fmt.Sprint(cfg.Keys), "--prefix", cfg.Prefix, "--value-size", fmt.Sprint(cfg.ValueSize),
		"--txn-ops", fmt.Sprint(cfg.TxnOps), "--watchers", fmt.Sprint(cfg.Watchers),
		"--seed", fmt.Sprint(cfg.Seed), "--warm-up", cfg.WarmUp.String(), "--duration", cfg.Duration.String(), "--fill=false")
	if cfg.WatchBy != "" {
		cmd.Args = append(cmd.Args, "--watch-by", string(cfg.WatchBy))
	}
	if strings.HasPrefix(address, "https://") {
		cmd.Env = append(os.Environ(), "CONSUL_HTTP_SSL_VERIFY=false")
	}
	return cmd
}

// load measures one load.
func (p *peersTurn) load(l peersLoad, w way) {
	node := p.nodeAt(l.at)
	cfg := p.prepare(l, node)
	defer peersPlan.profile(p.t, p.name+" "+l.row(w), p.system.PIDs(), p.system.Leader())()
	if w == byHTTP {
		p.note(l.row(w), p.name, p.bench(cfg))
		return
	}
	switch s := p.system.(type) {
	case *harness.OwnSystem:
		address := cfg.Addresses[0]
		if w == byTLS {
			address = s.HTTPS[node]
		}
		p.note(l.row(w), p.name, p.benchIn(benchCommand(s, cfg, l.op, address, w), cfg))
	case harness.Etcd:
		path, err := exec.LookPath(filepath.Join("../..", "bin", "peers", "etcdclient"))
		if err != nil {
			p.t.Logf("left out: %v; make peers builds it", err)
			return
		}
		res := p.benchIn(exec.Command(path, s.Grpc[node]), cfg)
		p.note(l.row(w), etcdClient, res)
		if w == byClient && slices.Contains(l.ways, byHTTP) && p.chosen.MatchString(l.row(byHTTP)) {
			p.note(l.row(byHTTP), etcdClient, res)
		}
	}
}

// benchIn runs a load in a separate process.
func (p *peersTurn) benchIn(cmd *exec.Cmd, cfg bench.Config) *bench.Result {
	cmd.SysProcAttr = harness.DieWithParent()
	res, err := bench.RunIn(cmd, cfg)
	if err != nil {
		p.t.Fatal(err)
	}
	return res
}

// note records the result of a load on a system.
func (p *peersTurn) note(row, system string, res *bench.Result) {
	p.t.Helper()
	o := res.Operations[0]
	p.t.Logf("%s: %.0f/s, p50 %.2f ms, p99 %.2f ms", row, o.PerSecond, o.Milliseconds.P50, o.Milliseconds.P99)
	for _, failure := range harness.Failures(system+", "+row, o) {
		p.result.Failures = append(p.result.Failures, failure)
		if p.name == harness.OwnName {
			p.t.Error(failure)
		}
	}
	if o.Count == 0 {
		return
	}
	p.result.add(row, system, "throughput", o.PerSecond)
	p.result.add(row, system, "p50", o.Milliseconds.P50)
	p.result.add(row, system, "p99", o.Milliseconds.P99)
	if used := res.Server.MicrosecondsPerOperation; used != nil {
		p.result.add(row, system, "cpu", *used)
	} else {
		p.t.Logf("%s: processor time is not known: %v", row, res.Server.Problems)
	}
}

// restart kills a follower and restarts it. It returns the time from the start of the process until
// the follower first serves a linearizable read.
func (p *peersTurn) restart() time.Duration {
	follower := (p.system.Leader() + 1) % 3
	p.system.Disrupt(follower, 0, "killed")
	ask := p.config(bench.Consistent, follower, 1)
	ask.CPUOf, ask.WarmUp, ask.Count = nil, 0, 1
	began := time.Now()
	p.system.Restore(follower, "killed")
	for time.Since(began) < time.Minute {
		res, err := bench.Run(p.t.Context(), ask)
		if err == nil && res.Operations[0].Count == 1 {
			return time.Since(began)
		}
		time.Sleep(time.Millisecond) // so that polling does not slow the node down
	}
	p.t.Fatalf("%s: a killed follower does not come back", p.name)
	return 0
}
