package clustertests

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/cluster-tests/fault"
	"github.com/holdfast-db/holdfast/cluster-tests/workload"
)

// composeRuntime runs the three-site cluster of docker-compose.yml. Docker kills, stops and pauses
// the containers. Partitions use firewall rules inside the containers' network namespaces, which
// requires root on the host.
var composeRuntime = platform{
	name:      "compose",
	maxRounds: 6,
	fixed:     &setup{nodes: threeSites, logStore: "wal"},
	unavailable: func() string {
		switch {
		case os.Getenv("HOLDFAST_IMAGE") == "":
			return "HOLDFAST_IMAGE names no image; make jepsen builds one"
		case os.Geteuid() != 0:
			return "firewalls inside containers need root"
		case exec.Command("docker", "version").Run() != nil:
			return "Docker does not answer"
		}
		for _, program := range []string{"nsenter", "nft"} {
			if _, err := exec.LookPath(program); err != nil {
				return "it needs the program " + program
			}
		}
		return ""
	},
	start: func(t, _ testing.TB, _ setup) testbed {
		d := newComposed(t)
		d.up()
		return d
	},
}

// Members implements fault.Target.
func (d *composeCluster) Members() []fault.Member { return membersOf(d.nodes) }

// Leader implements fault.Target.
func (d *composeCluster) Leader(ctx context.Context) (string, bool) { return leaderOf(ctx, d.nodes) }

// Running implements fault.Target.
func (d *composeCluster) Running(name string) bool {
	out, err := d.run("docker", "inspect", "-f", "{{.State.Running}}", d.prefix+"-"+name)
	return err == nil && out == "true"
}

// Ready implements fault.Target.
func (d *composeCluster) Ready(_ context.Context, name string) bool {
	ok, _ := d.node(name).ready()
	return ok
}

func (d *composeCluster) node(name string) *node {
	return d.nodes[slices.IndexFunc(d.nodes, func(n *node) bool { return n.name == name })]
}

// Block implements fault.Target. A restarted container has a new namespace, so Start sets the rules
// again.
func (d *composeCluster) Block(_ context.Context, pairs []fault.Pair) error {
	d.blocked = pairs
	return d.setFirewalls(d.names()...)
}

// setFirewalls installs the firewall rules in the named containers that are running. The rules
// cover all addresses of a node, because it has one on each of its networks and uses whichever
// Docker resolves.
func (d *composeCluster) setFirewalls(names ...string) error {
	addresses := map[string][]string{}
	for _, n := range d.nodes {
		out, err := d.run("docker", "inspect", "-f", "{{range .NetworkSettings.Networks}}{{.IPAddress}} {{end}}", d.container(n))
		if err != nil {
			return err
		}
		addresses[n.name] = strings.Fields(out)
	}
	return d.each(names, func(name string) error {
		pid, err := d.run("docker", "inspect", "-f", "{{.State.Pid}}", d.prefix+"-"+name)
		if err != nil || pid == "0" {
			return err
		}
		rules := "add table inet lab\nadd chain inet lab cut { type filter hook input priority 1; }\nflush chain inet lab cut\n"
		for _, p := range d.blocked {
			for _, addr := range addresses[p.From] {
				if p.To == name {
					rules += fmt.Sprintf("add rule inet lab cut ip saddr %s drop\n", addr)
				}
			}
		}
		cmd := exec.Command("nsenter", "-t", pid, "-n", "nft", "-f", "-")
		cmd.Stdin = strings.NewReader(rules)
		if out, err := cmd.CombinedOutput(); err != nil {
			return fmt.Errorf("firewall of %s: %w: %s", name, err, out)
		}
		return nil
	})
}

func (d *composeCluster) names() []string {
	names := make([]string, len(d.nodes))
	for i, n := range d.nodes {
		names[i] = n.name
	}
	return names
}

// each calls do for all names concurrently, and returns the first error.
func (d *composeCluster) each(names []string, do func(name string) error) error {
	var wg sync.WaitGroup
	errs := make([]error, len(names))
	for i, name := range names {
		wg.Go(func() { errs[i] = do(name) })
	}
	wg.Wait()
	for _, err := range errs {
		if err != nil {
			return err
		}
	}
	return nil
}

// Kill implements fault.Target.
func (d *composeCluster) Kill(_ context.Context, names ...string) error {
	return d.each(names, func(name string) error {
		if !d.Running(name) {
			return nil
		}
		_, err := d.run("docker", "kill", d.prefix+"-"+name)
		return err
	})
}

// Stop implements fault.Target.
func (d *composeCluster) Stop(_ context.Context, name string) error {
	_, err := d.run("docker", "stop", d.prefix+"-"+name)
	return err
}

// Start implements fault.Target. It sets the firewall as soon as the container has a namespace,
// which is a few milliseconds after its process has started.
func (d *composeCluster) Start(_ context.Context, names ...string) error {
	err := d.each(names, func(name string) error {
		_, err := d.run("docker", "start", d.prefix+"-"+name)
		return err
	})
	if err != nil || len(d.blocked) == 0 {
		return err
	}
	return d.setFirewalls(d.names()...) // addresses may have changed
}

// Pause implements fault.Target.
func (d *composeCluster) Pause(_ context.Context, names ...string) error {
	return d.setPaused("pause", "running", names)
}

// Resume implements fault.Target.
func (d *composeCluster) Resume(_ context.Context, names ...string) error {
	return d.setPaused("unpause", "paused", names)
}

func (d *composeCluster) setPaused(order, from string, names []string) error {
	return d.each(names, func(name string) error {
		if out, err := d.run("docker", "inspect", "-f", "{{.State.Status}}", d.prefix+"-"+name); err != nil || out != from {
			return err
		}
		_, err := d.run("docker", order, d.prefix+"-"+name)
		return err
	})
}

func (d *composeCluster) clients() []*workload.Node { return clientsOf(d.nodes) }

func (d *composeCluster) recover(within time.Duration) {
	d.t.Helper()
	for _, n := range d.nodes {
		d.wait(within, n.name+" is ready again", func() bool { ok, _ := n.ready(); return ok })
	}
	d.waitInSync(within)
}

func (d *composeCluster) setOnStateLoss(func(string)) {} // containers never lose state

func (d *composeCluster) directory() string { return d.dir }
