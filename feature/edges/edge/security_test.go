package edge_test

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/cmd/holdfast/agent"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/security/pki"
)

const clusterSecret = "the secret of a simulated cluster"

// useTLS gives the voters the cluster's secret, and each other node a join token of its own.
func (w *world) useTLS() {
	w.configure = func(cfg *agent.Config) {
		cfg.TLS = agent.TLS{Mode: agent.TLSAuto, Secret: clusterSecret}
		if !cfg.Home {
			cfg.TLS.Secret, cfg.TLS.JoinToken = "", w.joinToken(cfg.Role, cfg.Site)
		}
	}
}

func (w *world) joinToken(role command.Role, site string) string {
	authorities, err := pki.ParseSecrets([]byte(clusterSecret))
	w.must(err)
	token, err := authorities.NewToken(role, site, time.Now().Add(time.Hour))
	w.must(err)
	return token
}

// startHomeWithACLs starts one voter, and gives the hosts' clients a management token.
func (w *world) startHomeWithACLs() *host {
	before := w.configure
	w.configure = func(cfg *agent.Config) {
		if cfg.ACL.Enabled = true; before != nil {
			before(cfg)
		}
	}
	n1 := w.startHome(1)
	token, _, err := n1.kv().BootstrapACL(w.ctx, "")
	w.must(err)
	w.token = token.SecretID
	return n1
}

// createToken creates a token that may write all keys at the given sites, with a policy of its own.
func (h *host) createToken(name string, sites ...string) client.Token {
	h.w.Helper()
	policy, _, err := h.kv().PutPolicy(h.w.ctx, client.Policy{Name: name, Rules: `key_prefix "" { policy = "write" }`})
	h.w.must(err)
	token, _, err := h.kv().PutToken(h.w.ctx, client.Token{Description: name, Policies: []client.Link{{ID: policy.ID}}, Sites: sites})
	h.w.must(err)
	return token
}

func TestTokens_AreValidAtAnEdgeExactlyWhileTheyAreValidAtItsSite(t *testing.T) {
	simulate(t, func(w *world) {
		w.useTLS()
		n1 := w.startHomeWithACLs()
		n1.put("key", "value")
		shop := w.startSite("shop", 2)
		token := n1.createToken("till", "other")
		secret := token.SecretID
		expect := func(when string, valid bool) {
			w.Helper()
			time.Sleep(3 * wanLatency)
			for _, h := range shop {
				_, _, read := h.as(secret).Get(w.ctx, "key", client.Stale())
				_, _, write := h.as(secret).Put(w.ctx, "key", []byte(when))
				if (read == nil) != valid || (write == nil) != valid {
					w.Errorf("%s, %s responds to a read with %v, and to a write with %v", when, h, read, write)
				}
			}
		}
		bind := func(sites ...string) {
			token.SecretID, token.ModifyIndex, token.Sites = "", 0, sites
			_, _, err := n1.kv().PutToken(w.ctx, token)
			w.must(err)
		}
		expect("while the token is bound elsewhere", false)
		bind("shop")
		expect("after it was bound to the site", true)
		bind("other")
		expect("after it was bound elsewhere again", false)
		bind([]string{}...)
		expect("after it was unbound", true)

		w.cutOff("shop")
		stop(shop...)
		launch(shop...)
		time.Sleep(10 * time.Second)
		if _, _, err := shop[1].as(secret).Get(w.ctx, "key"); err != nil {
			w.Errorf("after a restart while cut off: %v", err)
		}
		if _, _, err := shop[1].as("").Get(w.ctx, "key"); err == nil {
			w.Error("after a restart while cut off, the edge needs no token")
		}
		w.heal()
		w.awaitOneLink(settleTime, shop...)
		_, err := n1.kv().DeleteToken(w.ctx, token.AccessorID)
		w.must(err)
		expect("after it was deleted", false)
	})
}

func TestEdge_RenewsItsCertificateWithoutItsJoinToken(t *testing.T) {
	simulate(t, func(w *world) {
		w.useTLS()
		n1 := w.startHomeWithACLs()
		shop := w.startSite("shop", 2)
		// The second round ends after the first certificates have expired.
		for range 2 {
			stop(w.hosts...)
			time.Sleep(pki.Lifetime * 3 / 4)
			w.start(n1)
			w.start(shop...)
			for _, h := range shop {
				w.within(settleTime, h.name+" has a new certificate", func() bool {
					s := h.status().TLS
					return s != nil && time.Until(s.Expires) > pki.Lifetime*3/4
				})
			}
		}
		w.awaitOneLink(settleTime, shop...)[1].put("key", "value")
	})
}

func TestJoinToken_OfAnEdgeAdmitsOnlyAnEdgeOfItsSite(t *testing.T) {
	simulate(t, func(w *world) {
		w.useTLS()
		n1 := w.startHome(1)
		n1.put("key", "value")
		others := []*host{w.add("learner", "shop", command.RoleLearner), w.add("stranger", "other", command.RoleEdge), w.add("plain", "shop", command.RoleEdge)}
		for _, h := range others {
			h.cfg.TLS.JoinToken = w.joinToken(command.RoleEdge, "shop")
		}
		others[2].cfg.TLS = agent.TLS{}
		launch(others...)
		time.Sleep(10 * time.Second)
		for _, h := range others {
			if h.get("key", client.Stale()) == "value" {
				w.Errorf("%s has got the data", h)
			}
		}
		if servers, _, err := n1.kv().RaftConfiguration(w.ctx); err != nil || len(servers) != 1 || len(n1.reports()) > 0 {
			w.Errorf("the members are %v (%v), and the edges %v", servers, err, n1.reports())
		}
	})
}

func TestRevokeJoinToken_KeepsEnrolledEdgesAndAdmitsNoMore(t *testing.T) {
	simulate(t, func(w *world) {
		w.useTLS()
		n1 := w.startHome(1)
		shop := w.addEdges("shop", 3)
		token, err := pki.ParseToken(shop[0].cfg.TLS.JoinToken)
		w.must(err)
		shop[1].cfg.TLS, shop[2].cfg.TLS = shop[0].cfg.TLS, shop[0].cfg.TLS
		_, err = n1.kv().RecordJoinToken(w.ctx, token.Record())
		w.must(err)
		w.start(shop[:2]...)
		_, err = n1.kv().RevokeJoinToken(w.ctx, token.ID)
		w.must(err)

		launch(shop[2])
		if w.within(10*time.Second, "the new edge exits", shop[2].hasExited); shop[2].err == nil || !strings.Contains(shop[2].err.Error(), "revoked") {
			w.Errorf("the new edge has exited with %v", shop[2].err)
		}
		stop(shop...)
		w.start(shop[:2]...)
		w.awaitOneLink(settleTime, shop[:2]...)[1].put("key", "value")
	})
}

func TestLockout_RemovesEdges(t *testing.T) {
	simulate(t, func(w *world) {
		w.useTLS()
		n1 := w.startHome(1)
		n1.put("key", "CONFIDENTIAL")
		shop, other := w.startSite("shop", 3), w.startEdge("other")
		lockOut := func(r command.LockoutRequest) {
			_, _, err := n1.kv().LockOut(w.ctx, r)
			w.must(err)
		}
		lockOut(command.LockoutRequest{Node: shop[1].name})
		shop[1].expectRemoval(10*time.Second, "CONFIDENTIAL")
		shop[2].expect("key", "CONFIDENTIAL", client.Consistent())

		lockOut(command.LockoutRequest{Site: "shop"})
		n1.put("later", "SUBSEQUENT")
		shop[0].expectRemoval(10*time.Second, "CONFIDENTIAL")
		if _, _, err := shop[2].kv().Get(w.ctx, "later"); err == nil || errors.Is(err, command.ErrOutsideSubset) {
			w.Errorf("a key that was written after the lockout: %v", err)
		}
		shop[2].expectRemoval(10*time.Second, "CONFIDENTIAL")
		other.expect("later", "SUBSEQUENT", client.Consistent())
	})
}

func TestTokens_ThatASiteLacksAreRejectedPromptlyWhileCutOff(t *testing.T) {
	simulate(t, func(w *world) {
		n1 := w.startHomeWithACLs()
		n1.put("key", "value")
		deleted := n1.createToken("deleted")
		remote := []*host{w.startEdge("shop"), w.startLearner("east")}
		expect := func(secret string, want error) {
			w.Helper()
			for _, h := range remote {
				began := time.Now()
				_, _, err := h.as(secret).Get(w.ctx, "key", client.Stale())
				if took := time.Since(began); !errors.Is(err, want) || took > 3*time.Second {
					w.Errorf("%s responds after %v with %v, want %v", h, took, err, want)
				}
			}
		}
		expect(deleted.SecretID, nil)
		_, err := n1.kv().DeleteToken(w.ctx, deleted.AccessorID)
		w.must(err)
		time.Sleep(time.Second)
		w.cutOff("shop")
		w.cutOff("east")
		for range 2 { // before and after the nodes have noticed
			expect(deleted.SecretID, command.ErrForbidden)
			for _, h := range remote {
				began := time.Now()
				_, text := h.request("GET", "/v1/kv/key?stale", "", "X-Consul-Token", "unknown")
				if took := time.Since(began); !strings.Contains(text, "No cluster leader") || took > 3*time.Second {
					w.Errorf("%s responds to an unknown token after %v with %s", h, took, text)
				}
			}
			time.Sleep(time.Minute)
		}
	})
}

func TestReplica_TellsADeletedTokenFromAnUnknownOneWhileCutOff(t *testing.T) {
	for role, start := range map[string]func(*world) *host{
		"learner": func(w *world) *host { return w.startLearner("east") },
		"edge":    func(w *world) *host { return w.startEdge("east") },
	} {
		t.Run(role, func(t *testing.T) {
			simulate(t, func(w *world) {
				n1 := w.startHomeWithACLs()
				h := start(w)
				deleted := n1.createToken("deleted")
				n1.put("key", "old")
				w.awaitValue(settleTime, "key", "old", h)
				_, err := n1.kv().DeleteToken(w.ctx, deleted.AccessorID)
				w.must(err)
				n1.put("key", "value")
				w.awaitValue(settleTime, "key", "value", h)
				w.cutOff("east")
				unknown := n1.createToken("unknown")
				for range 2 {
					for secret, want := range map[string]int{deleted.SecretID: 403, unknown.SecretID: 500} {
						if status, text := h.request("GET", "/v1/kv/key", "", "X-Consul-Token", secret); status != want {
							w.Errorf("got %d %s, want %d", status, text, want)
						}
					}
					restartWithSkew(0, 0, h)
					w.awaitStaleRead(h)
				}
			})
		})
	}
}
