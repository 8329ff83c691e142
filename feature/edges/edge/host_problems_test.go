package edge_test

import (
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/internal/testutil/agenttest"
)

func TestDegraded_NamesAnExpiredCertificateFirst(t *testing.T) {
	agenttest.Simulate(t, func(w *agenttest.World) {
		w.UseTLS()
		w.StartHome(1).Put("key", "value")
		remote := []*agenttest.Host{w.StartEdge("shop"), w.StartLearner("east")}
		time.Sleep(5 * time.Second)
		agenttest.Stop(w.Hosts...)
		agenttest.RestartWithSkew(40*agenttest.Day, 0, remote...)
		time.Sleep(time.Minute)
		for _, h := range remote {
			const want = "this node's certificate has expired"
			if _, body := h.Request(http.MethodGet, "/readyz?strict", "", "", ""); !strings.Contains(body, want) || !strings.HasPrefix(h.Status().Degraded, want) {
				w.Errorf("%s reports %q and %q", h, body, h.Status().Degraded)
			}
		}
	})
}

func TestEdges_ReportsASetAsideFileDespiteAWrongClock(t *testing.T) {
	agenttest.Simulate(t, func(w *agenttest.World) {
		n1 := w.StartHome(1)
		shop := w.StartEdge("shop")
		w.Must(os.WriteFile(filepath.Join(shop.Config.DataDir, "set-aside-of-another-past-20000101T000000Z.jsonl"), []byte("{}\n"), 0o600))
		agenttest.RestartWithSkew(0, agenttest.To1970, shop)
		w.Within(3*time.Minute, "both problems are reported", func() bool {
			_, body := n1.Request(http.MethodGet, "/v1/edges", "", "", "")
			return strings.Contains(body, "set-aside-") && strings.Contains(body, "clock")
		})
	})
}
