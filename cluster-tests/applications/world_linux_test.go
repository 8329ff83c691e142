package applications

import (
	"context"
	"encoding/json"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/cluster-tests/harness"
	"github.com/holdfast-db/holdfast/cluster-tests/peers/appload"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/testutil/faultfs"
)

const (
	appHost   = "app" // runs the applications, and an edge of this name
	proxyHost = "proxy"
	deadline  = 2 * time.Minute // for each step of the setup
)

// world is a cluster from holdfast init with the hosts around it. Applications use the nodes' network,
// which has faults. The test uses the lab's other network, and a plain HTTP port.
type world struct {
	*harness.Cluster
	logs    string // directory
	disks   map[string]*faultfs.FS
	pool    []*harness.Node // the nodes that the routes lead to, beginning with the victim
	token   string          // of the applications
	witness *client.Client  // at a voter that stays healthy
}

// onOneNetwork returns specs whose hosts share a bridge. holdfast init assigns their real sites.
func onOneNetwork(role command.Role, names ...string) (specs []harness.Spec) {
	for _, name := range names {
		specs = append(specs, harness.Spec{Name: name, Site: "home", Role: role})
	}
	return specs
}

// newWorld starts the cluster for a fault. The lab also gets the hosts in more.
func newWorld(t *testing.T, f fault, more ...harness.Spec) *world {
	w := &world{logs: filepath.Join(*outFlag, f.name)}
	members := slices.Concat(harness.Voters, onOneNetwork(command.RoleLearner, "e1", "e2"))
	edge := onOneNetwork(command.RoleEdge, appHost)
	// The applications' address is far from those of all members, or glibc would sort the nearest first.
	lab := harness.NewLab(t, slices.Concat(members, etcdMembers, onOneNetwork("", proxyHost), edge, more))
	options := []harness.Option{harness.InLab(lab)}
	if f.needsDisks {
		var onDisks harness.Option
		w.disks, onDisks = harness.WithDisks(t, "n1", "n2", "n3", "m1", "m2", "m3")
		options = append(options, onDisks)
	}
	w.Cluster = harness.NewCluster(t, slices.Concat(members, edge), options...)
	w.SkipFinalCheck = true // it has no token
	w.Must(os.RemoveAll(w.logs))
	w.Must(os.MkdirAll(w.logs, 0o755))
	w.pool = w.Voters()
	if f.atLearner {
		w.pool = w.Named("e1", "e2")
	}
	leader := w.startVoters()
	if f.atLearner {
		for _, n := range w.pool {
			w.add(n, "--site", "east")
		}
	} else {
		w.pool = startingWith(leader, w.pool)
	}
	w.connect(harness.Without(w.Voters(), leader)[0])
	return w
}

func startingWith(first *harness.Node, all []*harness.Node) []*harness.Node {
	return append([]*harness.Node{first}, harness.Without(all, first)...)
}

func (w *world) startVoters() (leader *harness.Node) {
	args := []string{"init", "--out", w.path("cluster")}
	for _, n := range w.Voters() {
		args = append(args, "--voter", n.Name+"="+w.ip(n.Name))
	}
	w.output(exec.Command(w.Bin, args...))
	for _, n := range w.Voters() {
		w.startAgent(n)
	}
	for _, n := range w.Voters() {
		w.WaitReady(n)
	}
	w.Wait(deadline, "the management token works", func() bool { return w.admin("acl", "token", "list").Run() == nil })
	w.Wait(deadline, "a voter leads", func() bool {
		leader = w.leader()
		return leader != nil
	})
	return leader
}

// leader returns the leader according to the first voter, or nil.
func (w *world) leader() *harness.Node {
	_, address := w.StatusOf(w.Nodes[0], "GET", "/v1/status/leader", "")
	for _, n := range w.Voters() {
		if strings.Contains(address, n.Raft) {
			return n
		}
	}
	return nil
}

// add starts a learner or an edge, with the given flags of holdfast init add.
func (w *world) add(n *harness.Node, flags ...string) {
	args := []string{"init", "add", "--out", w.path("cluster"), "--" + string(n.Role), n.Name + "=" + w.ip(n.Name)}
	w.output(w.admin(append(args, flags...)...))
	w.startAgent(n)
	w.WaitReady(n)
}

func (w *world) startAgent(n *harness.Node) {
	n.Log = filepath.Join(w.logs, n.Name+".log")
	n.Args = []string{"agent", "--config", w.path("cluster", n.Name, "holdfast.yaml"), "--data-dir", n.Data, "--http", n.HTTP, "--require-tls=false"}
	if slices.Contains(w.pool, n) {
		n.Args = append(n.Args, "--http-names", "nodes.test,proxy.test,service.test", "--proxies", w.ip(proxyHost))
	}
	w.Start(n)
}

// connect creates the applications' token, and the witness at n.
func (w *world) connect(n *harness.Node) {
	var token struct{ SecretID string }
	w.Must(json.Unmarshal(w.output(w.admin("acl", "token", "create", "--json", "--write-prefix", "app/", "--sessions")), &token))
	w.token = token.SecretID
	var err error
	w.witness, err = client.New(client.Config{Addresses: []string{n.HTTP}, Token: w.token})
	w.Must(err)
	w.T.Cleanup(func() { w.witness.Close() })
	w.Wait(deadline, "the applications' token works", func() bool { return w.change(w.T.Context(), "0") == nil })
}

func (w *world) change(ctx context.Context, value string) error {
	_, _, err := w.witness.Put(ctx, appload.WatchedKey, []byte(value))
	return err
}

func (w *world) holder(key string) string {
	request := harness.Request(w.T, "GET", "http://"+w.pool[1].HTTP+"/v1/kv/"+key+"?consistent", "")
	request.Header.Set("X-Consul-Token", w.token)
	var entries []struct{ Session string }
	if err := harness.DoJSON(nil, request, &entries); err != nil {
		w.T.Log(err) // some locks are deleted with their session
		return ""
	}
	return entries[0].Session
}

// admin returns a command of the CLI with the management token, on the first voter's host.
func (w *world) admin(args ...string) *exec.Cmd {
	return w.command("n1", "sh", append([]string{"-c", `. "$0" && exec "$@"`, w.path("cluster", "admin.env"), w.Bin}, args...)...)
}

func (w *world) command(host, program string, args ...string) *exec.Cmd {
	program, args = w.Lab.Command(host, program, args)
	cmd := exec.Command(program, args...)
	cmd.Dir = w.Dir
	return cmd
}

func (w *world) output(cmd *exec.Cmd) []byte {
	w.T.Helper()
	var stderr strings.Builder
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		w.T.Fatalf("%s: %v: %s", cmd, err, &stderr)
	}
	return out
}

// spawn runs a program on a host until the test ends. The program has the world's own /etc/hosts, and a
// PID namespace, so that its children end with it.
func (w *world) spawn(host string, out io.Writer, program ...string) {
	const script = `mount --bind hosts /etc/hosts && "$@"; echo "exited with status $?"`
	args := []string{"--pid", "--ipc", "--kill-child", "--mount-proc", "sh", "-c", script, "sh"}
	cmd := w.command(host, "unshare", append(args, program...)...)
	cmd.Env = []string{"PATH=" + os.Getenv("PATH"), "HOME=" + w.Dir, "HOLDFAST_TOKEN=" + w.token, "HOLDFAST_CA_FILE=" + w.path("trusted.pem")}
	cmd.Stdout, cmd.Stderr = out, out
	cmd.SysProcAttr = harness.DieWithParent()
	w.Must(harness.Spawn(cmd.Start))
	w.T.Cleanup(func() {
		_ = cmd.Process.Kill() // it may have ended
		_ = cmd.Wait()
	})
}

// every calls step at once, and then at each interval until the test ends.
func (w *world) every(interval time.Duration, step func()) {
	var running sync.WaitGroup
	w.T.Cleanup(running.Wait)
	running.Go(func() {
		ticks := time.Tick(interval)
		for w.T.Context().Err() == nil {
			step()
			select {
			case <-ticks:
			case <-w.T.Context().Done():
			}
		}
	})
}

func (w *world) logFile(name string) *os.File {
	f, err := os.Create(filepath.Join(w.logs, name+".log"))
	w.Must(err)
	w.T.Cleanup(func() { f.Close() })
	return f
}

func (w *world) read(path string) string {
	text, err := os.ReadFile(path)
	w.Must(err)
	return string(text)
}

func (w *world) ip(host string) string { return w.Lab.Hosts[host].Addr }

func (w *world) path(parts ...string) string { return filepath.Join(w.Dir, filepath.Join(parts...)) }
