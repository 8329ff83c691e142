package agent_test

import (
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/internal/testutil/agenttest"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
)

func TestVoter_IsNotReadyUntilItsNewNameWorks(t *testing.T) {
	long.Skip(t)
	long.LeaveToSoak(t)
	agenttest.Simulate(t, func(w *agenttest.World) {
		w.StartHome(3)
		time.Sleep(time.Minute)
		h := w.Voters[2]
		restart := func(listen, advertise string) {
			agenttest.Stop(h)
			h.Config.Raft, h.Config.AdvertiseRaft = listen, advertise
			agenttest.Launch(h)
			time.Sleep(10 * time.Second)
		}
		readyz := func() (int, string) { return h.Request(http.MethodGet, "/readyz", "", "", "") }

		restart("n3:8300", "public.test:8300")
		agenttest.Throughout(5*time.Minute, 10*time.Second, func() {
			if status, body := readyz(); status == http.StatusOK || !strings.Contains(body, "public.test") {
				w.Fatalf("under a name that leads nowhere: %d %s", status, body)
			}
		})

		restart("n3:8400", "n3:8400")
		w.Within(15*time.Second, "it is ready under a name that works", func() bool { status, _ := readyz(); return status == http.StatusOK })
	})
}
