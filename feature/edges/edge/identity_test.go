package edge_test

import (
	"strings"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/cmd/holdfast/agent"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/testutil/agenttest"
)

func TestRemoveEdge_MakesItEraseItsDataAndExit(t *testing.T) {
	for _, mode := range []agent.TLSMode{agent.TLSOff, agent.TLSAuto} {
		t.Run("tls="+string(mode), func(t *testing.T) {
			agenttest.Simulate(t, func(w *agenttest.World) {
				if mode == agent.TLSAuto {
					w.UseTLS()
				}
				n1 := w.StartHome(1)
				n1.Put("key", "CONFIDENTIAL")
				shop := w.StartSite("shop", 4)
				relay, fed, away, kept := shop[0], shop[1], shop[2], shop[3]
				agenttest.Stop(away)
				for _, h := range []*agenttest.Host{fed, relay, away} {
					w.Must(n1.KV().RemoveEdge(w.Ctx, h.Name))
					if h == away {
						agenttest.Launch(away)
					}
					h.ExpectRemoval(10*time.Second, "CONFIDENTIAL")
				}
				agenttest.Launch(relay)
				relay.ExpectRemoval(10*time.Second, "CONFIDENTIAL")

				relay.Config.DataDir = w.TempDir()
				w.Start(relay)
				kept.Put("key", "next")
				w.AwaitValue(time.Second, "key", "next", relay)
				if reports := n1.Reports(); len(reports) != 2 {
					w.Errorf("the edges are %v", reports)
				}
			})
		})
	}
}

func TestEdge_WipedHostRejoinsUnderItsName(t *testing.T) {
	for name, i := range map[string]int{"the relay": 0, "a sibling": 1} {
		t.Run(name, func(t *testing.T) {
			agenttest.Simulate(t, func(w *agenttest.World) {
				n1 := w.StartHome(1)
				n1.Put("key", "value")
				shop := w.StartSite("shop", 2)
				h := shop[i]
				old := n1.Reports()[h.Name].ID
				h.PowerOff()
				<-h.Exited
				h.Config.DataDir = w.TempDir()
				agenttest.Launch(h)
				w.AwaitValue(20*time.Second, "key", "value", h)
				w.AwaitOneLink(agenttest.SettleTime, shop...)
				w.Within(5*time.Second, "the new edge is reported", func() bool {
					r := n1.Reports()[h.Name]
					return r.ID != old && r.State == command.EdgeLevel
				})
			})
		})
	}
}

func TestEdge_WithANameInUseIsRefused(t *testing.T) {
	agenttest.Simulate(t, func(w *agenttest.World) {
		n1 := w.StartHome(1)
		n1.Put("key", "value")
		shop := w.StartSite("shop", 2)
		time.Sleep(5 * time.Second)
		before := n1.Reports()
		var twins []*agenttest.Host
		for _, c := range []struct{ site, name string }{{"shop", shop[0].Name}, {"shop", shop[1].Name}, {"other", shop[0].Name}, {"other", n1.Name}} {
			h := w.AddEdges(c.site, 1)[0]
			h.Config.Node = c.name
			twins = append(twins, h)
		}
		agenttest.Launch(twins...)
		time.Sleep(15 * time.Second)
		for _, h := range twins {
			if s := h.Status(); !strings.Contains(s.Refused, command.ErrNameInUse.Message) || s.Applied != 0 {
				w.Errorf("the second %s, at %s, reports %+v", h.Config.Node, h.Site, s)
			}
		}
		for _, h := range shop {
			h.Expect("key", "value", client.Consistent())
			if n1.Reports()[h.Name].ID != before[h.Name].ID {
				w.Errorf("%s has been replaced", h)
			}
		}
	})
}

func TestEdge_IsNotFedByALearnerAtARestrictedSite(t *testing.T) {
	agenttest.Simulate(t, func(w *agenttest.World) {
		n1 := w.StartHome(1)
		east := w.StartLearner("east")
		e := w.StartEdge("shop", east)
		_, err := n1.KV().SetSitePolicy(w.Ctx, command.SitePolicy{Site: "east", ReadOnly: true})
		w.Must(err)
		w.Within(10*time.Second, "the edge moves to the voter", func() bool { return e.Upstream() == n1.Name })
		e.Put("key", "value")
	})
}

func TestRun_RejectsTheDataDirectoryOfAnotherRoleOrNode(t *testing.T) {
	agenttest.Simulate(t, func(w *agenttest.World) {
		w.StartHome(1).Put("key", "value")
		e, learner := w.StartEdge("shop"), w.StartLearner("east")
		agenttest.Stop(e, learner)
		for want, c := range map[string]struct {
			host *agenttest.Host
			edit func(*agent.Config)
		}{
			"belongs to an edge, which cannot become a learner": {e, func(c *agent.Config) { c.Role = command.RoleLearner }},
			"belongs to a member, which cannot become an edge":  {learner, func(c *agent.Config) { c.Role = command.RoleEdge }},
			"belongs to node shop-1, not till":                  {e, func(c *agent.Config) { c.Node = "till" }},
			"belongs to a node at site shop, not other":         {e, func(c *agent.Config) { c.Site = "other" }},
		} {
			h, valid := c.host, c.host.Config
			c.edit(&h.Config)
			agenttest.Launch(h)
			w.Within(time.Second, "the node exits", h.HasExited)
			if h.Err == nil || !strings.Contains(h.Err.Error(), want) {
				w.Errorf("got %v, want %q", h.Err, want)
			}
			agenttest.Stop(h)
			h.Config = valid
		}
		w.CutOff("shop")
		agenttest.Launch(e)
		w.AwaitValue(time.Second, "key", "value", e)
	})
}
