package jepsen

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
	"github.com/holdfast-db/holdfast/cluster-tests/harness"
	"github.com/holdfast-db/holdfast/cluster-tests/workload"
)

// composeRuntime runs the three-site cluster of docker-compose.yml. Docker kills, stops and pauses
// the containers. Partitions use firewall rules inside the containers' network namespaces, which
// requires root on the host.
var composeRuntime = platform{
	name:      "compose",
	maxRounds: 6,
	fixed:     &setup{nodes: harness.ThreeSites, logStore: "wal"},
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
		d := &composeTarget{harness.NewComposed(t)}
		d.Up()
		return d
	},
}

// composeTarget injects faults into containers.
type composeTarget struct{ *harness.ComposeCluster }

// Members implements fault.Target.
func (d *composeTarget) Members() []fault.Member { return membersOf(d.Nodes) }

// Leader implements fault.Target.
func (d *composeTarget) Leader(ctx context.Context) (string, bool) { return leaderOf(ctx, d.Nodes) }

// Running implements fault.Target.
func (d *composeTarget) Running(name string) bool {
	out, err := d.Run("docker", "inspect", "-f", "{{.State.Running}}", d.Prefix+"-"+name)
	return err == nil && out == "true"
}

// Ready implements fault.Target.
func (d *composeTarget) Ready(_ context.Context, name string) bool {
	ok, _ := d.node(name).Ready()
	return ok
}

func (d *composeTarget) node(name string) *harness.Node {
	return d.Nodes[slices.IndexFunc(d.Nodes, func(n *harness.Node) bool { return n.Name == name })]
}

// Block implements fault.Target. A restarted container has a new namespace, so Start sets the rules
// again.
func (d *composeTarget) Block(_ context.Context, pairs []fault.Pair) error {
	d.Blocked = pairs
	return d.setFirewalls(d.names()...)
}

// setFirewalls installs the firewall rules in the named containers that are running. The rules
// cover all addresses of a node, because it has one on each of its networks and uses whichever
// Docker resolves.
func (d *composeTarget) setFirewalls(names ...string) error {
	addresses := map[string][]string{}
	for _, n := range d.Nodes {
		out, err := d.Run("docker", "inspect", "-f", "{{range .NetworkSettings.Networks}}{{.IPAddress}} {{end}}", d.Container(n))
		if err != nil {
			return err
		}
		addresses[n.Name] = strings.Fields(out)
	}
	return d.each(names, func(name string) error {
		pid, err := d.Run("docker", "inspect", "-f", "{{.State.Pid}}", d.Prefix+"-"+name)
		if err != nil || pid == "0" {
			return err
		}
		rules := "add table inet lab\nadd chain inet lab cut { type filter hook input priority 1; }\nflush chain inet lab cut\n"
		for _, p := range d.Blocked {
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

func (d *composeTarget) names() []string {
	names := make([]string, len(d.Nodes))
	for i, n := range d.Nodes {
		names[i] = n.Name
	}
	return names
}

// each calls do for all names concurrently, and returns the first error.
func (d *composeTarget) each(names []string, do func(name string) error) error {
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
func (d *composeTarget) Kill(_ context.Context, names ...string) error {
	return d.each(names, func(name string) error {
		if !d.Running(name) {
			return nil
		}
		_, err := d.Run("docker", "kill", d.Prefix+"-"+name)
		return err
	})
}

// Stop implements fault.Target.
func (d *composeTarget) Stop(_ context.Context, name string) error {
	_, err := d.Run("docker", "stop", d.Prefix+"-"+name)
	return err
}

// Start implements fault.Target. It sets the firewall as soon as the container has a namespace,
// which is a few milliseconds after its process has started.
func (d *composeTarget) Start(_ context.Context, names ...string) error {
	err := d.each(names, func(name string) error {
		_, err := d.Run("docker", "start", d.Prefix+"-"+name)
		return err
	})
	if err != nil || len(d.Blocked) == 0 {
		return err
	}
	return d.setFirewalls(d.names()...) // addresses may have changed
}

// Pause implements fault.Target.
func (d *composeTarget) Pause(_ context.Context, names ...string) error {
	return d.setPaused("pause", "running", names)
}

// Resume implements fault.Target.
func (d *composeTarget) Resume(_ context.Context, names ...string) error {
	return d.setPaused("unpause", "paused", names)
}

func (d *composeTarget) setPaused(order, from string, names []string) error {
	return d.each(names, func(name string) error {
		if out, err := d.Run("docker", "inspect", "-f", "{{.State.Status}}", d.Prefix+"-"+name); err != nil || out != from {
			return err
		}
		_, err := d.Run("docker", order, d.Prefix+"-"+name)
		return err
	})
}

func (d *composeTarget) clients() []*workload.Node { return clientsOf(d.Nodes) }

func (d *composeTarget) recover(within time.Duration) {
	d.T.Helper()
	for _, n := range d.Nodes {
		d.Wait(within, n.Name+" is ready again", func() bool { ok, _ := n.Ready(); return ok })
	}
	d.WaitInSync(within)
}

func (d *composeTarget) setOnStateLoss(func(string)) {} // containers never lose state

func (d *composeTarget) directory() string { return d.Dir }
