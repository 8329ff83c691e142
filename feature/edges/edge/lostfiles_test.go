package edge_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/internal/testutil/agenttest"
	"github.com/holdfast-db/holdfast/store/datadir"
)

func TestCertificateDirectory_MayBeLostWhenASiteRestarts(t *testing.T) {
	agenttest.Simulate(t, func(w *agenttest.World) {
		w.UseTLS()
		n1 := w.StartHome(1)
		n1.Put("key", "value")
		w.Within(agenttest.SettleTime, "the cluster requires TLS", func() bool { return strings.Contains(w.Logs.String(), "TLS between nodes is now required") })
		for _, h := range []*agenttest.Host{w.StartEdge("shop"), w.StartLearner("east")} {
			w.AwaitConnected(h)
			agenttest.Stop(h)
			w.Must(os.RemoveAll(filepath.Join(h.Config.DataDir, datadir.CertificatesName)))
			token := h.Config.TLS.JoinToken
			h.Config.TLS.JoinToken = ""
			agenttest.Launch(h)
			w.AwaitStaleRead(h)
			if s := h.Status().TLS; s.Name != "" || !strings.Contains(s.Problem, "--join-token") {
				w.Errorf("%s reports %+v", h, s)
			}
			agenttest.Stop(h)
			h.Config.TLS.JoinToken = token
			agenttest.Launch(h)
			n1.Put("other", h.Name)
			w.AwaitValue(time.Minute, "other", h.Name, h)
		}
	})
}

func TestEdge_RecoversItsIdentityFromItsReplica(t *testing.T) {
	for name, lose := range map[string]func(string) error{"corrupt": agenttest.Tear, "missing": os.Remove} {
		t.Run(name, func(t *testing.T) {
			agenttest.Simulate(t, func(w *agenttest.World) {
				w.UseTLS()
				n1 := w.StartHome(1)
				n1.Put("key", "old")
				e := w.StartEdge("shop")
				id := n1.Reports()[e.Name].ID
				w.CutOff("shop")
				agenttest.Stop(e)
				for _, file := range []string{"identity.json", "identity.spare"} {
					w.Must(lose(filepath.Join(e.Config.DataDir, file)))
				}
				right := e.Config
				e.Config.Node = "other"
				expectExit(w, e, "check --node and --site")
				e.Config.Node, e.Config.Site = right.Node, "other"
				expectExit(w, e, "check --node and --site")
				e.Config = right
				agenttest.Launch(e)
				w.AwaitValue(agenttest.SettleTime, "key", "old", e)
				if stored, err := datadir.ReadIdentity(e.Config.DataDir); err != nil || stored.ID != id || !stored.Edge {
					w.Errorf("the stored identity is %+v, %v", stored, err)
				}
				w.Heal()
				n1.Put("key", "new")
				w.AwaitValue(time.Minute, "key", "new", e)
				if now := n1.Reports()[e.Name]; now.ID != id || now.Problem != "" {
					w.Errorf("the edge %s has become %+v", id, now)
				}
			})
		})
	}
}
