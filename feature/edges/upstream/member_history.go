package upstream

import (
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/edges/protocol"
	"github.com/holdfast-db/holdfast/store/edgedb"
)

// historySteps is the number of steps in which a site's compaction point moves during its HistoryAge.
const historySteps = 16

// historyLimits computes the compaction points of the sites whose policy limits their history. Sites
// with the same limit share one search. The zero value is ready for use.
type historyLimits struct {
	generation uint64 // of the index for which points is valid
	points     map[time.Duration]historyPoint
}

// historyPoint is the result of a search, and the time at which it was made.
type historyPoint struct {
	oldest uint64
	found  time.Time
}

// headFor returns the head of the index for a site with the given policy, which may be nil.
func (h *historyLimits) headFor(x *index, v MemberView, policy *command.SitePolicy, now time.Time) edgedb.Head {
	head, age := x.head, policy.HistoryLimit()
	if age == 0 {
		return head
	}
	if h.generation != x.generation {
		*h = historyLimits{x.generation, map[time.Duration]historyPoint{}}
	}
	p := h.points[age]
	if now.Sub(p.found).Abs() >= age/historySteps {
		p.oldest, _ = v.RevisionAt(now.Add(-age)) // 0 if the member's own history is shorter
		h.points[age] = historyPoint{p.oldest, now}
	}
	// Any change up to that point may have been a delete.
	protocol.Compaction{Oldest: p.oldest, Buried: min(p.oldest, head.KVRevision)}.ApplyTo(&head)
	return head
}
