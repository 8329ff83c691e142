package jepsen

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/cluster-tests/fault"
	"github.com/holdfast-db/holdfast/cluster-tests/harness"
	"github.com/holdfast-db/holdfast/cluster-tests/history"
	"github.com/holdfast-db/holdfast/cluster-tests/progress"
	"github.com/holdfast-db/holdfast/cluster-tests/report"
	"github.com/holdfast-db/holdfast/cluster-tests/workload"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
	"github.com/holdfast-db/holdfast/internal/testutil/seed"
	"github.com/holdfast-db/holdfast/internal/util/retry"
)

var (
	runtimeFlag   = flag.String("runtime", "", "TestJepsen: what clusters run on: netns, loopback, compose, or all; without it the first that can be had")
	workloadsFlag = flag.String("workloads", "", "TestJepsen: the workloads, by name, divided by commas; without it all, beside each other")
	faultsFlag    = flag.String("faults", "", "TestJepsen: the faults, by name or group, divided by commas; without it all")
	durationFlag  = flag.Duration("duration", 0, "TestJepsen: how long faults act in one round; 0 until each of the round's has acted once")
	jepsenRounds  = flag.Int("rounds", 2, "TestJepsen: clusters on each runtime; 0 for as many as it takes until each fault has acted")
	hoursFlag     = flag.Float64("hours", 0, "TestJepsen: go on with new seeds for so many hours (make jepsen HOURS=n)")
	reportFlag    = flag.String("report", "", "TestJepsen: write the report to `file`.html, file.md and file.json")
)

// TestJepsen injects faults into clusters while the clients of all workloads run, and then has each
// workload check the history of its clients. A round is one cluster with a fault schedule generated
// from a seed. A failed round leaves its logs, data and history in one directory, and prints the
// command that repeats it.
func TestJepsen(t *testing.T) {
	long.LeaveToSoak(t)
	t.Parallel()
	faults, err := fault.Named(*faultsFlag)
	if err != nil {
		t.Fatal(err)
	}
	if *faultsFlag == "" && *jepsenRounds == 0 {
		faults = slices.DeleteFunc(faults, func(f fault.Fault) bool { return !long.InPart(f.Name) })
	}
	loads := workloads(t)
	seed := seed.Value()
	results := newJepsenReport("Holdfast under faults")
	finish := func() {
		fmt.Print(results)
		if *reportFlag != "" {
			if err := errors.Join(results.write(*reportFlag), results.writePage(*reportFlag)); err != nil {
				t.Error(err)
			}
		}
	}
	harness.OnInterrupt(t, func() {
		results.recordSection(report.Run{Name: "the remaining rounds", History: history.New(), Interrupted: true})
		finish()
	})
	defer finish()
	began := time.Now()
	for again := true; again; again = *hoursFlag > 0 && time.Since(began).Hours() < *hoursFlag {
		for _, rt := range runtimesAsked(t) {
			for _, r := range rt.rounds(seed, rt.possible(faults, results), loads) {
				r.results = results
				t.Run(fmt.Sprintf("%s/%d", rt.name, r.seed), func(disks *testing.T) {
					disks.Run("cluster", func(t *testing.T) { r.run(t, disks) }) // the disks must outlive the cluster
				})
				seed = r.seed + 1
			}
		}
	}
}

// runtimesAsked returns the runtimes that -runtime selects and that are available here. An
// unavailable runtime fails the test if the flag names it, and is otherwise reported as skipped.
func runtimesAsked(t *testing.T) []platform {
	t.Helper()
	var asked []platform
	for _, rt := range runtimes {
		named := slices.Contains(strings.Split(*runtimeFlag, ","), rt.name)
		if !named && *runtimeFlag != "all" && *runtimeFlag != "" {
			continue
		}
		switch why := rt.unavailable(); {
		case why == "":
			asked = append(asked, rt)
		case named:
			t.Fatalf("runtime %s: %s", rt.name, why)
		default:
			t.Run(rt.name, func(t *testing.T) { t.Skip(why) })
		}
		if *runtimeFlag == "" && len(asked) == 1 {
			break
		}
	}
	if len(asked) == 0 {
		t.Fatalf("no runtime is called %q", *runtimeFlag)
	}
	return asked
}

// roundLength is the approximate total duration of the faults in one round.
const roundLength = 20 * time.Second

// greyRoundLength replaces roundLength when the whole matrix of grey faults runs, so that fewer
// clusters are started.
const greyRoundLength = time.Minute

// possible returns the faults that the runtime can inject. If the runtime does not support grey
// faults, possible removes them and reports them as skipped, so that no cluster is started for
// them.
func (p platform) possible(faults []fault.Fault, y *jepsenReport) []fault.Fault {
	return slices.DeleteFunc(slices.Clone(faults), func(f fault.Fault) bool {
		skipped := fault.IsGrey(f) && !p.grey
		if skipped {
			y.recordSkipped(p.name, f, errors.New("this runtime has no grey links"))
		}
		return skipped
	})
}

// rounds returns the rounds of one pass over a runtime. loads holds groups of workloads, and rounds
// normally run the first group. With -rounds 0, each further group, which is a workload that must
// run alone, gets an additional round. Otherwise about one round in eight picks its group at
// random.
func (p platform) rounds(seed uint64, faults []fault.Fault, loads [][]string) []round {
	dealt := faultsPerRound(seed, faults)
	if p.maxRounds > 0 && *jepsenRounds == 0 {
		dealt = dealt[:min(p.maxRounds, len(dealt))]
	}
	var all []round
	for i, hand := range dealt {
		r := round{runtime: p, seed: seed + uint64(i), faults: hand, workloads: loads[0]}
		if rng := rand.New(rand.NewPCG(r.seed, 3)); *jepsenRounds > 0 && rng.IntN(8) == 0 {
			r.workloads = loads[rng.IntN(len(loads))]
		}
		all = append(all, r)
	}
	if *jepsenRounds == 0 && len(dealt) > 0 {
		for i, alone := range loads[1:] {
			all = append(all, round{runtime: p, seed: seed + uint64(len(all)), faults: dealt[i%len(dealt)], workloads: alone})
		}
	}
	return all
}

// faultsPerRound returns the faults of each round. If -faults names the faults and -rounds is
// positive, every round gets all of them. Otherwise the faults are shuffled and split into rounds,
// and faults that need a different kind of cluster go into separate rounds.
func faultsPerRound(seed uint64, faults []fault.Fault) [][]fault.Fault {
	if *faultsFlag != "" && *jepsenRounds > 0 {
		return slices.Repeat([][]fault.Fault{faults}, *jepsenRounds)
	}
	rng := rand.New(rand.NewPCG(seed, 2))
	if *jepsenRounds > 0 {
		// Grey faults are left out: their progress limits are in real time, and a short run shares
		// the machine with other tests.
		faults = slices.DeleteFunc(slices.Clone(faults), fault.IsGrey)
	}
	var all [][]fault.Fault
	for _, apart := range []func(fault.Fault) bool{
		func(f fault.Fault) bool { return !f.Rewinds && !needsDisks(f) && !fault.IsGrey(f) }, needsDisks, func(f fault.Fault) bool { return f.Rewinds },
		// Grey faults get rounds of their own, so that each acts alone and progress is checked.
		func(f fault.Fault) bool { return fault.IsGrey(f) && !fault.NeedsPlaintext(f) }, fault.NeedsPlaintext,
	} {
		var hand []fault.Fault
		var takes time.Duration
		for _, i := range rng.Perm(len(faults)) {
			f := faults[i]
			each := (f.MinDuration+f.MaxDuration)/2 + time.Second
			if f.Interrupts != "" {
				each += 5 * time.Second
			}
			if !apart(f) {
				continue
			}
			most := roundLength
			if fault.IsGrey(f) {
				most = greyRoundLength
			}
			if len(hand) > 0 && takes+each > most {
				all, hand, takes = append(all, hand), nil, 0
			}
			hand, takes = append(hand, f), takes+each
		}
		if len(hand) > 0 {
			all = append(all, hand)
		}
	}
	rng.Shuffle(len(all), func(i, j int) { all[i], all[j] = all[j], all[i] })
	if *jepsenRounds > 0 {
		all = all[:min(*jepsenRounds, len(all))]
	}
	return all
}

func needsDisks(f fault.Fault) bool {
	return slices.ContainsFunc(f.Needs, func(a *fault.Ability) bool { return a.Name == "disks" || a.Name == "loss of power" })
}

// round is one cluster under faults.
type round struct {
	runtime   platform
	seed      uint64
	faults    []fault.Fault
	workloads []string
	results   *jepsenReport
	script    *script // nil if the seed chooses the faults
}

// generateSetup derives the cluster's configuration from the round's seed.
func (r round) generateSetup() setup {
	rng := rand.New(rand.NewPCG(r.seed, 1))
	if r.runtime.fixed != nil {
		return *r.runtime.fixed
	}
	s := setup{disks: slices.ContainsFunc(r.faults, needsDisks), nodes: slices.Clone(harness.Voters), logStore: []string{"wal", "boltdb"}[rng.IntN(2)], trips: map[string]time.Duration{}}
	if rng.IntN(3) == 0 {
		s.nodes = append(s.nodes, harness.Spec{Name: "n4", Site: "home", Home: true, Role: command.RoleVoter}, harness.Spec{Name: "n5", Site: "home", Home: true, Role: command.RoleVoter})
	}
	if rng.IntN(3) == 0 || slices.ContainsFunc(r.faults, func(f fault.Fault) bool { return f.Wants != nil && f.Wants(membersOf(nodesOf(spares))) }) {
		s.nodes = append(s.nodes, spares...)
	}
	for _, site := range []string{"east", "west"} {
		s.nodes = append(s.nodes, harness.Spec{Name: site[:1] + "1", Site: site, Home: false, Role: command.RoleLearner})
		s.trips[site] = time.Duration(rng.IntN(60)) * time.Millisecond
	}
	s.flags = []string{"--catchup-rate", copyRate, "--session-ttl-min", "1s"}
	brings := func(m fault.Phase) bool {
		return slices.ContainsFunc(r.faults, func(f fault.Fault) bool { return f.Interrupts == m })
	}
	needsLog := slices.ContainsFunc(r.faults, func(f fault.Fault) bool { return f.NeedsLog })
	if (rng.IntN(4) == 0 && !needsLog) || brings(fault.FullCopy) {
		// Keep the log short, so that a node that was down soon needs a state transfer. This needs
		// boltdb, because the WAL store only drops whole files.
		s.logStore, s.flags = "boltdb", append(s.flags, "--log-retention", "64KiB")
	}
	if rng.IntN(4) == 0 || brings(fault.Compaction) {
		s.flags = append(s.flags, "--history-age", "2s", "--history-changes", "500")
	}
	if rng.IntN(3) == 0 {
		s.flags = append(s.flags, "--raft-multiplier", "2")
	}
	s.tls = rng.IntN(3) == 0 && !slices.ContainsFunc(r.faults, fault.NeedsPlaintext)
	// The progress limits of grey faults leave no CPU time for more processes.
	if (rng.IntN(4) == 0 && !slices.ContainsFunc(r.faults, fault.IsGrey)) || slices.ContainsFunc(r.faults, fault.NeedsEdges) {
		s.nodes, s.trips[workload.LimitedSite] = append(s.nodes, kiosk...), time.Duration(rng.IntN(60))*time.Millisecond
	}
	if rng.IntN(4) == 0 && r.runtime.grey && !slices.ContainsFunc(r.faults, fault.IsGrey) {
		s.spread = time.Duration(2+rng.IntN(9)) * time.Millisecond
	}
	return s
}

var spares = []harness.Spec{{Name: "s1", Site: "home", Home: true, Role: command.RoleSpare}}

// command returns the command line that repeats the round.
func (r round) command() string {
	if r.script != nil {
		return r.script.repeat
	}
	args := []string{fmt.Sprint(seed.Variable, "=", r.seed), "go test ./cluster-tests/jepsen -run '^TestJepsen$' -count 1 -v -timeout 1h", "-runtime " + r.runtime.name, "-rounds 1"}
	if *durationFlag > 0 {
		args = append(args, fmt.Sprint("-duration ", *durationFlag))
	}
	if *workloadsFlag != "" || len(r.workloads) == 1 {
		args = append(args, "-workloads "+strings.Join(r.workloads, ","))
	}
	names := make([]string, len(r.faults))
	for i, f := range r.faults {
		names[i] = f.Name
	}
	args = append(args, "-faults "+strings.Join(names, ","))
	return strings.Join(args, " ")
}

// workloads returns the names of the workloads that -workloads selects, in groups. The first group
// holds all that can run together, and each further group holds one that must run alone.
func workloads(t *testing.T) [][]string {
	t.Helper()
	asked := strings.Split(*workloadsFlag, ",")
	var together []string
	var all [][]string
	found := 0
	for _, w := range workload.All() {
		switch {
		case *workloadsFlag != "" && !slices.Contains(asked, w.Name()):
			continue
		case workload.Alone(w):
			all = append(all, []string{w.Name()})
		default:
			together = append(together, w.Name())
		}
		found++
	}
	if *workloadsFlag != "" && found != len(asked) {
		t.Fatalf("of %q only %v %v are workloads", *workloadsFlag, together, all)
	}
	if len(together) > 0 {
		all = slices.Insert(all, 0, together)
	}
	return all
}

// Timing of a round, apart from its faults.
const (
	thinkTime        = 25 * time.Millisecond // average pause of a client between operations
	quietPeriod      = time.Second           // load before the first fault and after the last
	recoveryTimeout  = 90 * time.Second      // for all nodes to get in sync again
	finalReadTimeout = time.Minute           // for the final reads
)

func (r round) run(t, disks *testing.T) {
	began := time.Now()
	drawn := r.generateSetup()
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Minute)
	defer cancel()
	var s testbed
	var run *workload.Run
	var found []workload.Anomaly
	h := history.New()
	page := &roundPage{Name: fmt.Sprintf("%s, seed %d", r.runtime.name, r.seed), Setup: drawn.String(), Repeat: r.command(), History: h}
	fail := func(err any) {
		t.Helper()
		t.Error(err)
		page.edit(func() { page.Problems = append(page.Problems, fmt.Sprint(err)) })
	}
	// This runs after the cluster's cleanup, which may find further failures.
	t.Cleanup(func() {
		if t.Failed() && found == nil && run != nil { // the round failed before the check
			found = run.Check()
		}
		page.edit(func() {
			page.Anomalies = found
			if t.Failed() && len(found)+len(page.Problems) == 0 {
				page.Problems = []string{"The run has failed outside the checkers. The test's output says why."}
			}
			page.Interrupted = t.Skipped()
			section := r.results.recordSection(page.Run)
			if t.Failed() && s != nil {
				r.keep(t, s.directory(), h, section)
			}
		})
	})
	harness.OnInterrupt(t, func() {
		page.edit(func() {
			page.Interrupted, page.Problems = true, nil // the nodes get the signal too
			r.results.recordSection(page.Run)
		})
	})
	s = r.runtime.start(t, disks, drawn)
	s.setOnStateLoss(h.RecordStateLoss)
	var faults []fault.Fault
	rewinds := false
	for _, f := range r.faults {
		if why := f.CheckTarget(s); why != nil {
			r.results.recordSkipped(r.runtime.name, f, why)
			continue
		}
		faults, rewinds = append(faults, f), rewinds || f.Rewinds
	}
	env := &workload.Env{Nodes: s.clients(), History: h, Seed: r.seed, Think: thinkTime, Clients: 4}
	if r.seed%2 == 0 {
		shareConnections(t, env.Nodes)
	}
	all := slices.DeleteFunc(workload.All(), func(w workload.Workload) bool { return !slices.Contains(r.workloads, w.Name()) })
	if drawn.hasEdges() {
		all = append(all, workload.NewSubsets())
	}
	plan, calm := r.plan(faults), quietPeriod
	if r.script != nil {
		all = append(all, workload.NewSites(), workload.NewProxies(startProxies(s.(*processTarget).Cluster)))
		plan, calm, env.Think = r.script.announced(h), r.script.calm, r.script.think
	}
	var err error
	if run, err = workload.Start(ctx, env, all...); err != nil {
		t.Fatal(err)
	}
	page.edit(func() { page.Nodes, page.Workloads = env.Nodes, run.Names() })
	r.script.say(h, "The clients of %d workloads are reading and writing at all sites.", len(all))
	retry.Sleep(ctx, calm)
	// Tolerate one extra leader change, because a busy machine can starve a leader and so cause an
	// election without any fault. Also tolerate eight extra round trips: real TCP doubles its rate
	// once per round trip, and needs eight to send the megabytes that a distant learner missed
	// while it was connecting.
	tolerance := progress.Tolerance{LeaderChanges: 1, RoundTrips: 8}
	if slices.Contains(drawn.flags, "--raft-multiplier") {
		tolerance.Delay = 2 * time.Second // the two probes that find a faulty link take twice as long
	}
	monitor := progress.NewMonitor(workload.Members(s.clients()), r.seed, tolerance)
	err = fault.Run(ctx, s, fault.Monitored(plan, monitor), func(f fault.Record) {
		name := f.Fault
		if errors.Is(f.Err, fault.ErrMissed) {
			name += " (missed)"
			if r.script != nil {
				fail("the fault " + f.Fault + " has not acted: " + describeFault(f))
			}
		}
		h.RecordFault(name, describeFault(f), f.From, f.To)
		r.results.recordFault(r.runtime.name, f)
		r.script.say(h, "Healed.")
		t.Logf("%s for %v: %s", f.Fault, f.To.Sub(f.From).Round(time.Millisecond), describeFault(f))
	})
	if err != nil {
		fail(err)
	}
	retry.Sleep(ctx, calm)
	r.script.say(h, "Stopping the clients, and waiting until all nodes have the same data.")
	run.Stop()
	s.recover(recoveryTimeout)
	page.edit(func() { page.InSync = true })
	r.script.say(h, "Checking the history of %d operations.", len(h.Ops("")))
	// If a fault has returned the cluster to an earlier state, the nodes must still end up with
	// equal data, but most guarantees of the workloads no longer hold.
	if rewinds {
		run.Rewound()
	}
	ending, cancel := context.WithTimeout(ctx, finalReadTimeout)
	defer cancel()
	if found, err = run.Verify(ending); err != nil {
		fail(err)
	} else {
		page.edit(func() { page.Checked = run.Names() })
	}
	if r.script != nil {
		if err := errors.Join(checkCut(h), checkProxiesWorked(h)); err != nil {
			fail(err)
		}
	}
	if drawn.hasEdges() {
		comparing, cancel := context.WithTimeout(ctx, finalReadTimeout)
		defer cancel()
		if err := workload.CheckEdges(comparing, s.clients(), rewinds, s.(edgeTestbed).dataDirOf); err != nil {
			fail(err)
		}
	}
	found = append(found, monitor.Anomalies...)
	for _, skipped := range monitor.Skipped {
		if slices.ContainsFunc(faults, func(f fault.Fault) bool { return !fault.IsGrey(f) }) {
			fmt.Printf("SKIPPED: %v\n", skipped)
		} else { // only the network was broken, and it has been healed
			fail(skipped)
		}
	}
	for _, a := range found {
		if r.script == nil {
			t.Errorf("ANOMALY %v", a)
		} else { // the report has the details
			t.Errorf("ANOMALY %s: %s", a.Workload, a.Kind)
		}
	}
	r.results.recordRound(all, h, found)
	t.Logf("%v: %d operations of %d workloads, %d faults, %d anomalies in %v", drawn, len(h.Ops("")), len(all), len(h.Faults()), len(found), time.Since(began).Round(time.Second))
}

// plan returns the schedule of the round's faults.
func (r round) plan(faults []fault.Fault) []fault.Step {
	if *durationFlag > 0 {
		return fault.Plan(r.seed, faults, *durationFlag)
	}
	return fault.Plan(r.seed, faults, 24*time.Hour)[:len(faults)]
}

// describeFault describes which nodes a fault affected and how, including any error.
func describeFault(f fault.Record) string {
	if f.Err != nil {
		return strings.TrimPrefix(fmt.Sprintf("%s; %v", f.What, f.Err), "; ")
	}
	return f.What
}

// roundPage collects what a round's report needs. An interrupt may read it at any time.
type roundPage struct {
	mu sync.Mutex
	report.Run
}

func (p *roundPage) edit(change func()) {
	p.mu.Lock()
	defer p.mu.Unlock()
	change()
}

// keep writes the history and the report of a failed round into dir.
func (r round) keep(t *testing.T, dir string, h *history.History, section report.Section) {
	t.Helper()
	f, err := os.Create(filepath.Join(dir, "history.jsonl"))
	if err == nil {
		err = errors.Join(h.Write(f), f.Close(), report.Write(filepath.Join(dir, "report.html"), section.Name, section))
	}
	if err != nil {
		t.Error(err)
	}
	t.Logf("the report, history, logs and data are in %s; repeat with\n  %s", dir, r.command())
}
