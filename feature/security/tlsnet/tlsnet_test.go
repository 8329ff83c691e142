package tlsnet

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/security/pki"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
	"github.com/holdfast-db/holdfast/internal/testutil/seed"
	"github.com/holdfast-db/holdfast/internal/testutil/simnet"
)

const (
	secret = "a secret of the first cluster, made up"
	other  = "a secret of the other cluster, made up"
)

// world holds a simulated network in virtual time, and the log output of its nodes.
type world struct {
	*testing.T
	net *simnet.Network
	log bytes.Buffer // guarded by logging

	logging sync.Mutex
	removed sync.Map // IDs of removed members
}

func inVirtualTime(t *testing.T, test func(w *world)) {
	synctest.Test(t, func(t *testing.T) {
		line := simnet.Link{Latency: time.Millisecond}
		test(&world{T: t, net: simnet.New(seed.Value(), func(_, _ *simnet.Host) simnet.Link { return line })})
	})
}

// CheckNode, LatestLockout and UseToken implement pki.Admission for a cluster without lockouts.
func (w *world) CheckNode(c command.Credential, _ command.Enrollment) error {
	if _, removed := w.removed.Load(c.Node); removed {
		return command.ErrRemoved.With("%s", c.Node)
	}
	return nil
}
func (w *world) LatestLockout() (time.Time, error)                       { return time.Time{}, nil }
func (w *world) UseToken(context.Context, command.JoinTokenRecord) error { return nil }

// side is one node, with a listener at port 1 of its host.
type side struct {
	*Network
	net.Listener
	keeper *pki.Keeper
	plain  bool // whether nodes without TLS are allowed
	host   *simnet.Process
}

// node starts a node. If cfg is nil, the node does not use TLS.
func (w *world) node(name, site string, cfg *pki.Config) *side {
	w.Helper()
	h := w.net.AddHost(name, site)
	h.Boot()
	s := &side{host: h.Begin()}
	if cfg == nil {
		l, err := s.host.Listen(name + ":1")
		if err != nil {
			w.Fatal(err)
		}
		s.Listener = l
		w.Cleanup(func() { l.Close() })
		return s
	}
	log := hclog.New(&hclog.LoggerOptions{Output: &w.log, Mutex: &w.logging})
	cfg.ID, cfg.Site, cfg.Log, cfg.Dial = name+"-01", site, log, s.host.Dial
	if cfg.Role == "" {
		cfg.Role = command.RoleVoter
	}
	s.keeper = pki.New(*cfg)
	if err := s.keeper.Begin(w.Context()); err != nil {
		w.Fatalf("%s: %v", name, err)
	}
	s.Network = New(Config{
		Keeper: s.keeper, Listener: s.host.Listen, Dialer: s.host.Dial, Log: log,
		Plain: func() bool { return s.plain }, Admission: w,
	})
	l, err := s.Listen(name + ":1")
	if err != nil {
		w.Fatal(err)
	}
	s.Listener = l
	w.Cleanup(func() { l.Close() })
	return s
}

// connect dials one node from another and returns both ends of the connection.
func (w *world) connect(from, to *side, address string) (near, far net.Conn, err error) {
	w.Helper()
	accepted := make(chan net.Conn, 1)
	ctx, cancel := context.WithTimeout(w.Context(), 5*time.Second)
	defer cancel()
	go func() {
		c, err := to.Accept()
		if err == nil {
			accepted <- c
		}
	}()
	dial := from.host.Dial
	if from.Network != nil {
		dial = from.Network.Dial
	}
	if near, err = dial(ctx, address); err != nil {
		return nil, nil, err
	}
	if from.Network == nil || from.plain {
		near.Write([]byte("HFDT")) // The listener needs the first bytes to detect the protocol.
	}
	select {
	case far = <-accepted:
		w.Cleanup(func() { near.Close(); far.Close() })
		return near, far, nil
	case <-ctx.Done():
		near.Close()
		return nil, nil, ctx.Err()
	}
}

func credential(t testing.TB, c net.Conn) (command.Credential, error) {
	t.Helper()
	known, ok := c.(interface {
		Credential() (command.Credential, error)
	})
	if !ok {
		t.Fatalf("%T has no credential", c)
	}
	return known.Credential()
}

func TestNetwork_AuthenticatesNodesWithSameSecret(t *testing.T) {
	inVirtualTime(t, func(w *world) {
		n1, n2 := w.node("n1", "home", &pki.Config{Secret: secret}), w.node("n2", "home", &pki.Config{Secret: secret})
		near, far, err := w.connect(n1, n2, "n2:1")
		if err != nil {
			w.Fatal(err)
		}
		for c, want := range map[net.Conn]string{near: "n2-01", far: "n1-01"} {
			if who, err := credential(w, c); err != nil || who != (command.Credential{Site: "home", Node: want, Votes: true}) {
				w.Errorf("%+v, %v; want %s", who, err, want)
			}
		}
		go near.Write([]byte("hello"))
		b := make([]byte, 5)
		if _, err := io.ReadFull(far, b); err != nil || string(b) != "hello" {
			w.Errorf("%q, %v", b, err)
		}
		near.Close()
		if _, err := far.Read(b); err != io.EOF {
			w.Errorf("the end is %v", err)
		}
		n3 := w.node("n3", "home", &pki.Config{Secret: other})
		if _, _, err := w.connect(n3, n1, "n1:1"); err == nil || !strings.Contains(err.Error(), "untrusted CA") {
			w.Errorf("a node of another secret: %v", err)
		}
	})
}

// After a write times out, the next write continues the stream, as it does without TLS.
func TestConn_WriteResumesAfterTimeout(t *testing.T) {
	inVirtualTime(t, func(w *world) {
		n1, n2 := w.node("n1", "home", &pki.Config{Secret: secret}), w.node("n2", "home", &pki.Config{Secret: secret})
		near, far, err := w.connect(n1, n2, "n2:1")
		if err != nil {
			w.Fatal(err)
		}
		sent := make([]byte, 3<<20)
		for i := range sent {
			sent[i] = byte(i * 7 >> (i % 5))
		}
		got := make(chan []byte, 1)
		go func() {
			time.Sleep(5 * time.Second) // The writer times out while nothing is read.
			b, _ := io.ReadAll(far)
			got <- b
		}()
		cuts := 0
		for done := 0; ; {
			near.SetWriteDeadline(time.Now().Add(time.Second))
			n, err := near.Write(sent[done:])
			done += n
			if err == nil {
				break
			}
			if !errors.Is(err, os.ErrDeadlineExceeded) {
				w.Fatal(err)
			}
			cuts++
		}
		near.Close()
		if b := <-got; !bytes.Equal(b, sent) || cuts < 3 {
			w.Errorf("%d bytes of %d arrived, over %d cuts", len(b), len(sent), cuts)
		}
	})
}

// While a cluster migrates to TLS, its nodes communicate both with and without it.
func TestNetwork_AcceptsPlainNodesOnlyWhileAllowed(t *testing.T) {
	inVirtualTime(t, func(w *world) {
		with, without := w.node("n1", "home", &pki.Config{Secret: secret}), w.node("n2", "home", nil)
		for _, allowed := range []bool{true, false} {
			with.plain = allowed
			_, far, err := w.connect(without, with, "n1:1")
			if err != nil {
				w.Fatal(err)
			}
			if who, err := credential(w, far); who != (command.Credential{}) || (err == nil) != allowed || (err != nil && !errors.Is(err, command.ErrTLSRequired)) {
				w.Errorf("allowed %v: it comes as %+v, %v", allowed, who, err)
			}
			b := make([]byte, 4)
			if _, err := io.ReadFull(far, b); err != nil || string(b) != "HFDT" {
				w.Errorf("what it says first: %q, %v", b, err)
			}

			// Act like a node without TLS support, which closes the connection on unknown input.
			go func() {
				c, err := without.Accept()
				if err == nil {
					io.ReadFull(c, make([]byte, 10))
					c.Close()
				}
			}()
			near, err := with.Dial(w.Context(), "n2:1")
			if (err == nil) != allowed || (err != nil && (!strings.Contains(err.Error(), "n2:1 did not respond to the TLS handshake: a proxy") || strings.Contains(err.Error(), "without --tls"))) {
				w.Errorf("allowed %v: to dial it gives %v", allowed, err)
			}
			if err == nil {
				near.Close()
				c, _ := without.Accept() // the unencrypted retry
				c.Close()
			}
		}
	})
}

// A node without the secret joins with a token and renews its certificate automatically. After it
// is removed, it gets no more certificates.
func TestEnroll_LearnerJoinsWithTokenAndRenews(t *testing.T) {
	long.Skip(t)
	inVirtualTime(t, func(w *world) {
		n1 := w.node("n1", "home", &pki.Config{Secret: secret})
		authorities, err := pki.ParseSecrets([]byte(secret))
		if err != nil {
			w.Fatal(err)
		}
		token, err := authorities.NewToken(command.RoleLearner, "east", time.Now().Add(time.Hour))
		if err != nil {
			w.Fatal(err)
		}
		cfg := func(token string) *pki.Config {
			return &pki.Config{Role: command.RoleLearner, Token: token, KeptFile: filepath.Join(w.TempDir(), "kept"), Members: func() []string { return []string{"gone:1", "n1:1"} }}
		}
		e1 := w.node("e1", "east", cfg(token))
		_, far, err := w.connect(e1, n1, "n1:1")
		if err != nil {
			w.Fatal(err)
		}
		if who, err := credential(w, far); err != nil || who != (command.Credential{Site: "east", Node: "e1-01"}) {
			w.Errorf("it comes as %+v, %v", who, err)
		}

		w.net.AddHost("x1", "west").Boot()
		for what, bad := range map[string]*pki.Config{
			"for another site":  {Site: "west", ID: "x1-01", Token: token},
			"that would vote":   {Site: "east", ID: "x1-01", Token: token, Role: command.RoleVoter},
			"without any token": {Site: "east", ID: "x1-01"},
		} {
			bad.Members, bad.Dial, bad.Log, bad.KeptFile = func() []string { return []string{"n1:1"} }, e1.host.Dial, hclog.NewNullLogger(), filepath.Join(w.TempDir(), "kept")
			if bad.Role == "" {
				bad.Role = command.RoleLearner
			}
			if err := pki.New(*bad).Begin(w.Context()); err == nil {
				w.Errorf("a node %s got a certificate", what)
			}
		}

		ctx, stop := context.WithCancel(w.Context())
		defer stop()
		go n1.keeper.Run(ctx)
		go e1.keeper.Run(ctx)
		first := e1.keeper.State().Expires
		time.Sleep(pki.Lifetime - 24*time.Hour)
		if now := e1.keeper.State(); !now.Expires.After(first) || now.Problem != "" {
			w.Errorf("not renewed: %+v", now)
		}
		w.removed.Store("e1-01", true)
		time.Sleep(pki.Lifetime / 2)
		if now := e1.keeper.State(); !strings.Contains(now.Problem, "removed") {
			w.Errorf("removed, it has %+v", now)
		}
		time.Sleep(pki.Lifetime / 2)
		if _, _, err := w.connect(e1, n1, "n1:1"); err == nil {
			w.Error("a certificate that has ended is taken")
		}
	})
}

// Adding a new secret before the old one rotates the CA. No node is cut off, even if it learns of
// the new CA late.
func TestRotation_SucceedsWhileLearnerIsOffline(t *testing.T) {
	inVirtualTime(t, func(w *world) {
		file := filepath.Join(w.TempDir(), "secret")
		write := func(lines ...string) {
			if err := os.WriteFile(file, []byte(strings.Join(lines, "\n")), 0o600); err != nil {
				w.Fatal(err)
			}
		}
		write(secret)
		n1 := w.node("n1", "home", &pki.Config{SecretFile: file})
		authorities, _ := pki.ParseSecrets([]byte(secret))
		token, _ := authorities.NewToken(command.RoleLearner, "east", time.Now().Add(time.Hour))
		e1 := w.node("e1", "east", &pki.Config{Role: command.RoleLearner, Token: token, KeptFile: filepath.Join(w.TempDir(), "kept"), Members: func() []string { return []string{"n1:1"} }})
		ctx, stop := context.WithCancel(w.Context())
		defer stop()
		go n1.keeper.Run(ctx)
		old := n1.keeper.State().Authorities
		write(other, secret)
		time.Sleep(2 * time.Second)
		if now := n1.keeper.State().Authorities; len(now) != 2 || now[1] != old[0] {
			w.Fatalf("authorities %v, before %v", now, old)
		}
		// The learner has been offline until now.
		go e1.keeper.Run(ctx)
		if _, _, err := w.connect(e1, n1, "n1:1"); err != nil {
			w.Fatal(err)
		}
		time.Sleep(5 * time.Second)
		if now := e1.keeper.State(); len(now.Authorities) != 2 {
			w.Errorf("the learner has not heard of the new one: %+v", now)
		}
		write(other)
		time.Sleep(2 * time.Second)
		if _, _, err := w.connect(e1, n1, "n1:1"); err != nil {
			w.Errorf("without the old one: %v", err)
		}
		write("too short")
		time.Sleep(2 * time.Second)
		if now := n1.keeper.State(); len(now.Authorities) != 1 || !strings.Contains(now.Problem, "characters") {
			w.Errorf("with a file that is wrong: %+v", now)
		}
	})
}

// A new join token recovers a learner that missed a whole CA rotation, or whose certificate belongs
// to a removed member.
func TestEnroll_NewTokenRecoversLearner(t *testing.T) {
	inVirtualTime(t, func(w *world) {
		file := filepath.Join(w.TempDir(), "secret")
		write := func(lines ...string) {
			if err := os.WriteFile(file, []byte(strings.Join(lines, "\n")), 0o600); err != nil {
				w.Fatal(err)
			}
		}
		token := func(secret string) string {
			authorities, err := pki.ParseSecrets([]byte(secret))
			if err != nil {
				w.Fatal(err)
			}
			t, err := authorities.NewToken(command.RoleLearner, "east", time.Now().Add(time.Hour))
			if err != nil {
				w.Fatal(err)
			}
			return t
		}
		write(secret)
		n1 := w.node("n1", "home", &pki.Config{SecretFile: file})
		ctx, stop := context.WithCancel(w.Context())
		defer stop()
		go n1.keeper.Run(ctx)
		go func() { // Accept connections as a node would.
			for {
				if _, err := n1.Accept(); err != nil {
					return
				}
			}
		}()
		kept := filepath.Join(w.TempDir(), "kept")
		learner := func(id, token string) (*pki.Keeper, *Network) {
			h := w.net.AddHost(id, "east")
			h.Boot()
			host := h.Begin()
			k := pki.New(pki.Config{
				ID: id, Name: "e1", Site: "east", Role: command.RoleLearner, Token: token, KeptFile: kept,
				Members: func() []string { return []string{"n1:1"} }, Dial: host.Dial, Log: hclog.NewNullLogger(),
			})
			if err := k.Begin(ctx); err != nil {
				w.Fatalf("%s: %v", id, err)
			}
			return k, New(Config{Keeper: k, Dialer: host.Dial, Plain: func() bool { return false }, Log: hclog.NewNullLogger()})
		}
		learner("e1-01", token(secret))
		const third = "a secret of the third authority, made up"
		write(third) // No older CA cross-signs this one.
		time.Sleep(2 * time.Second)
		e1, network := learner("e1-01", token(third))
		go e1.Run(ctx)
		if _, err := network.Dial(ctx, "n1:1"); err == nil {
			w.Error("an authority that nobody vouches for is trusted")
		}
		time.Sleep(30 * time.Second)
		if now := e1.State(); len(now.Authorities) != 1 || now.Authorities[0] != n1.keeper.State().Authorities[0] {
			w.Errorf("the new token has not brought it back: %+v", now)
		}
		w.removed.Store("e1-01", true)
		if next, _ := learner("e1-02", token(third)); !strings.HasSuffix(next.State().Name, "/e1-02") {
			w.Errorf("in the place of the removed one it is %+v", next.State())
		}
	})
}

func TestListener_ClosesWithoutWaitingForASilentPeer(t *testing.T) {
	inVirtualTime(t, func(w *world) {
		n1, silent := w.node("n1", "home", &pki.Config{Secret: secret}), w.node("n2", "home", nil)
		conn, err := silent.host.Dial(w.Context(), "n1:1")
		w.must(err)
		defer conn.Close()
		w.pass(100 * time.Millisecond)
		began := time.Now()
		w.must(n1.Listener.Close())
		if took := time.Since(began); took > 0 {
			w.Errorf("closing took %v", took)
		}
	})
}

func TestDial_NamesTheMTUIfTheHandshakeStalls(t *testing.T) {
	inVirtualTime(t, func(w *world) {
		dialing, silent := w.node("n1", "home", &pki.Config{Secret: secret}), w.node("n2", "home", nil)
		for _, limit := range []time.Duration{time.Second, time.Minute} { // either side gives up first
			go func() {
				if c, err := silent.Accept(); err == nil {
					time.AfterFunc(20*time.Second, func() { c.Close() })
				}
			}()
			ctx, cancel := context.WithTimeout(w.Context(), limit)
			if _, err := dialing.Dial(ctx, "n2:1"); err == nil || !strings.Contains(err.Error(), "MTU") {
				w.Errorf("within %v: %v", limit, err)
			}
			cancel()
		}
	})
}
