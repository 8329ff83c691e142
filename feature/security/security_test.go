package security_test

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/cmd/holdfast/agent"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/security/pki"
	"github.com/holdfast-db/holdfast/internal/testutil/agenttest"
)

func TestTokens_AreValidAtAnEdgeExactlyWhileTheyAreValidAtItsSite(t *testing.T) {
	agenttest.Simulate(t, func(w *agenttest.World) {
		w.UseTLS()
		n1 := w.StartHomeWithACLs()
		n1.Put("key", "value")
		shop := w.StartSite("shop", 2)
		token := n1.CreateToken("till", "other")
		secret := token.SecretID
		expect := func(when string, valid bool) {
			w.Helper()
			time.Sleep(3 * agenttest.WANLatency)
			for _, h := range shop {
				_, _, read := h.As(secret).Get(w.Ctx, "key", client.Stale())
				_, _, write := h.As(secret).Put(w.Ctx, "key", []byte(when))
				if (read == nil) != valid || (write == nil) != valid {
					w.Errorf("%s, %s responds to a read with %v, and to a write with %v", when, h, read, write)
				}
			}
		}
		bind := func(sites ...string) {
			token.SecretID, token.ModifyIndex, token.Sites = "", 0, sites
			_, _, err := n1.KV().PutToken(w.Ctx, token)
			w.Must(err)
		}
		expect("while the token is bound elsewhere", false)
		bind("shop")
		expect("after it was bound to the site", true)
		bind("other")
		expect("after it was bound elsewhere again", false)
		bind([]string{}...)
		expect("after it was unbound", true)

		w.CutOff("shop")
		agenttest.Stop(shop...)
		agenttest.Launch(shop...)
		time.Sleep(10 * time.Second)
		if _, _, err := shop[1].As(secret).Get(w.Ctx, "key"); err != nil {
			w.Errorf("after a restart while cut off: %v", err)
		}
		if _, _, err := shop[1].As("").Get(w.Ctx, "key"); err == nil {
			w.Error("after a restart while cut off, the edge needs no token")
		}
		w.Heal()
		w.AwaitOneLink(agenttest.SettleTime, shop...)
		_, err := n1.KV().DeleteToken(w.Ctx, token.AccessorID)
		w.Must(err)
		expect("after it was deleted", false)
	})
}

func TestEdge_RenewsItsCertificateWithoutItsJoinToken(t *testing.T) {
	agenttest.Simulate(t, func(w *agenttest.World) {
		w.UseTLS()
		n1 := w.StartHomeWithACLs()
		shop := w.StartSite("shop", 2)
		// The second round ends after the first certificates have expired.
		for range 2 {
			agenttest.Stop(w.Hosts...)
			time.Sleep(pki.Lifetime * 3 / 4)
			w.Start(n1)
			w.Start(shop...)
			for _, h := range shop {
				w.Within(agenttest.SettleTime, h.Name+" has a new certificate", func() bool {
					s := h.Status().TLS
					return s != nil && time.Until(s.Expires) > pki.Lifetime*3/4
				})
			}
		}
		w.AwaitOneLink(agenttest.SettleTime, shop...)[1].Put("key", "value")
	})
}

func TestJoinToken_OfAnEdgeAdmitsOnlyAnEdgeOfItsSite(t *testing.T) {
	agenttest.Simulate(t, func(w *agenttest.World) {
		w.UseTLS()
		n1 := w.StartHome(1)
		n1.Put("key", "value")
		others := []*agenttest.Host{w.Add("learner", "shop", command.RoleLearner), w.Add("stranger", "other", command.RoleEdge), w.Add("plain", "shop", command.RoleEdge)}
		for _, h := range others {
			h.Config.TLS.JoinToken = w.JoinToken(command.RoleEdge, "shop")
		}
		others[2].Config.TLS = agent.TLS{}
		agenttest.Launch(others...)
		time.Sleep(10 * time.Second)
		for _, h := range others {
			if h.Get("key", client.Stale()) == "value" {
				w.Errorf("%s has got the data", h)
			}
		}
		if servers, _, err := n1.KV().RaftConfiguration(w.Ctx); err != nil || len(servers) != 1 || len(n1.Reports()) > 0 {
			w.Errorf("the members are %v (%v), and the edges %v", servers, err, n1.Reports())
		}
	})
}

func TestRevokeJoinToken_KeepsEnrolledEdgesAndAdmitsNoMore(t *testing.T) {
	agenttest.Simulate(t, func(w *agenttest.World) {
		w.UseTLS()
		n1 := w.StartHome(1)
		shop := w.AddEdges("shop", 3)
		token, err := pki.ParseToken(shop[0].Config.TLS.JoinToken)
		w.Must(err)
		shop[1].Config.TLS, shop[2].Config.TLS = shop[0].Config.TLS, shop[0].Config.TLS
		_, err = n1.KV().RecordJoinToken(w.Ctx, token.Record())
		w.Must(err)
		w.Start(shop[:2]...)
		_, err = n1.KV().RevokeJoinToken(w.Ctx, token.ID)
		w.Must(err)

		agenttest.Launch(shop[2])
		w.Within(10*time.Second, "the new edge exits", shop[2].HasExited)
		if shop[2].Err == nil || !strings.Contains(shop[2].Err.Error(), "revoked") {
			w.Errorf("the new edge has exited with %v", shop[2].Err)
		}
		agenttest.Stop(shop...)
		w.Start(shop[:2]...)
		w.AwaitOneLink(agenttest.SettleTime, shop[:2]...)[1].Put("key", "value")
	})
}

func TestLockout_RemovesEdges(t *testing.T) {
	agenttest.Simulate(t, func(w *agenttest.World) {
		w.UseTLS()
		n1 := w.StartHome(1)
		n1.Put("key", "CONFIDENTIAL")
		shop, other := w.StartSite("shop", 3), w.StartEdge("other")
		lockOut := func(r command.LockoutRequest) {
			_, _, err := n1.KV().LockOut(w.Ctx, r)
			w.Must(err)
		}
		lockOut(command.LockoutRequest{Node: shop[1].Name})
		shop[1].ExpectRemoval(10*time.Second, "CONFIDENTIAL")
		shop[2].Expect("key", "CONFIDENTIAL", client.Consistent())

		lockOut(command.LockoutRequest{Site: "shop"})
		n1.Put("later", "SUBSEQUENT")
		shop[0].ExpectRemoval(10*time.Second, "CONFIDENTIAL")
		if _, _, err := shop[2].KV().Get(w.Ctx, "later"); err == nil || errors.Is(err, command.ErrOutsideSubset) {
			w.Errorf("a key that was written after the lockout: %v", err)
		}
		shop[2].ExpectRemoval(10*time.Second, "CONFIDENTIAL")
		other.Expect("later", "SUBSEQUENT", client.Consistent())
	})
}

func TestTokens_ThatASiteLacksAreRejectedPromptlyWhileCutOff(t *testing.T) {
	agenttest.Simulate(t, func(w *agenttest.World) {
		n1 := w.StartHomeWithACLs()
		n1.Put("key", "value")
		deleted := n1.CreateToken("deleted")
		remote := []*agenttest.Host{w.StartEdge("shop"), w.StartLearner("east")}
		expect := func(secret string, want error) {
			w.Helper()
			for _, h := range remote {
				began := time.Now()
				_, _, err := h.As(secret).Get(w.Ctx, "key", client.Stale())
				if took := time.Since(began); !errors.Is(err, want) || took > 3*time.Second {
					w.Errorf("%s responds after %v with %v, want %v", h, took, err, want)
				}
			}
		}
		expect(deleted.SecretID, nil)
		_, err := n1.KV().DeleteToken(w.Ctx, deleted.AccessorID)
		w.Must(err)
		time.Sleep(time.Second)
		w.CutOff("shop")
		w.CutOff("east")
		for range 2 { // before and after the nodes have noticed
			expect(deleted.SecretID, command.ErrForbidden)
			for _, h := range remote {
				began := time.Now()
				_, text := h.Request("GET", "/v1/kv/key?stale", "", "X-Consul-Token", "unknown")
				if took := time.Since(began); !strings.Contains(text, "No cluster leader") || took > 3*time.Second {
					w.Errorf("%s responds to an unknown token after %v with %s", h, took, text)
				}
			}
			time.Sleep(time.Minute)
		}
	})
}

func TestReplica_TellsADeletedTokenFromAnUnknownOneWhileCutOff(t *testing.T) {
	for role, start := range map[string]func(*agenttest.World) *agenttest.Host{
		"learner": func(w *agenttest.World) *agenttest.Host { return w.StartLearner("east") },
		"edge":    func(w *agenttest.World) *agenttest.Host { return w.StartEdge("east") },
	} {
		t.Run(role, func(t *testing.T) {
			agenttest.Simulate(t, func(w *agenttest.World) {
				n1 := w.StartHomeWithACLs()
				h := start(w)
				deleted := n1.CreateToken("deleted")
				n1.Put("key", "old")
				w.AwaitValue(agenttest.SettleTime, "key", "old", h)
				_, err := n1.KV().DeleteToken(w.Ctx, deleted.AccessorID)
				w.Must(err)
				n1.Put("key", "value")
				w.AwaitValue(agenttest.SettleTime, "key", "value", h)
				w.CutOff("east")
				unknown := n1.CreateToken("unknown")
				for range 2 {
					for secret, want := range map[string]int{deleted.SecretID: 403, unknown.SecretID: 500} {
						if status, text := h.Request("GET", "/v1/kv/key", "", "X-Consul-Token", secret); status != want {
							w.Errorf("got %d %s, want %d", status, text, want)
						}
					}
					agenttest.RestartWithSkew(0, 0, h)
					w.AwaitStaleRead(h)
				}
			})
		})
	}
}
