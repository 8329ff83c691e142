package harness

import (
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/testutil/fakeclock"
)

var keepFlag = flag.String("keep", os.TempDir(), "the `directory` in which a failed test leaves its logs, data and history")

// Spec describes the name, site and role with which a node is started.
type Spec struct {
	Name, Site string
	Home       bool
	Role       command.Role
}

// ThreeSites is the cluster that most tests use. Voters holds only the nodes of its
// home site.
var (
	Voters = []Spec{
		{"n1", "home", true, command.RoleVoter},
		{"n2", "home", true, command.RoleVoter},
		{"n3", "home", true, command.RoleVoter},
	}
	ThreeSites = append(slices.Clone(Voters),
		Spec{"e1", "east", false, command.RoleLearner},
		Spec{"w1", "west", false, command.RoleLearner})
)

// LoneVoter is a cluster of one node.
var LoneVoter = []Spec{Voters[0]}

// AndLearner returns the given nodes and the learner e1.
func AndLearner(s []Spec) []Spec { return append(slices.Clone(s), ThreeSites[3]) }

// Cluster is a set of nodes that each run as a separate process. Its methods fail the test on an
// error, unless they return one. They may be called concurrently, but not for the same node.
type Cluster struct {
	T      testing.TB
	Dir    string // holds the data, logs and fault switch sockets
	Bin    string
	Env    []string
	Extra  []string          // extra flags for every agent
	Secure []string          // TLS flags for every agent; empty without TLS
	Disks  map[string]string // directories for the data of nodes that do not use dir
	Lab    *Lab              // network that the nodes run in; nil for loopback
	Clocks bool              // each node has its own fake clock
	// SkipFinalCheck turns off FinalCheck at the end of the test, for example because the cluster
	// runs with a planted bug and may never converge.
	SkipFinalCheck bool
	Nodes          []*Node

	mu  sync.Mutex
	cut map[*Node][]string // current settings of the fault switches

	memoryLimit int // bytes for each node; see WithMemoryLimit
}

// Option configures a cluster before its nodes are created.
type Option func(*Cluster)

// WithFlags passes additional flags to all nodes.
func WithFlags(flags ...string) Option {
	return func(c *Cluster) { c.Extra = append(c.Extra, flags...) }
}

// WithLogStore makes all nodes use the given log store.
func WithLogStore(kind string) Option {
	return func(c *Cluster) { c.Extra = append(c.Extra, "--log-store", kind) }
}

// WithBinary makes all nodes run the given binary, with additional environment variables.
func WithBinary(path string, env ...string) Option {
	return func(c *Cluster) { c.Bin, c.Env = path, env }
}

// NewCluster prepares nodes without starting them.
func NewCluster(t testing.TB, specs []Spec, opts ...Option) *Cluster {
	t.Helper()
	// Unix socket paths must be short, and those under t.TempDir are too long.
	dir, err := os.MkdirTemp(*keepFlag, "hf-")
	if err != nil {
		t.Fatal(err)
	}
	c := &Cluster{T: t, Dir: dir}
	for _, o := range opts {
		o(c)
	}
	if c.Bin == "" {
		if c.Bin, err = Binary(); err != nil {
			t.Fatal(err)
		}
	}
	for _, s := range specs {
		n := &Node{
			Spec:  s,
			Data:  filepath.Join(dir, s.Name),
			Log:   filepath.Join(dir, s.Name+".log"),
			Fault: filepath.Join(dir, s.Name+".sock"),
		}
		if c.memoryLimit > 0 {
			n.cgroup = newMemoryCgroup(t, c.memoryLimit)
		}
		if c.Lab != nil {
			n.HTTP, n.Raft = c.Lab.Addresses(s.Name)
		} else {
			n.HTTP, n.Raft = FreePort(t), FreePort(t)
		}
		if c.Clocks {
			n.Clock = fakeclock.New(t)
		}
		c.Nodes = append(c.Nodes, n)
	}
	for _, n := range c.Nodes {
		if disk, ok := c.Disks[n.Name]; ok {
			n.Data = filepath.Join(disk, "data")
		}
		n.Args = c.AgentArgs(n)
	}
	t.Cleanup(c.close)
	OnInterrupt(t, c.abandon)
	return c
}

// AgentArgs returns the command line of a node.
func (c *Cluster) AgentArgs(n *Node) []string {
	args := []string{"agent", "--node", n.Name, "--site", n.Site, "--role", string(n.Role),
		"--data-dir", n.Data, "--http", n.HTTP, "--raft", n.Raft, "--fault-switch", n.Fault}
	if n.Home {
		args = append(args, "--home")
	}
	if n.Role == command.RoleVoter {
		args = append(args, "--bootstrap-expect", fmt.Sprint(len(c.Voters())))
	}
	// To set its timer slack the agent would re-execute itself, which would detach the fake clock.
	if n.Clock != nil {
		args = append(args, "--timer-slack", "0")
	}
	for _, o := range c.Nodes {
		if o != n && o.Role == command.RoleVoter {
			args = append(args, "--join", o.Raft)
		}
	}
	return slices.Concat(args, c.Extra, c.Secure)
}

// StartCluster starts a cluster and waits until all nodes are ready and in sync. When the test
// ends, the cluster gets a final check and is shut down.
func StartCluster(t testing.TB, specs []Spec, opts ...Option) *Cluster {
	t.Helper()
	c := NewCluster(t, specs, opts...)
	for _, n := range c.Nodes {
		c.Start(n)
	}
	for _, n := range c.Nodes {
		c.WaitReady(n)
	}
	c.WaitInSync(30 * time.Second)
	return c
}

func (c *Cluster) Voters() []*Node {
	return slices.DeleteFunc(slices.Clone(c.Nodes), (*Node).Learner)
}

func (c *Cluster) Learners() []*Node {
	return slices.DeleteFunc(slices.Clone(c.Nodes), func(n *Node) bool { return !n.Learner() })
}

func (c *Cluster) Node(name string) *Node {
	c.T.Helper()
	for _, n := range c.Nodes {
		if n.Name == name {
			return n
		}
	}
	c.T.Fatalf("no node %q in this cluster", name)
	return nil
}

// Others returns all nodes except the given ones.
func (c *Cluster) Others(but ...*Node) []*Node {
	return slices.DeleteFunc(slices.Clone(c.Nodes), func(n *Node) bool { return slices.Contains(but, n) })
}

// Must fails the test if err is not nil.
func (c *Cluster) Must(err error) {
	c.T.Helper()
	if err != nil {
		c.T.Fatal(err)
	}
}

// close runs at the end of every test. It does the final check and then kills all processes.
func (c *Cluster) close() {
	defer c.killAll()
	if c.T.Failed() {
		c.T.Logf("state at the end:\n%s", c.StatusTable())
		return
	}
	for _, n := range c.Nodes {
		n.Mu.Lock()
		ended, stopped := n.State != nil && !n.ExitExpected, n.stopped && n.State == nil
		n.Mu.Unlock()
		if ended {
			c.T.Errorf("%s ended by itself: %v", n, n.State)
			return
		}
		if stopped {
			c.Resume(n)
		}
	}
	if !c.SkipFinalCheck {
		c.FinalCheck()
	}
}

// abandon kills all processes and removes the cluster's directory, while the test may still be using them.
func (c *Cluster) abandon() {
	for _, n := range c.Nodes {
		n.Mu.Lock()
		proc, ended := n.Proc, n.ended
		n.Mu.Unlock()
		if proc != nil {
			_ = proc.Kill() // it may have ended
			<-ended
		}
	}
	_ = os.RemoveAll(c.Dir)
}

// FinalCheck heals all partitions, starts all stopped nodes, and requires all nodes to reach the
// same revision and lineage.
func (c *Cluster) FinalCheck() {
	c.T.Helper()
	if !slices.ContainsFunc(c.Nodes, (*Node).Running) {
		return // never started, as in tests of startup errors
	}
	c.Heal()
	for _, n := range c.Nodes {
		if !n.Running() {
			c.Start(n)
		}
	}
	for _, n := range c.Nodes {
		c.WaitReady(n)
	}
	c.WaitInSync(60 * time.Second)
}

// killAll kills all processes and checks their logs for panics. It removes the cluster's directory
// unless the test has failed.
func (c *Cluster) killAll() {
	for _, n := range c.Nodes {
		n.Mu.Lock()
		proc, ended := n.Proc, n.ended
		n.ExitExpected = true
		n.Mu.Unlock()
		if proc != nil {
			proc.Kill()
			<-ended
		}
	}
	for _, n := range c.Nodes {
		if line := findPanic(n.Log); line != "" {
			c.T.Errorf("%s logged %q", n, line)
		}
	}
	if !c.T.Failed() {
		os.RemoveAll(c.Dir)
		return
	}
	c.T.Logf("logs and data are kept in %s", c.Dir)
	for _, n := range c.Nodes {
		if tail := LastLines(n.Log, 12); tail != "" {
			c.T.Logf("end of %s:\n%s", n.Log, tail)
		}
	}
}

// Without returns a copy of the slice that omits the given nodes.
func Without(nodes []*Node, but ...*Node) []*Node {
	return slices.DeleteFunc(slices.Clone(nodes), func(n *Node) bool { return slices.Contains(but, n) })
}

func (s Spec) IsEdge() bool { return s.Role == command.RoleEdge }

func (c *Cluster) Named(names ...string) []*Node {
	return slices.DeleteFunc(slices.Clone(c.Nodes), func(n *Node) bool { return !slices.Contains(names, n.Name) })
}

// KeepHistory sets history limits that are never reached. DropHistory sets limits under which
// nearly every overwritten version is dropped soon.
var (
	KeepHistory = []string{"--history-age", "1000h", "--history-changes", "1000000000", "--history-bytes", "1024GiB"}
	DropHistory = []string{"--history-age", "1s", "--history-changes", "1000"}
)
