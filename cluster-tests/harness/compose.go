package harness

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/cluster-tests/fault"
	"github.com/holdfast-db/holdfast/command"
)

// ComposeCluster is a cluster that runs in containers under Docker Compose.
type ComposeCluster struct {
	T       testing.TB
	compose []string // `docker compose` or `docker-compose`, with project and files
	Env     []string
	Prefix  string // of container and network names
	Nodes   []*Node
	Blocked []fault.Pair
	Dir     string // receives the logs of a failed test
}

// Run runs a command and returns its combined output.
func (d *ComposeCluster) Run(command ...string) (string, error) {
	ctx, cancel := context.WithTimeout(context.Background(), 3*time.Minute)
	defer cancel()
	cmd := exec.CommandContext(ctx, command[0], command[1:]...)
	cmd.Env = append(os.Environ(), d.Env...)
	out, err := cmd.CombinedOutput()
	if err != nil {
		err = fmt.Errorf("%s: %w\n%s", strings.Join(command, " "), err, out)
	}
	return strings.TrimSpace(string(out)), err
}

func (d *ComposeCluster) Must(command ...string) string {
	d.T.Helper()
	out, err := d.Run(command...)
	if err != nil {
		d.T.Fatal(err)
	}
	return out
}

func (d *ComposeCluster) Container(n *Node) string { return d.Prefix + "-" + n.Name }

// Wait polls cond and fails the test if it does not become true in time.
func (d *ComposeCluster) Wait(within time.Duration, what string, cond func() bool) {
	d.T.Helper()
	if !Eventually(within, cond) {
		d.T.Fatalf("not within %v: %s", within, what)
	}
}

// WaitInSync waits until all nodes have the same revision and lineage.
func (d *ComposeCluster) WaitInSync(within time.Duration) command.ReplicaStatus {
	d.T.Helper()
	var all []command.ReplicaStatus
	d.Wait(within, "all five nodes are caught up", func() bool {
		all = nil
		for _, n := range d.Nodes {
			s, ok := n.Status()
			if !ok {
				return false
			}
			all = append(all, s)
		}
		return !slices.ContainsFunc(all, func(s command.ReplicaStatus) bool {
			return s.Applied == 0 || s.Applied != all[0].Applied || s.Lineage != all[0].Lineage
		})
	})
	return all[0]
}

// NewComposed prepares the cluster of docker-compose.yml with the image named by HOLDFAST_IMAGE.
// The cluster is removed when the test ends.
func NewComposed(t testing.TB) *ComposeCluster {
	t.Helper()
	return ComposedOf(t, "holdfast-ct", ThreeSites, "../../docker-compose.yml")
}

// ComposedOf is like NewComposed, for any Compose files that define the given nodes.
func ComposedOf(t testing.TB, prefix string, specs []Spec, files ...string) *ComposeCluster {
	t.Helper()
	image := os.Getenv("HOLDFAST_IMAGE")
	if image == "" {
		t.Fatal("HOLDFAST_IMAGE names no image; make compose-test builds one")
	}
	dir, err := os.MkdirTemp(*keepFlag, "hf-")
	if err != nil {
		t.Fatal(err)
	}
	d := &ComposeCluster{T: t, Prefix: prefix, Dir: dir}
	d.Env = []string{"HOLDFAST_IMAGE=" + image, "HOLDFAST_PREFIX=" + d.Prefix, "HOLDFAST_TLS=auto", "HOLDFAST_TLS_SECRET=the secret of a composed cluster"}
	for _, s := range specs {
		n := &Node{Spec: s, HTTP: FreePort(t), Log: filepath.Join(dir, s.Name+".log")}
		_, port, _ := strings.Cut(n.HTTP, ":")
		d.Env = append(d.Env, "HOLDFAST_PORT_"+strings.ToUpper(n.Name)+"="+port)
		d.Nodes = append(d.Nodes, n)
	}
	d.compose = []string{"docker", "compose"}
	if _, err := d.Run("docker", "compose", "version"); err != nil {
		d.compose = []string{"docker-compose"}
	}
	d.compose = append(d.compose, "-p", d.Prefix)
	for _, file := range files {
		d.compose = append(d.compose, "-f", file)
	}
	d.Run(d.down()...) // clean up after an interrupted run
	t.Cleanup(d.close)
	OnInterrupt(t, func() { _, _ = d.Run(d.down()...) })
	return d
}

func (d *ComposeCluster) down() []string {
	return append(slices.Clone(d.compose), "down", "-v", "--timeout", "15")
}

// Compose runs a Compose command on the cluster's files.
func (d *ComposeCluster) Compose(args ...string) {
	d.T.Helper()
	d.Must(slices.Concat(d.compose, args)...)
}

// Up starts all containers and waits until they are healthy.
func (d *ComposeCluster) Up() {
	d.T.Helper()
	d.Compose("up", "-d", "--no-build")
	d.WaitHealthy(d.Nodes...)
}

// WaitHealthy waits until the nodes' containers pass their health checks.
func (d *ComposeCluster) WaitHealthy(nodes ...*Node) {
	d.T.Helper()
	for _, n := range nodes {
		d.Wait(90*time.Second, n.Name+" is healthy", func() bool {
			health, err := d.Run("docker", "inspect", "-f", "{{.State.Health.Status}}", d.Container(n))
			return err == nil && health == "healthy"
		})
	}
}

// close checks the logs for panics and removes the containers. It keeps the logs if the test has
// failed.
func (d *ComposeCluster) close() {
	for _, n := range d.Nodes {
		logs, err := d.Run("docker", "logs", d.Container(n))
		if err == nil {
			err = os.WriteFile(n.Log, []byte(logs), 0o644)
		}
		if err != nil {
			d.T.Errorf("logs of %s: %v", n, err)
		} else if line := findPanic(n.Log); line != "" {
			d.T.Errorf("%s logged %q", n, line)
		}
	}
	if d.T.Failed() {
		for _, n := range d.Nodes {
			state, _ := d.Run("docker", "inspect", "-f", "{{json .State}}", d.Container(n))
			d.T.Logf("%s: %s\n%s", n, state, LastLines(n.Log, 20))
		}
		d.T.Logf("logs are kept in %s", d.Dir)
	} else {
		os.RemoveAll(d.Dir)
	}
	if _, err := d.Run(d.down()...); err != nil {
		d.T.Errorf("down: %v", err)
	}
}
