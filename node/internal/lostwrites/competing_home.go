package lostwrites

import (
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/retry"
)

// WatchCompetingHomes handles a split brain, in which two sites were promoted to the same epoch. The leader treats a node that
// follows the other home site as a witness of lost writes. Handshakes with such a node fail, so only its revision is known, and
// not its locks. Each competing promotion counts once, or two running home sites would advance past each other's revisions forever.
func (rb *Detector) WatchCompetingHomes() {
	var covered time.Time
	for rb.Cfg.Self.Role.MayVote() && retry.Sleep(rb.Ctx, time.Second) {
		r, ok := rb.transport.CompetingHome()
		if !ok || r.Promoted.Equal(covered) {
			continue
		}
		w := command.Witness{Name: r.Node, Revision: r.Revision, Unreadable: true}
		if rb.examine(rb.Ctx, w) == nil && rb.CoverLocks(w) == nil {
			covered = r.Promoted
		}
	}
}
