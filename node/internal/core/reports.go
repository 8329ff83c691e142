package core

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
	// HasDiverged is set if the member knows that its replica has diverged.
	HasDiverged bool `json:"diverged,omitempty"`
	// NoEdges is set if no edge is connected to the member, and none has followed it since it started.
	NoEdges bool `json:"no_edges,omitempty"`
	// Problem has the same meaning as in command.Server. It is left out once the leader has a [HealthReport].
	Problem string `json:"problem,omitempty"`
	// FeedsJournal is set by a learner that must catch up in order, because a journal is written from it.
	FeedsJournal bool `json:"feeds_journal,omitempty"`
	// KeptTime is the cluster time that a voter saves on its disk after this probe, or 0 if it saves none.
	KeptTime command.Stamp `json:"kept_time,omitempty"`
}

// HealthReport is the part of a member's status that it sends only on a change, and to a new leader.
type HealthReport struct {
	Health *command.NodeHealth `json:"health"`
	// Problem has the same meaning as in command.Server.
	Problem string `json:"problem,omitempty"`
}

// Comparison is the result of the leader's comparison of a member's state with its own.
type Comparison uint8

// These are the results of a comparison.
const (
	Unknown   Comparison = iota // the leader's history does not include the revision
	Equal                       // same as the leader's
	Differs                     // differs from the leader's and from a majority of the voters
	Disputed                    // differs from the leader's, but no majority agrees with the leader yet
	Unreached                   // the other member has not reached the revision; never sent to another node
)

// Reports holds the latest report of each member, on the leader.
type Reports struct {
	*Env

	mu   sync.Mutex
	byID map[string]Reported // guarded by mu
	// Detached maps the ID of a detached learner to its latest report, which is only shown to operators.
	Detached sync.Map
	// Health maps a member's ID to its latest HealthReport. Clear keeps it, because it may arrive as a term begins, and is not repeated.
	Health sync.Map
}

// Reported is a member's last report, together with what the leader has derived from it.
type Reported struct {
	Report
	At time.Duration // monotonic time of arrival
	// The equal field is the highest revision at which the member's state matched the leader's. The
	// Differs field is the first revision reported since then at which the states did not match.
	// Each is 0 if there is no such revision.
	equal, Differs uint64
	// equalApplied and DiffersApplied are the member's applied index in the reports that set equal
	// and Differs.
	equalApplied, DiffersApplied uint64
	// Leader is the leader's applied index when the report arrived, so that lag is computed from
	// two positions at the same point in time.
	Leader uint64
	// PerSecond is the number of entries per second that the member applied between its last two
	// reports.
	PerSecond float64
	// Trails is true if the member is more than one report behind: its log still lacks entries that
	// the leader had already applied when the previous report arrived. This reveals a backlog of a
	// few large entries, which a count of entries would miss.
	Trails bool
}

// Confirms reports whether this voter has matched the leader's state at the point where another
// member differs: at the member's revision, or after all entries that the member had applied then. The
// second case is needed if the member has revisions that the cluster may never reach.
func (r *Reported) Confirms(revision, applied uint64) bool {
	return r.equal != 0 && (r.equal >= revision || r.equalApplied >= applied)
}

// Diverged reports whether the member's state is known to differ from the leader's. The member may
// know that although this leader no longer has the history to compare it.
func (r *Reported) Diverged() bool {
	return r.Differs != 0 || r.HasDiverged
}

// Missing returns the number of entries that the leader had applied and that were not in the
// member's log when it reported.
func (r *Reported) Missing() uint64 {
	return r.Leader - min(r.LastIndex, r.Leader)
}

// Record stores a member's report, and the result v of comparing its state with the leader's. If
// the states could not be compared, the result of the previous comparison is kept.
func (rs *Reports) Record(id string, rep Report, v Comparison, at time.Duration, leader uint64) Reported {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	old, known := rs.byID[id]
	now := Reported{
		Report:         rep,
		At:             at,
		Leader:         leader,
		equal:          old.equal,
		equalApplied:   old.equalApplied,
		Differs:        old.Differs,
		DiffersApplied: old.DiffersApplied,
		Trails:         rep.LastIndex < old.Leader,
	}
	switch v {
	case Equal:
		now.equal, now.equalApplied, now.Differs = rep.Revision, rep.Applied, 0
	case Differs:
		if now.Differs == 0 {
			now.Differs, now.DiffersApplied = max(rep.Revision, 1), rep.Applied
		}
	}
	if dt := (at - old.At).Seconds(); known && dt > 0 && rep.Applied >= old.Applied {
		now.PerSecond = float64(rep.Applied-old.Applied) / dt
	}
	rs.byID[id] = now
	return now
}

// Get returns a member's last report, however old it is.
func (rs *Reports) Get(id string) (Reported, bool) {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	v, ok := rs.byID[id]
	return v, ok
}

// LatestOf returns when the latest report of any of the members arrived, if there is one.
func (rs *Reports) LatestOf(ids []string) (at time.Duration, ok bool) {
	for _, id := range ids {
		if r, known := rs.Get(id); known {
			at, ok = max(at, r.At), true
		}
	}
	return at, ok
}

// Clear forgets all reports.
func (rs *Reports) Clear() {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	clear(rs.byID)
	rs.Detached.Clear()
}

// All returns a copy of the latest reports, by member ID.
func (rs *Reports) All() map[string]Reported {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	return maps.Clone(rs.byID)
}

// Prune forgets the reports of the members for which gone returns true.
func (rs *Reports) Prune(gone func(id string) bool) {
	PruneMap(&rs.mu, rs.byID, gone)
	for _, m := range []*sync.Map{&rs.Detached, &rs.Health} {
		for id := range m.Range {
			if gone(id.(string)) {
				m.Delete(id)
			}
		}
	}
}

// ReportGrace is how long a member may go without reporting before it counts as silent. Members
// report twice a second.
const ReportGrace = 700 * time.Millisecond

// ReportTTL is how long the disk state in a report is trusted.
const ReportTTL = 5 * time.Second

// Recent returns a member's last report. The result is false if there is none, or if it is
// older than ReportTTL.
func (rs *Reports) Recent(id string) (Reported, bool) {
	r, ok := rs.Get(id)
	return r, ok && rs.Cfg.Clock.Monotonic()-r.At < ReportTTL
}

// CaughtUpEntries is the number of entries that a member may be missing and still count as caught
// up.
const CaughtUpEntries = 128

// CaughtUp reports whether a member has recently reported that it has nearly the whole log, and
// that its disk is not down.
func (rs *Reports) CaughtUp(id string) bool {
	r, ok := rs.Get(id)
	return ok && rs.Cfg.Clock.Monotonic()-r.At < 2*time.Second && r.Missing() <= CaughtUpEntries && !r.Disk.Down()
}

// PruneMap locks mu, and deletes the entries of m for which gone returns true.
func PruneMap[V any](mu sync.Locker, m map[string]V, gone func(id string) bool) {
	mu.Lock()
	defer mu.Unlock()
	maps.DeleteFunc(m, func(id string, _ V) bool { return gone(id) })
}
