// Package ledger tells the leader how much of the cluster's shared resources each owner uses.
//
// The ledger reads the state in the background, so applying a write costs nothing more. A write is
// charged by an estimate from its admission until the ledger has read its revision.
package ledger

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/accounting"
	"github.com/holdfast-db/holdfast/internal/fair"
	"github.com/holdfast-db/holdfast/internal/util/retry"
	"github.com/holdfast-db/holdfast/internal/util/wake"
)

// State is the part of the store that a Ledger reads. Package store describes the methods.
type State interface {
	Revision() uint64
	OldestRevision() uint64
	HistoryStart(keep command.Retention) (uint64, error)
	StoredCharges(fn func(accounting.Charge)) (revision uint64, err error)
	Charges(after, stored uint64, fn func(accounting.Charge)) (reached uint64, err error)
}

// Amounts holds a number of bytes for each resource.
type Amounts [accounting.NumResources]int64

// Config configures a Ledger.
type Config struct {
	State    State
	Capacity Amounts
	History  command.Retention
	Now      func() command.Stamp
	Quotas   func() *Quotas
}

// Claim is an estimate of what one write will use.
type Claim struct {
	DryRun bool // Reserve charges nothing, and the claim needs no Settle
	fair.User
	Amounts
	Hourly fair.Pool[string]
	// Team may be 0. Reserve then looks it up, but does not know a token that is newer than the last refresh.
	Team command.Owner
}

const (
	// smallShare is the part of a resource, as a divisor, that an owner may use even if administrators or
	// an earlier release have filled it.
	smallShare = 1024
	// refreshEvery is how often the ledger is refreshed during writes, unless they are large.
	refreshEvery = 100 * time.Millisecond
	// A refresh visits every owner, so a slow one is followed by a pause of idleFactor times its length, up to maxIdle.
	idleFactor = 50
	maxIdle    = 2 * time.Second
)

// balance holds amounts by resource, and by the prefix of an hourly quota. Its history is the protected part.
type balance struct {
	owners, teams [accounting.NumResources]fair.Pool[command.Owner]
	hourly        fair.Pool[string]
}

func (b *balance) add(c *Claim, sign int64) {
	for r, n := range c.Amounts {
		b.owners[r].Add(c.Owner, sign*n)
		b.teams[r].Add(c.Team, sign*n)
	}
	b.hourly.Merge(&c.Hourly, sign)
}

func (b *balance) merge(o *balance, sign int64) {
	for r := range accounting.NumResources {
		b.owners[r].Merge(&o.owners[r], sign)
		b.teams[r].Merge(&o.teams[r], sign)
	}
	b.hourly.Merge(&o.hourly, sign)
}

// Ledger accounts for the shared resources. Its methods are safe for concurrent use.
type Ledger struct {
	cfg     Config
	wanted  chan struct{} // capacity 1; asks Run for a refresh
	reading chan struct{} // semaphore of size 1
	count   count         // guarded by reading

	mu sync.Mutex
	// counted is the last result of count. claimed holds the estimates of the writes that it may lack, and
	// settled those of them that have finished.
	counted, claimed, settled balance
	undoable                  fair.Pool[command.Owner]        // count.undoable by team
	teams                     map[command.Owner]command.Owner // of the owners that have a root
	refreshed                 time.Time
	unread                    int64 // bytes written since then
}

// New returns a Ledger, which reads nothing until it is used.
func New(cfg Config) *Ledger {
	l := &Ledger{
		cfg:     cfg,
		wanted:  make(chan struct{}, 1),
		reading: make(chan struct{}, 1),
		count:   newCount(cfg.History),
		teams:   map[command.Owner]command.Owner{},
	}
	l.cfg.Capacity[accounting.ResourceHistory] = l.count.history.size
	return l
}

// Run refreshes the ledger while there are writes, until ctx is done.
func (l *Ledger) Run(ctx context.Context) {
	for {
		select {
		case <-l.wanted:
			began := time.Now()
			if l.Refresh(ctx) != nil { // the store reports its own faults
				retry.Sleep(ctx, time.Second)
			}
			retry.Sleep(ctx, min(idleFactor*time.Since(began), maxIdle))
		case <-ctx.Done():
			return
		}
	}
}

// Refresh brings the ledger up to date. If ctx ends first, a later call continues the work.
func (l *Ledger) Refresh(ctx context.Context) error { return l.read(ctx, func() {}) }

// read is like Refresh, and then calls fn, which may use l.count.
func (l *Ledger) read(ctx context.Context, fn func()) error {
	select {
	case l.reading <- struct{}{}:
		defer func() { <-l.reading }()
	case <-ctx.Done():
		return ctx.Err()
	}
	l.mu.Lock()
	settled := l.settled
	l.settled, l.unread = balance{}, 0
	l.mu.Unlock()

	err := l.count.catchUp(ctx, l.cfg.State, l.cfg.Quotas())
	l.count.forget(l.cfg.Now(), l.cfg.State.OldestRevision())
	var counted balance
	for r := range l.count.held {
		counted.owners[r].Merge(&l.count.held[r], 1)
	}
	counted.owners[accounting.ResourceHistory].Merge(&l.count.protected.Pool, 1)
	for r := range counted.teams {
		counted.teams[r] = l.count.byTeam(&counted.owners[r])
	}
	counted.hourly.Merge(&l.count.hourly.Pool, 1)
	undoable := l.count.byTeam(&l.count.undoable.Pool)

	l.mu.Lock()
	for _, o := range l.count.changed {
		l.teams[o] = l.count.teamOf(o)
		if l.teams[o] == o {
			delete(l.teams, o)
		}
	}
	l.counted, l.undoable, l.count.changed, l.refreshed = counted, undoable, nil, time.Now()
	l.claimed.merge(&settled, -1)
	l.mu.Unlock()
	fn()
	return err
}

// Age returns the time since the last refresh finished.
func (l *Ledger) Age() time.Duration {
	l.mu.Lock()
	defer l.mu.Unlock()
	return time.Since(l.refreshed)
}

// Reserve charges c, unless its owner has no room for it. After a success, the caller must call Settle once the
// write has finished. displaces reports whether the owner's writes threaten the recent history of others.
func (l *Ledger) Reserve(c *Claim, quotas *Quotas) (displaces bool, refusal *command.Error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for prefix, n := range c.Hourly.All() {
		if limit, used := quotas.limitOf(prefix), l.counted.hourly.Of(prefix)+l.claimed.hourly.Of(prefix); used+n > limit && !c.Administrator {
			return false, command.ErrQuotaExceeded.With("%q is limited to %d bytes of writes per hour; it has had %d, and the write would add %d",
				prefix, limit, used, n).Because(command.ReasonHourlyQuota)
		}
	}
	c.Team = cmp.Or(c.Team, l.teams[c.Owner], c.Owner)
	for r := range accounting.NumResources {
		if used, exceeds := l.exceeds(c, r); exceeds && r == accounting.ResourceHistory {
			displaces = l.displaces(c.Team, used+c.Amounts[r])
		} else if exceeds {
			return false, accounting.ShareExceeded(r, used, l.cfg.Capacity[r])
		}
	}
	if !c.DryRun {
		l.claimed.add(c, 1)
	}
	return displaces, nil
}

// exceeds reports whether c takes its team above its share of r, and if so how much the team uses. A small owner
// does not suffer for the rest of its team, as long as half of the scarce part is free. The caller must hold mu.
func (l *Ledger) exceeds(c *Claim, r accounting.Resource) (used int64, exceeds bool) {
	n, capacity := c.Amounts[r], l.cfg.Capacity[r]
	total := l.counted.teams[r].Total() + l.claimed.teams[r].Total() + n
	if n == 0 || c.Exempt() || total <= capacity/2 {
		return 0, false
	}
	used, small := l.counted.teams[r].Of(c.Team)+l.claimed.teams[r].Of(c.Team), capacity/smallShare
	spared := l.counted.owners[r].Of(c.Owner)+l.claimed.owners[r].Of(c.Owner)+n <= small && float64(total) < float64(capacity)*(1+accounting.ScarceAt)/2
	return used, used+n > max(fair.Limit(capacity, total), small) && !spared
}

// displaces reports whether a team with the given amount of recent history is among the largest, and a much
// smaller one has changed keys recently. The caller must hold mu.
func (l *Ledger) displaces(team command.Owner, used int64) (displaces bool) {
	for other, theirs := range l.counted.teams[accounting.ResourceHistory].All() {
		if theirs > 4*used {
			return false
		}
		smallerTeam := other != 0 && other != team && 2*theirs < used
		displaces = displaces || (smallerTeam && l.undoable.Of(other) > 0)
	}
	return displaces
}

// Settle ends a claim, whether or not its write has succeeded.
func (l *Ledger) Settle(c *Claim) {
	l.mu.Lock()
	defer l.mu.Unlock()
	queued := c.Amounts[accounting.ResourceWrites]
	c.Amounts[accounting.ResourceWrites] = 0
	l.claimed.owners[accounting.ResourceWrites].Add(c.Owner, -queued)
	l.claimed.teams[accounting.ResourceWrites].Add(c.Team, -queued)
	l.settled.add(c, 1)
	l.unread += queued
	if uint64(l.unread) > l.cfg.History.Bytes/windowParts || time.Since(l.refreshed) > refreshEvery {
		wake.TrySend(l.wanted, struct{}{})
	}
}

// IsHalfFull reports whether at least half of r was in use at the last refresh.
func (l *Ledger) IsHalfFull(r accounting.Resource) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.counted.owners[r].Total() >= l.cfg.Capacity[r]/2
}

// maxHourlyListed is the number of hourly quotas that a report lists.
const maxHourlyListed = 100

// Report returns the current use of all resources, and of the fullest hourly quotas.
func (l *Ledger) Report(ctx context.Context) (all []command.ResourceUsage, err error) {
	add := func(r accounting.Resource, p *fair.Pool[command.Owner]) {
		all = append(all, l.count.report(command.ResourceUsage{Name: r.String(), Unit: "bytes", Capacity: l.cfg.Capacity[r]}, p))
	}
	err = l.read(ctx, func() {
		add(accounting.ResourceHistory, &l.count.history.Pool)
		for r := range accounting.ResourceWrites {
			add(r, &l.count.held[r])
		}
		l.mu.Lock()
		add(accounting.ResourceWrites, &l.claimed.owners[accounting.ResourceWrites])
		l.mu.Unlock()
		var hourly []command.ResourceUsage
		for prefix, used := range l.count.hourly.All() {
			if limit := l.cfg.Quotas().limitOf(prefix); limit > 0 {
				hourly = append(hourly, command.ResourceUsage{
					Name:     command.HourlyQuota + prefix,
					Unit:     "bytes",
					Used:     used,
					Capacity: limit,
					Owners:   []command.OwnerUsage{},
				})
			}
		}
		slices.SortFunc(hourly, func(a, b command.ResourceUsage) int {
			return cmp.Or(cmp.Compare(b.Ratio(), a.Ratio()), cmp.Compare(a.Name, b.Name))
		})
		all = append(all, hourly[:min(len(hourly), maxHourlyListed)]...)
	})
	return all, err
}
