package fleet

import (
	"maps"
	"sync"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/edgeinfo"
)

// rejectedTimeout is how long a rejected host counts as running after a request. It repeats the request at least every 10 s.
const rejectedTimeout = 14 * time.Second

// rejectedHost is a host that the leader has denied the name of a connected edge. It serves whatever data it has.
type rejectedHost struct {
	problem     string
	first, last time.Time // the times of its requests
}

// rejectedHosts holds the running rejected hosts, by the ID of the edge that has the name.
type rejectedHosts struct {
	mu   sync.Mutex
	byID map[string]rejectedHost
}

// note records that the host r was denied the name of holder.
func (rs *rejectedHosts) note(holder, r command.EdgeRecord) {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	if rs.byID == nil {
		rs.byID = map[string]rejectedHost{}
	}
	known, ok := rs.byID[holder.ID]
	known.last = time.Now()
	if !ok {
		known.first = known.last
	}
	known.problem = "two hosts use this edge's name, " + edgeinfo.DescribeHosts(holder.Address, r.Address) + "; " + r.ID + " is rejected"
	rs.byID[holder.ID] = known
}

// mark marks the edges that run beside a rejected host as cloned, and forgets the rejected hosts that have gone. began is the start of the survey.
func (rs *rejectedHosts) mark(reports Reports, began time.Time) {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	maps.DeleteFunc(rs.byID, func(_ string, r rejectedHost) bool { return time.Since(r.last) > rejectedTimeout })
	for id, r := range rs.byID {
		// An open link alone proves nothing: the rejected host may be the replacement of a host that has just died.
		if sighting := reports.ByID[id]; sighting.WasAliveWithin(began.Sub(r.first)) {
			sighting.MarkCloned(r.problem)
			reports.ByID[id] = sighting
		}
	}
}
