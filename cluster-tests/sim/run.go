//go:build linux

package sim

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/holdfast-db/holdfast/cluster-tests/fault"
	"github.com/holdfast-db/holdfast/cluster-tests/history"
	"github.com/holdfast-db/holdfast/cluster-tests/progress"
	"github.com/holdfast-db/holdfast/cluster-tests/report"
	"github.com/holdfast-db/holdfast/cluster-tests/workload"
	"github.com/holdfast-db/holdfast/cmd/holdfast/agent"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/testutil/simnet"
	"github.com/holdfast-db/holdfast/store/raftlog"
)

const (
	// formTime and recoverTime limit how long a cluster may take to get all members in sync, after
	// its first start and after the last fault.
	formTime    = time.Minute
	recoverTime = 2 * time.Minute
	// stuckAfter is how much real time may pass without a sign of progress from a run. After that
	// the run is assumed to be deadlocked, for example on a mutex, which stops virtual time.
	stuckAfter = 5 * time.Minute
)

// replaying is set in the processes of cluster-tests/replay, which provides the directory for files, and
// compares and removes them.
var replaying = os.Getenv("HOLDFAST_REPLAY") != ""

// outcome is the result of simulating one seed.
type outcome struct {
	seed     uint64
	virtual  time.Duration
	requests int
	faults   []fault.Record
	checked  []string // faults during which progress was checked
	failures []string
	history  *history.History // nil if the run failed before the workloads started
	page     report.Run       // what the report needs besides the history and the failures
	dir      string           // holds the history and logs of a failed run
}

// scenario is the cluster, workloads and faults generated from one seed.
type scenario struct {
	seed           uint64
	plan           plan
	ownDisks       bool          // members use faultfs disks, which can fail and lose power
	deadServerTime time.Duration // how long a voter must be dead before the spare replaces it
	spread         time.Duration // the round trip between the voters if they are in three data centres, or 0
	think          time.Duration
	clients        int
	workloads      []workload.Workload
	steps          []fault.Step
	// rewinds says that a fault returns the cluster to an earlier state. That voids the guarantees
	// that most workloads check, so the run only requires the members to end up with equal data.
	// The restores workload, which expects restores, is still checked.
	rewinds bool
	// mustRecover requires all nodes to be ready and to serve soon after the last fault.
	mustRecover bool
	// script, if set, takes the place of the workloads and steps once the cluster has formed.
	script func(context.Context, *Cluster, *outcome) error
}

// options restricts the scenarios that a seed can generate.
type options struct {
	faults    []fault.Fault
	workloads []string // names to choose from; nil means all
	ownDisks  bool     // members use disks that can fail and lose power
	length    time.Duration
	// edgesEvery gives edges to one seed in so many. With 0, a cluster has edges only if all faults
	// need them.
	edgesEvery int
	// spreadEvery puts the voters in three data centres for one seed in so many. With 0, they are always in one.
	spreadEvery int
}

// newScenario generates a scenario. The same seed and options always give the same scenario.
func newScenario(seed uint64, o options) *scenario {
	r := rand.New(rand.NewPCG(seed, 0x73696d))
	s := &scenario{seed: seed, plan: plan{seed: seed, voters: 3, tls: seed%3 == 0, level: hclog.Info}}
	s.ownDisks = o.ownDisks
	if s.ownDisks {
		s.plan.disks = &disks{} // a placeholder until simulate mounts them
	}
	if r.IntN(5) == 0 {
		s.plan.voters = 5
	}
	s.plan.sites = map[string]int{"east": 1 + r.IntN(2)}
	if r.IntN(2) == 0 {
		s.plan.sites["west"] = 1
	}
	s.plan.spare, s.plan.shortLog, s.plan.shortHistory = r.IntN(4) == 0, r.IntN(2) == 0, r.IntN(2) == 0
	s.plan.logStore = []string{raftlog.WAL, raftlog.WAL, raftlog.Bolt}[r.IntN(3)]
	if !slices.ContainsFunc(o.faults, func(f fault.Fault) bool { return !fault.NeedsPlaintext(f) }) {
		s.plan.tls = false
	}
	// The edges have their own random source, so that they change nothing else about a cluster.
	forEdges := rand.New(rand.NewPCG(seed, 0x65646765))
	if (o.edgesEvery > 0 && seed%uint64(o.edgesEvery) == 0) || !slices.ContainsFunc(o.faults, func(f fault.Fault) bool { return !fault.NeedsEdges(f) }) {
		s.plan.edges = drawEdges(forEdges)
	}
	if len(o.faults) == 1 && o.faults[0].Name == fault.RotateCA {
		s.plan.tls, s.plan.enrolled, s.plan.edges = true, true, drawEdges(forEdges)
	}
	for _, change := range []func(p *plan){ // adjust the plan until a fault is applicable
		func(p *plan) { p.spare = true },
		func(p *plan) { p.shortHistory = true },
		func(p *plan) { p.shortLog = false },
		func(p *plan) { p.logStore, p.shortLog, p.shortHistory = raftlog.Bolt, true, false },
	} {
		if !slices.ContainsFunc(o.faults, s.plan.supports) {
			change(&s.plan)
		}
	}
	s.deadServerTime = between(r, time.Second, 5*time.Second)
	lan := simnet.Link{Latency: between(r, 20*time.Microsecond, time.Millisecond), Jitter: between(r, 0, time.Millisecond)}
	wan := map[string]simnet.Link{}
	for _, site := range slices.Sorted(maps.Keys(s.plan.sites)) {
		wan[site] = simnet.Link{Latency: between(r, time.Millisecond, 80*time.Millisecond), Jitter: between(r, 0, 10*time.Millisecond)}
	}
	for _, site := range []string{workload.LimitedSite, openSite} {
		wan[site] = simnet.Link{Latency: between(forEdges, time.Millisecond, 80*time.Millisecond), Jitter: between(forEdges, 0, 10*time.Millisecond)}
	}
	if o.spreadEvery > 0 && seed%uint64(o.spreadEvery) == 0 {
		s.spread = between(rand.New(rand.NewPCG(seed, 0x6463)), 2*time.Millisecond, maxSpread).Round(time.Millisecond)
	}
	s.plan.links = func(a, b *simnet.Host) simnet.Link {
		if isBetweenDataCentres(a, b) {
			return lan.And(simnet.Link{Latency: s.spread / 2})
		}
		if a.Site == b.Site || a.Site == "" || b.Site == "" {
			return lan
		}
		return wan[a.Site].And(wan[b.Site])
	}
	machines := map[string]hardware{}
	for _, name := range []string{"n1", "n2", "n3", "n4", "n5", "s1", "e1", "e2", "w1"} {
		var hw hardware
		if r.IntN(2) == 0 {
			hw.sync, hw.hiccup = between(r, 50*time.Microsecond, 5*time.Millisecond), between(r, 10*time.Millisecond, time.Second)
		}
		if r.IntN(3) == 0 {
			hw.apply = between(r, 50*time.Microsecond, 10*time.Millisecond)
		}
		machines[name] = hw
	}
	s.plan.hardware = func(name string) hardware { return machines[name] }
	copyRate := int64(64<<10 + r.IntN(1<<20))
	s.plan.edit = func(c *agent.Config) {
		if s.plan.shortLog {
			c.LogRetention, c.CatchUpRate = 4<<10, copyRate
		}
		if s.plan.shortHistory {
			c.History = command.Retention{Age: 2 * time.Second, Changes: 50, Bytes: 1 << 20}
		}
	}
	s.think = between(r, 50*time.Millisecond, 400*time.Millisecond)
	s.clients = 2 + r.IntN(4)
	s.workloads = slices.DeleteFunc(workload.All(), func(w workload.Workload) bool {
		if s.plan.enrolled && workload.Alone(w) {
			return true // it restores at learners too, which needs a voter's certificate
		}
		return o.workloads != nil && !slices.Contains(o.workloads, w.Name())
	})
	r.Shuffle(len(s.workloads), func(i, j int) { s.workloads[i], s.workloads[j] = s.workloads[j], s.workloads[i] })
	s.workloads = s.workloads[:min(len(s.workloads), 1+r.IntN(3))]
	if i := slices.IndexFunc(s.workloads, workload.Alone); i >= 0 {
		s.workloads = s.workloads[i : i+1]
	}
	fitting := slices.DeleteFunc(slices.Clone(o.faults), func(f fault.Fault) bool {
		return !s.plan.supports(f) || (fault.IsGrey(f) && f.MinDuration > o.length) // fault.Plan would stop at a fault that is too long
	})
	if slices.ContainsFunc(s.workloads, workload.Alone) { // it may restore the cluster
		fitting = slices.DeleteFunc(fitting, func(f fault.Fault) bool { return fault.IsBlackout(f.Name) })
	}
	fitting = limitDiskFaults(fault.ThinGrey(fitting, r), r)
	if s.plan.edges.limited > 0 {
		s.workloads, fitting = append(s.workloads, workload.NewSubsets()), favorEdgeFaults(fitting, forEdges)
	}
	s.steps = fault.Plan(seed, limitRewinds(fitting, r), o.length)
	s.rewinds = slices.ContainsFunc(s.steps, func(step fault.Step) bool { return step.Fault.Rewinds })
	return s
}

func (s *scenario) describe() string {
	var names []string
	for _, m := range s.plan.members() {
		names = append(names, m.Name+"/"+m.Site)
	}
	text := fmt.Sprintf("%s, log store %s", strings.Join(names, " "), s.plan.logStore)
	if s.spread > 0 {
		text += fmt.Sprintf(", a round trip of %v between the voters", s.spread)
	}
	return text
}

// maxSpread is the longest supported round trip between voters.
const maxSpread = 30 * time.Millisecond

// isBetweenDataCentres reports whether two hosts of the home site are apart if that site has three data centres.
func isBetweenDataCentres(a, b *simnet.Host) bool {
	place := func(h *simnet.Host) byte { return h.Name()[len(h.Name())-1] % 3 } // by the number in its name
	return a.Site == "home" && b.Site == "home" && place(a) != place(b)
}

// supports reports whether a fault can be injected into a cluster with this plan.
func (p *plan) supports(f fault.Fault) bool {
	return f.CheckTarget(&Cluster{members: p.members(), disks: p.disks, encrypted: p.tls, enrolled: p.enrolled}) == nil && p.reaches(f.Interrupts) && !(f.NeedsLog && p.shortLog)
}

// limitDiskFaults removes one of two sets of faults at random, so that a run never has both: disk
// failures and power losses, or page corruptions. A disk failure or power loss can lose a page's
// checksum, and corruption of that page would then go undetected until the next scrub.
func limitDiskFaults(faults []fault.Fault, r *rand.Rand) []fault.Fault {
	changes := r.IntN(2) == 0
	pages := slices.ContainsFunc(faults, func(f fault.Fault) bool { return f.Group == "pages" })
	return slices.DeleteFunc(slices.Clone(faults), func(f fault.Fault) bool {
		return (changes && (f.Group == "power" || f.Group == "disks" || (pages && fault.IsBlackout(f.Name)))) || (!changes && f.Group == "pages")
	})
}

// limitRewinds removes the faults that return the cluster to an earlier state, for nine seeds in
// ten. For the remaining seeds it keeps those faults and only two others, so that such a fault is
// likely to be scheduled.
func limitRewinds(faults []fault.Fault, r *rand.Rand) []fault.Fault {
	others := slices.DeleteFunc(slices.Clone(faults), func(f fault.Fault) bool { return f.Rewinds })
	switch {
	case len(others) == 0 || len(others) == len(faults):
		return faults
	case r.IntN(10) > 0:
		return others
	}
	r.Shuffle(len(others), func(i, j int) { others[i], others[j] = others[j], others[i] })
	return append(slices.DeleteFunc(faults, func(f fault.Fault) bool { return !f.Rewinds }), others[:min(2, len(others))]...)
}

func between(r *rand.Rand, least, most time.Duration) time.Duration {
	return least + time.Duration(r.Int64N(int64(most-least)))
}

// simulate runs one scenario in its own synctest bubble.
func simulate(t *testing.T, s *scenario) *outcome {
	dir, err := os.MkdirTemp(tempRoot(), fmt.Sprintf("holdfast-sim-%d-", s.seed))
	if err != nil {
		t.Fatal(err)
	}
	s.plan.dir = dir
	if s.ownDisks {
		var names []string
		for _, m := range s.plan.members() {
			names = append(names, m.Name)
		}
		s.plan.disks = mountDisks(t, names)
	}
	o := &outcome{seed: s.seed, dir: dir, page: report.Run{Name: fmt.Sprint("seed ", s.seed), Setup: s.describe()}}
	h := &watchdog{test: t.Name(), seed: s.seed}
	defer h.watch()()
	o.inBubble(t, func(t *testing.T) {
		began := time.Now()
		defer func() { o.virtual = time.Since(began) }()
		if err := o.execute(s, h); err != nil {
			o.failures = append(o.failures, err.Error())
		}
	})
	if len(o.failures) == 0 && !replaying {
		o.discard()
	} else {
		o.write()
	}
	return o
}

// inBubble runs f in a synctest bubble. synctest panics if f leaves goroutines blocked forever. If
// the run has failed anyway, inBubble adds that to its failures, which the panic would hide.
func (o *outcome) inBubble(t *testing.T, f func(*testing.T)) {
	defer func() {
		if len(o.failures) == 0 {
			return
		}
		if p := recover(); p != nil {
			o.failures = append(o.failures, fmt.Sprint(p))
		}
	}()
	synctest.Test(t, f)
}

// discard removes the run's files.
func (o *outcome) discard() { _ = os.RemoveAll(o.dir) }

// runDir returns a directory for a cluster's files. They are kept if the test fails or is replayed.
func runDir(t *testing.T) string {
	dir, err := os.MkdirTemp(tempRoot(), "holdfast-sim-")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if t.Failed() {
			t.Log("logs:", dir)
		} else if !replaying {
			_ = os.RemoveAll(dir)
		}
	})
	return dir
}

// tempRoot returns a memory-backed directory for test data if there is one, and otherwise "" for
// the default temporary directory.
func tempRoot() string {
	if info, err := os.Stat("/dev/shm"); err == nil && info.IsDir() && !replaying {
		return "/dev/shm"
	}
	return ""
}

// execute starts the scenario's cluster, runs its workloads and faults, checks the results, and
// stops the cluster.
func (o *outcome) execute(s *scenario, w *watchdog) error {
	ctx := context.Background()
	c, err := newCluster(s.plan)
	if err != nil {
		return err
	}
	closed := false
	end := func() error {
		if closed {
			return nil
		}
		closed = true
		if err := c.invariants.takeViolations(); err != nil {
			o.failures = append(o.failures, err.Error())
		}
		return c.close()
	}
	defer func() { _ = end() }() // on an early return, the first error is the one reported
	if err = c.startNew(ctx); err == nil {
		err = c.awaitInSync(formTime)
	}
	if err != nil {
		return fmt.Errorf("the cluster does not form: %w", err)
	}
	if s.plan.spare {
		if err := c.setDeadServerTime(ctx, s.deadServerTime); err != nil {
			return err
		}
	}
	if s.script != nil {
		return errors.Join(s.script(ctx, c, o), end())
	}

	h := history.New()
	o.history = h
	env := &workload.Env{Nodes: c.nodes(), History: h, Seed: s.seed, Think: s.think, Clients: s.clients, MayCompact: s.plan.shortHistory}
	c.onStateLoss = h.RecordStateLoss
	checked := !s.rewinds
	for _, load := range s.workloads {
		if restores, ok := load.(*workload.Restores); ok {
			// This workload's checker understands restores, but not rolled-back disks or rebuilt
			// clusters.
			c.snapshotter = restores.Snapshotter(env)
			checked = !slices.ContainsFunc(s.steps, func(step fault.Step) bool { return step.Fault.Rewinds && step.Fault.Name != "restore" })
		}
	}
	run, err := workload.Start(ctx, env, s.workloads...)
	if err != nil {
		return err
	}
	o.page.Nodes, o.page.Workloads = env.Nodes, run.Names()
	monitor := progress.NewMonitor(env.Members(), s.seed, c.tolerance())
	err = fault.Run(ctx, c, fault.Monitored(s.steps, monitor), func(r fault.Record) {
		w.alive(fmt.Sprintf("after fault %s", r.Fault))
		o.faults = append(o.faults, r)
		h.RecordFault(r.Fault, r.What, r.From, r.To)
	})
	w.alive("healed")
	o.checked = monitor.Checked
	o.addAnomalies(monitor.Anomalies)
	if s.mustRecover {
		err = errors.Join(err, errors.Join(monitor.Skipped...), monitor.Recovered(ctx))
	}
	run.Stop()
	o.requests = len(h.Ops(""))
	if err != nil {
		return err
	}
	w.alive("clients stopped")
	if s.rewinds {
		limited, cancel := context.WithTimeout(ctx, recoverTime)
		defer cancel()
		err = workload.AwaitLeaderContact(limited, workload.Members(c.nodes()))
	}
	if err == nil {
		err = c.awaitInSync(recoverTime)
	}
	if err != nil {
		return errors.Join(err, os.WriteFile(filepath.Join(o.dir, "stacks"), stacks(), 0o600))
	}
	o.page.InSync = true
	if !checked {
		run.Rewound()
	}
	found, err := run.Verify(ctx)
	if err != nil {
		return err
	}
	o.page.Checked = run.Names()
	o.addAnomalies(found)
	if err := c.checkEdges(env.Nodes, s.rewinds); err != nil {
		return err
	}
	if err := c.checkAfterCopies(ctx, s.steps); err != nil {
		return err
	}
	w.alive("judged")
	err = end()
	o.failures = append(o.failures, c.wentBack(o.faults)...)
	select {
	case what := <-c.died:
		err = errors.Join(errors.New(what), err)
	default:
	}
	return err
}

// tolerance returns how much the progress limits must be relaxed for the cluster's slowest disk. A
// failover waits for several syncs, each of which may be unusually slow (see hardware.hiccup), and
// a slow sync at the leader may itself cause an election.
func (c *Cluster) tolerance() (t progress.Tolerance) {
	for _, m := range c.members {
		if m.hw.hiccup > 0 {
			t = progress.Tolerance{Delay: max(t.Delay, 2*m.hw.hiccup), LeaderChanges: 1}
		}
	}
	return t
}

func (o *outcome) addAnomalies(found []workload.Anomaly) {
	for _, a := range found {
		o.failures, o.page.Anomalies = append(o.failures, a.String()), append(o.page.Anomalies, a)
	}
}

const simulationTitle = "Holdfast in virtual time"

// section returns the run's part of a report.
func (o *outcome) section() report.Section {
	page := o.page
	page.History = cmp.Or(o.history, history.New())
	page.Problems = slices.DeleteFunc(slices.Clone(o.failures), func(failure string) bool {
		return slices.ContainsFunc(page.Anomalies, func(a workload.Anomaly) bool { return a.String() == failure })
	})
	return report.Summarize(page)
}

// write saves the history of a run in its directory. For a failed run, it adds the failures and a report.
func (o *outcome) write() {
	files, h := map[string]func(*os.File) error{}, o.history
	if h != nil {
		files["history.json"] = func(f *os.File) error { return h.Write(f) }
	}
	if len(o.failures) > 0 {
		files["failures.txt"] = func(f *os.File) error { _, err := f.WriteString(o.String()); return err }
		files["report.html"] = func(f *os.File) error { return report.Write(f.Name(), simulationTitle, o.section()) }
	}
	for name, write := range files {
		f, err := os.Create(filepath.Join(o.dir, name))
		if err == nil {
			err = errors.Join(write(f), f.Close())
		}
		if err != nil {
			o.failures = append(o.failures, err.Error())
		}
	}
}

// String describes a failed run.
func (o *outcome) String() string {
	var b strings.Builder
	fmt.Fprintf(&b, "seed %d failed after %v of virtual time and %d requests:\n", o.seed, o.virtual.Round(time.Millisecond), o.requests)
	for _, f := range o.failures {
		fmt.Fprintf(&b, "  %s\n", strings.ReplaceAll(f, "\n", "\n  "))
	}
	fmt.Fprintf(&b, "faults:\n")
	for _, r := range o.faults {
		fmt.Fprintf(&b, "  %s\n", describe(r))
	}
	return b.String()
}

func describe(r fault.Record) string {
	s := fmt.Sprintf("%s to %s  %-24s %s", r.From.UTC().Format("15:04:05.000"), r.To.UTC().Format("15:04:05.000"), r.Fault, r.What)
	if r.Err != nil {
		s += fmt.Sprintf(" (%v)", r.Err)
	}
	return s
}
