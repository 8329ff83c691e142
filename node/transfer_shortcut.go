package node

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/holdfast-db/holdfast/command"
)

// A learner that was cut off while it ran is behind by all that the others were asked to do
// meanwhile, also by what was refused, or staged and dropped. What came of that may be far
// less. Then the leader tells its Raft that the entries the learner would go on with are
// gone, and Raft does what it does for who missed the log: it sends a copy, here a delta.

const (
	shortcutShare = 2       // times the delta that the log must take
	shortcutLeast = 8 << 20 // bytes of the log, which does less than that as well
	// shortcutAgain is how long all are left to the log after no copy came about, and
	// shortcutLife how long a shortcut lasts without a new report of its member.
	shortcutAgain = time.Minute
	shortcutLife  = 10 * time.Second
)

// entries is a range of the log, both ends included.
type entries struct {
	from, to uint64
	until    time.Time // it counts
}

// shortcuts runs on the leader, and selects the ranges of the log for which a state transfer is
// cheaper than the entries.
type shortcuts struct {
	*env
	state interface {
		StateReader
		TransferState
	}
	logs      Logs
	snapshots raft.SnapshotStore
	transport LinkMonitor
	cluster   *clusterView
	disk      interface{ transferRescues(r Report) bool }

	all atomic.Pointer[entries] // what encloses byID; nil when there is none

	mu     sync.Mutex
	byID   map[string]entries // guarded by mu; by the member they are there for
	failed time.Time          // guarded by mu; when no copy came about
}

// over reports whether a copy stands for an entry.
func (sc *shortcuts) over(index uint64) bool {
	e := sc.all.Load()
	return e != nil && e.from <= index && index <= e.to && time.Now().Before(e.until)
}

// set notes the part that a member need not have, the zero value if it needs all.
func (sc *shortcuts) set(id string, e entries) {
	sc.mu.Lock()
	defer sc.mu.Unlock()
	if e.to > 0 && time.Since(sc.failed) >= shortcutAgain {
		if sc.byID == nil {
			sc.byID = map[string]entries{}
		}
		sc.byID[id] = e
	} else {
		delete(sc.byID, id)
	}
	sc.enclose()
}

// fail leaves all to the log: a member was to get a copy and did not. It may be another one
// than those the shortcuts are there for.
func (sc *shortcuts) fail() {
	sc.mu.Lock()
	defer sc.mu.Unlock()
	if len(sc.byID) > 0 {
		sc.byID, sc.failed = nil, time.Now()
		sc.enclose()
	}
}

// enclose needs mu.
func (sc *shortcuts) enclose() {
	var all *entries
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

// withholdEntry reports whether Raft is to take an entry for one that is gone. Who leads asks for
// those that are applied only to send them.
func (sc *shortcuts) withholdEntry(index uint64) bool {
	if index == 1 && sc.transferFirst() {
		return true
	}
	return sc.over(index) && sc.cluster.isLeader() && index <= sc.cluster.AppliedIndex()
}

// seekShortcut looks for one for a member whose contents are this leader's own at the
// revision it reports, or that only a full state transfer can rescue from a full disk.
func (sc *shortcuts) seekShortcut(id string, r Report) {
	e, err := sc.shortcut(id, r)
	if err != nil {
		sc.log.Debug("cannot tell what a member lacks", "member", id, "error", err)
	}
	sc.set(id, e)
}

func (sc *shortcuts) shortcut(id string, r Report) (entries, error) {
	// The copy must be a full one, and must not carry the records that compaction has yet to drop.
	if sc.disk.transferRescues(r) && r.Revision < sc.state.OldestRevision() && !sc.state.Compacting() {
		list, err := sc.snapshots.List()
		if err != nil || len(list) == 0 || list[0].Index <= r.LastIndex+1 {
			return entries{}, err
		}
		return entries{r.LastIndex, list[0].Index - 1, time.Now().Add(shortcutLife)}, nil
	}
	if sc.logs.Bytes(r.LastIndex, sc.cluster.AppliedIndex()) < shortcutLeast {
		return entries{}, nil
	}
	_, members, err := sc.cluster.clusterTable()
	if err != nil || !slices.ContainsFunc(members, func(m command.Member) bool { return m.ID == id && m.Role == command.RoleLearner }) {
		return entries{}, err
	}
	list, err := sc.snapshots.List()
	if err != nil || len(list) == 0 || list[0].Index <= r.LastIndex+1 {
		return entries{}, err // what the copy would end with is behind it
	}
	log := sc.logs.Bytes(r.LastIndex, list[0].Index)
	delta, ok, err := sc.state.DeltaBytes(r.Revision, r.Lineage)
	if err != nil || !ok || log < shortcutLeast || log/shortcutShare <= delta {
		return entries{}, err
	}
	return entries{r.LastIndex, list[0].Index - 1, time.Now().Add(shortcutLife)}, nil
}

// A new learner gets a copy instead of the whole log when that is far less.
const (
	transferFirstRatio  = 4 // times the data that the log must take
	transferFirstMinLog = 1 << 20
)

// transferFirst reports whether this node leads and a learner that has nothing is to begin with
// a copy: the log goes through all of the past before it comes to the present.
func (sc *shortcuts) transferFirst() bool {
	if !sc.cluster.isLeader() || sc.cluster.AppliedIndex() == 0 || !sc.state.Backfilled() {
		return false // else Raft itself may want the entry, to apply it
	}
	log := sc.logs.Bytes(0, sc.cluster.LastIndex())
	if log < transferFirstMinLog || log/transferFirstRatio <= sc.state.DataBytes() {
		return false
	}
	_, members, err := sc.cluster.clusterTable()
	return err == nil && slices.ContainsFunc(members, func(m command.Member) bool {
		return m.Role == command.RoleLearner && sc.transport.Replication(m.ID).Index == 0
	})
}
