package store

import (
	"github.com/holdfast-db/holdfast/store/check"
	"github.com/holdfast-db/holdfast/store/disk"
	"github.com/holdfast-db/holdfast/store/snapfile"
)

// These names remain until their callers import the packages that they have moved to.
type (
	SnapshotInfo = snapfile.Info
	Replay       = snapfile.Changes
	SourceLocks  = snapfile.SourceLocks
	Scratch      = disk.Scratch
	Problem      = check.Problem
	CheckStats   = check.Stats
)

// Check calls check.Dir.
func Check(dir string, report func(Problem)) (CheckStats, error) {
	return check.Dir(dir, VerifySavedDelta, report)
}

// These functions have moved too.
var (
	CheckSnapshot         = snapfile.Check
	ReplaySnapshot        = snapfile.Replay
	ReadSnapshot          = snapfile.Read
	ReadSnapshotWithTimes = snapfile.ReadWithTimes
	WriteSnapshot         = snapfile.Write
	ForSnapshotOf         = snapfile.ForPrefix
	Under                 = snapfile.Under
	NoteMirrored          = snapfile.NoteMirrored
	NoteACLMode           = snapfile.NoteACLMode
	SortChanges           = snapfile.SortChanges
	MarkEphemeral         = snapfile.MarkEphemeral
)
