package node

import (
	"maps"
	"sync"
	"time"

	"github.com/holdfast-db/holdfast/command"
)

// Report is what a member tells the leader of itself with each freshness probe.
type Report struct {
	Revision  uint64          `json:"revision"`
	Applied   uint64          `json:"applied"`    // Raft index
	LastIndex uint64          `json:"last_index"` // of its log
	LastTerm  uint64          `json:"last_term"`
	Lineage   command.Lineage `json:"lineage"`
	// StalenessMS is the age of the member's state; -1 unknown.
	StalenessMS int64 `json:"staleness_ms"`
	// Priority is how much the member is to lead, see Config.LeaderPriority.
	Priority int `json:"priority,omitempty"`
	// Disk is how the member's disk does; empty when it does not say. DiskLatencyMS is
	// the mean time of an append to its log.
	Disk          command.DiskState `json:"disk,omitempty"`
	DiskLatencyMS int64             `json:"disk_latency_ms,omitempty"`
	// FreeMiB is the space left on that disk.
	FreeMiB uint64 `json:"free_mib,omitempty"`
	// HistoryFrom is as in command.ReplicaStatus.
	HistoryFrom uint64 `json:"history_from,omitempty"`
	// Degraded is why the member cannot get writes committed or read the current state.
	Degraded string `json:"degraded,omitempty"`
}

// reports holds the latest report of each member, on the leader.
type reports struct {
	*env

	mu   sync.Mutex
	byID map[string]reported // guarded by mu
}

type reported struct {
	Report
	at time.Duration // steady clock
	// equal is the highest revision at which the member's contents were the
	// leader's, and differs the lowest one reported since at which they were not; 0
	// when there is none.
	equal, differs uint64
	// leader is what the leader itself had applied then: lag compares the two
	// at one moment.
	leader uint64
	// perSecond is how many entries the member came closer to the leader's
	// applied index per second between its last two reports.
	perSecond float64
	// trails says that the member still lacked what the leader had applied at its report before. Few
	// entries may be many bytes.
	trails bool
}

// record keeps a report, and what comparing it has shown. A comparison that could
// not be made leaves what was known standing.
func (rs *reports) record(id string, rep Report, v comparison, at time.Duration, leader uint64) reported {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	if rs.byID == nil {
		rs.byID = map[string]reported{}
	}
	old, known := rs.byID[id]
	now := reported{Report: rep, at: at, leader: leader, equal: old.equal, differs: old.differs, trails: rep.LastIndex < old.leader}
	switch v {
	case equal:
		now.equal, now.differs = rep.Revision, 0
	case differs:
		if now.differs == 0 {
			now.differs = max(rep.Revision, 1)
		}
	}
	if dt := (at - old.at).Seconds(); known && dt > 0 && rep.Applied >= old.Applied {
		now.perSecond = float64(rep.Applied-old.Applied) / dt
	}
	rs.byID[id] = now
	return now
}

func (rs *reports) get(id string) (reported, bool) {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	v, ok := rs.byID[id]
	return v, ok
}

func (rs *reports) clear() {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	rs.byID = nil
}

// all returns a copy of the latest reports, by member ID.
func (rs *reports) all() map[string]reported {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	return maps.Clone(rs.byID)
}

func (rs *reports) prune(gone func(id string) bool) { pruneMap(&rs.mu, &rs.byID, gone) }

// reportGrace is how long after its last report a member is not called silent:
// members report twice a second.
const reportGrace = 700 * time.Millisecond

// reportLife is how long a report says something about a member's disk.
const reportLife = 5 * time.Second

// recentReport returns a member's report unless it is older than reportLife.
func (rs *reports) recentReport(id string) (reported, bool) {
	r, ok := rs.get(id)
	return r, ok && rs.cfg.Clock.Steady()-r.at < reportLife
}

// caughtUpEntries is how many entries a member may lack and still be called level.
const caughtUpEntries = 128

// caughtUp reports whether a member said, recently, that it holds nearly all of the log,
// on a disk that takes more.
func (rs *reports) caughtUp(id string) bool {
	r, ok := rs.get(id)
	return ok && rs.cfg.Clock.Steady()-r.at < 2*time.Second && r.lacks() <= caughtUpEntries && !r.Disk.Down()
}

// lacks is how many entries the member lacked of the leader's log when it reported.
func (r *reported) lacks() uint64 {
	if r.LastIndex >= r.leader {
		return 0
	}
	return r.leader - r.LastIndex
}
