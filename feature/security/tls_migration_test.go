package security_test

import (
	"strings"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/testutil/agenttest"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
)

func TestTLSMigration_WaitsForConnectedEdges(t *testing.T) {
	long.Skip(t)
	agenttest.Simulate(t, func(w *agenttest.World) {
		n1 := w.StartHome(1)
		n1.Put("key", "value")
		edge, gone := w.StartEdge("shop"), w.StartEdge("gone")
		agenttest.Stop(gone)
		w.UseTLS()
		migrate := func(h *agenttest.Host, want, logged string) {
			agenttest.Stop(h)
			w.Configure(&h.Config)
			w.Start(h)
			time.Sleep(5 * time.Minute)
			if got, _, err := n1.KV().NodesNeedTLS(w.Ctx); got != want || !strings.Contains(w.Logs.String(), logged) {
				w.Fatalf("after %s: got %q, %v, want %q and the log message %q", h, got, err, want, logged)
			}
			edge.Expect("key", "value", client.Consistent())
		}
		migrate(n1, "undecided", "edges still connect without it")
		migrate(edge, command.TLSRequired, "cuts off the unreachable edges")
	})
}
