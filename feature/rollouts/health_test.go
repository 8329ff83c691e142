package rollouts

import (
	"fmt"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/rollouts/rollout"
)

func TestConditions_NameRolloutsThatNeedAnOperator(t *testing.T) {
	roll := func(r command.Rollout, failing int, waiting time.Duration) []command.Condition {
		r.ID = "r"
		return conditions([]rollout.Summary{{Rollout: r, Failing: failing, Waiting: waiting}})
	}
	for i, c := range []struct {
		found []command.Condition
		want  string
	}{
		{roll(command.Rollout{State: command.RolloutRunning, Reason: "baking"}, 0, time.Minute), ""},
		{roll(command.Rollout{State: command.RolloutRunning}, 0, time.Hour), "rollout_stalled:r"},
		{roll(command.Rollout{State: command.RolloutRollingBack, Halted: true}, 0, 0), "rollout_halted:r"},
		{roll(command.Rollout{State: command.RolloutRolledBack, Halted: true, Resolved: true}, 0, 0), ""},
		{roll(command.Rollout{State: command.RolloutRolledBack, Halted: true}, 0, 0), "rollout_rolled_back:r"},
		{roll(command.Rollout{State: command.RolloutRolledBack, Halted: true}, 1, 0), "rollout_halted:r"},
		{roll(command.Rollout{State: command.RolloutRolledBack, Halted: true, Inexact: true}, 0, 0), "rollout_halted:r"},
		{roll(command.Rollout{State: command.RolloutPaused}, 0, 0), "rollout_waiting:r"},
		{roll(command.Rollout{State: command.RolloutComplete, Reason: "failing"}, 1, 0), "rollout_failing:r"},
	} {
		got := ""
		for _, f := range c.found {
			got += fmt.Sprintf("%s:%s", f.Code, f.Subject)
		}
		if got != c.want {
			t.Errorf("case %d: got %q, want %q", i, got, c.want)
		}
	}
}
