package fleet

import (
	"maps"
	"sync"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/edgeinfo"
)

// rivalTimeout is how long a rival counts as running after a request. It repeats the request at least every 10 s.
const rivalTimeout = 14 * time.Second

// rival is a host that the leader has denied the name of a connected edge. It serves whatever data it has.
type rival struct {
	problem     string
	first, last time.Time // the times of its requests
}

// rivals holds the running rivals, by the ID of the edge that has the name.
type rivals struct {
	mu   sync.Mutex
	byID map[string]rival
}

// note records that the host r was denied the name of holder.
func (rs *rivals) note(holder, r command.EdgeRecord) {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	if rs.byID == nil {
		rs.byID = map[string]rival{}
	}
	known, ok := rs.byID[holder.ID]
	known.last = time.Now()
	if !ok {
		known.first = known.last
	}
	known.problem = "two hosts use this edge's name, " + edgeinfo.DescribeHosts(holder.Address, r.Address) + "; " + r.ID + " is rejected"
	rs.byID[holder.ID] = known
}

// mark marks the edges that run beside a rival as cloned, and forgets the rivals that have gone. began is the start of the survey.
func (rs *rivals) mark(reports Reports, began time.Time) {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	maps.DeleteFunc(rs.byID, func(_ string, r rival) bool { return time.Since(r.last) > rivalTimeout })
	for id, r := range rs.byID {
		// An open link alone proves nothing: the rival may be the replacement of a host that has just died.
		if sighting := reports.ByID[id]; sighting.WasAliveWithin(began.Sub(r.first)) {
			sighting.MarkCloned(r.problem)
			reports.ByID[id] = sighting
		}
	}
}
