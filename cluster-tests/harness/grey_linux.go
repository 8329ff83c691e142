package harness

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os/exec"
	"slices"
	"strings"
	"sync"

	"github.com/holdfast-db/holdfast/cluster-tests/fault"
)

// GreyHosts uses nftables to inject grey faults, which impair a link without cutting it, into a
// lab.
//
// The firewall rules classify connections by their conntrack mark. The low byte of the mark is the
// kind of the connection. The higher bits hold the generation number of the fault during which the
// connection was established.
type GreyHosts struct {
	lab        *Lab
	encrypted  bool
	generation int
	// Unsupported is the reason why the kernel cannot inject grey faults, or nil if it can.
	Unsupported error
}

// NewGreyHosts installs the base firewall rules. It must be called before the nodes start, so that
// the rules see the start of every connection.
func NewGreyHosts(l *Lab, encrypted bool) *GreyHosts {
	rules := "add chain inet lab kinds { type filter hook input priority 2; }\n" +
		"add chain inet lab grey { type filter hook input priority 3; }\n" +
		// This rule only tests whether the kernel can limit rates.
		"add rule inet lab grey limit rate over 1000 bytes/second drop\nflush chain inet lab grey\n"
	for _, k := range fault.ConnKinds {
		rules += fmt.Sprintf("add rule inet lab kinds iifname eth0 meta l4proto tcp @ih,0,48 0x%x ct mark set ct mark or %d\n", k.Preface(), k)
	}
	g := &GreyHosts{lab: l, encrypted: encrypted}
	for _, h := range l.Hosts {
		g.Unsupported = h.nft(rules)
		if g.Unsupported != nil {
			fmt.Printf("SKIPPED: grey faults need nftables with conntrack, limits and payload matching: %v\n", g.Unsupported)
			break
		}
	}
	return g
}

// HasGreyLinks implements fault.GreyLinks.
func (g *GreyHosts) HasGreyLinks() bool { return g.Unsupported == nil }

// Encrypted implements fault.GreyLinks.
func (g *GreyHosts) Encrypted() bool { return g.encrypted }

// SetGrey implements fault.GreyLinks. Packets are dropped where they arrive, so the sender's
// kernel does not notice.
func (g *GreyHosts) SetGrey(_ context.Context, pairs []fault.Pair, grey fault.Grey) error {
	g.generation++
	rules := map[string]string{}
	add := func(at, from, format string, args ...any) {
		rules[at] += fmt.Sprintf("add rule inet lab grey ip saddr %s meta l4proto tcp %s\n", g.lab.Hosts[from].Addr, fmt.Sprintf(format, args...))
	}
	for _, p := range pairs {
		switch {
		case grey.MaxPacket > 0:
			// A veth device delivers large packets that segmentation offload has not split yet, and
			// this rule drops them whole. That is realistic: MaxPacket is below the TCP segment
			// size, so the full-size segments of such a packet would be dropped too.
			const headers = 52
			add(p.To, p.From, "meta length > %d drop", grey.MaxPacket+headers)
		case grey.NewConnsBlocked:
			add(p.To, p.From, "tcp flags & (syn|ack) == syn drop")
		case grey.OldConnsDead:
			add(p.To, p.From, "tcp flags & syn == syn ct mark set %d", g.generation<<8)
			add(p.To, p.From, "ct mark & 0xffffff00 != %d drop", g.generation<<8)
		case grey.PortBlocked:
			add(p.To, p.From, "ct direction original drop")
			add(p.From, p.To, "ct direction reply drop")
		case grey.Kind != 0:
			add(p.To, p.From, "ct direction original ct mark & 0xff == %d drop", grey.Kind)
			add(p.From, p.To, "ct direction reply ct mark & 0xff == %d drop", grey.Kind)
		case grey.Rate > 0:
			// The burst allowance lets one full-size packet through. Larger, unsegmented packets
			// are dropped, and TCP resends their data in smaller segments.
			add(p.To, p.From, "limit rate over %d bytes/second burst 1500 bytes drop", grey.Rate)
		case grey.Loss > 0:
			add(p.To, p.From, "numgen random mod 100 < %d drop", grey.Loss)
		}
	}
	// All hosts change at once, so that the fault has a single start time to measure from.
	var changing sync.WaitGroup
	errs := make([]error, len(g.lab.Hosts))
	for i, name := range slices.Sorted(maps.Keys(g.lab.Hosts)) {
		if h := g.lab.Hosts[name]; rules[name] != h.grey {
			h.grey = rules[name]
			changing.Go(func() { errs[i] = h.nft("flush chain inet lab grey\n" + h.grey) })
		}
	}
	changing.Wait()
	return errors.Join(errs...)
}

// nft runs nftables commands on the host, in one transaction.
func (h *Host) nft(commands string) error {
	cmd := exec.Command("ip", "netns", "exec", h.Namespace, "nft", "-f", "-")
	cmd.Stdin = strings.NewReader(commands)
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("firewall of %s: %w: %s", h.Namespace, err, out)
	}
	return nil
}
