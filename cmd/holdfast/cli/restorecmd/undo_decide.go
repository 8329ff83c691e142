package restorecmd

import (
	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/command"
)

// undoSteps says which optional steps an undo takes after it has shown its plan.
type undoSteps struct {
	checksPrefix bool // it has found nothing, so the prefix may be mistyped
	doubtsResume bool // it would recreate keys, although it only resumes an earlier undo
	hasWork      bool // it has effects to confirm
	applies      bool
	awaits       bool // it waits for the required journals itself, because the node does not
	printsResult bool // as text
}

// undoFacts is all that decides the steps.
type undoFacts struct {
	options client.UndoOptions
	plan    command.UndoPlan
	sum     command.UndoSummary
	partial bool // sum covers only a part of the plan
	dryRun  bool
	json    bool
}

func (f undoFacts) decide() (s undoSteps) {
	resumed := f.options.Index > 0
	foundNothing := f.sum.Changes()+f.sum.Conflicts == 0 && f.sum.Ephemeral == 0 && !f.partial
	toPointInTime := f.plan.Selection == nil && f.options.Change == 0
	s.checksPrefix = foundNothing && toPointInTime && !resumed
	s.doubtsResume = resumed && f.plan.Warning != "" && (f.sum.Created > 0 || f.partial)

	// Without changes, a resumed undo may still have to wait for the journals, and a restore to pause locks.
	s.hasWork = f.sum.Changes() > 0 || f.partial || len(f.options.WaitFor) > 0 || f.plan.PausesLocks
	if !f.dryRun {
		s.applies, s.awaits = s.hasWork, !s.hasWork
		s.printsResult = !f.json && (s.hasWork || resumed)
	}
	return s
}
