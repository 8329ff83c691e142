package clustertests

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/cluster-tests/workload"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/testutil/fakeclock"
	"github.com/holdfast-db/holdfast/internal/util/retry"
)

var (
	measureFlag = flag.Bool("measure", false, "run TestMeasure (make bench)")
	composeFlag = flag.Bool("compose", false, "run TestCompose (make compose-test)")
)

// binary returns the path of the holdfast binary under test. It is built on first use, because some
// tests, such as those of the import map, do not need it. Set HOLDFAST_BINARY to use an existing
// binary.
var binary = sync.OnceValues(func() (string, error) {
	if path := os.Getenv("HOLDFAST_BINARY"); path != "" {
		return path, nil
	}
	return build("holdfast")
})

// buildDir holds the binaries of this run; TestMain removes it.
var buildDir string

// build compiles cmd/holdfast into buildDir under the given name.
func build(name string, flags ...string) (string, error) {
	path := filepath.Join(buildDir, name)
	args := append([]string{"build", "-ldflags=-w", "-o", path}, flags...)
	if raceDetector {
		args = append(args, "-race")
	}
	cmd := exec.Command("go", append(args, "../cmd/holdfast")...)
	if out, err := cmd.CombinedOutput(); err != nil {
		return "", fmt.Errorf("go %s: %w\n%s", strings.Join(cmd.Args[1:], " "), err, out)
	}
	return path, nil
}

func TestMain(m *testing.M) {
	flag.Parse()
	dir, err := os.MkdirTemp("", "hf-bin-")
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	buildDir = dir
	code := m.Run()
	os.RemoveAll(dir)
	os.Exit(code)
}

// ports hands out TCP ports below the kernel's ephemeral range, so that a stopped node finds its
// ports still free when it restarts. Each test process takes its ports from its own block, which it
// reserves by listening on the block's first port.
var ports struct {
	sync.Mutex
	first, next int
	claim       net.Listener
}

const (
	firstPort  = 12000
	portBlock  = 3000
	portBlocks = 5
)

// claimPorts reserves a block of ports that no other test process holds.
func claimPorts() error {
	for i := range portBlocks {
		first := firstPort + i*portBlock
		l, err := net.Listen("tcp", fmt.Sprintf("127.0.0.1:%d", first))
		if err == nil {
			ports.claim, ports.first, ports.next = l, first, first+rand.IntN(portBlock)
			return nil
		}
	}
	return fmt.Errorf("no ports are left: %d test processes run already", portBlocks)
}

func freePort(t testing.TB) string {
	t.Helper()
	ports.Lock()
	defer ports.Unlock()
	if ports.claim == nil {
		if err := claimPorts(); err != nil {
			t.Fatal(err)
		}
	}
	for range portBlock {
		if ports.next++; ports.next >= ports.first+portBlock {
			ports.next = ports.first + 1
		}
		addr := fmt.Sprintf("127.0.0.1:%d", ports.next)
		if l, err := net.Listen("tcp", addr); err == nil {
			l.Close()
			return addr
		}
	}
	t.Fatal("no free port in the block")
	return ""
}

// spec describes the name, site and role with which a node is started.
type spec struct {
	name, site string
	home       bool
	role       command.Role
}

// threeSites is the cluster that most tests use. The variable voters holds only the nodes of its
// home site.
var (
	voters = []spec{
		{"n1", "home", true, command.RoleVoter},
		{"n2", "home", true, command.RoleVoter},
		{"n3", "home", true, command.RoleVoter},
	}
	threeSites = append(slices.Clone(voters),
		spec{"e1", "east", false, command.RoleLearner},
		spec{"w1", "west", false, command.RoleLearner})
)

// cluster is a set of nodes that each run as a separate process. Its methods fail the test on an
// error, unless they return one. They may be called concurrently, but not for the same node.
type cluster struct {
	t      testing.TB
	dir    string // holds the data, logs and fault switch sockets
	bin    string
	env    []string
	extra  []string          // extra flags for every agent
	secure []string          // TLS flags for every agent; empty without TLS
	disks  map[string]string // directories for the data of nodes that do not use dir
	lab    *lab              // network that the nodes run in; nil for loopback
	clocks bool              // each node has its own fake clock
	// skipFinalCheck turns off finalCheck at the end of the test, for example because the cluster
	// runs with a planted bug and may never converge.
	skipFinalCheck bool
	nodes          []*node
	exhausted      map[string]func() error // by node name, restores the file descriptor limit
	onStateLoss    func(node string)       // if set, called for a node that may restart with older state

	mu  sync.Mutex
	cut map[*node][]string // current settings of the fault switches

	memoryLimit int // bytes for each node; see withMemoryLimit
}

// node is one member of a cluster and, while it runs, its process.
type node struct {
	spec
	http, raft string // addresses
	bin        string // binary to run; "" means the cluster's
	data       string
	log        string // log file; every run of the node appends to it
	fault      string // path of the fault switch's socket
	args       []string
	removed    bool             // removed from the cluster, and not admitted again yet
	clock      *fakeclock.Clock // nil means the real clock
	cgroup     cgroup           // "" unless the node has a memory limit

	mu              sync.Mutex
	proc            *os.Process
	ended           chan struct{} // closed when the process has exited
	state           *os.ProcessState
	exitExpected    bool     // the test caused or expects the exit
	stopped         bool     // paused with SIGSTOP
	unexpectedExits []string // exit states that the test did not expect
	// Until diskFaultUntil, the node's disk is faulty, so its process may exit with a one-line
	// error instead of starting.
	diskFaultUntil time.Time
}

func (n *node) String() string { return n.name }

// learner reports whether the node serves reads from its local state, as learners and spares do.
func (n *node) learner() bool { return n.role != command.RoleVoter }

// option configures a cluster before its nodes are created.
type option func(*cluster)

// withLogStore makes all nodes use the given log store.
func withLogStore(kind string) option {
	return func(c *cluster) { c.extra = append(c.extra, "--log-store", kind) }
}

// withBinary makes all nodes run the given binary, with additional environment variables.
func withBinary(path string, env ...string) option {
	return func(c *cluster) { c.bin, c.env = path, env }
}

// newCluster prepares nodes without starting them.
func newCluster(t testing.TB, specs []spec, opts ...option) *cluster {
	t.Helper()
	// Unix socket paths must be short, and those under t.TempDir are too long.
	dir, err := os.MkdirTemp(*keepFlag, "hf-")
	if err != nil {
		t.Fatal(err)
	}
	c := &cluster{t: t, dir: dir, exhausted: map[string]func() error{}}
	for _, o := range opts {
		o(c)
	}
	if c.bin == "" {
		if c.bin, err = binary(); err != nil {
			t.Fatal(err)
		}
	}
	for _, s := range specs {
		n := &node{
			spec:  s,
			data:  filepath.Join(dir, s.name),
			log:   filepath.Join(dir, s.name+".log"),
			fault: filepath.Join(dir, s.name+".sock"),
		}
		if c.memoryLimit > 0 {
			n.cgroup = newMemoryCgroup(t, c.memoryLimit)
		}
		if c.lab != nil {
			n.http, n.raft = c.lab.addresses(s.name)
		} else {
			n.http, n.raft = freePort(t), freePort(t)
		}
		if c.clocks {
			n.clock = fakeclock.New(t)
		}
		c.nodes = append(c.nodes, n)
	}
	for _, n := range c.nodes {
		if disk, ok := c.disks[n.name]; ok {
			n.data = filepath.Join(disk, "data")
		}
		n.args = c.agentArgs(n)
	}
	t.Cleanup(c.close)
	return c
}

// agentArgs returns the command line of a node.
func (c *cluster) agentArgs(n *node) []string {
	args := []string{"agent", "--node", n.name, "--site", n.site, "--role", string(n.role),
		"--data-dir", n.data, "--http", n.http, "--raft", n.raft, "--fault-switch", n.fault}
	if n.home {
		args = append(args, "--home")
	}
	if n.role == command.RoleVoter {
		args = append(args, "--bootstrap-expect", fmt.Sprint(len(c.voters())))
	}
	// To set its timer slack the agent would re-execute itself, which would detach the fake clock.
	if n.clock != nil {
		args = append(args, "--timer-slack", "0")
	}
	for _, o := range c.nodes {
		if o != n && o.role == command.RoleVoter {
			args = append(args, "--join", o.raft)
		}
	}
	return slices.Concat(args, c.extra, c.secure)
}

// startCluster starts a cluster and waits until all nodes are ready and in sync. When the test
// ends, the cluster gets a final check and is shut down.
func startCluster(t testing.TB, specs []spec, opts ...option) *cluster {
	t.Helper()
	c := newCluster(t, specs, opts...)
	for _, n := range c.nodes {
		c.start(n)
	}
	for _, n := range c.nodes {
		c.waitReady(n)
	}
	c.waitInSync(30 * time.Second)
	return c
}

func (c *cluster) voters() []*node {
	return slices.DeleteFunc(slices.Clone(c.nodes), (*node).learner)
}

func (c *cluster) learners() []*node {
	return slices.DeleteFunc(slices.Clone(c.nodes), func(n *node) bool { return !n.learner() })
}

func (c *cluster) node(name string) *node {
	c.t.Helper()
	for _, n := range c.nodes {
		if n.name == name {
			return n
		}
	}
	c.t.Fatalf("no node %q in this cluster", name)
	return nil
}

// others returns all nodes except the given ones.
func (c *cluster) others(but ...*node) []*node {
	return slices.DeleteFunc(slices.Clone(c.nodes), func(n *node) bool { return slices.Contains(but, n) })
}

// must fails the test if err is not nil.
func (c *cluster) must(err error) {
	c.t.Helper()
	if err != nil {
		c.t.Fatal(err)
	}
}

// start starts the node's process. A current partition applies to the node from its first packet;
// see setSwitches.
func (c *cluster) start(n *node) { c.t.Helper(); c.must(c.launch(n)) }

// launch is like start, but returns an error instead of failing the test. Faults that run in other
// goroutines may therefore call it, as they may call all methods that return an error.
func (c *cluster) launch(n *node) error {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.proc != nil {
		return fmt.Errorf("%s runs already", n)
	}
	log, err := os.OpenFile(n.log, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644)
	if err != nil {
		return err
	}
	fmt.Fprintf(log, "--- start: %s\n", strings.Join(n.args, " "))
	program, args := cmp.Or(n.bin, c.bin), n.args
	if c.lab != nil {
		program, args = c.lab.command(n.name, program, args) // a wrapper that execs the binary
	}
	if n.cgroup != "" {
		program, args = n.cgroup.command(program, args)
	}
	cmd := exec.Command(program, args...)
	cmd.Stdout, cmd.Stderr = log, log
	env, err := c.agentEnv(n)
	if err != nil {
		return errors.Join(err, log.Close())
	}
	cmd.Env = append(os.Environ(), env...)
	cmd.SysProcAttr = dieWithParent()
	run := cmd.Start
	if n.clock != nil {
		run = func() error { return n.clock.Start(cmd, cmp.Or(n.bin, c.bin)) }
	}
	if err := spawn(run); err != nil {
		log.Close()
		return fmt.Errorf("start %s: %w", n, err)
	}
	ended := make(chan struct{})
	n.proc, n.ended, n.exitExpected, n.stopped, n.state = cmd.Process, ended, false, false, nil
	go func() {
		cmd.Wait() // ProcessState has the result
		log.Close()
		n.mu.Lock()
		n.proc, n.state = nil, cmd.ProcessState
		if !n.exitExpected && !n.failedOnFaultyDisk() {
			n.unexpectedExits = append(n.unexpectedExits, n.state.String())
		}
		n.mu.Unlock()
		close(ended)
	}()
	return nil
}

// failedOnFaultyDisk reports whether the process exited with a one-line error while its disk was
// faulty, which is allowed. The caller must hold n.mu.
func (n *node) failedOnFaultyDisk() bool {
	return time.Now().Before(n.diskFaultUntil) && n.state.ExitCode() == 1 && strings.HasPrefix(lastLines(n.log, 1), "holdfast: ")
}

// running reports whether the node has a process.
func (n *node) running() bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.proc != nil
}

// signal sends sig to the node's process. The callback note, if not nil, is called with n.mu held
// to update the node's state. A nil callback means that the signal is expected to terminate the
// process.
func (n *node) signal(sig syscall.Signal, note func()) error {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.proc == nil {
		return fmt.Errorf("%s does not run: it cannot take signal %v", n, sig)
	}
	if note != nil {
		note()
	} else {
		n.exitExpected = true
	}
	if err := n.proc.Signal(sig); err != nil && !errors.Is(err, os.ErrProcessDone) {
		return fmt.Errorf("signal %v to %s: %w", sig, n, err)
	}
	return nil
}

// awaitExit waits until the node's process has exited.
func (n *node) awaitExit(within time.Duration) error {
	n.mu.Lock()
	ended := n.ended
	n.mu.Unlock()
	select {
	case <-ended:
		return nil
	case <-time.After(within):
		return fmt.Errorf("%s did not end within %v", n, within)
	}
}

// kill sends SIGKILL to all the given nodes at once and waits for them to exit. This is a process
// crash and not a power loss: unsynced writes survive in the kernel.
func (c *cluster) kill(nodes ...*node) { c.t.Helper(); c.must(kill(nodes...)) }

func kill(nodes ...*node) error {
	for _, n := range nodes {
		if err := n.signal(syscall.SIGKILL, nil); err != nil {
			return err
		}
	}
	for _, n := range nodes {
		if err := n.awaitExit(10 * time.Second); err != nil {
			return err
		}
	}
	return nil
}

// stop shuts the node down gracefully.
func (c *cluster) stop(n *node) {
	c.t.Helper()
	if err := n.stop(); err != nil {
		c.t.Error(err)
	}
}

func (n *node) stop() error {
	if err := n.signal(syscall.SIGTERM, nil); err != nil {
		return err
	}
	if err := n.awaitExit(20 * time.Second); err != nil {
		return err
	}
	if code := n.state.ExitCode(); code != 0 && (code != -1 || n.hasLogged()) {
		return fmt.Errorf("%s ended with status %d after SIGTERM", n, code)
	}
	return nil
}

// hasLogged reports whether the node's latest process has written to its log. Until then, it may not
// handle signals yet.
func (n *node) hasLogged() bool { return !strings.HasPrefix(lastLines(n.log, 1), "--- start: ") }

// pause freezes the node's process with SIGSTOP until resume is called.
func (c *cluster) pause(n *node) { c.t.Helper(); c.must(n.pause()) }

func (n *node) pause() error { return n.signal(syscall.SIGSTOP, func() { n.stopped = true }) }

func (c *cluster) resume(n *node) { c.t.Helper(); c.must(c.unpause(n)) }

func (c *cluster) unpause(n *node) error {
	if n.clock != nil {
		n.clock.Wake()
	}
	if err := n.signal(syscall.SIGCONT, func() { n.stopped = false }); err != nil {
		return err
	}
	c.mu.Lock()
	cut := c.cut[n]
	c.mu.Unlock()
	return n.setSwitch(cut) // it may have missed a change while paused
}

// cutOff drops all traffic into and out of each named site ("east") or node ("node:n1"). The
// partition applies to running nodes and to nodes that start later.
func (c *cluster) cutOff(tokens ...string) {
	c.t.Helper()
	cut := map[*node][]string{}
	for _, n := range c.nodes {
		cut[n] = tokens
	}
	c.setCut(cut)
}

// split drops all traffic between the given nodes and the other nodes. Traffic within each side
// still flows.
func (c *cluster) split(side ...*node) {
	c.t.Helper()
	cut := map[*node][]string{}
	for _, n := range c.nodes {
		far := side
		if slices.Contains(side, n) {
			far = c.others(side...)
		}
		for _, o := range far {
			cut[n] = append(cut[n], "node:"+o.name)
		}
	}
	c.setCut(cut)
}

// heal removes all partitions.
func (c *cluster) heal() {
	c.t.Helper()
	c.setCut(nil)
}

func (c *cluster) setCut(cut map[*node][]string) { c.t.Helper(); c.must(c.setSwitches(cut)) }

// setSwitches sets the fault switches of all nodes.
func (c *cluster) setSwitches(cut map[*node][]string) error {
	c.mu.Lock()
	c.cut = cut
	c.mu.Unlock()
	for _, n := range c.nodes {
		tokens := cut[n]
		// A node reads this file when it starts.
		if err := os.WriteFile(n.fault+".cut", switchRequest(tokens), 0o644); err != nil {
			return err
		}
	}
	var wg sync.WaitGroup
	errs := make([]error, len(c.nodes))
	for i, n := range c.nodes {
		n.mu.Lock()
		reachable := n.proc != nil && !n.stopped
		n.mu.Unlock()
		if reachable {
			wg.Go(func() { errs[i] = n.setSwitch(cut[n]) })
		}
	}
	wg.Wait()
	return errors.Join(errs...)
}

// switchRequest returns the JSON line that tells a fault switch which traffic to drop.
func switchRequest(tokens []string) []byte {
	line, err := json.Marshal(map[string][]string{"cut": append([]string{}, tokens...)})
	if err != nil {
		panic(err) // strings always marshal
	}
	return append(line, '\n')
}

// setSwitch sends a request to a running node's fault switch and waits for the response. It
// retries, because a process that has just started may not have opened the socket yet.
func (n *node) setSwitch(tokens []string) error {
	throw := func() error {
		conn, err := net.DialTimeout("unix", n.fault, time.Second)
		if err != nil {
			return err
		}
		defer conn.Close()
		if err := conn.SetDeadline(time.Now().Add(5 * time.Second)); err != nil {
			return err
		}
		if _, err := conn.Write(switchRequest(tokens)); err != nil {
			return err
		}
		var answer struct {
			OK    bool
			Error string
		}
		if err := json.NewDecoder(conn).Decode(&answer); err != nil {
			return err
		}
		if !answer.OK {
			return errors.New(answer.Error)
		}
		return nil
	}
	var last error
	if !eventually(10*time.Second, func() bool { last = throw(); return last == nil || !n.running() }) {
		return fmt.Errorf("fault switch of %s: %w", n, last)
	}
	return nil
}

// eventually polls cond until it returns true or the timeout expires, and reports whether it
// returned true.
func eventually(within time.Duration, cond func() bool) bool {
	deadline := time.Now().Add(within)
	backoff := retry.Backoff{Min: 2 * time.Millisecond, Max: 50 * time.Millisecond}
	for !cond() {
		if time.Now().After(deadline) {
			return false
		}
		time.Sleep(backoff.Next())
	}
	return true
}

// wait polls cond and fails the test if it does not become true in time.
func (c *cluster) wait(within time.Duration, what string, cond func() bool) {
	c.t.Helper()
	if !eventually(within, cond) {
		c.t.Fatalf("not within %v: %s\n%s", within, what, c.statusTable())
	}
}

// waitReady waits until the node reports that it is ready.
func (c *cluster) waitReady(n *node) {
	c.t.Helper()
	c.waitReadyWithin(30*time.Second, n)
}

func (c *cluster) waitReadyWithin(within time.Duration, n *node) {
	c.t.Helper()
	c.wait(within, n.name+" is ready", func() bool {
		if !n.running() {
			c.t.Fatalf("%s ended while it was to become ready", n)
		}
		ok, _ := n.ready()
		return ok
	})
}

// ready queries the node's /readyz, and returns whether the node is ready and the response body.
func (n *node) ready() (ok bool, why string) {
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Second)
	defer cancel()
	code, body, err := get(ctx, n, "/readyz")
	return err == nil && code == http.StatusOK, string(body)
}

// metric returns the value of one of the node's metrics. ok is false if the node does not respond
// or has no such metric.
func (n *node) metric(name string) (value string, ok bool) {
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Second)
	defer cancel()
	_, body, err := get(ctx, n, "/metrics")
	if err != nil {
		return "", false
	}
	for line := range strings.Lines(string(body)) {
		if rest, found := strings.CutPrefix(line, name+" "); found {
			return strings.TrimSpace(rest), true
		}
	}
	return "", false
}

// status returns the node's replica status, or false if the node does not respond.
func (n *node) status() (command.ReplicaStatus, bool) {
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Second)
	defer cancel()
	return n.statusIn(ctx)
}

func (n *node) statusIn(ctx context.Context) (command.ReplicaStatus, bool) {
	var s command.ReplicaStatus
	code, body, err := get(ctx, n, "/v1/replica/status")
	if err != nil || code != http.StatusOK || json.Unmarshal(body, &s) != nil {
		return s, false
	}
	return s, true
}

// waitLeader waits until one of the given nodes (by default, any voter) is the leader and has
// served a consistent read, and returns that node.
func (c *cluster) waitLeader(among ...*node) *node {
	c.t.Helper()
	if len(among) == 0 {
		among = c.voters()
	}
	var leader *node
	c.wait(20*time.Second, fmt.Sprintf("one of %v leads", among), func() bool {
		for _, n := range among {
			if s, ok := n.status(); !ok || s.Mode != "leader" {
				continue
			}
			ctx, cancel := context.WithTimeout(context.Background(), 2*time.Second)
			code, _, err := get(ctx, n, "/v1/kv/none?consistent")
			cancel()
			if err == nil && (code == http.StatusOK || code == http.StatusNotFound) {
				leader = n
				return true
			}
		}
		return false
	})
	return leader
}

// waitInSync waits until the given nodes (by default, all running nodes) have the same revision and
// lineage, and returns their common status. Two lineages at the same revision mean that the
// replicas have diverged, which fails the test immediately.
func (c *cluster) waitInSync(within time.Duration, nodes ...*node) workload.Status {
	c.t.Helper()
	if len(nodes) == 0 {
		nodes = slices.DeleteFunc(slices.Clone(c.nodes), func(n *node) bool { return !n.running() })
	}
	ctx, cancel := context.WithTimeout(context.Background(), within)
	defer cancel()
	var apis []*workload.Node
	for _, n := range nodes {
		apis = append(apis, n.api())
	}
	s, err := workload.AwaitInSync(ctx, apis)
	if err != nil {
		c.t.Fatalf("%v\n%s", err, c.statusTable())
	}
	return s
}

// statusTable formats the status of every node for the output of a failed test.
func (c *cluster) statusTable() string {
	var b strings.Builder
	c.mu.Lock()
	for _, n := range c.nodes {
		if tokens := c.cut[n]; len(tokens) > 0 {
			fmt.Fprintf(&b, "cut at %s: %q\n", n, tokens)
		}
	}
	c.mu.Unlock()
	for _, n := range c.nodes {
		if !n.running() {
			fmt.Fprintf(&b, "  %-4s not running\n", n)
			continue
		}
		s, ok := n.status()
		if !ok {
			fmt.Fprintf(&b, "  %-4s runs, no answer\n", n)
			continue
		}
		fmt.Fprintf(&b, "  %-4s %-8s %-12s revision %-8d lineage %s  raft index %-8d staleness %d ms  failed probes %d\n",
			n, s.Mode, s.Status, s.Applied, s.Lineage, s.AppliedIndex, s.Staleness, s.FailedRequests)
	}
	return b.String()
}

// close runs at the end of every test. It does the final check and then kills all processes.
func (c *cluster) close() {
	defer c.killAll()
	if c.t.Failed() {
		c.t.Logf("state at the end:\n%s", c.statusTable())
		return
	}
	for _, n := range c.nodes {
		n.mu.Lock()
		ended, stopped := n.state != nil && !n.exitExpected, n.stopped
		n.mu.Unlock()
		if ended {
			c.t.Errorf("%s ended by itself: %v", n, n.state)
			return
		}
		if stopped {
			c.resume(n)
		}
	}
	if !c.skipFinalCheck {
		c.finalCheck()
	}
}

// finalCheck heals all partitions, starts all stopped nodes, and requires all nodes to reach the
// same revision and lineage.
func (c *cluster) finalCheck() {
	c.t.Helper()
	if !slices.ContainsFunc(c.nodes, (*node).running) {
		return // never started, as in tests of startup errors
	}
	c.heal()
	for _, n := range c.nodes {
		if !n.running() {
			c.start(n)
		}
	}
	for _, n := range c.nodes {
		c.waitReady(n)
	}
	c.waitInSync(60 * time.Second)
}

// killAll kills all processes and checks their logs for panics. It removes the cluster's directory
// unless the test has failed.
func (c *cluster) killAll() {
	for _, n := range c.nodes {
		n.mu.Lock()
		proc, ended := n.proc, n.ended
		n.exitExpected = true
		n.mu.Unlock()
		if proc != nil {
			proc.Kill()
			<-ended
		}
	}
	for _, n := range c.nodes {
		if line := findPanic(n.log); line != "" {
			c.t.Errorf("%s logged %q", n, line)
		}
	}
	if !c.t.Failed() {
		os.RemoveAll(c.dir)
		return
	}
	c.t.Logf("logs and data are kept in %s", c.dir)
	for _, n := range c.nodes {
		if tail := lastLines(n.log, 12); tail != "" {
			c.t.Logf("end of %s:\n%s", n.log, tail)
		}
	}
}

// findPanic returns the first line of a log that reports a crash or a data race, or "" if there is
// none.
func findPanic(log string) string {
	f, err := os.Open(log)
	if err != nil {
		return ""
	}
	defer f.Close()
	lines := bufio.NewScanner(f)
	lines.Buffer(nil, 1<<20)
	for lines.Scan() {
		for _, sign := range []string{"panic: ", "fatal error: ", "WARNING: DATA RACE", "unexpected fault address"} {
			if strings.HasPrefix(lines.Text(), sign) {
				return lines.Text()
			}
		}
	}
	return ""
}

func lastLines(file string, n int) string {
	b, err := os.ReadFile(file)
	if err != nil {
		return ""
	}
	lines := bytes.Split(bytes.TrimRight(b, "\n"), []byte("\n"))
	return string(bytes.Join(lines[max(0, len(lines)-n):], []byte("\n")))
}

// run runs a CLI command against node n and returns its output.
func (c *cluster) run(within time.Duration, n *node, args ...string) (stdout, stderr string, err error) {
	ctx, cancel := context.WithTimeout(context.Background(), within)
	defer cancel()
	cmd := exec.CommandContext(ctx, c.bin, args...)
	cmd.Env = slices.Concat(os.Environ(), c.env, []string{"HOLDFAST_HTTP_ADDR=" + n.http})
	var out, errs bytes.Buffer
	cmd.Stdout, cmd.Stderr = &out, &errs
	err = cmd.Run()
	return out.String(), errs.String(), err
}

// onLogStores runs the i-th scenario of a list as a subtest. Scenarios alternate between the two
// log stores, so that both are covered; with -long each runs on both. (TestJepsen picks a random
// log store for each cluster.)
func onLogStores(t *testing.T, i int, name string, run func(t *testing.T, o option)) {
	kinds := []string{"wal", "boltdb"}
	if !*longFlag {
		kinds = kinds[i%2 : i%2+1]
	}
	for _, kind := range kinds {
		t.Run(name+"/"+kind, func(t *testing.T) { run(t, withLogStore(kind)) })
	}
}

// wipe removes the data directory of a stopped node.
func (c *cluster) wipe(n *node) {
	c.t.Helper()
	if n.running() {
		c.t.Fatalf("%s runs: its data cannot be removed", n)
	}
	if err := os.RemoveAll(n.data); err != nil {
		c.t.Fatal(err)
	}
}
