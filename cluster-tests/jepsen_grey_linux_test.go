package clustertests

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/cluster-tests/fault"
)

// greyHosts uses nftables to inject grey faults, which impair a link without cutting it, into a
// lab.
//
// The firewall rules classify connections by their conntrack mark. The low byte of the mark is the
// kind of the connection. The higher bits hold the generation number of the fault during which the
// connection was established.
type greyHosts struct {
	lab        *lab
	encrypted  bool
	generation int
	// unsupported is the reason why the kernel cannot inject grey faults, or nil if it can.
	unsupported error
}

var _ fault.GreyLinks = (*greyHosts)(nil)

// newGreyHosts installs the base firewall rules. It must be called before the nodes start, so that
// the rules see the start of every connection.
func newGreyHosts(l *lab, encrypted bool) *greyHosts {
	rules := "add chain inet lab kinds { type filter hook input priority 2; }\n" +
		"add chain inet lab grey { type filter hook input priority 3; }\n" +
		// This rule only tests whether the kernel can limit rates.
		"add rule inet lab grey limit rate over 1000 bytes/second drop\nflush chain inet lab grey\n"
	for _, k := range fault.ConnKinds {
		rules += fmt.Sprintf("add rule inet lab kinds iifname eth0 meta l4proto tcp @ih,0,48 0x%x ct mark set ct mark or %d\n", k.Preface(), k)
	}
	g := &greyHosts{lab: l, encrypted: encrypted}
	for _, h := range l.hosts {
		if g.unsupported = h.nft(rules); g.unsupported != nil {
			fmt.Printf("SKIPPED: grey faults need nftables with conntrack, limits and payload matching: %v\n", g.unsupported)
			break
		}
	}
	return g
}

// HasGreyLinks implements fault.GreyLinks.
func (g *greyHosts) HasGreyLinks() bool { return g.unsupported == nil }

// Encrypted implements fault.GreyLinks.
func (g *greyHosts) Encrypted() bool { return g.encrypted }

// SetGrey implements fault.GreyLinks. Packets are dropped where they arrive, so the sender's
// kernel does not notice.
func (g *greyHosts) SetGrey(_ context.Context, pairs []fault.Pair, grey fault.Grey) error {
	g.generation++
	rules := map[string]string{}
	add := func(at, from, format string, args ...any) {
		rules[at] += fmt.Sprintf("add rule inet lab grey ip saddr %s meta l4proto tcp %s\n", g.lab.hosts[from].addr, fmt.Sprintf(format, args...))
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
		}
	}
	// All hosts change at once, so that the fault has a single start time to measure from.
	var changing sync.WaitGroup
	errs := make([]error, len(g.lab.hosts))
	for i, name := range slices.Sorted(maps.Keys(g.lab.hosts)) {
		if h := g.lab.hosts[name]; rules[name] != h.grey {
			h.grey = rules[name]
			changing.Go(func() { errs[i] = h.nft("flush chain inet lab grey\n" + h.grey) })
		}
	}
	changing.Wait()
	return errors.Join(errs...)
}

// nft runs nftables commands on the host, in one transaction.
func (h *host) nft(commands string) error {
	cmd := exec.Command("ip", "netns", "exec", h.namespace, "nft", "-f", "-")
	cmd.Stdin = strings.NewReader(commands)
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("firewall of %s: %w: %s", h.namespace, err, out)
	}
	return nil
}

// TestGreyHosts_BlocksWhatTheFaultDescribes checks the firewall rules with plain TCP connections. A
// rule that matched nothing would let every cluster pass.
func TestGreyHosts_BlocksWhatTheFaultDescribes(t *testing.T) {
	t.Parallel()
	l := newLab(t, voters[:2])
	g := newGreyHosts(l, false)
	if !g.HasGreyLinks() {
		t.Skip("SKIPPED: no grey faults here")
	}
	for name, h := range l.hosts {
		_, addr := l.addresses(name)
		listener, err := inNamespace(h.namespace, func() (net.Listener, error) { return net.Listen("tcp", addr) })
		if err != nil {
			t.Fatal(err)
		}
		defer listener.Close()
		go func() {
			for c, err := listener.Accept(); err == nil; c, err = listener.Accept() {
				go func() { io.Copy(c, c); c.Close() }()
			}
		}()
	}
	// Traffic that should pass gets a long timeout, and traffic that should not gets a short one.
	timeout := map[bool]time.Duration{true: 20 * time.Second, false: 200 * time.Millisecond}
	echoes := func(c net.Conn, message string, want bool) bool {
		c.SetDeadline(time.Now().Add(timeout[want]))
		io.WriteString(c, message)
		_, err := io.ReadFull(c, make([]byte, len(message)))
		return err == nil
	}
	flows := []struct {
		from, to string
		kind     fault.ConnKind
		size     int
	}{{"n1", "n2", 1, 100}, {"n1", "n2", 2, 100}, {"n2", "n1", 1, 100}, {"n1", "n2", 2, 20_000}}
	dial := func(i int, want bool) net.Conn {
		_, addr := l.addresses(flows[i].to)
		c, err := inNamespace(l.hosts[flows[i].from].namespace, func() (net.Conn, error) { return net.DialTimeout("tcp", addr, timeout[want]) })
		if err != nil {
			return nil
		}
		t.Cleanup(func() { c.(*net.TCPConn).SetLinger(0); c.Close() })
		if !echoes(c, flows[i].kind.Preface(), want) {
			return nil
		}
		return c
	}
	for _, test := range []struct {
		grey     fault.Grey
		old, new string // for each flow, + if it works
	}{
		{fault.Grey{MaxPacket: 1000}, "+++-", "+++-"},
		{fault.Grey{NewConnsBlocked: true}, "++++", "--+-"},
		{fault.Grey{OldConnsDead: true}, "----", "++++"},
		{fault.Grey{PortBlocked: true}, "--+-", "--+-"},
		{fault.Grey{Kind: 1}, "-+++", "-+++"},
		{fault.Grey{Rate: 3000}, "+++-", "+++-"},
	} {
		var old []net.Conn
		for i := range flows {
			if old = append(old, dial(i, true)); old[i] == nil {
				t.Fatalf("flow %+v does not work without a fault", flows[i])
			}
		}
		if err := g.SetGrey(t.Context(), []fault.Pair{{From: "n1", To: "n2"}}, test.grey); err != nil {
			t.Fatal(err)
		}
		for i, flow := range flows {
			message := strings.Repeat("x", flow.size)
			if want := test.old[i] == '+'; echoes(old[i], message, want) != want {
				t.Errorf("%+v: established flow %+v works: %v", test.grey, flow, !want)
			}
			want := test.new[i] == '+'
			if c := dial(i, want); (c != nil && echoes(c, message, want)) != want {
				t.Errorf("%+v: new flow %+v works: %v", test.grey, flow, !want)
			}
		}
		if err := g.SetGrey(t.Context(), nil, fault.Grey{}); err != nil {
			t.Fatal(err)
		}
	}
}
