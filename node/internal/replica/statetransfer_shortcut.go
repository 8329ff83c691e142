package replica

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/node/internal/core"
	"github.com/holdfast-db/holdfast/node/internal/storage"
)

// A learner that was cut off lacks every entry written in the meantime, including rejected writes
// and chunks that were staged and dropped. The resulting changes to the state may be far smaller
// than those entries. In that case the leader takes a shortcut: it tells its Raft instance that the
// entries that the learner needs have been deleted. Raft then falls back to sending a snapshot,
// which results in a delta.
//
// The leader also takes the shortcut if the link is slow and most of the missing values have been
// overwritten. The learner then gets the current state first, and the history afterwards. The exception
// is a learner from which a journal is written (see statetransfer_journals.go).

const (
	shortcutRatio  = 2       // the missing log must be this many times larger than the delta
	shortcutMinLog = 8 << 20 // the missing log must have at least this many bytes
	// shortcutCooldown is how long shortcuts are disabled after a state transfer has failed.
	// shortcutTTL is how long a shortcut lasts without a new report from its member.
	shortcutCooldown = time.Minute
	shortcutTTL      = 10 * time.Second
	// slowReplay is the time to send the missing log above which a learner should get current values first.
	// transferTrips round trips are added to it, because a state transfer interrupts the log for that long.
	slowReplay    = 10 * time.Second
	transferTrips = 15
)

// entryRange is an inclusive range of log indexes that a shortcut withholds from Raft.
type entryRange struct {
	from, to uint64
	until    time.Time // when the shortcut expires
}

// Shortcuts runs on the leader, and selects the ranges of the log for which a state transfer is
// cheaper than the entries.
type Shortcuts struct {
	*core.Env
	state     core.TransferState
	logs      core.Logs
	snapshots raft.SnapshotStore
	transport core.LinkMonitor
	cluster   *core.ClusterView
	reports   *core.Reports
	disk      *storage.DiskMonitor
	journals  *storage.JournalTracker

	all atomic.Pointer[entryRange] // the smallest range that contains all of byID, or nil

	mu     sync.Mutex
	byID   map[string]entryRange // guarded by mu; by member ID
	failed time.Time             // guarded by mu; when a state transfer last failed

	backlogs sync.Map // backlogCheck by member ID, while its replay is slow
}

// backlogCheck caches a result of DefersBacklog, which costs too much to be called for every report.
type backlogCheck struct {
	deferred bool
	until    time.Time
}

// covers reports whether an entry is within a current shortcut.
func (sc *Shortcuts) covers(index uint64) bool {
	e := sc.all.Load()
	return e != nil && e.from <= index && index <= e.to && time.Now().Before(e.until)
}

// set records the range that a member may skip. The zero value removes the member's shortcut.
func (sc *Shortcuts) set(id string, e entryRange) {
	sc.mu.Lock()
	defer sc.mu.Unlock()
	if e.to > 0 && time.Since(sc.failed) >= shortcutCooldown {
		if sc.byID == nil {
			sc.byID = map[string]entryRange{}
		}
		sc.byID[id] = e
	} else {
		delete(sc.byID, id)
	}
	sc.updateRange()
}

// fail is called when a state transfer has failed. It removes all shortcuts and starts the
// cooldown, because a shortcut also forces transfers on other members that need the same entries.
func (sc *Shortcuts) fail() {
	sc.mu.Lock()
	defer sc.mu.Unlock()
	if len(sc.byID) > 0 {
		sc.byID, sc.failed = nil, time.Now()
		sc.updateRange()
	}
}

// updateRange removes expired shortcuts and recomputes sc.all. The caller must hold mu.
func (sc *Shortcuts) updateRange() {
	var all *entryRange
	for id, e := range sc.byID {
		switch {
		case !time.Now().Before(e.until):
			delete(sc.byID, id)
		case all == nil:
			all = &e
		default:
			all.from, all.to = min(all.from, e.from), max(all.to, e.to)
			if e.until.After(all.until) {
				all.until = e.until
			}
		}
	}
	sc.all.Store(all)
}

// WithholdEntry reports whether the log should tell Raft that an entry has been deleted. Only a
// leader withholds entries, and only applied ones, which Raft reads solely to replicate them.
func (sc *Shortcuts) WithholdEntry(index uint64) bool {
	if index == 1 && sc.transferFirst() {
		return true
	}
	return sc.covers(index) && sc.cluster.IsLeader() && index <= sc.cluster.AppliedIndex()
}

// seekShortcut sets or removes the shortcut for a member, based on its report. The member's state
// must match this leader's at the reported revision, unless that revision is compacted, or the member's
// disk is so full that only a full state transfer can rescue it.
func (sc *Shortcuts) seekShortcut(id string, r core.Report) {
	e, err := sc.shortcut(id, r)
	if err != nil {
		sc.Log.Debug("cannot estimate how far a member is behind", "member", id, "error", err)
	}
	sc.set(id, e)
}

func (sc *Shortcuts) shortcut(id string, r core.Report) (entryRange, error) {
	// A state transfer frees space on the member's disk only if it is a full transfer without
	// obsolete records. So the member must be too far behind for a delta, and compaction on this
	// node must have finished.
	if sc.disk.TransferRescues(r) && r.Revision < sc.state.OldestRevision() && !sc.state.Compacting() {
		return sc.upToSnapshot(r)
	}
	// The log only guesses the sizes of the entries from before this node's start, but history records its own.
	missing := max(sc.logs.Bytes(r.LastIndex, sc.cluster.AppliedIndex()), sc.state.BacklogBytes(r.Revision))
	link := sc.transport.Link(id)
	slow := link.Bandwidth > 0 && float64(missing) > link.Bandwidth*(slowReplay+transferTrips*sc.transport.RoundTrip(id)).Seconds()
	if !slow {
		sc.backlogs.Delete(id)
	}
	if !slow && missing < shortcutMinLog {
		return entryRange{}, nil
	}
	_, members, err := sc.cluster.ClusterTable()
	if err != nil || !slices.ContainsFunc(members, func(m command.Member) bool { return m.ID == id && m.Role == command.RoleLearner }) {
		return entryRange{}, err
	}
	skipped, err := sc.upToSnapshot(r)
	if skipped.to == 0 {
		return entryRange{}, err
	}
	slow = slow && !sc.journalNeeds(skipped, members)
	if slow && sc.defersBacklog(id, r, missing) {
		return skipped, nil
	}
	log := sc.logs.Bytes(r.LastIndex, skipped.to+1)
	delta, ok, err := sc.state.DeltaBytes(r.Revision, r.Lineage)
	worthwhile := (slow || log >= shortcutMinLog) && log/shortcutRatio > delta
	if err != nil || !ok || !worthwhile {
		return entryRange{}, err
	}
	return skipped, nil
}

// upToSnapshot returns the entries from the end of a member's log to the Raft snapshot, or the zero
// value if that log already reaches the snapshot.
func (sc *Shortcuts) upToSnapshot(r core.Report) (entryRange, error) {
	list, err := sc.snapshots.List()
	if err != nil || len(list) == 0 || list[0].Index <= r.LastIndex+1 {
		return entryRange{}, err
	}
	return entryRange{r.LastIndex, list[0].Index - 1, time.Now().Add(shortcutTTL)}, nil
}

// defersBacklog reports whether a state transfer would give a learner the current values first.
// missing is the size of the log entries that it lacks.
func (sc *Shortcuts) defersBacklog(id string, r core.Report, missing uint64) bool {
	if r.Revision < sc.state.OldestRevision() { // the backlog is compacted, so only its size is known
		return missing >= transferFirstMinLog && missing/transferFirstRatio > sc.state.DataBytes()
	}
	if last, ok := sc.backlogs.Load(id); ok && time.Now().Before(last.(backlogCheck).until) {
		return last.(backlogCheck).deferred
	}
	until := time.Now().Add(shortcutTTL)
	sc.backlogs.Store(id, backlogCheck{until: until}) // for the reports that arrive meanwhile
	deferred, err := sc.state.DefersBacklog(r.Revision, r.Lineage)
	if err != nil {
		sc.Log.Debug("cannot examine the changes that a learner lacks", "member", id, "error", err)
	}
	sc.backlogs.Store(id, backlogCheck{deferred, until})
	return deferred
}

// A new learner gets a state transfer instead of the whole log if the log is much larger than the
// data.
const (
	transferFirstRatio  = 4 // the log must be this many times larger than the data
	transferFirstMinLog = 1 << 20
)

// transferFirst reports whether this node is the leader and should start an empty learner with a
// state transfer. From the log, the learner would have to replay all of history before it could
// serve the current state.
func (sc *Shortcuts) transferFirst() bool {
	if !sc.cluster.IsLeader() || sc.cluster.AppliedIndex() == 0 || !sc.state.Backfilled() {
		return false // Raft may need the entry in order to apply it
	}
	log := sc.logs.Bytes(0, sc.cluster.LastIndex())
	if log < transferFirstMinLog || log/transferFirstRatio <= sc.state.DataBytes() {
		return false
	}
	_, members, err := sc.cluster.ClusterTable()
	return err == nil && slices.ContainsFunc(members, func(m command.Member) bool {
		return m.Role == command.RoleLearner && sc.transport.Replication(m.ID).Index == 0
	})
}
