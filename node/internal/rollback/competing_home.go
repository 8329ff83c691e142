package rollback

import (
	"slices"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/recovery"
	"github.com/holdfast-db/holdfast/internal/util/retry"
)

// WatchCompetingHomes handles a split brain, in which two sites were promoted to the same epoch. The leader treats a node that
// follows the other home site as a witness of lost writes. Handshakes with such a node fail, so only its revision is known, and
// not its locks. Each competing promotion counts once, or two running home sites would advance past each other's revisions forever.
func (rb *Detector) WatchCompetingHomes() {
	var covered time.Time
	for rb.Cfg.Self.Role.MayVote() && retry.Sleep(rb.Ctx, time.Second) {
		rb.coverForeignNodes()
		r, ok := rb.transport.CompetingHome()
		if !ok || r.Promoted.Equal(covered) || rb.state.Level() < command.LevelFleets {
			continue
		}
		w := command.Witness{Name: r.Node, Revision: r.Revision, Unreadable: true}
		if rb.examine(rb.Ctx, w) == nil && rb.CoverLocks(w) == nil {
			covered = r.Promoted
		}
	}
}

// coverForeignNodes extends a running pause if a node of another cluster tries to connect. After a rebuild, that
// node belongs to the old cluster. Its clients may still hold locks, which it cannot report. A voter may even grant
// new ones, so the pause does not end while it keeps trying.
func (rb *Detector) coverForeignNodes() {
	clock := rb.cluster.Tenure()
	if clock == nil || clock.KnownLockPause() == 0 {
		return
	}
	foreign, extended := rb.transport.ForeignNodes(), false
	if len(foreign) == 0 {
		return
	}
	_, err := rb.gate.UpdateLockPause(func(_ command.View, p *command.LockPause) bool {
		e, now := recovery.Evidence{Incomplete: true}, clock.Now()
		endsSoon := p.Length >= command.UnknownLocksPause && p.Until-now < command.Stamp(time.Minute)
		if endsSoon && slices.ContainsFunc(foreign, func(n command.ForeignNode) bool { return n.Votes }) {
			e.OldVoter = p.Length
		}
		changed := recovery.PauseFor(e).Lengthen(p, now)
		extended = extended || changed
		return changed
	})
	if extended && err == nil { // after an error, the caller tries again
		rb.Log.Warn("extended the pause of locks, because a node of another cluster is still running",
			"node", foreign[0].Name, "remedy", command.LockPauseRemedy)
	}
}
