package edge

import (
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/store/edgedb"
)

// syncFacts is all that decides how an edge synchronizes.
type syncFacts struct {
	// revision is the replica's, and target the head that it must reach.
	revision uint64
	target   edgedb.Head
	// planLost, lostAfter and historyFrom are Lost, LostAfter and HistoryFrom of protocol.Plan.
	planLost               bool
	lostAfter, historyFrom uint64

	doubted     bool // a verification has found a difference
	corrupt     bool
	backfilling bool // the replica lacks some history
	servesAll   bool // the replica serves exactly the keys to synchronize

	// The rest is known only after the comparison. knowsOutages is as in feedReader.knowsOutages.
	knowsOutages bool
	// differs is set once a comparison has found a difference, and compacted if the upstream has compacted its history meanwhile.
	differs, compacted bool
}

// syncDecision has the fields of a syncer that the facts decide.
type syncDecision struct {
	// rewrites is set if the result invalidates what clients have seen.
	rewrites bool
	// newest is set if only the newest version of each key is fetched, and the others are backfilled.
	newest bool
	// base is the revision at which a repair began, or 0. The repair leaves the history of the ranges in
	// syncer.unfilled, up to that revision, to the backfill.
	base uint64
	// advancesReplica is set if the replica is at the working copy's head too, and gets the new changes as well.
	advancesReplica bool
	// shared is set if the replica's revision is known to be in the upstream's history.
	shared bool
}

// hasLostRevisions reports whether the replica has revisions that the cluster has lost.
func (f syncFacts) hasLostRevisions() bool { return f.planLost || f.lostAfter > 0 }

func (f syncFacts) needsRepair() bool { return f.doubted || f.corrupt }

// isSound reports whether nothing suggests that the replica's data is wrong.
func (f syncFacts) isSound() bool { return !f.hasLostRevisions() && !f.needsRepair() }

// lacksHistory reports whether the replica or the upstream is still backfilling.
func (f syncFacts) lacksHistory() bool { return f.backfilling || f.historyFrom > 0 }

func (f syncFacts) isAtTarget() bool { return f.revision == f.target.Revision }

// comparesFirst reports whether a comparison may show that the replica needs no download.
func (f syncFacts) comparesFirst() bool {
	return f.isSound() && f.revision > 0 && f.servesAll
}

// rewritesHistory reports whether clients must not continue from what they have seen.
func (f syncFacts) rewritesHistory() bool {
	switch {
	case f.hasLostRevisions() || f.doubted:
		return true
	case !f.differs:
		return false
	case f.isAtTarget():
		return !f.compacted // the difference is wrong data
	case f.target.Oldest > f.revision+1:
		return false // no client can continue from a compacted revision anyway
	}
	// Clients must not continue from an unverified revision. If the upstream has yet to fetch
	// that revision, the outages verify it.
	verifiedByOutages := f.knowsOutages && f.revision < f.historyFrom && f.revision >= f.target.Restored
	return !verifiedByOutages
}

func (f syncFacts) decide() syncDecision {
	d := syncDecision{rewrites: f.rewritesHistory()}

	// A repair compares history too, because most of the history that the edge has is right.
	repairs := f.revision > 0 && (f.planLost || f.isAtTarget()) && !f.lacksHistory()
	d.newest = !repairs
	if repairs {
		d.base = f.target.Revision
	}

	d.advancesReplica = !f.planLost && f.isAtTarget() && f.target.Lineage != command.Lineage{}
	isVerified := d.advancesReplica || (f.isAtTarget() && f.knowsOutages)
	d.shared = isVerified && !f.hasLostRevisions()
	return d
}
