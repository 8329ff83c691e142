package store

import (
	"github.com/holdfast-db/holdfast/store/check"
	"github.com/holdfast-db/holdfast/store/disk"
)

// These names remain until their callers import the packages that they have moved to.
type (
	Scratch    = disk.Scratch
	Problem    = check.Problem
	CheckStats = check.Stats
)

// Check calls check.Dir.
func Check(dir string, report func(Problem)) (CheckStats, error) {
	return check.Dir(dir, VerifySavedDelta, report)
}
