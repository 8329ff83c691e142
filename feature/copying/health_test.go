package copying

import (
	"strings"
	"testing"

	"github.com/holdfast-db/holdfast/command"
)

func TestConditions_NameTheJob(t *testing.T) {
	for _, c := range []struct {
		progress command.JobProgress
		want     string
	}{
		{command.JobProgress{State: command.JobPending, Lag: &command.MirrorLag{Seconds: 20}}, ""},
		{command.JobProgress{State: command.JobFailed}, "job_troubled:j"},
		{command.JobProgress{State: command.JobWaiting}, "job_troubled:j"},
		{command.JobProgress{Problem: "stalled"}, "job_troubled:j"},
		{command.JobProgress{Lag: &command.MirrorLag{Seconds: 301}}, "job_troubled:j"},
		{command.JobProgress{State: command.JobPaused}, "mirror_paused:j"},
	} {
		got := ""
		for _, found := range Conditions([]command.Job{{ID: "j", Kind: command.JobMirror, JobProgress: c.progress}}) {
			got += found.Code + ":" + found.Subject
			if strings.Contains(found.Cause, "%!") {
				t.Errorf("malformed cause %q", found.Cause)
			}
		}
		if got != c.want {
			t.Errorf("%+v: got %q, want %q", c.progress, got, c.want)
		}
	}
}
