package node

import (
	"sort"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/retry"
	"github.com/holdfast-db/holdfast/node/internal/asynclog"
)

// The log is kept behind a snapshot for members that were away: what was written
// within Config.LogOutage, but no more than Config.LogRetention bytes. Raft counts
// entries, so both become a count, anew every few seconds.

const (
	// leastTrailing is how many entries are kept whatever the bounds say, up to leastTrailingBytes.
	leastTrailing = 256
	// nearLimit is how near to either bound a learner's place may come before there
	// is a warning, and farEnough from where on the next one is another episode.
	nearLimit = 0.8
	farEnough = 0.6
)

// logKeeper decides how much of the Raft log is kept, and trims the rest.
type logKeeper struct {
	*env
	logs      Logs
	snapshots raft.SnapshotStore
	raftLog   *asynclog.Log
	cluster   *clusterView
	disk      interface{ Disk() command.Disk }
	raft      interface {
		ReloadConfig(rc raft.ReloadableConfig) error
		ReloadableConfig() raft.ReloadableConfig
	}

	// retention is when the log was how long.
	retention retention
	logHolds  atomic.Int64 // repairs that need more of the log kept: see holdLog
	offers    atomic.Int64 // copies that members take by order of this node
	budgetMu  sync.Mutex   // held while Raft is told the log's budget
	trimMu    sync.Mutex   // held by trimLog, and by swapState to keep it out
}

// logLimit is LogRetention in entries.
func (lk *logKeeper) logLimit() uint64 {
	return max(lk.cfg.LogRetention/max(lk.logs.EntryBytes(), 1), leastTrailing)
}

// retention remembers when the log was how long.
type retention struct {
	mu     sync.Mutex
	outage time.Duration // what is to be survived by log
	marks  []logMark     // guarded by mu; ascending, about retentionMarks over outage
}

type logMark struct {
	at   time.Duration // steady clock
	last uint64        // index the log ended with
}

const retentionMarks = 256

// note records where the log ends now.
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

// within is how many entries before last were written within the outage; ok is false
// while this process has not run for that long, so that nobody knows.
func (r *retention) within(now time.Duration, last uint64) (entries uint64, ok bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(r.marks) == 0 || now-r.marks[0].at < r.outage {
		return 0, false
	}
	return last - min(r.marks[0].last, last), true
}

// age is for how long at most an entry has been in the log. Of one that was there
// when this process started nothing older is known.
func (r *retention) age(now time.Duration, index uint64) time.Duration {
	r.mu.Lock()
	defer r.mu.Unlock()
	i := sort.Search(len(r.marks), func(i int) bool { return r.marks[i].last >= index })
	switch {
	case len(r.marks) == 0:
		return 0
	case i > 0:
		i-- // it came after this mark
	}
	return now - r.marks[i].at
}

// perSecond is how many entries the log has grown by lately.
func (r *retention) perSecond(now time.Duration, last uint64) float64 {
	const recent = 10 * time.Second
	r.mu.Lock()
	defer r.mu.Unlock()
	for i := len(r.marks) - 1; i >= 0; i-- {
		if dt := now - r.marks[i].at; dt >= recent || i == 0 && dt > 0 {
			return float64(last-min(r.marks[i].last, last)) / dt.Seconds()
		}
	}
	return 0
}

// place says how a member whose last entry is held stands to a log that begins with
// first and ends with last. It comes closer by progress entries per second; limit is
// how many entries the log may keep.
func (r *retention) place(now time.Duration, held, last, first uint64, progress float64, limit uint64) command.LogPlace {
	p := command.LogPlace{First: first, Distance: int64(held+1) - int64(first), ExpiresIn: -1}
	lacks := last - min(held, last)
	if lacks <= leastTrailing && p.Distance >= 0 {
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
	p.Warning = p.Used >= nearLimit
	return p
}

// extendLog doubles the log's limit while a member receives a state transfer, until release is
// called. budgetLoop then restores the limit.
func (lk *logKeeper) extendLog() (release func()) {
	lk.offers.Add(1)
	lk.setLogBudget()
	return func() { lk.offers.Add(-1) }
}

// blockTrimming keeps trimLog from deleting entries until release is called.
func (lk *logKeeper) blockTrimming() (release func()) {
	lk.trimMu.Lock()
	return lk.trimMu.Unlock
}

// logPlace describes how close a member is to falling behind the log. See retention.place.
func (lk *logKeeper) logPlace(held, last, first uint64, progress float64) command.LogPlace {
	return lk.retention.place(lk.cfg.Clock.Steady(), held, last, first, progress, lk.logLimit())
}

// logBudget turns the retention into Raft's two counts of entries. trimLog enforces the limit in bytes.
func (lk *logKeeper) logBudget() (threshold, trailing uint64) {
	if lk.logHolds.Load() > 0 {
		return 1 << 20, 1 << 40 // only trimLog trims, which swapState can keep out
	}
	trailing = lk.logLimit()
	if lk.offers.Load() > 0 {
		trailing *= 2 // a member will need what follows its copy
	} else if entries, ok := lk.retention.within(lk.cfg.Clock.Steady(), lk.cluster.lastIndex()); ok {
		trailing = max(min(trailing, entries), leastTrailing)
	}
	return min(max(trailing/4, 64), 8192), trailing
}

func (lk *logKeeper) setLogBudget() {
	lk.budgetMu.Lock()
	defer lk.budgetMu.Unlock()
	rc := lk.raft.ReloadableConfig()
	threshold, trailing := lk.logBudget()
	if rc.SnapshotThreshold == threshold && rc.TrailingLogs == trailing {
		return
	}
	rc.SnapshotThreshold, rc.TrailingLogs = threshold, trailing
	if err := lk.raft.ReloadConfig(rc); err != nil {
		lk.log.Warn("log budget not set", "error", err)
	}
}

// budgetLoop keeps Raft's limits on the log's length up to date, until the node stops.
func (lk *logKeeper) budgetLoop() {
	retry.Every(lk.ctx, housekeepingPeriod, func() {
		lk.retention.note(lk.cfg.Clock.Steady(), lk.cluster.lastIndex())
		lk.setLogBudget()
	})
}

// holdLog keeps more of the log until the returned function is called: see logByteLimit.
func (lk *logKeeper) holdLog() (release func()) {
	lk.logHolds.Add(1)
	lk.setLogBudget()
	return func() { lk.logHolds.Add(-1) } // housekeeping sets the budget back
}
