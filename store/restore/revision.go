package restore

import (
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/store/internal/schema"
)

// rebuildGap lets a rebuild pass a promotion that its source lacks, which may be two epochSpans ahead of the clock.
const rebuildGap = 4 * schema.EpochSpan

// RebuiltRevision returns the revision after which a rebuilt cluster continues, given the highest revision
// of its source and the time at which that was saved.
func RebuiltRevision(reached uint64, saved, now time.Time) uint64 {
	// The second term matters if earlier jumps have put the source ahead of the clock.
	return max(command.ClockRevision(now), reached+command.Ticks(saved, now)) + rebuildGap
}
