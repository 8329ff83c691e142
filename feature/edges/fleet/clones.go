package fleet

import (
	"context"
	"time"

	"github.com/holdfast-db/holdfast/node"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/edgeinfo"
)

const (
	// cloneRefresh is how often the leader renews the stored evidence of a clone.
	cloneRefresh = time.Minute
	// maxCloneChanges limits the records that one survey changes. The next survey changes the rest.
	maxCloneChanges = 64
)

// noteRival stores that the host r was denied the name of the connected edge old. Such a host keeps trying,
// and serves whatever data it has.
func (es *Survey) noteRival(old node.StoredEdge, r command.EdgeRecord) {
	now := es.host.Cfg.Clock.Wall()
	if now.Sub(old.Clone.Seen).Abs() < cloneRefresh {
		return
	}
	old.Clone = command.EdgeClone{
		Problem: "two hosts use this edge's name, " + edgeinfo.DescribeHosts(old.Address, r.Address) + "; " + r.ID + " is rejected",
		Seen:    now.UTC(), Proven: old.Clone.Proven && old.Clone.IsRecent(now),
	}
	es.storeClones(old.ReplaceWith(old.EdgeRecord))
}

// reconcileClones adds the stored evidence of clones to the reports. On the leader, it also stores the
// evidence that is only in the reports.
func (es *Survey) reconcileClones(reports *Reports, edges []node.StoredEdge) {
	now := es.host.Cfg.Clock.Wall()
	var changes []command.SettingChange
	for _, e := range edges {
		clone, sighting := e.Clone, reports.ByID[e.ID]
		// An edge that has applied the record of its rival was running at the same time as that host.
		clone.Proven = clone.IsRecent(now) && (clone.Proven || sighting.Applied >= e.Revision)
		seen := now.Add(-time.Duration(sighting.CloneAge * float64(time.Second)))
		if sighting.Cloned && (!clone.Proven || seen.Sub(clone.Seen) >= cloneRefresh) {
			clone = command.EdgeClone{Problem: sighting.Problem, Seen: seen.UTC(), Proven: true}
		}
		if !clone.Proven || !clone.IsRecent(now) {
			continue
		}
		if !sighting.Cloned {
			sighting.EdgeReport = reports.Of(e.EdgeRecord)
			sighting.NoteClone(clone.Problem, now.Sub(clone.Seen).Seconds())
			reports.add(sighting)
		}
		if clone != e.Clone && len(changes) < maxCloneChanges {
			e.Clone = clone
			changes = append(changes, e.ReplaceWith(e.EdgeRecord))
		}
	}
	if len(changes) > 0 && es.host.Cluster.IsLeader() {
		es.storeClones(changes...)
	}
}

// storeClones commits changes of EdgeRecord.Clone. If that fails, the next survey or the rival's next
// attempt repeats it.
func (es *Survey) storeClones(changes ...command.SettingChange) {
	ctx, cancel := context.WithTimeout(es.host.Ctx, node.SurveyTimeout)
	defer cancel()
	if err := es.host.Commit(ctx, changes...); err != nil {
		es.host.Log.Debug("cannot store that an edge is cloned", "error", err)
	}
}
