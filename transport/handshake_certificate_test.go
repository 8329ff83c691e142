package transport

import (
	"context"
	"errors"
	"net"
	"sync/atomic"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/logentry"
	"github.com/holdfast-db/holdfast/internal/recovery/epochs"
)

// fakeCredential is the credential, or the rejection, that a node sees on all of its connections.
type fakeCredential struct {
	credential command.Credential
	refusal    error
}

func (s fakeCredential) Credential() (command.Credential, error) { return s.credential, s.refusal }

type fakeCredentialConn struct {
	net.Conn
	fakeCredential
}

type fakeCredentialListener struct {
	net.Listener
	fakeCredential
}

func (l fakeCredentialListener) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	return fakeCredentialConn{c, l.fakeCredential}, err
}

// install returns cfg with a listener and a dialer whose connections report s.
func (s fakeCredential) install(cfg Config) Config {
	cfg.DialTimeout = testTimeout
	cfg.Listener = func(address string) (net.Listener, error) {
		l, err := net.Listen("tcp", address)
		return fakeCredentialListener{l, s}, err
	}
	cfg.Dial = func(ctx context.Context, address string) (net.Conn, error) {
		c, err := new(net.Dialer).DialContext(ctx, "tcp", address)
		if err != nil {
			return nil, err
		}
		return fakeCredentialConn{c, s}, nil
	}
	return cfg
}

// meet opens a connection and closes it again.
func meet(t *testing.T, from, to *Transport, p purpose) error {
	c, err := from.dial(t.Context(), p, "", to.Addr())
	if err == nil {
		c.Close()
	}
	return err
}

// Learning of a new home site fences a node permanently, so only an authenticated peer may report
// one.
func TestHandshake_UnauthenticatedPeerCannotFenceNode(t *testing.T) {
	for name, c := range map[string]struct {
		fakeCredential
		told int32
	}{
		"no TLS":                {fakeCredential{refusal: command.ErrTLSRequired}, 0},
		"another's certificate": {fakeCredential{credential: command.Credential{Site: "west", Node: "w1"}}, 0},
		"its own certificate":   {fakeCredential{credential: command.Credential{Site: "home", Node: "n2", Votes: true}}, 2},
	} {
		b := newAddrBook()
		var told, none atomic.Int32
		cfg := c.install(testConfig(t, b, hello("n1")))
		cfg.Node.(*testNode).newer = func([]epochs.Fork) { told.Add(1) }
		n1 := start(t, b, cfg, nil)
		n2 := withForks(t, b, "n2", 2, &none, epochs.Fork{Epoch: 2, Site: "east", Begins: 7})
		if meet(t, n2, n1, purposeCall) == nil || meet(t, n1, n2, purposeCall) == nil {
			t.Errorf("%s: they talk", name)
		}
		if told.Load() != c.told {
			t.Errorf("%s: told %d times, want %d", name, told.Load(), c.told)
		}
	}
}

func TestHandshake_CertificateMustMatchNode(t *testing.T) {
	for _, c := range []struct {
		certified, id, name, site string
		want                      error
	}{
		{"e1-01", "e1-01", "e1", "east", nil},
		{"e1", "e1-01", "e1", "east", nil},
		{"e1", "e1-01", "e1", "west", command.ErrWrongCertificate},
		{"e1-01", "e1-02", "e1", "east", command.ErrWrongCertificate},
		{"e1", "n2-01", "e1", "east", command.ErrWrongCertificate},
		{"e1", "e1-b-01", "e1", "east", command.ErrWrongCertificate},
		{"e1-01", "n2-01", "e1-01", "east", command.ErrWrongCertificate},
	} {
		b, h := newAddrBook(), hello(c.name)
		h.ID, h.Site = c.id, c.site
		n1 := start(t, b, fakeCredential{credential: command.Credential{Site: "east", Node: c.certified}}.install(testConfig(t, b, hello("n1"))), nil)
		peer := start(t, b, fakeCredential{}.install(testConfig(t, b, h)), nil)
		_, identified := n1.Identify(t.Context(), peer.Addr())
		for how, err := range map[string]error{"dials": meet(t, peer, n1, purposeCall), "is dialled": meet(t, n1, peer, purposeCall), "is identified": identified} {
			if !errors.Is(err, c.want) {
				t.Errorf("%+v %s: %v", c, how, err)
			}
		}
	}
}

// Votes and acknowledgments are responses, so they arrive on connections that the other side
// dialed. The certificate must be checked in both directions.
func TestHandshake_LearnerCertificateCannotLeadOrVote(t *testing.T) {
	for votes, want := range map[bool]error{false: nil, true: command.ErrWrongCertificate} {
		b := newAddrBook()
		cfg := fakeCredential{credential: command.Credential{Site: "home", Node: "n2"}}.install(testConfig(t, b, hello("n1")))
		cfg.Node.(*testNode).votes = func(string) bool { return votes }
		n1, n2 := start(t, b, cfg, nil), start(t, b, fakeCredential{}.install(testConfig(t, b, hello("n2"))), nil)
		if err := meet(t, n2, n1, purposeRaft); !errors.Is(err, command.ErrWrongCertificate) {
			t.Errorf("it may send Raft's requests: %v", err)
		}
		if err := n2.Announce(t.Context(), "n1"); err != nil {
			t.Errorf("it cannot say that it is back: %v", err)
		}
		if err := meet(t, n1, n2, purposeRaft); !errors.Is(err, want) {
			t.Errorf("counted as a voter: %v; it is sent Raft's requests: %v", votes, err)
		}
	}
}

func TestServeRaft_RejectsImpersonationAndCorruptEntries(t *testing.T) {
	b := newAddrBook()
	certified := func(name, peer string) *Transport {
		return start(t, b, fakeCredential{credential: command.Credential{Site: "home", Node: peer, Votes: true}}.install(testConfig(t, b, hello(name))), nil)
	}
	n1, n2 := certified("n1", "n2"), certified("n2", "n1")
	consume(n2, acknowledge)
	for _, c := range []struct {
		leader, sealed string
		taken          bool
	}{{"n1", "a", true}, {"n3", "a", false}, {"n1", "b", false}} {
		req := replication(c.leader, 3, 7, []byte("a"))
		req.Entries[0].Extensions = logentry.Seal([]byte(c.sealed))
		var resp raft.AppendEntriesResponse
		err := n1.AppendEntries("n2", "n2", req, &resp)
		if resp.Success != c.taken {
			t.Errorf("%+v: %+v, %v", c, resp, err)
		}
	}
}

func TestHandshake_LearnerCannotAnnounceANewHome(t *testing.T) {
	b := newAddrBook()
	var told, none atomic.Int32
	cfg := fakeCredential{credential: command.Credential{Site: "home", Node: "n2"}}.install(testConfig(t, b, hello("n1")))
	cfg.Node.(*testNode).newer = func([]epochs.Fork) { told.Add(1) }
	n1 := start(t, b, cfg, nil)
	learner := withForks(t, b, "n2", 2, &none, epochs.Fork{Epoch: 2, Site: "east", Begins: 7})
	if meet(t, learner, n1, purposeCall) == nil {
		t.Error("a node of another epoch was accepted")
	}
	if err := meet(t, n1, learner, purposeCall); err == nil || command.ClassesCannotJoin.Has(err) {
		t.Errorf("dialing the learner: got %v, want an error that is not permanent", err)
	}
	if told.Load() != 0 {
		t.Error("the learner's announcement reached the node")
	}
}
