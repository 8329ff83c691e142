package lost

import (
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/condition"
)

// steps lists the conditions that can remain after a recovery, and that need a person.
var steps = []*condition.Kind{
	condition.SecurityChangesLost, condition.ACLModeLost, condition.SitePolicyLost, condition.PrefixesLost,
	condition.WritesUnrecovered, condition.ChangesSetAside,
	condition.LocksPaused, condition.LocksWithheld,
	condition.FencedNode, condition.CompetingHome,
	condition.BackupNotResumed, condition.JournalFailing, condition.RequiredJournalFailing,
}

// Steps returns the conditions that are steps of a recovery, in the order in which to take them.
func Steps(conditions []command.Condition) (due []command.Condition) {
	for _, kind := range steps {
		for _, c := range conditions {
			if kind.Is(c) {
				due = append(due, c)
			}
		}
	}
	return due
}
