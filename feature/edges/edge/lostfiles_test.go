package edge_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/store/datadir"
)

func TestCertificateDirectory_MayBeLostWhenASiteRestarts(t *testing.T) {
	simulate(t, func(w *world) {
		w.useTLS()
		n1 := w.startHome(1)
		n1.put("key", "value")
		w.within(settleTime, "the cluster requires TLS", func() bool { return strings.Contains(w.log.String(), "TLS between nodes is now required") })
		for _, h := range []*host{w.startEdge("shop"), w.startLearner("east")} {
			w.awaitConnected(h)
			stop(h)
			w.must(os.RemoveAll(filepath.Join(h.cfg.DataDir, datadir.CertificatesName)))
			token := h.cfg.TLS.JoinToken
			h.cfg.TLS.JoinToken = ""
			launch(h)
			w.awaitStaleRead(h)
			if s := h.status().TLS; s.Name != "" || !strings.Contains(s.Problem, "--join-token") {
				w.Errorf("%s reports %+v", h, s)
			}
			stop(h)
			h.cfg.TLS.JoinToken = token
			launch(h)
			n1.put("other", h.name)
			w.awaitValue(time.Minute, "other", h.name, h)
		}
	})
}

func TestEdge_RecoversItsIdentityFromItsReplica(t *testing.T) {
	for name, lose := range map[string]func(string) error{"corrupt": tear, "missing": os.Remove} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(w *world) {
				w.useTLS()
				n1 := w.startHome(1)
				n1.put("key", "old")
				e := w.startEdge("shop")
				id := n1.reports()[e.name].ID
				w.cutOff("shop")
				stop(e)
				for _, file := range []string{"identity.json", "identity.spare"} {
					w.must(lose(filepath.Join(e.cfg.DataDir, file)))
				}
				right := e.cfg
				e.cfg.Node = "other"
				w.expectExit(e, "check --node and --site")
				e.cfg.Node, e.cfg.Site = right.Node, "other"
				w.expectExit(e, "check --node and --site")
				e.cfg = right
				launch(e)
				w.awaitValue(settleTime, "key", "old", e)
				if stored, err := datadir.ReadIdentity(e.cfg.DataDir); err != nil || stored.ID != id || !stored.Edge {
					w.Errorf("the stored identity is %+v, %v", stored, err)
				}
				w.heal()
				n1.put("key", "new")
				w.awaitValue(time.Minute, "key", "new", e)
				if now := n1.reports()[e.name]; now.ID != id || now.Problem != "" {
					w.Errorf("the edge %s has become %+v", id, now)
				}
			})
		})
	}
}
