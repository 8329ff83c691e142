package condition

import (
	"time"

	"github.com/holdfast-db/holdfast/command"
)

// The kinds that concern jobs and rollouts.
var (
	JobTroubled = declare(Kind{
		Code: "job_troubled", Severity: command.SeverityWarning, Area: "jobs", Alert: "HoldfastJobTroubled", For: 10 * time.Minute, Private: true,
		Summary: "the job has failed, is blocked or is falling behind",
		Remedy:  "fix the cause, which holdfast copy jobs show ID explains; resume a failed job with holdfast copy jobs resume, or stop it with holdfast copy jobs end",
	})
	MirrorPaused = declare(Kind{
		Code: "mirror_paused", Severity: command.SeverityNote, Area: "jobs",
		Summary: "the mirror is paused, so its target receives no changes",
		Remedy:  "run holdfast copy jobs resume ID",
	})
	RolloutHalted = declare(Kind{
		Code: "rollout_halted", Severity: command.SeverityWarning, Area: "rollouts", Alert: "HoldfastRolloutHalted", For: time.Minute, Private: true,
		Summary: "a site's failure has halted the rollout, and not all sites work with their previous version",
		Remedy:  "see holdfast rollout status ID, and then roll out a corrected version or delete the rollout",
	})
	RolloutRolledBack = declare(Kind{
		Code: "rollout_rolled_back", Severity: command.SeverityNote, Area: "rollouts", Alert: "HoldfastRolloutHalted", For: time.Minute, Private: true,
		Summary: "a site's failure has halted the rollout, and all sites have their previous version back",
		Remedy:  "see holdfast rollout status ID, and then roll out a corrected version or delete the rollout",
	})
	RolloutFailing = declare(Kind{
		Code: "rollout_failing", Severity: command.SeverityWarning, Area: "rollouts", Alert: "HoldfastRolloutHalted", For: time.Minute, Private: true,
		Summary: "the version of a completed rollout is failing",
		Remedy:  "see holdfast rollout status ID, and then repair the sites or roll out a corrected version",
	})
	RolloutWaiting = declare(Kind{
		Code: "rollout_waiting", Severity: command.SeverityWarning, Area: "rollouts", Alert: "HoldfastRolloutWaiting", For: 30 * time.Minute, Private: true,
		Summary: "the rollout is paused, or has sites that it has yet to write",
		Remedy:  "see holdfast rollout status ID, and then fix the cause, or resume or roll back the rollout",
	})
	RolloutStalled = declare(Kind{
		Code: "rollout_stalled", Severity: command.SeverityNote, Area: "rollouts", Alert: "HoldfastRolloutWaiting", For: time.Minute, Private: true,
		Summary: "the rollout has waited for reports or an approval for more than 30 minutes",
		Remedy:  "see holdfast rollout status ID, and then fix the cause, or approve or roll back the rollout",
	})
)
