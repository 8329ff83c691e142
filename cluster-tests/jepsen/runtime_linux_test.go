package jepsen

import (
	"context"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"slices"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/holdfast-db/holdfast/cluster-tests/fault"
	"github.com/holdfast-db/holdfast/cluster-tests/harness"
)

// netnsRuntime runs each node in its own network namespace; see harness.Lab.
var netnsRuntime = platform{
	name: "netns",
	grey: true,
	unavailable: func() string {
		if os.Geteuid() != 0 {
			return "networks of namespaces need root"
		}
		for _, program := range []string{"ip", "nft"} {
			if _, err := exec.LookPath(program); err != nil {
				return "networks of namespaces need the program " + program
			}
		}
		return ""
	},
	start: func(t, volumes testing.TB, s setup) testbed {
		placed, trips := slices.Clone(s.nodes), map[string]time.Duration{"dc2": s.spread, "dc3": s.spread}
		maps.Copy(trips, s.trips)
		if s.spread > 0 {
			placed[1].Site, placed[2].Site = "dc2", "dc3"
		}
		l := harness.NewLab(t, placed)
		for _, site := range l.Sites[1:] {
			l.Join(l.Sites[0], site, trips[site], 0)
		}
		grey := harness.NewGreyHosts(l, s.tls)
		if !s.disks || unix.Access("/dev/fuse", unix.R_OK|unix.W_OK) != nil {
			return &hosts{s.processes(t, harness.InLab(l)), grey, l}
		}
		d, onThem := harness.OnDisks(volumes, s.nodes)
		return &diskHosts{hosts: &hosts{s.processes(t, harness.InLab(l), onThem), grey, l}, Disks: d}
	},
}

// diskHosts adds faultfs disks to hosts.
type diskHosts struct {
	*hosts
	*harness.Disks
}

var _ interface {
	fault.Clocks
	fault.Disks
	fault.GreyLinks
	fault.Power
} = (*diskHosts)(nil)

// FailDisk implements fault.Disks.
func (h *diskHosts) FailDisk(ctx context.Context, name string, ill fault.DiskFailure) error {
	h.allowExitUntil(time.Now().Add(time.Hour), name)
	return h.Disks.FailDisk(ctx, name, ill)
}

// HealDisks implements fault.Disks.
func (h *diskHosts) HealDisks(ctx context.Context, names ...string) error {
	// A node that has hit the fault may still be about to exit.
	h.allowExitUntil(time.Now().Add(time.Second), names...)
	return h.Disks.HealDisks(ctx, names...)
}

func (h *diskHosts) allowExitUntil(until time.Time, names ...string) {
	for _, n := range h.Named(names...) {
		n.Mu.Lock()
		n.DiskFaultUntil = until
		n.Mu.Unlock()
	}
}

// LosePower implements fault.Power.
func (h *diskHosts) LosePower(ctx context.Context, seed uint64, names ...string) error {
	err := h.Disks.LosePower(ctx, seed, names...)
	for _, name := range names {
		h.onStateLoss(name)
	}
	return err
}

// hosts is a cluster that runs in a lab. Partitions use firewall rules, and sites are connected by
// emulated links.
type hosts struct {
	*processTarget
	*harness.GreyHosts
	lab *harness.Lab
}

var _ fault.Links = (*hosts)(nil)

// Block implements fault.Target.
func (h *hosts) Block(_ context.Context, pairs []fault.Pair) error { return h.lab.Block(pairs) }

// SetLink implements fault.Links.
func (h *hosts) SetLink(_ context.Context, site string, q fault.Link) error {
	i := slices.IndexFunc(h.lab.Links, func(w *harness.Link) bool { return w.Site == site })
	if i < 0 {
		return fmt.Errorf("no line leads to %s", site)
	}
	h.lab.Links[i].Set(q)
	return nil
}
