package security_test

import (
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/cmd/holdfast/agent"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/testutil/agenttest"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
)

func TestACLMode_SurvivesARestartOfALearnerWhoseDiskWasAlreadyFull(t *testing.T) {
	long.Skip(t)
	agenttest.Simulate(t, func(w *agenttest.World) {
		n1 := w.StartHome(1)
		n1.Put("key", "value")
		h := w.PausedLearner(n1)
		for i := range 3 { // the learner releases its ballast
			_ = os.WriteFile(filepath.Join(h.Config.DataDir, fmt.Sprint(".filler", i)), make([]byte, 400<<20), 0o600)
			time.Sleep(10 * time.Second)
		}
		agenttest.RestartWithACL(agent.ACL{Enabled: true}, n1)
		w.BootstrapAt(n1)
		w.ExpectAnonymous(http.StatusForbidden, h)
		w.AwaitStaleRead(h)
		time.Sleep(time.Second)
		w.CutOff("east")
		agenttest.Stop(h)
		agenttest.Launch(h)
		w.Within(agenttest.SettleTime, "the learner responds", func() bool {
			_, _, err := h.KV().Get(w.Ctx, "key", client.Stale())
			return err == nil || errors.Is(err, command.ErrForbidden)
		})
		w.ExpectAnonymous(http.StatusForbidden, h)
	})
}

func TestACLMode_IsReportedAtHomeIfALearnerCannotStoreIt(t *testing.T) {
	t.Run("following", func(t *testing.T) { testUnstoredACLMode(t, false) })
	t.Run("paused", func(t *testing.T) { testUnstoredACLMode(t, true) })
}

func testUnstoredACLMode(t *testing.T, paused bool) {
	agenttest.Simulate(t, func(w *agenttest.World) {
		n1 := w.StartHome(1)
		n1.Put("key", "value")
		h := w.Add("east-1", "east", command.RoleLearner, n1)
		agenttest.OnDisk(h, "400m")
		w.Start(h)
		w.AwaitConnected(h)
		if paused {
			_, _, err := h.KV().PauseReplica(w.Ctx)
			w.Must(err)
		}
		agenttest.Stop(h)
		h.Remount(syscall.MS_RDONLY)
		agenttest.Launch(h)
		w.AwaitStaleRead(h)
		if problem := h.Status().Problem; problem != "" {
			w.Errorf("without ACLs, the status has the problem %q", problem)
		}
		agenttest.RestartWithACL(agent.ACL{Enabled: true}, n1)
		w.BootstrapAt(n1)
		w.Within(time.Minute, "the home site reports the learner", func() bool {
			_, body := n1.Request(http.MethodGet, "/v1/sites", "", "X-Consul-Token", w.Token)
			return strings.Contains(body, "has not stored the cluster's ACL mode")
		})
	})
}
