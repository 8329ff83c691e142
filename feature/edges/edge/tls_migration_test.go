package edge_test

import (
	"strings"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
)

func TestTLSMigration_WaitsForConnectedEdges(t *testing.T) {
	long.Skip(t)
	simulate(t, func(w *world) {
		n1 := w.startHome(1)
		n1.put("key", "value")
		edge, gone := w.startEdge("shop"), w.startEdge("gone")
		stop(gone)
		w.useTLS()
		migrate := func(h *host, want, logged string) {
			stop(h)
			w.configure(&h.cfg)
			w.start(h)
			time.Sleep(5 * time.Minute)
			if got, _, err := n1.kv().NodesNeedTLS(w.ctx); got != want || !strings.Contains(w.log.String(), logged) {
				w.Fatalf("after %s: got %q, %v, want %q and the log message %q", h, got, err, want, logged)
			}
			edge.expect("key", "value", client.Consistent())
		}
		migrate(n1, "undecided", "edges still connect without it")
		migrate(edge, command.TLSRequired, "cuts off the unreachable edges")
	})
}
