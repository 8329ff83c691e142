package tlsnet

import (
	"strings"
	"sync/atomic"
	"testing"

	"github.com/hashicorp/go-hclog"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/security/pki"
)

// enrollAs obtains a certificate with cfg from the voter n1, for a node with the given ID and role
// at the site east.
func (w *world) enrollAs(n1 *side, cfg *pki.Config, id string, role command.Role) (*pki.Keeper, error) {
	cfg.ID, cfg.Site, cfg.Role, cfg.Dial, cfg.Log = id, "east", role, n1.host.Dial, hclog.NewNullLogger()
	k := pki.New(*cfg)
	return k, k.Begin(w.Context())
}

func TestEnroll_NeverRaisesTheRole(t *testing.T) {
	inVirtualTime(t, func(w *world) {
		n1 := w.node("n1", "home", &pki.Config{Secret: secret})
		roles := []command.Role{command.RoleEdge, command.RoleLearner, command.RoleVoter}
		for i, held := range roles {
			for j, wanted := range roles {
				check := func(with string, k *pki.Keeper, err error) {
					want := command.Credential{Site: "east", Node: "e1-02", Votes: wanted == command.RoleVoter, Edge: wanted == command.RoleEdge}
					if (j > i && !pki.IsRejected(err)) || (j <= i && (err != nil || k.Current().Name.Credential() != want)) {
						w.Errorf("%s with the %s of %s: %v, %v", wanted, with, held, k.State(), err)
					}
				}
				k, err := w.enrollAs(n1, w.byToken(held, "n1:1"), "e1-02", wanted)
				check("token", k, err)

				cfg := w.byToken(held, "n1:1")
				_, err = w.enrollAs(n1, cfg, "e1-01", held)
				w.must(err)
				cfg.Token = ""
				k, err = w.enrollAs(n1, cfg, "e1-02", wanted)
				check("certificate", k, err)
			}
		}
	})
}

func TestEnroll_DropsTheTokenOnceTheEdgeIsRegistered(t *testing.T) {
	inVirtualTime(t, func(w *world) {
		var registered atomic.Bool
		n1 := w.node("n1", "home", &pki.Config{Secret: secret, IsEdge: func(string) bool { return registered.Load() }})
		cfg := w.byToken(command.RoleEdge, "n1:1")
		for i, id := range []string{"e1-01", "e1-02", "e1-03"} { // a new ID forces a renewal
			registered.Store(i == 2)
			k, err := w.enrollAs(n1, cfg, id, command.RoleEdge)
			w.must(err)
			if e := pki.EnrollmentOf(k.Current().Certificate.Leaf); (e.Token == "") != registered.Load() {
				w.Errorf("%s has the enrollment %+v", id, e)
			}
			cfg.Token = ""
		}
	})
}

func TestEnroll_LetsEdgesOfDifferentSitesShareHosts(t *testing.T) {
	inVirtualTime(t, func(w *world) {
		hosts := []string{"till.example.org", "192.0.2.1"}
		n1 := w.node("n1", "home", &pki.Config{Secret: secret})
		withSecret := w.node("w1", "west", &pki.Config{Secret: secret, Role: command.RoleEdge, Hosts: hosts})
		_, _, err := w.connect(withSecret, n1, "n1:1")
		w.must(err)
		cfg := w.byToken(command.RoleEdge, "n1:1")
		cfg.Hosts = hosts
		if _, err := w.enrollAs(n1, cfg, "e1-01", command.RoleEdge); err != nil || !strings.Contains(withSecret.keeper.State().Name, "/edge/") {
			w.Errorf("after %s has connected: %v", withSecret.keeper.State().Name, err)
		}
	})
}
