package edge_test

import (
	"errors"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/security/pki"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
)

func TestReadmit_CoversALearnerThatAutopilotHasCleanedUp(t *testing.T) {
	long.Skip(t)
	simulate(t, func(w *world) {
		w.useTLS()
		n1 := w.startHomeWithACLs()
		n1.put("key", "old")
		east, lockedOut := w.startLearner("east"), w.startLearner("west")
		w.awaitValue(time.Minute, "key", "old", east, lockedOut)
		stop(east, lockedOut)
		pilot, _, err := n1.kv().Autopilot(w.ctx)
		w.must(err)
		pilot.CleanupDeadServers, pilot.LearnerCleanupTime = true, client.Duration(time.Minute)
		_, _, err = n1.kv().SetAutopilot(w.ctx, pilot)
		w.must(err)
		w.within(5*time.Minute, "autopilot has removed the learners", func() bool {
			state, _, err := n1.kv().AutopilotState(w.ctx)
			return err == nil && len(state.Servers) == 1
		})
		n1.put("key", "new")
		stop(n1)
		restartWithSkew(2*pki.Lifetime, 0, east, lockedOut)
		w.start(n1)
		waiting := func() (names string) {
			all, _, _ := n1.kv().Readmissions(w.ctx)
			for _, n := range all.Waiting {
				names += n.Name + " "
			}
			return names
		}
		w.within(3*time.Minute, "both learners are waiting", func() bool { return waiting() == "east1 west1 " })

		_, _, err = n1.kv().LockOut(w.ctx, command.LockoutRequest{Site: "west", Force: true})
		w.must(err)
		if _, _, err := n1.kv().Readmit(w.ctx, command.ReadmissionRequest{Site: "west"}); !errors.Is(err, command.ErrNoTarget) || waiting() != "east1 " {
			w.Errorf("the readmission of a site that was locked out: %v; waiting: %s", err, waiting())
		}
		_, _, err = n1.kv().Readmit(w.ctx, command.ReadmissionRequest{Site: "east"})
		w.must(err)
		w.awaitValue(3*time.Minute, "key", "new", east)
	})
}
