package remotecopy

import (
	"cmp"

	"github.com/holdfast-db/holdfast/command"
)

// equality says when the target's item counts as a copy of the source's.
type equality struct {
	// lacking holds the attributes that one of the stores cannot represent.
	lacking command.Attributes
	// sessions is set if a copy must not be held by a session unless its source is. A send needs that.
	// A comparison does not, because it does not say which side is the copy.
	sessions bool
	// acceptsOutlived, which a comparison sets, decides on a pair that differs only as pair.outlived describes.
	acceptsOutlived func(pair) bool
	// allowPermanent is as in command.JobSpec.
	allowPermanent bool
	// keepLocks is set for a send to a store at which Item.Held always means a lock, and never a lease or a TTL.
	keepLocks bool
	// rewriteTTLs makes every key with a TTL differ. A mirror writes such keys once, because a target
	// that has never received a TTL from a transfer removes the TTLs of mirrored keys.
	rewriteTTLs bool
	// listAll compares key by key, because the hashes of an older cluster hide that a copy expires.
	listAll bool
	// noFolderMarker is set if one side is the root of a store, which cannot hold the key of the prefix itself.
	noFolderMarker bool
}

func equalityOf(from, to *Info) equality {
	return equality{lacking: from.lacking() | to.lacking(), noFolderMarker: from.isRoot() || to.isRoot()}
}

// equalityOfSend is like equalityOf, for a send from one store to the other.
func equalityOfSend(from, to *Info) equality {
	e := equalityOf(from, to)
	e.sessions = true
	e.keepLocks = to.TTLs || (to.Index != 0 && !to.NoFlags) // a current cluster, or Consul
	e.listAll = !to.TTLs && to.Index == 0
	return e
}

// diff returns the attributes in which the items differ. Both must exist, and must have Sum set.
// It disregards the lifetime that a copy cannot inherit, but not a lifetime that only the copy has.
func (e equality) diff(p pair) command.Attributes {
	ignored := e.lacking & command.AttrFlags
	if p.from.expires() {
		ignored |= e.lacking & command.AttrTTL
	}
	if !e.sessions || p.from.Locked || ignored&command.AttrTTL != 0 {
		ignored |= command.AttrSession
	}
	differing := p.from.hashed().Diff(p.to.hashed())
	if e.rewriteTTLs && p.from.TTL != 0 {
		differing |= command.AttrTTL
	}
	return differing &^ ignored
}

// same reports whether both sides agree.
func (e equality) same(p pair) bool {
	if p.from == nil || p.to == nil {
		return p.from == p.to
	}
	return e.diff(p) == 0 && (e.acceptsOutlived == nil || !p.outlived() || e.acceptsOutlived(p))
}

// outlived reports whether one item ends with its session, and no session holds the other. Both must exist.
func (p pair) outlived() bool {
	return p.from.Locked != p.to.Locked && (p.from.Ephemeral || p.to.Ephemeral)
}

// onlyHeld reports whether the copy differs only in being held, which no write of a transfer corrects.
func (e equality) onlyHeld(p pair) bool {
	return p.from != nil && p.to != nil && e.diff(p) == command.AttrSession
}

// endsLock reports whether resolving the pair would delete a locked key or change when it expires. Either
// would free the lock without a lock delay, while its holder still runs.
func (e equality) endsLock(p pair) bool {
	protected := e.keepLocks && p.to != nil && p.to.Locked
	return protected && (p.from == nil || (p.from.TTL != 0 && e.diff(p)&command.AttrTTL != 0))
}

// leavesOut reports whether a send must not create the key. A mirror does, because it also copies the delete.
func (e equality) leavesOut(p pair) bool {
	return e.sessions && !e.allowPermanent && p.to == nil && p.from.Ephemeral
}

// skippedAs returns the outcome of a key that a send leaves out. A move is incomplete without that key.
func skippedAs(mode command.SendMode) command.Outcome {
	if mode == command.ModeMove {
		return command.OutcomeConflict
	}
	return command.OutcomeSkipped
}

// skips reports whether the pair is a folder marker that only one side can hold.
func (e equality) skips(p pair) bool {
	return e.noFolderMarker && (p.from == nil || p.to == nil) && cmp.Or(p.from, p.to).isFolderMarker()
}

// result returns the KeyResult that describes how the pair differs.
func (e equality) result(p pair, target int, outcome command.Outcome) command.KeyResult {
	r := command.KeyResult{Key: p.key(), Target: target, Outcome: outcome, From: p.from.version(), To: p.to.version()}
	if e.endsLock(p) {
		r.Detail = "kept at the target, because the change would end its lock"
		return r
	}
	if p.to == nil && p.from.Ephemeral {
		r.Explain(command.ReasonEndsWithSession)
	}
	if p.from == nil || p.to == nil {
		return r
	}
	switch differing := e.diff(p); {
	case differing&command.AttrValue != 0:
		r.Detail = "values differ"
	case differing&command.AttrFlags != 0:
		r.Detail = "flags differ"
	case differing&command.AttrTTL != 0:
		r.Detail = "TTLs differ"
	case differing == 0 && e.acceptsOutlived != nil:
		r.Detail = "ends with its session on one side only"
	default:
		r.Detail = "the target has the value, but it is locked or expires there"
	}
	return r
}
