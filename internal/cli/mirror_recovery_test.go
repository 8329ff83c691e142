package cli

import (
	"context"
	"strings"
	"sync"
	"testing"

	"github.com/spf13/cobra"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/cli/backupcmd"
	"github.com/holdfast-db/holdfast/internal/cli/clitest"
	"github.com/holdfast-db/holdfast/internal/cli/cliutil"
)

func TestJobsSwitch_WaitsForTheRequiredJournalsOfTheTarget(t *testing.T) {
	c := clitest.StartLocalMirror(t)
	ctx, stall := context.WithCancel(t.Context())
	acknowledge := func() {
		now, _ := backupcmd.BaseHeader(ctx, c, command.BaseRequest{})
		_, _ = c.AckJournal(ctx, "j", command.JournalAck{Location: "/journal", Level: command.Level, Durable: now.Moment})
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

func TestCheckRevivedMirrors_AcceptsOnlyTheMirrorsOfTheTimeline(t *testing.T) {
	c, cmd := clitest.StartLocalMirror(t), &cobra.Command{}
	cmd.SetContext(t.Context())
	t.Setenv(cliutil.StrictVariable, "1")
	for prefix, accepted := range map[string]bool{"copy/": true, "other/": false} {
		if err := checkRevivedMirrors(cmd, c, command.MirroredScopes{{Scope: command.Scope{Prefix: prefix}}}); (err == nil) != accepted {
			t.Errorf("with a mirror at %q in the timeline: %v", prefix, err)
		}
	}
}
