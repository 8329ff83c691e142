package agent_test

import (
	"slices"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/internal/condition"
	"github.com/holdfast-db/holdfast/internal/testutil/agenttest"
)

func TestConditions_ListAKilledLeaderSoonAfterTheElection(t *testing.T) {
	agenttest.Simulate(t, func(w *agenttest.World) {
		w.StartHome(3)
		old := w.Leader()
		other := w.Voters[(slices.Index(w.Voters, old)+1)%3]
		old.KillProcess()
		time.Sleep(2 * time.Second) // virtual
		if list, _, err := other.KV().Conditions(w.Ctx); err != nil || !slices.ContainsFunc(list.Conditions, condition.VoterUnreachable.Is) {
			w.Errorf("got %+v, %v", list, err)
		}
	})
}
