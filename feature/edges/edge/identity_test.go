package edge_test

import (
	"bytes"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/cmd/holdfast/agent"
	"github.com/holdfast-db/holdfast/command"
)

// expectRemoval fails the test unless the edge exits in time, and leaves no file with the text.
func (h *host) expectRemoval(limit time.Duration, text string) {
	h.w.Helper()
	h.w.within(limit, h.name+" exits", h.hasExited)
	if !errors.Is(h.err, command.ErrRemoved) || bytes.Contains(h.disk(), []byte(text)) {
		h.w.Errorf("%s has exited with %v, and kept its data: %v", h, h.err, bytes.Contains(h.disk(), []byte(text)))
	}
	stop(h)
}

func TestRemoveEdge_MakesItEraseItsDataAndExit(t *testing.T) {
	for _, mode := range []agent.TLSMode{agent.TLSOff, agent.TLSAuto} {
		t.Run("tls="+string(mode), func(t *testing.T) {
			simulate(t, func(w *world) {
				if mode == agent.TLSAuto {
					w.useTLS()
				}
				n1 := w.startHome(1)
				n1.put("key", "CONFIDENTIAL")
				shop := w.startSite("shop", 4)
				relay, fed, away, kept := shop[0], shop[1], shop[2], shop[3]
				stop(away)
				for _, h := range []*host{fed, relay, away} {
					w.must(n1.kv().RemoveEdge(w.ctx, h.name))
					if h == away {
						launch(away)
					}
					h.expectRemoval(10*time.Second, "CONFIDENTIAL")
				}
				launch(relay)
				relay.expectRemoval(10*time.Second, "CONFIDENTIAL")

				relay.cfg.DataDir = w.TempDir()
				w.start(relay)
				kept.put("key", "next")
				w.awaitValue(time.Second, "key", "next", relay)
				if reports := n1.reports(); len(reports) != 2 {
					w.Errorf("the edges are %v", reports)
				}
			})
		})
	}
}

func TestEdge_WipedHostRejoinsUnderItsName(t *testing.T) {
	for name, i := range map[string]int{"the relay": 0, "a sibling": 1} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(w *world) {
				n1 := w.startHome(1)
				n1.put("key", "value")
				shop := w.startSite("shop", 2)
				h := shop[i]
				old := n1.reports()[h.name].ID
				h.losePower()
				<-h.exited
				h.cfg.DataDir = w.TempDir()
				launch(h)
				w.awaitValue(20*time.Second, "key", "value", h)
				w.awaitOneLink(settleTime, shop...)
				w.within(5*time.Second, "the new edge is reported", func() bool {
					r := n1.reports()[h.name]
					return r.ID != old && r.State == command.EdgeLevel
				})
			})
		})
	}
}

func TestEdge_WithANameInUseIsRefused(t *testing.T) {
	simulate(t, func(w *world) {
		n1 := w.startHome(1)
		n1.put("key", "value")
		shop := w.startSite("shop", 2)
		time.Sleep(5 * time.Second)
		before := n1.reports()
		var twins []*host
		for _, c := range []struct{ site, name string }{{"shop", shop[0].name}, {"shop", shop[1].name}, {"other", shop[0].name}, {"other", n1.name}} {
			h := w.addEdges(c.site, 1)[0]
			h.cfg.Node = c.name
			twins = append(twins, h)
		}
		launch(twins...)
		time.Sleep(15 * time.Second)
		for _, h := range twins {
			if s := h.status(); !strings.Contains(s.Refused, command.ErrNameInUse.Message) || s.Applied != 0 {
				w.Errorf("the second %s, at %s, reports %+v", h.cfg.Node, h.Site, s)
			}
		}
		for _, h := range shop {
			if h.expect("key", "value", client.Consistent()); n1.reports()[h.name].ID != before[h.name].ID {
				w.Errorf("%s has been replaced", h)
			}
		}
	})
}

func TestEdge_IsNotFedByALearnerAtARestrictedSite(t *testing.T) {
	simulate(t, func(w *world) {
		n1 := w.startHome(1)
		east := w.startLearner("east")
		e := w.startEdge("shop", east)
		_, err := n1.kv().SetSitePolicy(w.ctx, command.SitePolicy{Site: "east", ReadOnly: true})
		w.must(err)
		w.within(10*time.Second, "the edge moves to the voter", func() bool { return e.upstream() == n1.name })
		e.put("key", "value")
	})
}

func TestRun_RejectsTheDataDirectoryOfAnotherRoleOrNode(t *testing.T) {
	simulate(t, func(w *world) {
		w.startHome(1).put("key", "value")
		e, learner := w.startEdge("shop"), w.startLearner("east")
		stop(e, learner)
		for want, c := range map[string]struct {
			host *host
			edit func(*agent.Config)
		}{
			"belongs to an edge, which cannot become a learner": {e, func(c *agent.Config) { c.Role = command.RoleLearner }},
			"belongs to a member, which cannot become an edge":  {learner, func(c *agent.Config) { c.Role = command.RoleEdge }},
			"belongs to node shop-1, not till":                  {e, func(c *agent.Config) { c.Node = "till" }},
			"belongs to a node at site shop, not other":         {e, func(c *agent.Config) { c.Site = "other" }},
		} {
			h, valid := c.host, c.host.cfg
			c.edit(&h.cfg)
			launch(h)
			if w.within(time.Second, "the node exits", h.hasExited); h.err == nil || !strings.Contains(h.err.Error(), want) {
				w.Errorf("got %v, want %q", h.err, want)
			}
			stop(h)
			h.cfg = valid
		}
		w.cutOff("shop")
		launch(e)
		w.awaitValue(time.Second, "key", "value", e)
	})
}
