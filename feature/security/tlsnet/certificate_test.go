package tlsnet

import (
	"crypto/tls"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/security/pki"
	"github.com/holdfast-db/holdfast/internal/homeclock"
)

func TestEnroll_UsesTheIssuersLifetime(t *testing.T) {
	inVirtualTime(t, func(w *world) {
		const lifetime = 400 * 24 * time.Hour
		n1 := w.node("n1", "home", &pki.Config{Secret: secret, Lifetime: lifetime})
		for _, s := range []*side{n1, w.node("e1", "east", w.byToken(command.RoleEdge, "n1:1"))} {
			if left := time.Until(s.keeper.State().Expires); (left - lifetime).Abs() > time.Minute {
				w.Errorf("%s expires in %v", s.keeper.State().Name, left)
			}
		}
	})
}

func TestNetwork_RejectsAnExpiredCertificateThatItsHolderThinksValid(t *testing.T) {
	inVirtualTime(t, func(w *world) {
		cfg := w.byToken(command.RoleEdge, "n1:1")
		cfg.Clock = homeclock.New(stoppedHost{time.Now()})
		n1, e1 := w.node("n1", "home", &pki.Config{Secret: secret}), w.node("e1", "east", cfg)
		w.pass(pki.Lifetime + time.Hour)
		w.must(n1.keeper.Begin(w.Context())) // renews n1's own certificate
		raw, err := e1.host.Dial(w.Context(), "n1:1")
		w.must(err)
		defer raw.Close()
		conf := e1.keeper.ForPeers()
		conf.VerifyConnection = nil // e1 would reject n1's new certificate first
		if _, err := tls.Client(raw, conf).Read(make([]byte, 1)); err == nil || !strings.Contains(err.Error(), "bad certificate") {
			w.Errorf("got %v", err)
		}
	})
}

// stoppedHost is a host whose clocks do not advance.
type stoppedHost struct{ at time.Time }

func (h stoppedHost) Wall() time.Time        { return h.at }
func (stoppedHost) Monotonic() time.Duration { return 0 }

func TestNetwork_WithoutACertificateMakesNoPlainConnection(t *testing.T) {
	inVirtualTime(t, func(w *world) {
		plain := w.node("n1", "home", nil)
		n := New(Config{Keeper: pki.New(pki.Config{}), Dialer: plain.host.Dial, Plain: func() bool { return false }})
		if _, err := n.Dial(w.Context(), "n1:1"); err == nil {
			w.Error("it has connected")
		}
	})
}

func TestEnroll_OmitsAnEdgesAddressThatAMemberHas(t *testing.T) {
	inVirtualTime(t, func(w *world) {
		const shared = "192.168.1.10"
		n1 := w.node("n1", "home", &pki.Config{Secret: secret, Hosts: []string{shared}, Cluster: func() []command.Member {
			return []command.Member{{Name: "n1", Site: "home", RaftAddr: shared + ":8300"}}
		}})
		cfg := w.byToken(command.RoleLearner, "n1:1")
		cfg.Hosts, cfg.ServesHTTPS = []string{"till", shared}, true
		if _, err := w.enrollAs(n1, cfg, "e1-01", command.RoleLearner); err == nil || !strings.Contains(err.Error(), "--allow-host "+shared) {
			w.Errorf("a learner: %v", err)
		}
		k, err := w.enrollAs(n1, cfg, "e1-01", command.RoleEdge)
		w.must(err)
		if k.Current().Certificate.Leaf.VerifyHostname(shared) == nil || !strings.Contains(k.State().Problem, "--allow-host "+shared) {
			w.Errorf("an edge has %v, and reports %q", k.Current().Certificate.Leaf.IPAddresses, k.State().Problem)
		}

		authorities, err := pki.ParseSecrets([]byte(secret))
		w.must(err)
		cfg.Token, err = authorities.SignToken(pki.JoinToken{Role: command.RoleEdge, Site: "east", Expires: time.Now().Add(time.Hour), Hosts: []string{shared}})
		w.must(err)
		k = w.restart(cfg)
		go k.Run(w.Context())
		w.pass(time.Second)
		w.must(k.Current().Certificate.Leaf.VerifyHostname(shared))
	})
}
