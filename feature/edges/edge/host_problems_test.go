package edge_test

import (
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

func TestDegraded_NamesAnExpiredCertificateFirst(t *testing.T) {
	simulate(t, func(w *world) {
		w.useTLS()
		w.startHome(1).put("key", "value")
		remote := []*host{w.startEdge("shop"), w.startLearner("east")}
		time.Sleep(5 * time.Second)
		stop(w.hosts...)
		restartWithSkew(40*day, 0, remote...)
		time.Sleep(time.Minute)
		for _, h := range remote {
			const want = "this node's certificate has expired"
			if _, body := h.request(http.MethodGet, "/readyz?strict", "", "", ""); !strings.Contains(body, want) || !strings.HasPrefix(h.status().Degraded, want) {
				w.Errorf("%s reports %q and %q", h, body, h.status().Degraded)
			}
		}
	})
}

func TestEdges_ReportsASetAsideFileDespiteAWrongClock(t *testing.T) {
	simulate(t, func(w *world) {
		n1 := w.startHome(1)
		shop := w.startEdge("shop")
		w.must(os.WriteFile(filepath.Join(shop.cfg.DataDir, "set-aside-of-another-past-20000101T000000Z.jsonl"), []byte("{}\n"), 0o600))
		restartWithSkew(0, to1970, shop)
		w.within(3*time.Minute, "both problems are reported", func() bool {
			_, body := n1.request(http.MethodGet, "/v1/edges", "", "", "")
			return strings.Contains(body, "set-aside-") && strings.Contains(body, "clock")
		})
	})
}
