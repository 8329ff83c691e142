package edge_test

import (
	"errors"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/security/pki"
	"github.com/holdfast-db/holdfast/internal/testutil/agenttest"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
)

func TestReadmit_CoversALearnerThatAutopilotHasCleanedUp(t *testing.T) {
	long.Skip(t)
	agenttest.Simulate(t, func(w *agenttest.World) {
		w.UseTLS()
		n1 := w.StartHomeWithACLs()
		n1.Put("key", "old")
		east, lockedOut := w.StartLearner("east"), w.StartLearner("west")
		w.AwaitValue(time.Minute, "key", "old", east, lockedOut)
		agenttest.Stop(east, lockedOut)
		pilot, _, err := n1.KV().Autopilot(w.Ctx)
		w.Must(err)
		pilot.CleanupDeadServers, pilot.LearnerCleanupTime = true, client.Duration(time.Minute)
		_, _, err = n1.KV().SetAutopilot(w.Ctx, pilot)
		w.Must(err)
		w.Within(5*time.Minute, "autopilot has removed the learners", func() bool {
			state, _, err := n1.KV().AutopilotState(w.Ctx)
			return err == nil && len(state.Servers) == 1
		})
		n1.Put("key", "new")
		agenttest.Stop(n1)
		agenttest.RestartWithSkew(2*pki.Lifetime, 0, east, lockedOut)
		w.Start(n1)
		waiting := func() (names string) {
			all, _, _ := n1.KV().Readmissions(w.Ctx)
			for _, n := range all.Waiting {
				names += n.Name + " "
			}
			return names
		}
		w.Within(3*time.Minute, "both learners are waiting", func() bool { return waiting() == "east1 west1 " })

		_, _, err = n1.KV().LockOut(w.Ctx, command.LockoutRequest{Site: "west", Force: true})
		w.Must(err)
		if _, _, err := n1.KV().Readmit(w.Ctx, command.ReadmissionRequest{Site: "west"}); !errors.Is(err, command.ErrNoTarget) || waiting() != "east1 " {
			w.Errorf("the readmission of a site that was locked out: %v; waiting: %s", err, waiting())
		}
		_, _, err = n1.KV().Readmit(w.Ctx, command.ReadmissionRequest{Site: "east"})
		w.Must(err)
		w.AwaitValue(3*time.Minute, "key", "new", east)
	})
}
