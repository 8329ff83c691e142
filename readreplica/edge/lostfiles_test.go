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
