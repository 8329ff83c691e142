package transport

import (
	"context"
	"errors"
	"net"
	"strings"
	"testing"

	"github.com/holdfast-db/holdfast/command"
)

// dialAsEdge opens an edge link to a member, and closes it when the test ends.
func dialAsEdge(t *testing.T, member *Transport, self command.Hello) (*EdgeLink, error) {
	nc, err := net.Dial("tcp", member.Addr())
	if err != nil {
		t.Fatal(err)
	}
	l, err := DialEdge(t.Context(), nc, self)
	if err == nil {
		t.Cleanup(l.Close)
	}
	return l, err
}

func TestDialEdge_AtAMember(t *testing.T) {
	certificate := command.Credential{Site: "shop", Node: "till", Edge: true}
	for name, c := range map[string]struct {
		self command.Hello
		want error
	}{
		"as its certificate says": {edgeHello("till", "shop"), nil},
		"before it has a cluster": {command.Hello{ID: "till", Name: "till", Site: "shop"}, nil},
		"for another site":        {edgeHello("till", "other"), command.ErrWrongCertificate},
		"as another edge":         {edgeHello("other", "shop"), command.ErrWrongCertificate},
		"from another cluster":    {command.Hello{ID: "till", Name: "till", Site: "shop", ClusterID: "other"}, command.ErrWrongCluster},
	} {
		b := newAddrBook()
		cfg := fakeCredential{credential: certificate}.install(testConfig(t, b, hello("n1")))
		cfg.Edges = func(ctx context.Context, l *EdgeLink) { _ = l.Serve(ctx, echoEdge) }
		l, err := dialAsEdge(t, start(t, b, cfg, nil), c.self)
		if err == nil {
			_, err = l.Call(t.Context(), 1, nil, 0)
		}
		if !errors.Is(err, c.want) {
			t.Errorf("%s: got %v, want %v", name, err, c.want)
		}
	}
}

func TestHandshake_EdgeCertificateIsNoMembersCertificate(t *testing.T) {
	b := newAddrBook()
	n1 := start(t, b, fakeCredential{credential: command.Credential{Site: "home", Node: "till", Edge: true}}.install(testConfig(t, b, hello("n1"))), nil)
	till := start(t, b, fakeCredential{}.install(testConfig(t, b, hello("till"))), nil)
	for _, p := range []purpose{purposeRaft, purposeCall, purposeTransfer, purposeWatch} {
		for how, err := range map[string]error{"dials": meet(t, till, n1, p), "is dialed": meet(t, n1, till, p)} {
			if !errors.Is(err, command.ErrWrongCertificate) {
				t.Errorf("the edge %s for %v: %v", how, p, err)
			}
		}
	}
}

func TestAcceptEdge_AdmitsOnlyEdgesOfItsSite(t *testing.T) {
	for name, c := range map[string]struct {
		p      purpose
		theirs greeting
		want   string
	}{
		"a sibling":               {purposeEdge, greeting{Hello: edgeHello("till", "shop"), Edge: true}, ""},
		"an edge of another site": {purposeEdge, greeting{Hello: edgeHello("till", "other"), Edge: true}, "feeds only its own site"},
		"itself":                  {purposeEdge, greeting{Hello: edgeHello("relay", "shop"), Edge: true}, "this node itself"},
		"a member that joins":     {purposeCall, greeting{Hello: edgeHello("e1", "shop")}, "only the edges of site shop"},
	} {
		dialed, accepted := net.Pipe()
		result := later(func() error { _, err := AcceptEdge(accepted, edgeHello("relay", "shop")); return err })
		_, err := writeGreeting(dialed, c.p, c.theirs)
		_, response, failed := readGreeting(dialed)
		if err = errors.Join(err, failed); err != nil {
			t.Fatal(err)
		}
		if err := <-result; (err == nil) != (c.want == "") || !strings.Contains(string(response.Refusal), c.want) {
			t.Errorf("%s: %v, with the refusal %s", name, err, response.Refusal)
		}
		dialed.Close()
	}
}

// Being removed makes an edge erase its data, so it takes a voter's word for that.
func TestEdgeLink_DoesNotTrustASiblingThatReportsARemoval(t *testing.T) {
	dialed, accepted := net.Pipe()
	served := later(func() error {
		l, err := AcceptEdge(accepted, edgeHello("relay", "shop"))
		if err != nil {
			return err
		}
		return l.Serve(t.Context(), func(context.Context, uint8, []byte) ([]byte, error) { return nil, command.ErrRemoved })
	})
	l, err := DialEdge(t.Context(), dialed, edgeHello("till", "shop"))
	if err != nil {
		t.Fatal(err)
	}
	_, err = l.Call(t.Context(), 1, nil, 0)
	if _, unconfirmed := errors.AsType[*command.UnconfirmedError](err); !unconfirmed || errors.Is(err, command.ErrRemoved) {
		t.Errorf("got %v", err)
	}
	l.Close()
	<-served
}
