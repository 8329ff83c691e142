package copying

import (
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/condition"
)

const maxMirrorLag = 5 * time.Minute

// Conditions returns the conditions of sends, mirrors and comparisons.
func Conditions(all []command.Job) []command.Condition {
	var l condition.List
	for _, j := range all {
		switch job := condition.Named(j.ID); {
		case j.State == command.JobFailed:
			l.Add(condition.JobTroubled, job, "the %s job has failed: %s", j.Kind, j.Problem)
		case j.State == command.JobWaiting:
			l.Add(condition.JobTroubled, job, "the %s job cannot continue: %s", j.Kind, j.Problem)
		case j.Problem != "":
			l.Add(condition.JobTroubled, job, "%s", j.Problem)
		case j.Lag != nil && j.Lag.Seconds > maxMirrorLag.Seconds():
			l.Add(condition.JobTroubled, job, "the mirror's target is up to %v behind", time.Duration(j.Lag.Seconds)*time.Second)
		case j.State == command.JobPaused && j.Kind == command.JobMirror:
			l.Add(condition.MirrorPaused, job, "")
		}
	}
	return l
}
