package jepsen

import (
	"io"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/cluster-tests/fault"
	"github.com/holdfast-db/holdfast/cluster-tests/harness"
)

var _ fault.GreyLinks = (*harness.GreyHosts)(nil)

// TestGreyHosts_BlocksWhatTheFaultDescribes checks the firewall rules with plain TCP connections. A
// rule that matched nothing would let every cluster pass.
func TestGreyHosts_BlocksWhatTheFaultDescribes(t *testing.T) {
	t.Parallel()
	l := harness.NewLab(t, harness.Voters[:2])
	g := harness.NewGreyHosts(l, false)
	if !g.HasGreyLinks() {
		t.Skip("SKIPPED: no grey faults here")
	}
	for name, h := range l.Hosts {
		_, addr := l.Addresses(name)
		listener, err := harness.InNamespace(h.Namespace, func() (net.Listener, error) { return net.Listen("tcp", addr) })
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
		_, addr := l.Addresses(flows[i].to)
		c, err := harness.InNamespace(l.Hosts[flows[i].from].Namespace, func() (net.Conn, error) { return net.DialTimeout("tcp", addr, timeout[want]) })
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
