package storage

import (
	"slices"
	"sort"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/retry"
	"github.com/holdfast-db/holdfast/internal/util/wake"
	"github.com/holdfast-db/holdfast/node/internal/asynclog"
	"github.com/holdfast-db/holdfast/node/internal/core"
)

// Applied log entries are kept so that members can catch up after an outage. The log keeps the
// entries written within Config.LogOutage, up to Config.LogRetention bytes. hashicorp/raft only
// takes a number of entries, so both limits are converted to a count every few seconds.

const (
	// minTrailing is the number of entries that are kept regardless of the limits, as long as they
	// fit in minTrailingBytes.
	minTrailing = 256
	// A warning is logged when a learner's lag reaches the fraction logWarnFraction of either limit. The
	// lag must fall to the fraction LogRearmFraction before the warning is logged again.
	logWarnFraction  = 0.8
	LogRearmFraction = 0.6
)

// LogKeeper decides how much of the Raft log is kept, and trims the rest.
type LogKeeper struct {
	*core.Env
	logs      core.Logs
	snapshots raft.SnapshotStore
	raftLog   *asynclog.Log
	cluster   *core.ClusterView
	disk      *core.DiskStatus
	raft      *core.RaftRunner

	// retention records the growth of the log over time.
	retention retention
	logHolds  atomic.Int64 // number of repairs in progress; see HoldLog
	offers    atomic.Int64 // number of calls of OfferTransfer in progress; see ExtendLog
	budgetMu  sync.Mutex   // held while Raft's configuration is updated
	trimMu    wake.Mutex   // held by trimLog; see BlockTrimming
}

// logLimit converts Config.LogRetention to a number of entries.
func (lk *LogKeeper) logLimit() uint64 {
	return max(lk.Cfg.LogRetention/max(lk.logs.EntryBytes(), 1), minTrailing)
}

// retention records the log's last index over time, to estimate the age of entries.
type retention struct {
	mu     sync.Mutex
	outage time.Duration // Config.LogOutage
	marks  []logMark     // guarded by mu; oldest first, about retentionMarks per outage
}

type logMark struct {
	at   time.Duration // on the monotonic clock
	last uint64        // last index of the log at that time
}

const retentionMarks = 256

// note records the log's current last index.
func (r *retention) note(now time.Duration, last uint64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if k := len(r.marks); k > 0 && now-r.marks[k-1].at < r.outage/retentionMarks {
		return
	}
	r.marks = append(r.marks, logMark{now, last})
	for len(r.marks) > 1 && now-r.marks[1].at >= r.outage {
		r.marks = r.marks[1:]
	}
}

// within returns the number of entries that were written during the most recent period of length
// r.outage. The last argument is the log's last index. ok is false if this process has not been
// running long enough to know.
func (r *retention) within(now time.Duration, last uint64) (entries uint64, ok bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(r.marks) == 0 || now-r.marks[0].at < r.outage {
		return 0, false
	}
	return last - min(r.marks[0].last, last), true
}

// age returns an upper bound on how long an entry has been in the log. Entries from before this
// process started count as written when the log's last index was first recorded.
func (r *retention) age(now time.Duration, index uint64) time.Duration {
	r.mu.Lock()
	defer r.mu.Unlock()
	i := sort.Search(len(r.marks), func(i int) bool { return r.marks[i].last >= index })
	switch {
	case len(r.marks) == 0:
		return 0
	case i > 0:
		i-- // the entry was written after this mark
	}
	return now - r.marks[i].at
}

// perSecond returns the recent growth of the log in entries per second.
func (r *retention) perSecond(now time.Duration, last uint64) float64 {
	const recent = 10 * time.Second
	r.mu.Lock()
	defer r.mu.Unlock()
	for i, mark := range slices.Backward(r.marks) {
		if dt := now - mark.at; dt >= recent || (i == 0 && dt > 0) {
			return float64(last-min(mark.last, last)) / dt.Seconds()
		}
	}
	return 0
}

// place estimates how close a member is to needing entries that the log no longer has. The
// arguments are:
//
//   - held: the member's last index.
//   - first, last: the bounds of the log.
//   - progress: the number of entries that the member receives per second.
//   - limit: the number of entries that the log may keep.
func (r *retention) place(now time.Duration, held, last, first uint64, progress float64, limit uint64) command.LogPlace {
	p := command.LogPlace{First: first, Distance: int64(held+1) - int64(first), ExpiresIn: -1}
	lacks := last - min(held, last)
	if lacks <= minTrailing && p.Distance >= 0 {
		return p
	}
	p.Used = float64(lacks) / float64(limit)
	if growth := r.perSecond(now, last) - progress; growth > 0 {
		p.ExpiresIn = max(float64(limit)-float64(lacks), 0) / growth
	}
	if progress == 0 {
		age := r.age(now, held+1)
		p.Used = max(p.Used, age.Seconds()/r.outage.Seconds())
		if left := max(r.outage-age, 0).Seconds(); p.ExpiresIn < 0 || left < p.ExpiresIn {
			p.ExpiresIn = left
		}
	}
	if p.Distance < 0 {
		p.Used, p.ExpiresIn = max(p.Used, 1), 0
	}
	p.Warning = p.Used >= logWarnFraction
	return p
}

// ExtendLog doubles the log's limit while a member receives a state transfer, until release is
// called. BudgetLoop then restores the limit.
func (lk *LogKeeper) ExtendLog() (release func()) {
	lk.offers.Add(1)
	lk.setLogBudget()
	return func() { lk.offers.Add(-1) }
}

// HoldLog keeps Raft from trimming the log, and raises logByteLimit, until release is called.
func (lk *LogKeeper) HoldLog() (release func()) {
	lk.logHolds.Add(1)
	lk.setLogBudget()
	return func() { lk.logHolds.Add(-1) } // BudgetLoop then restores the limits
}

// BlockTrimming keeps trimLog from deleting entries until release is called.
func (lk *LogKeeper) BlockTrimming() (release func()) {
	lk.trimMu.Lock()
	return lk.trimMu.Unlock
}

// LogPlace describes how close a member is to falling behind the log. See retention.place.
func (lk *LogKeeper) LogPlace(held, last, first uint64, progress float64) command.LogPlace {
	return lk.retention.place(lk.Cfg.Clock.Monotonic(), held, last, first, progress, lk.logLimit())
}

// LogBudget returns the values for Raft's SnapshotThreshold and TrailingLogs, which count entries.
// trimLog enforces the limit in bytes.
func (lk *LogKeeper) LogBudget() (threshold, trailing uint64) {
	if lk.logHolds.Load() > 0 {
		// Leave all trimming to trimLog, which BlockTrimming can hold up.
		return 1 << 20, 1 << 40
	}
	trailing = lk.logLimit()
	if lk.offers.Load() > 0 {
		trailing *= 2 // a member will need the entries after its state transfer
	} else if entries, ok := lk.retention.within(lk.Cfg.Clock.Monotonic(), lk.cluster.LastIndex()); ok {
		trailing = max(min(trailing, entries), minTrailing)
	}
	return min(max(trailing/4, 64), 8192), trailing
}

func (lk *LogKeeper) setLogBudget() {
	lk.budgetMu.Lock()
	defer lk.budgetMu.Unlock()
	rc := lk.raft.ReloadableConfig()
	threshold, trailing := lk.LogBudget()
	if rc.SnapshotThreshold == threshold && rc.TrailingLogs == trailing {
		return
	}
	rc.SnapshotThreshold, rc.TrailingLogs = threshold, trailing
	if err := lk.raft.ReloadConfig(rc); err != nil {
		lk.Log.Warn("cannot set the retention of the Raft log", "error", err)
	}
}

// BudgetLoop keeps Raft's limits on the log's length up to date, until the node stops.
func (lk *LogKeeper) BudgetLoop() {
	retry.Every(lk.Ctx, core.HousekeepingPeriod, func() {
		lk.retention.note(lk.Cfg.Clock.Monotonic(), lk.cluster.LastIndex())
		lk.setLogBudget()
	})
}
