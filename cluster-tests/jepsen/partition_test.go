package jepsen

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"slices"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/cluster-tests/fault"
	"github.com/holdfast-db/holdfast/cluster-tests/harness"
	"github.com/holdfast-db/holdfast/cluster-tests/history"
	"github.com/holdfast-db/holdfast/cluster-tests/workload"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
	"github.com/holdfast-db/holdfast/internal/testutil/seed"
)

var (
	partitionFlag = flag.String("partition", "", "TestPartition: run it, and write its report to `file`.html and its plot to file.svg")
	plantedFlag   = flag.String("planted", "", "TestPartition: the `name` of a bug to build into the nodes")
)

// TestPartition is one round with a fixed plan, whose faults last long enough to be seen in the report.
func TestPartition(t *testing.T) {
	if *partitionFlag == "" {
		long.LeaveTo(t, "make partition-test")
	}
	s := setup{nodes: harness.ThreeSites, logStore: "wal", flags: harness.ShortSessions}
	runtime, title, repeat := loopbackRuntime, "Holdfast partition test", "make partition-test"
	runtime.fixed = &s
	if *plantedFlag != "" {
		s.options = append(s.options, withPlantedBug(t, *plantedFlag))
		title, repeat = title+", with the planted bug "+*plantedFlag, repeat+" PLANTED="+*plantedFlag
	}
	r := round{
		runtime: runtime, seed: seed.Value(), workloads: workloads(t)[0], results: newJepsenReport(title),
		script: &script{steps: partitionSteps(), think: 150 * time.Millisecond, calm: 8 * time.Second, repeat: repeat},
	}
	finish := func() {
		if err := r.results.writePage(*partitionFlag); err != nil {
			t.Error(err)
			return
		}
		section := r.results.sections[0]
		if err := os.WriteFile(*partitionFlag+".svg", []byte(section.Overview), 0o644); err != nil {
			t.Error(err)
		}
		fmt.Printf("\n%s: %d operations, %d faults, %d anomalies.\nReport: file://%s.html\n", section.Verdict, section.Operations, len(section.Faults), len(section.Anomalies), *partitionFlag)
	}
	harness.OnInterrupt(t, finish)
	defer finish()
	fmt.Println("Starting three voters at the site home, and a learner each at east and west. This takes about two minutes.")
	t.Run("cluster", func(cluster *testing.T) { r.run(cluster, t) })
}

func withPlantedBug(t *testing.T, name string) harness.Option {
	var names []string
	for _, bug := range plantedBugs {
		names = append(names, bug.name)
	}
	slices.Sort(names)
	if !slices.Contains(names, name) {
		t.Fatalf("there is no planted bug %q; choose one of %v", name, slices.Compact(names))
	}
	fmt.Printf("Building Holdfast with the bug %s. The test should fail.\n", name)
	bin, err := harness.BuildPlanted()
	if err != nil {
		t.Fatal(err)
	}
	return harness.WithBinary(bin, "HOLDFAST_PLANTED="+name)
}

// script replaces the random parts of a round, and tells the user what is happening.
type script struct {
	steps       []fault.Step
	think, calm time.Duration // replace thinkTime and quietPeriod
	repeat      string
}

// say prints a line with the time on the history's clock, if there is a script.
func (s *script) say(h *history.History, format string, args ...any) {
	if s != nil {
		fmt.Printf("%4.0f s  %s\n", h.Now().Seconds(), fmt.Sprintf(format, args...))
	}
}

// announced returns the steps, each of which now says when it begins.
func (s *script) announced(h *history.History) []fault.Step {
	steps := slices.Clone(s.steps)
	for i, step := range s.steps {
		steps[i].Fault.Act = func(ctx context.Context, scene *fault.Scene) error {
			s.say(h, "Fault for %.0f s: %s.", step.For.Seconds(), step.Fault.Name)
			return step.Fault.Act(ctx, scene)
		}
	}
	return steps
}

func partitionSteps() (steps []fault.Step) {
	var at time.Duration
	add := func(name string, seconds time.Duration, acts ...func(context.Context, *fault.Scene) error) {
		steps = append(steps, fault.Step{At: at, For: seconds * time.Second, Fault: fault.Fault{Name: name, Act: func(ctx context.Context, s *fault.Scene) error {
			for _, act := range acts {
				if err := act(ctx, s); err != nil {
					return err
				}
			}
			return nil
		}}})
		at += (seconds + 8) * time.Second
	}
	cutOff := func(node string) func(context.Context, *fault.Scene) error {
		return func(ctx context.Context, s *fault.Scene) error {
			var pairs []fault.Pair
			for _, m := range s.Target.Members() {
				if m.Name != node {
					pairs = append(pairs, fault.Pair{From: node, To: m.Name}, fault.Pair{From: m.Name, To: node})
				}
			}
			_, err := s.Cut(ctx, pairs)
			return err
		}
	}
	killLeader := func(ctx context.Context, s *fault.Scene) error {
		leader, err := s.Leader(ctx)
		if err != nil {
			return err
		}
		return s.Kill(ctx, leader)
	}
	cutOffLeader := func(ctx context.Context, s *fault.Scene) error {
		leader, err := s.Leader(ctx)
		if err != nil {
			return err
		}
		return cutOff(leader)(ctx, s)
	}
	add("leader killed", 8, killLeader)
	add(eastCutOff, 24, cutOff("e1"))
	add("leader cut off", 12, cutOffLeader)
	add("west cut off, leader killed", 20, cutOff("w1"), killLeader)
	return steps
}

const eastCutOff = "east cut off"

// checkCut verifies that the plan has really cut east off, and that the other nodes went on.
func checkCut(h *history.History) error {
	i := slices.IndexFunc(h.Faults(), func(f history.Fault) bool { return f.Name == eastCutOff })
	if i < 0 {
		return fmt.Errorf("the fault %q has not acted", eastCutOff)
	}
	f, acknowledged := h.Faults()[i], map[string]int{}
	for _, o := range h.Ops("sites") {
		if o.Name == workload.SiteWrite && o.Outcome == history.Decided && o.Call > f.From+time.Second && o.Return < f.To-time.Second {
			acknowledged[o.Node]++
		}
	}
	if acknowledged["e1"] > 0 || len(acknowledged) != len(harness.ThreeSites)-1 {
		return fmt.Errorf("while east was cut off, the nodes have acknowledged these numbers of writes: %v", acknowledged)
	}
	return nil
}

// startProxies starts three proxies. Each knows all nodes, and begins at another.
func startProxies(c *harness.Cluster) (proxies []*workload.Proxy) {
	for _, first := range []*harness.Node{c.WaitLeader(c.Voters()...), c.Node("e1"), c.Node("w1")} {
		addresses := first.HTTP
		for _, n := range slices.Backward(c.Others(first)) { // the learners, which lag, come next
			addresses += "," + n.HTTP
		}
		process := c.StartProxy("proxy-"+first.Site, "--http-addr", addresses)
		p := &workload.Proxy{Restart: func() error { return errors.Join(harness.Kill(process), c.Launch(process)) }}
		p.Name, p.URL, p.Client = process.Name, "http://"+process.HTTP, harness.HTTPClient
		proxies = append(proxies, p)
	}
	return proxies
}

// checkProxiesWorked verifies that the history has something to check for each kind of request through a proxy.
func checkProxiesWorked(h *history.History) error {
	for _, name := range []string{"add", "read", "hold", "kill"} {
		if !slices.ContainsFunc(h.Ops("proxies"), func(o history.Op) bool { return o.Name == name && o.Outcome == history.Decided }) {
			return fmt.Errorf("no %q of the proxies has succeeded", name)
		}
	}
	return nil
}
