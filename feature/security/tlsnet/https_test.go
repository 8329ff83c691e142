package tlsnet

import (
	"context"
	"crypto/x509"
	"io"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/security/pki"
)

func TestKeeper_ServesClientsWithTheCertificateOfItsFormerID(t *testing.T) {
	for _, role := range []command.Role{command.RoleLearner, command.RoleEdge} {
		inVirtualTime(t, func(w *world) {
			w.node("n1", "home", &pki.Config{Secret: secret})
			members := []string{"n1:1"}
			cfg := w.byToken(role, members...)
			former := w.node("e1", "east", cfg).keeper.ForClients()
			cfg.ID, cfg.HasData, members[0] = "e1-02", true, "n1:2"
			k := pki.New(*cfg)
			if k.Begin(w.Context()) == nil {
				w.Error("the former certificate is used for peers")
			}
			if got := k.ForClients(); got == nil || !got.Leaf.Equal(former.Leaf) {
				w.Error("clients do not get the former certificate")
			}
			members[0] = "n1:1"
			w.must(k.Begin(w.Context()))
			if k.ForClients().Leaf.Equal(former.Leaf) {
				w.Error("clients do not get the new certificate")
			}
		})
	}
}

// meteredConn adds the bytes of both directions to total.
type meteredConn struct {
	net.Conn
	total *atomic.Int64
}

func (c meteredConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	c.total.Add(int64(n))
	return n, err
}

func (c meteredConn) Write(b []byte) (int, error) {
	c.total.Add(int64(len(b)))
	return c.Conn.Write(b)
}

func TestKeeper_RenewsEarlyForHTTPS(t *testing.T) {
	const day = 24 * time.Hour
	inVirtualTime(t, func(w *world) {
		n1 := w.node("n1", "home", &pki.Config{Secret: secret})
		cfg := w.byToken(command.RoleEdge, "n1:1")
		cfg.ServesHTTPS, cfg.Hosts = true, []string{"till"}
		e1 := w.node("e1", "east", cfg)
		var traffic atomic.Int64
		cfg.Dial = func(ctx context.Context, address string) (net.Conn, error) {
			c, err := e1.host.Dial(ctx, address)
			return meteredConn{c, &traffic}, err
		}
		k := w.restart(cfg)
		e1.cfg.Keeper = k
		near, far, err := w.connect(e1, n1, "n1:1")
		w.must(err)
		go k.Run(w.Context())
		w.pass(5*day + time.Hour)
		if left, daily := time.Until(k.State().Expires), traffic.Load()/5; left < 29*day || daily > 10_000 {
			w.Errorf("%v are left, at a cost of %d bytes a day", left, daily)
		}
		e1.Recheck()
		n1.Recheck()
		_, err = near.Write([]byte{1})
		w.must(err)
		_, err = io.ReadFull(far, make([]byte, 1))
		w.must(err)
		if s := n1.keeper.State(); !s.DefaultLifetime || !s.IssuesForHTTPS {
			w.Errorf("the issuer reports %+v", s)
		}
		w.must(n1.Close())
		w.pass(2 * day)
		if k.State().Problem != "" {
			w.Errorf("a failed early renewal is reported: %s", k.State().Problem)
		}
	})
}

func TestKeeper_ServesClientsWhoseClocksAreBehind(t *testing.T) {
	inVirtualTime(t, func(w *world) {
		n1 := w.node("n1", "home", &pki.Config{Secret: secret, ServesHTTPS: true})
		cfg := w.byToken(command.RoleEdge, "n1:1")
		cfg.ServesHTTPS = true
		for _, k := range []*pki.Keeper{n1.keeper, w.node("e1", "east", cfg).keeper} {
			leaf, trust := k.ForClients().Leaf, k.Current().Trust
			for _, at := range []time.Time{time.Unix(1, 0), time.Now().Add(-2 * time.Hour)} {
				if _, err := leaf.Verify(x509.VerifyOptions{Roots: trust.Pool(), CurrentTime: at}); err != nil {
					w.Errorf("a client rejects %s: %v", leaf.Subject, err)
				}
				if _, err := trust.Verify([]*x509.Certificate{leaf}, x509.ExtKeyUsageAny, at); !pki.IsMisdated(err) {
					w.Errorf("a peer that verifies %s at %v gets %v", leaf.Subject, at, err)
				}
			}
		}
	})
}

func TestKeeper_RenewsWhenItMeetsAVoter(t *testing.T) {
	const day = 24 * time.Hour
	for name, c := range map[string]struct{ lifetime, outage time.Duration }{
		"the lifetime is longer":      {365 * day, time.Minute},
		"an early renewal was missed": {30 * day, 2*day + 2*time.Minute},
	} {
		inVirtualTime(t, func(w *world) {
			n1 := w.node("n1", "home", &pki.Config{Secret: secret})
			cfg := w.byToken(command.RoleEdge, "n1:1", "n2:1", "n3:1")
			cfg.ServesHTTPS, cfg.Hosts = true, []string{"till"}
			e1 := w.node("e1", "east", cfg)
			w.must(n1.Close())
			go e1.keeper.Run(w.Context())
			w.pass(c.outage)
			n2 := w.node("n2", "home", &pki.Config{Secret: secret, Lifetime: c.lifetime})
			w.node("n3", "home", &pki.Config{Secret: secret})
			_, _, err := w.connect(e1, n2, "n2:1")
			w.must(err)
			w.pass(time.Minute)
			if time.Until(e1.keeper.State().Expires) < c.lifetime-time.Hour {
				w.Errorf("%s, but the certificate expires in %v", name, time.Until(e1.keeper.State().Expires))
			}
		})
	}
}

func TestKeeper_ServesClientsWithoutItsSecretFile(t *testing.T) {
	inVirtualTime(t, func(w *world) {
		cfg := w.byToken(command.RoleLearner)
		cfg.SecretFile, cfg.ServesHTTPS, cfg.Hosts = filepath.Join(w.TempDir(), "secret"), true, []string{"till"}
		w.must(os.WriteFile(cfg.SecretFile, []byte(secret), 0o600))
		dataDir := filepath.Join(w.TempDir(), "data")
		cfg.KeptFile = filepath.Join(dataDir, ".tls", "node.pem")
		running := w.node("e1", "east", cfg).keeper
		w.must(os.Mkdir(dataDir, 0o700)) // a new node creates it only after its admission
		go running.Run(w.Context())
		w.pass(time.Minute)
		before := running.Current()
		w.must(os.Remove(cfg.SecretFile))

		k := pki.New(*cfg)
		if k.Begin(w.Context()) == nil || k.ForClients() == nil {
			w.Fatal("the node must have a certificate for clients, and none for peers")
		}
		leaf := k.ForClients().Leaf
		_, err := leaf.Verify(x509.VerifyOptions{Roots: before.Pool(), DNSName: "till", CurrentTime: time.Now().Add(29 * 24 * time.Hour)})
		w.must(err)
		if _, err := pki.NameOf(leaf); err == nil || string(leaf.RawSubjectPublicKeyInfo) == string(before.Certificate.Leaf.RawSubjectPublicKeyInfo) {
			w.Error("the stored key can act as a node")
		}
		if _, err := before.Verify([]*x509.Certificate{leaf}, x509.ExtKeyUsageClientAuth, time.Now()); err == nil {
			w.Error("the stored key can act as a client")
		}
	})
}

func TestKeeper_ServesClientsUntilAnotherSiteConfirmsANewSecret(t *testing.T) {
	inVirtualTime(t, func(w *world) {
		cfg := w.byToken(command.RoleLearner)
		cfg.SecretFile, cfg.ServesHTTPS, cfg.Hosts = filepath.Join(w.TempDir(), "secret"), true, []string{"till"}
		w.must(os.WriteFile(cfg.SecretFile, []byte(secret), 0o600))
		e1 := w.node("e1", "east", cfg)
		original := e1.keeper.Current().Pool()
		check := func(when string, k *pki.Keeper, unconfirmed bool) {
			_, err := k.ForClients().Leaf.Verify(x509.VerifyOptions{Roots: original})
			if problem := k.State().Problem; (err == nil) != unconfirmed || strings.Contains(problem, cfg.SecretFile) != unconfirmed {
				w.Errorf("%s, a client of the original CA gets %v, and the problem is %q", when, err, problem)
			}
		}
		meet := func(name, site string) {
			_, _, err := w.connect(w.node(name, site, &pki.Config{Secret: other}), e1, "e1:1")
			w.must(err)
			w.pass(5 * time.Second)
		}
		w.must(os.WriteFile(cfg.SecretFile, []byte(other), 0o600))
		check("after a restart", w.restart(cfg), true)
		go e1.keeper.Run(w.Context())
		w.pass(5 * time.Second)
		meet("e2", "east")
		check("after meeting a neighbour with the same file", e1.keeper, true)
		meet("n1", "home")
		check("after meeting a voter", e1.keeper, false)
		check("after another restart", w.restart(cfg), false)
	})
}
