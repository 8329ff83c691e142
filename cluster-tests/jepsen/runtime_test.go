package jepsen

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/cluster-tests/fault"
	"github.com/holdfast-db/holdfast/cluster-tests/harness"
	"github.com/holdfast-db/holdfast/cluster-tests/workload"
)

// testbed is a running cluster as TestJepsen uses it, on any runtime. Except for those of
// fault.Target, its methods fail the test on an error.
type testbed interface {
	fault.Target
	// clients returns the nodes in the form that workloads use.
	clients() []*workload.Node
	// recover waits until all nodes are ready and have the same revision and lineage. All faults
	// must have been healed before the call.
	recover(within time.Duration)
	// setOnStateLoss sets a function to call when a node loses power or its disk is rolled back.
	setOnStateLoss(forgets func(node string))
	// directory returns the directory with the cluster's logs and data, which is kept if the test
	// fails.
	directory() string
}

// platform is a runtime: a way to run clusters.
type platform struct {
	name string
	// maxRounds limits the number of rounds with -rounds 0, for runtimes on which rounds are slow.
	// Zero means no limit.
	maxRounds int
	// grey reports whether the runtime can inject grey faults.
	grey bool
	// unavailable returns the reason why the runtime cannot be used on this machine, or "" if it
	// can.
	unavailable func() string
	// fixed is the only setup that the runtime supports, or nil if it supports any.
	fixed *setup
	// start starts a cluster. When the test t ends, the cluster is checked and stopped, and its
	// files are removed unless t has failed. The second parameter is the test that owns any faultfs
	// disks, which stay mounted until that test ends.
	start func(t, disks testing.TB, s setup) testbed
}

// setup is the configuration of a TestJepsen cluster, generated from a seed.
type setup struct {
	nodes    []harness.Spec
	logStore string
	flags    []string // for every agent
	tls      bool     // nodes use TLS
	disks    bool     // each node has a faultfs disk, if the runtime supports that
	// trips holds the round-trip time between the home site and each other site. It applies only to
	// runtimes with emulated links.
	trips map[string]time.Duration
	// spread, if not 0, puts the second and the third voter in data centres of their own, at this round-trip time from the
	// first. It too needs emulated links.
	spread  time.Duration
	options []harness.Option
}

func (s setup) String() string {
	names := make([]string, len(s.nodes))
	for i, n := range s.nodes {
		names[i] = fmt.Sprint(n.Name, "/", n.Site)
	}
	about := slices.Concat([]string{strings.Join(names, " "), "log store " + s.logStore}, s.flags)
	if s.tls {
		about = append(about, "TLS")
	}
	if s.spread > 0 {
		about = append(about, fmt.Sprintf("n2 and n3 are %v from n1", s.spread))
	}
	return strings.Join(about, ", ")
}

// hasSpare reports whether the cluster has a spare.
func (s setup) hasSpare() bool {
	return slices.ContainsFunc(membersOf(nodesOf(s.nodes)), func(m fault.Member) bool { return m.Spare })
}

func nodesOf(specs []harness.Spec) []*harness.Node {
	nodes := make([]*harness.Node, len(specs))
	for i, s := range specs {
		nodes[i] = &harness.Node{Spec: s}
	}
	return nodes
}

// runtimes lists all runtimes, in order of preference.
var runtimes = []platform{netnsRuntime, loopbackRuntime, composeRuntime}

// loopbackRuntime runs nodes as processes on the loopback interface, and partitions them with
// Holdfast's own fault switch. It is always available.
var loopbackRuntime = platform{
	name:        "loopback",
	unavailable: func() string { return "" },
	start:       func(t, _ testing.TB, s setup) testbed { return s.processes(t) },
}

// processes starts the cluster as processes.
func (s setup) processes(t testing.TB, more ...harness.Option) *processTarget {
	more = append(more, s.options...)
	if s.tls {
		more = append(more, harness.WithTLSOn)
	}
	start := harness.StartCluster
	if s.hasEdges() {
		start = startWithEdges
	}
	c := start(t, s.nodes, append(more, harness.WithClocksIfPossible, harness.WithLogStore(s.logStore), harness.WithFlags(s.flags...))...)
	if s.hasSpare() {
		c.SetAutopilot("--dead-server-time", "1s")
	}
	return &processTarget{Cluster: c, exhausted: map[string]func() error{}}
}

func (c *processTarget) clients() []*workload.Node { return clientsOf(c.Nodes) }

func (c *processTarget) setOnStateLoss(forgets func(string)) { c.onStateLoss = forgets }

func (c *processTarget) directory() string { return c.Dir }

func (c *processTarget) recover(within time.Duration) {
	c.T.Helper()
	until := time.Now().Add(within)
	for _, n := range c.Nodes {
		c.Wait(time.Until(until), n.Name+" is ready again", func() bool {
			if !n.Running() {
				c.T.Fatalf("%s ended by itself: %v\n%s", n, n.State, harness.LastLines(n.Log, 5))
			}
			ok, _ := n.Ready()
			return ok
		})
	}
	c.WaitInSync(time.Until(until), slices.DeleteFunc(slices.Clone(c.Nodes), (*harness.Node).IsEdge)...)
	ctx, cancel := context.WithDeadline(context.Background(), until)
	defer cancel()
	if err := workload.AwaitEdges(ctx, c.clients()); err != nil {
		c.T.Fatalf("%v\n%s", err, c.StatusTable())
	}
	for _, n := range c.Nodes {
		n.Mu.Lock()
		died := n.UnexpectedExits
		n.Mu.Unlock()
		if len(died) > 0 {
			c.T.Errorf("%s ended by itself while it was under faults: %v", n, died)
		}
	}
}
