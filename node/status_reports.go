package node

import (
	"maps"
	"sync"
	"time"

	"github.com/holdfast-db/holdfast/command"
)

// Report is the status that a member sends to the leader with each freshness probe.
type Report struct {
	Revision  uint64          `json:"revision"`
	Applied   uint64          `json:"applied"`    // the last applied Raft index
	LastIndex uint64          `json:"last_index"` // the last index in the member's log
	LastTerm  uint64          `json:"last_term"`
	Lineage   command.Lineage `json:"lineage"`
	// StalenessMS is the staleness of the member's state in milliseconds, or -1 if it is unknown.
	StalenessMS int64 `json:"staleness_ms"`
	// Priority is the member's Config.LeaderPriority.
	Priority int `json:"priority,omitempty"`
	// Disk is the state of the member's disk, or empty if the member does not report it.
	// DiskLatencyMS is the mean duration of an append to its log, in milliseconds.
	Disk          command.DiskState `json:"disk,omitempty"`
	DiskLatencyMS int64             `json:"disk_latency_ms,omitempty"`
	// FreeMiB is the free space on the member's disk.
	FreeMiB uint64 `json:"free_mib,omitempty"`
	// HistoryFrom has the same meaning as in command.ReplicaStatus.
	HistoryFrom uint64 `json:"history_from,omitempty"`
	// Degraded is the reason why the member cannot get writes committed or read the current state.
	// It is empty if the member can do both.
	Degraded string `json:"degraded,omitempty"`
	// NoEdges is set if no edge is connected to the member, and none has followed it since it started.
	NoEdges bool `json:"no_edges,omitempty"`
	// Problem has the same meaning as in command.Server.
	Problem string `json:"problem,omitempty"`
	// FeedsJournal is set by a learner that must catch up in order, because a journal is written from it.
	FeedsJournal bool `json:"feeds_journal,omitempty"`
	// Active is a voter's share.Meter.Active, from which the leader learns of clients that only read.
	Active [2]command.Owner `json:"active,omitzero"`
}

// reports holds the latest report of each member, on the leader.
type reports struct {
	*env

	mu   sync.Mutex
	byID map[string]reported // guarded by mu
	// detached maps the ID of a detached learner to its latest report, which is only shown to operators.
	detached sync.Map
}

// reported is a member's last report, together with what the leader has derived from it.
type reported struct {
	Report
	at time.Duration // monotonic time of arrival
	// The equal field is the highest revision at which the member's state matched the leader's. The
	// differs field is the first revision reported since then at which the states did not match.
	// Each is 0 if there is no such revision.
	equal, differs uint64
	// equalApplied and differsApplied are the member's applied index in the reports that set equal
	// and differs.
	equalApplied, differsApplied uint64
	// leader is the leader's applied index when the report arrived, so that lag is computed from
	// two positions at the same point in time.
	leader uint64
	// perSecond is the number of entries per second that the member applied between its last two
	// reports.
	perSecond float64
	// trails is true if the member is more than one report behind: its log still lacks entries that
	// the leader had already applied when the previous report arrived. This reveals a backlog of a
	// few large entries, which a count of entries would miss.
	trails bool
}

// record stores a member's report, and the result v of comparing its state with the leader's. If
// the states could not be compared, the result of the previous comparison is kept.
func (rs *reports) record(id string, rep Report, v comparison, at time.Duration, leader uint64) reported {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	old, known := rs.byID[id]
	now := reported{Report: rep, at: at, leader: leader, equal: old.equal, equalApplied: old.equalApplied, differs: old.differs, differsApplied: old.differsApplied, trails: rep.LastIndex < old.leader}
	switch v {
	case equal:
		now.equal, now.equalApplied, now.differs = rep.Revision, rep.Applied, 0
	case differs:
		if now.differs == 0 {
			now.differs, now.differsApplied = max(rep.Revision, 1), rep.Applied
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

// latestOf returns when the latest report of any of the members arrived, if there is one.
func (rs *reports) latestOf(ids []string) (at time.Duration, ok bool) {
	for _, id := range ids {
		if r, known := rs.get(id); known {
			at, ok = max(at, r.at), true
		}
	}
	return at, ok
}

func (rs *reports) clear() {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	clear(rs.byID)
	rs.detached.Clear()
}

// all returns a copy of the latest reports, by member ID.
func (rs *reports) all() map[string]reported {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	return maps.Clone(rs.byID)
}

func (rs *reports) prune(gone func(id string) bool) {
	pruneMap(&rs.mu, rs.byID, gone)
	for id := range rs.detached.Range {
		if gone(id.(string)) {
			rs.detached.Delete(id)
		}
	}
}

// confirms reports whether this voter has matched the leader's state at the point where another
// member differs: at the member's revision, or after all entries that the member had applied then. The
// second case is needed if the member has revisions that the cluster may never reach.
func (r *reported) confirms(revision, applied uint64) bool {
	return r.equal != 0 && (r.equal >= revision || r.equalApplied >= applied)
}

// diverged reports whether the member's state is known to differ from the leader's. The member may
// know that although this leader no longer has the history to compare it.
func (r *reported) diverged() bool { return r.differs != 0 || r.Degraded == divergedReason }

// reportGrace is how long a member may go without reporting before it counts as silent. Members
// report twice a second.
const reportGrace = 700 * time.Millisecond

// reportTTL is how long the disk state in a report is trusted.
const reportTTL = 5 * time.Second

// recentReport returns a member's last report. The result is false if there is none, or if it is
// older than reportTTL.
func (rs *reports) recentReport(id string) (reported, bool) {
	r, ok := rs.get(id)
	return r, ok && rs.cfg.Clock.Steady()-r.at < reportTTL
}

// caughtUpEntries is the number of entries that a member may be missing and still count as caught
// up.
const caughtUpEntries = 128

// caughtUp reports whether a member has recently reported that it has nearly the whole log, and
// that its disk is not down.
func (rs *reports) caughtUp(id string) bool {
	r, ok := rs.get(id)
	return ok && rs.cfg.Clock.Steady()-r.at < 2*time.Second && r.missing() <= caughtUpEntries && !r.Disk.Down()
}

// missing returns the number of entries that the leader had applied and that were not in the
// member's log when it reported.
func (r *reported) missing() uint64 {
	return r.leader - min(r.LastIndex, r.leader)
}

// pruneMap locks mu, and deletes the entries of m for which gone returns true.
func pruneMap[V any](mu sync.Locker, m map[string]V, gone func(id string) bool) {
	mu.Lock()
	defer mu.Unlock()
	maps.DeleteFunc(m, func(id string, _ V) bool { return gone(id) })
}

// divergedReason is the Report.Degraded of a member that serves no reads until it is repaired. The
// leader recognizes it by its text, which therefore must not change.
const divergedReason = "its replica has diverged from the leader's"

// comparison is the result of the leader's comparison of a member's state with its own.
type comparison uint8

const (
	unknown   comparison = iota // the leader's history does not include the revision
	equal                       // same as the leader's
	differs                     // differs from the leader's and from a majority of the voters
	disputed                    // differs from the leader's, but no majority agrees with the leader yet
	unreached                   // the other member has not reached the revision; never sent to another node
)
