package copying_test

import (
	"context"
	"strings"
	"sync"
	"testing"

	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/clitest"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/recovery/lost"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
)

func TestJobsSwitch_WaitsForTheRequiredJournalsOfTheTarget(t *testing.T) {
	long.Skip(t)
	c := clitest.StartLocalMirror(t)
	ctx, stall := context.WithCancel(t.Context())
	acknowledge := func() {
		now, _ := lost.BaseHeader(ctx, c, command.BaseRequest{})
		_, _ = c.AckJournal(ctx, "j", command.JournalAck{Location: "/journal", Level: command.Protocol, Durable: now.Moment})
	}
	acknowledge()
	var writer sync.WaitGroup
	writer.Go(func() {
		for ctx.Err() == nil {
			acknowledge()
		}
	})
	clitest.SucceedLines(t, "backup require copy/ --journaled j --wait 3s")
	stall()
	writer.Wait()
	job, err := c.SwitchJob(t.Context(), "m")
	clitest.Eventually(t, "the switchover ends or reports a problem", func() bool {
		if err == nil {
			job, err = c.Job(t.Context(), "m")
		}
		return err != nil || job.State.Over() || job.Problem != ""
	})
	if job.State == command.JobDone || !strings.Contains(job.Problem, "journal") {
		t.Errorf("the job is %s with the problem %q: %v", job.State, job.Problem, err)
	}
}
