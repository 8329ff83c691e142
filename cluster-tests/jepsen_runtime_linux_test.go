package clustertests

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/holdfast-db/holdfast/cluster-tests/fault"
)

// netnsRuntime runs each node in its own network namespace; see lab.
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
		l := newLab(t, s.nodes)
		for _, site := range l.sites[1:] {
			l.join(l.sites[0], site, s.trips[site], 0)
		}
		grey := newGreyHosts(l, s.tls)
		if !s.disks || unix.Access("/dev/fuse", unix.R_OK|unix.W_OK) != nil {
			return &hosts{s.processes(t, inLab(l)), grey, l}
		}
		d, onThem := onDisks(volumes, s.nodes)
		return &diskHosts{hosts: &hosts{s.processes(t, inLab(l), onThem), grey, l}, disks: d}
	},
}

// diskHosts adds faultfs disks to hosts.
type diskHosts struct {
	*hosts
	*disks
}

// FailDisk implements fault.Disks.
func (h *diskHosts) FailDisk(ctx context.Context, name string, ill fault.DiskFailure) error {
	h.allowExitUntil(time.Now().Add(time.Hour), name)
	return h.disks.FailDisk(ctx, name, ill)
}

// HealDisks implements fault.Disks.
func (h *diskHosts) HealDisks(ctx context.Context, names ...string) error {
	// A node that has hit the fault may still be about to exit.
	h.allowExitUntil(time.Now().Add(time.Second), names...)
	return h.disks.HealDisks(ctx, names...)
}

func (h *diskHosts) allowExitUntil(until time.Time, names ...string) {
	for _, n := range h.named(names...) {
		n.mu.Lock()
		n.diskFaultUntil = until
		n.mu.Unlock()
	}
}

// LosePower implements fault.Power.
func (h *diskHosts) LosePower(ctx context.Context, seed uint64, names ...string) error {
	err := h.disks.LosePower(ctx, seed, names...)
	for _, name := range names {
		h.onStateLoss(name)
	}
	return err
}

// hosts is a cluster that runs in a lab. Partitions use firewall rules, and sites are connected by
// emulated links.
type hosts struct {
	*cluster
	*greyHosts
	lab *lab
}

var _ fault.Links = (*hosts)(nil)

// Block implements fault.Target.
func (h *hosts) Block(_ context.Context, pairs []fault.Pair) error { return h.lab.block(pairs) }

// SetLink implements fault.Links.
func (h *hosts) SetLink(_ context.Context, site string, q fault.Link) error {
	i := slices.IndexFunc(h.lab.links, func(w *link) bool { return w.site == site })
	if i < 0 {
		return fmt.Errorf("no line leads to %s", site)
	}
	h.lab.links[i].set(q)
	return nil
}
