package devcmd

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"

	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/agentcmd"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/clitest"
	"github.com/holdfast-db/holdfast/cmd/holdfast/devtools/devcluster"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
)

// output is a buffer that a test can read while a process writes to it.
type output struct {
	mu sync.Mutex
	b  bytes.Buffer
}

func (o *output) Write(b []byte) (int, error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.b.Write(b)
}

func (o *output) String() string {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.b.String()
}

// devRun is a running `holdfast dev` process.
type devRun struct {
	t    *testing.T
	dir  string
	cmd  *exec.Cmd
	out  output
	errs output
	done chan struct{}
	args []string
}

func shortDir(t *testing.T) string {
	t.Helper()
	dir, err := os.MkdirTemp("", "dev") // short enough for socket paths
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = os.RemoveAll(dir) })
	return dir
}

func startDev(t *testing.T, dir string, more ...string) *devRun {
	t.Helper()
	d := &devRun{t: t, dir: dir, done: make(chan struct{})}
	d.args = append([]string{"dev", "--dir", dir}, more...)
	d.cmd = exec.Command(os.Args[0], d.args...)
	d.cmd.Env = append(os.Environ(), clitest.FakeAgents+"=1", "HOLDFAST_BOOTSTRAP_EXPECT=nonsense that the nodes must not see")
	d.cmd.Stdout, d.cmd.Stderr = &d.out, &d.errs
	if err := d.cmd.Start(); err != nil {
		t.Fatal(err)
	}
	go func() { _ = d.cmd.Wait(); close(d.done) }()
	t.Cleanup(func() {
		_ = d.cmd.Process.Kill()
		<-d.done
		if t.Failed() {
			t.Logf("dev wrote:\n%s%s", d.out.String(), d.errs.String())
		}
	})
	return d
}

func (d *devRun) awaitOutput(text string) {
	d.t.Helper()
	clitest.Eventually(d.t, fmt.Sprintf("dev writes %q", text), func() bool { return strings.Contains(d.out.String(), text) })
}

func (d *devRun) run(args ...string) clitest.Result {
	d.t.Helper()
	return clitest.Run(d.t, "", append(append([]string{"dev"}, args...), "--dir", d.dir)...)
}

func (d *devRun) nodes() map[string]devcluster.NodeState {
	d.t.Helper()
	var all []devcluster.NodeState
	if r := d.run("status", "--json"); json.Unmarshal([]byte(r.Out), &all) != nil {
		d.t.Fatalf("%+v", r)
	}
	named := map[string]devcluster.NodeState{}
	for _, n := range all {
		named[n.Name] = n
	}
	return named
}

func alive(pid int) bool { return syscall.Kill(pid, 0) == nil }

func TestDev_RunsACluster(t *testing.T) {
	long.Skip(t)
	dir := filepath.Join(shortDir(t), "cluster")
	httpPort, raftPort := clitest.FreePorts(t, 5), clitest.FreePorts(t, 5)
	ports := []string{"--http-port", strconv.Itoa(httpPort), "--raft-port", strconv.Itoa(raftPort)}
	d := startDev(t, dir, ports...)
	d.awaitOutput("Press Ctrl-C to stop")

	// The table names every node with its address and process.
	nodes := d.nodes()
	for i, name := range []string{"n1", "n2", "n3", "e1", "w1"} {
		n := nodes[name]
		if n.URL != fmt.Sprintf("http://127.0.0.1:%d", httpPort+i) || !alive(n.PID) {
			t.Errorf("%+v", n)
		}
		if out := d.out.String(); !strings.Contains(out, n.URL) || !strings.Contains(out, strconv.Itoa(n.PID)) {
			t.Errorf("%s is not in the table", name)
		}
	}
	if s := nodes["n1"].State + nodes["n2"].State + nodes["e1"].State; s != "leaderfollowerlevel" {
		t.Errorf("states %s", s)
	}

	// A second dev command on the same directory is rejected, whatever its ports.
	clitest.Run(t, "", "dev", "--dir", dir).WantError(t, "another holdfast dev is running the cluster in "+dir, "--dir")
	// In another directory it is rejected because the ports are in use, and leaves no files behind.
	other := filepath.Join(filepath.Dir(dir), "other")
	clitest.Run(t, "", append([]string{"dev", "--dir", other}, ports...)...).WantError(t, fmt.Sprintf("port %d, where n1 would listen for clients, is in use", httpPort), "--http-port")
	if _, err := os.Stat(other); !os.IsNotExist(err) {
		t.Errorf("%s was made: %v", other, err)
	}

	// A cut applies to all nodes, including nodes that start later.
	d.run("cut", "east").WantOutput(t, "east is cut off from the other sites\n")
	d.awaitOutput("e1 (east) is cut off, and keeps serving reads from its replica")
	d.run("cut", "east").WantOutput(t, "east is already cut off\n")
	d.run("cut", "mars").WantError(t, `no site "mars"`, "home, east, west")
	d.run("kill", "e1").WantOutput(t, fmt.Sprintf("e1 (pid %d) was killed\n", nodes["e1"].PID))
	d.awaitOutput(fmt.Sprintf("e1 (pid %d) was killed; restart it with holdfast dev start e1", nodes["e1"].PID))
	if alive(nodes["e1"].PID) || d.nodes()["e1"].PID != 0 {
		t.Error("e1 still runs")
	}
	d.run("kill", "e1").WantError(t, "e1 is not running", "dev start e1")
	if r := d.run("start", "e1"); r.Status != 0 || !strings.HasPrefix(r.Out, "e1 is running again (pid ") {
		t.Errorf("%+v", r)
	}
	d.awaitOutput("e1 (east) started without contact to a leader, and serves reads from its replica")
	d.run("start", "e1").WantError(t, "e1 is already running")
	d.run("start", "x9").WantError(t, `no node "x9"`)
	d.run("heal", "east").WantOutput(t, "east is reconnected\n")
	d.awaitOutput("e1 (east) is in sync again")
	d.run("heal", "east").WantOutput(t, "east was not cut off\n")

	// A leader change is reported. A node that exits by itself stays down.
	if err := os.WriteFile(filepath.Join(dir, "leader"), []byte("n2"), 0o600); err != nil {
		t.Fatal(err)
	}
	d.awaitOutput("n2 is the leader, ")
	if err := os.WriteFile(filepath.Join(dir, "n3.fails"), []byte("disk is gone; replace it"), 0o600); err != nil {
		t.Fatal(err)
	}
	d.run("kill", "n3")
	d.run("start", "n3").WantError(t, "n3 ended: disk is gone; replace it")

	// Press Ctrl-C to stop all nodes.
	nodes = d.nodes()
	if err := d.cmd.Process.Signal(syscall.SIGINT); err != nil {
		t.Fatal(err)
	}
	<-d.done
	if code := d.cmd.ProcessState.ExitCode(); code != 0 || d.errs.String() != "" {
		t.Errorf("status %d, errors %q", code, d.errs.String())
	}
	for name, n := range nodes {
		if n.PID == 0 {
			continue
		}
		if alive(n.PID) {
			t.Errorf("%s still runs", name)
		}
		if log, err := os.ReadFile(n.Log); !strings.Contains(string(log), "stopped: ") {
			t.Errorf("%s was not stopped by a signal it could catch: %q, %v", name, log, err)
		}
	}
	d.run("status").WantError(t, "no dev cluster is running in "+dir)

	// The next run reuses the ports of this one, and rejects different node ports.
	clitest.Run(t, "", "dev", "--dir", dir, "--raft-port", strconv.Itoa(raftPort+100)).WantError(t, fmt.Sprintf("--raft-port %d", raftPort))
	if err := os.Remove(filepath.Join(dir, "n3.fails")); err != nil {
		t.Fatal(err)
	}
	again := startDev(t, dir)
	again.awaitOutput(fmt.Sprintf("http://127.0.0.1:%d", httpPort))
}

// A test can run a cluster without the command.
func TestDevCluster_RunsThroughItsAPI(t *testing.T) {
	news := &output{}
	cluster, err := devcluster.Open(devcluster.Config{
		Dir: shortDir(t) + "/c", HTTPPort: clitest.FreePorts(t, 5), RaftPort: clitest.FreePorts(t, 5), LogStore: "wal", LogLevel: "info",
		Binary: os.Args[0], Env: append(os.Environ(), clitest.FakeAgents+"=1"),
		OnEvent: func(sentence string) { _, _ = fmt.Fprintln(news, sentence) },
	})
	if err != nil {
		t.Fatal(err)
	}
	if err := cluster.Start(); err != nil {
		t.Error(err)
	}
	if unready, err := cluster.AwaitReady(t.Context()); len(unready) > 0 || err != nil {
		t.Errorf("not ready: %v, %v", unready, err)
	}
	for _, order := range []struct {
		do   func(string) (string, error)
		what string
	}{{cluster.Cut, "east"}, {cluster.Kill, "n2"}, {cluster.StartNode, "n2"}, {cluster.Heal, "east"}} {
		if done, err := order.do(order.what); err != nil || !strings.Contains(done, order.what) {
			t.Errorf("%q, %v", done, err)
		}
	}
	nodes := cluster.Nodes()
	if err := cluster.Close(); err != nil {
		t.Error(err)
	}
	for _, n := range nodes {
		if n.PID == 0 || alive(n.PID) {
			t.Errorf("%s: process %d did not run, or still does", n.Name, n.PID)
		}
	}
	if !strings.Contains(news.String(), "east is reconnected\n") {
		t.Errorf("the news are %q", news.String())
	}
	if _, err := cluster.Cut("east"); err == nil || !strings.Contains(err.Error(), "stopping") {
		t.Errorf("after the end: %v", err)
	}
}

func TestDev_NodesExitWhenItIsKilled(t *testing.T) {
	d := startDev(t, shortDir(t), "--http-port", strconv.Itoa(clitest.FreePorts(t, 5)), "--raft-port", strconv.Itoa(clitest.FreePorts(t, 5)))
	d.awaitOutput("Press Ctrl-C to stop")
	nodes := d.nodes()
	if err := d.cmd.Process.Kill(); err != nil {
		t.Fatal(err)
	}
	<-d.done
	for name, n := range nodes {
		clitest.Eventually(t, name+" has ended", func() bool { return exited(n.PID) })
	}
}

// exited reports whether a process has exited. It counts zombies too, because an orphan stays one
// until init reaps it.
func exited(pid int) bool {
	b, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	if err != nil {
		return !alive(pid)
	}
	_, after, _ := strings.Cut(string(b), ") ")
	return strings.HasPrefix(after, "Z") || strings.HasPrefix(after, "X")
}

func TestDev_ExitsIfANodeFailsToStart(t *testing.T) {
	dir := shortDir(t)
	if err := os.WriteFile(filepath.Join(dir, "dev.json"), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(dir, "w1.fails"), []byte("data directory is of a newer format; upgrade"), 0o600); err != nil {
		t.Fatal(err)
	}
	d := startDev(t, dir, "--http-port", strconv.Itoa(clitest.FreePorts(t, 5)), "--raft-port", strconv.Itoa(clitest.FreePorts(t, 5)))
	<-d.done
	if d.cmd.ProcessState.ExitCode() != 1 || d.errs.String() != "holdfast: w1 ended: data directory is of a newer format; upgrade\n" {
		t.Errorf("status %d, %q", d.cmd.ProcessState.ExitCode(), d.errs.String())
	}
}

func TestDev_RejectsInvalidFlags(t *testing.T) {
	full := shortDir(t)
	if err := os.WriteFile(filepath.Join(full, "thesis.doc"), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	for args, parts := range map[string][]string{
		"--http-port 0":                               {"--http-port 0", "5 ports", "use 1 to 65531"},
		"--raft-port 65535":                           {"--raft-port 65535"},
		"--http-port 9000 --raft-port 9003":           {"overlap"},
		"--http-port 9000 --raft-port 9006 --edges 2": {"7 ports", "overlap"},
		"--edges -1":                                  {"--edges -1", "use 0 to 50"},
		"--edges 51":                                  {"--edges 51", "use 0 to 50"},
		"--dir " + full:                               {full, "is not empty and does not hold a dev cluster"},
		"--dir " + strings.Repeat("/long", 30):        {"too long"},
	} {
		if !strings.Contains(args, "--dir") {
			args += " --dir " + filepath.Join(full, "new")
		}
		clitest.Run(t, "", append([]string{"dev"}, strings.Fields(args)...)...).WantError(t, parts...)
	}
	if entries, err := os.ReadDir(full); err != nil || len(entries) != 1 {
		t.Errorf("%v %v", entries, err)
	}
}

func TestDev_AgentArgumentsAreValid(t *testing.T) {
	cfg := devcluster.Config{Dir: "/d", HTTPPort: 8500, RaftPort: 8300, LogStore: "boltdb", LogLevel: "info", Edges: 4}
	voters := 0
	var edges []string
	for _, n := range cfg.Nodes() {
		var got agentcmd.Config
		args := cfg.AgentArgs(n)
		r := clitest.RunWith(t, func(_ context.Context, c agentcmd.Config) error { got = c; return nil }, "", args...)
		if r.Status != 0 {
			t.Fatalf("%s: %s", n.Name, r.Err)
		}
		if got.Role == command.RoleVoter {
			voters++
		}
		if got.Role == command.RoleEdge {
			edges = append(edges, got.Node+"@"+got.Site)
		}
		wantJoin := 3
		if got.Home {
			wantJoin = 2
		}
		if got.Home != (n.Site == "home") || len(got.Join) != wantJoin || got.FaultSwitch != "/d/"+n.Name+".sock" || got.HTTP != n.HTTP {
			t.Errorf("%+v", got)
		}
	}
	if voters != 3 {
		t.Errorf("%d voters", voters)
	}
	if got, want := strings.Join(edges, " "), "s1a@shop-1 s1b@shop-1 s2a@shop-2 s3a@shop-3"; got != want {
		t.Errorf("the edges are %s, want %s", got, want)
	}
}

func TestDevRows_KeepTheReleasedColumns(t *testing.T) {
	rows := devRows([]devcluster.NodeState{{State: "leader", PID: 7}})
	if got, want := strings.Join(rows[1], ","), ",,,leader,,,7,in sync"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}
