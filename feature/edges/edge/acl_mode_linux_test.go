package edge_test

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
	"github.com/holdfast-db/holdfast/internal/testutil/long"
)

func TestACLMode_SurvivesARestartOfALearnerWhoseDiskWasAlreadyFull(t *testing.T) {
	long.Skip(t)
	simulate(t, func(w *world) {
		n1 := w.startHome(1)
		n1.put("key", "value")
		h := w.pausedLearner(n1)
		for i := range 3 { // the learner releases its ballast
			_ = os.WriteFile(filepath.Join(h.cfg.DataDir, fmt.Sprint(".filler", i)), make([]byte, 400<<20), 0o600)
			time.Sleep(10 * time.Second)
		}
		restartWithACL(agent.ACL{Enabled: true}, n1)
		w.bootstrapAt(n1)
		w.expectAnonymous(http.StatusForbidden, h)
		w.awaitStaleRead(h)
		time.Sleep(time.Second)
		w.cutOff("east")
		stop(h)
		launch(h)
		w.within(settleTime, "the learner responds", func() bool {
			_, _, err := h.kv().Get(w.ctx, "key", client.Stale())
			return err == nil || errors.Is(err, command.ErrForbidden)
		})
		w.expectAnonymous(http.StatusForbidden, h)
	})
}

func TestACLMode_IsReportedAtHomeIfALearnerCannotStoreIt(t *testing.T) {
	t.Run("following", func(t *testing.T) { testUnstoredACLMode(t, false) })
	t.Run("paused", func(t *testing.T) { testUnstoredACLMode(t, true) })
}

func testUnstoredACLMode(t *testing.T, paused bool) {
	simulate(t, func(w *world) {
		n1 := w.startHome(1)
		n1.put("key", "value")
		h := w.add("east-1", "east", command.RoleLearner, n1)
		onDisk(h, "400m")
		w.start(h)
		w.awaitConnected(h)
		if paused {
			_, _, err := h.kv().PauseReplica(w.ctx)
			w.must(err)
		}
		stop(h)
		h.remount(syscall.MS_RDONLY)
		launch(h)
		w.awaitStaleRead(h)
		if problem := h.status().Problem; problem != "" {
			w.Errorf("without ACLs, the status has the problem %q", problem)
		}
		restartWithACL(agent.ACL{Enabled: true}, n1)
		w.bootstrapAt(n1)
		w.within(time.Minute, "the home site reports the learner", func() bool {
			_, body := n1.request(http.MethodGet, "/v1/sites", "", "X-Consul-Token", w.token)
			return strings.Contains(body, "has not stored the cluster's ACL mode")
		})
	})
}
