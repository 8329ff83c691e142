package groupcommit

import "github.com/holdfast-db/holdfast/command"

// maxRevoked limits the number of write IDs that a revokedSet lists individually, and also the
// number of processes for which it keeps a threshold.
const maxRevoked = 1 << 14

// revokedSet holds the IDs of the writes that Fence has promised to reject for the rest of the
// term. Such a write can arrive at any later time, so no ID is ever forgotten. To bound memory, the
// oldest IDs are replaced by one threshold per sending process, and all writes of that process with
// a lower sequence number are rejected. This may reject writes that were never fenced, which is
// safe because a rejected write is reported as not written.
type revokedSet struct {
	ids   map[command.ID]struct{}
	order []command.ID      // the keys of ids, oldest first
	below map[uint64]uint64 // by ID.Run: every lower ID.Seq is revoked
}

func (r *revokedSet) has(id command.ID) bool {
	_, listed := r.ids[id]
	return listed || id.Seq < r.below[id.Run]
}

// add revokes id. It reports false if the set is full.
func (r *revokedSet) add(id command.ID) bool {
	if r.has(id) {
		return true
	}
	if r.ids == nil {
		r.ids, r.below = map[command.ID]struct{}{}, map[uint64]uint64{}
	}
	if len(r.order) == maxRevoked {
		oldest := r.order[0]
		threshold, known := r.below[oldest.Run]
		if !known && len(r.below) == maxRevoked {
			return false
		}
		r.below[oldest.Run] = max(threshold, oldest.Seq+1)
		delete(r.ids, oldest)
		r.order = r.order[1:]
	}
	r.ids[id] = struct{}{}
	r.order = append(r.order, id)
	return true
}
