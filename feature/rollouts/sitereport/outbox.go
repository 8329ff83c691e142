package sitereport

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/retry"
	"github.com/holdfast-db/holdfast/internal/util/wake"
)

const (
	// deliveryWait is how long Put waits for the leader.
	deliveryWait = 2 * time.Second
	// sendTimeout limits one attempt to reach the leader.
	sendTimeout = 30 * time.Second
	// sendPause is the shortest time between two deliveries, so that no program can flood the leader.
	sendPause = 50 * time.Millisecond
)

// ErrFull means that a node has no room for the report of another program.
var ErrFull = errors.New("too many reports")

// Link connects an Outbox to the leader.
type Link struct {
	Send func(context.Context, Message) (Response, error)
	// Route returns a text that changes with the leader and at each reconnection, and a channel that is
	// closed when it may have changed.
	Route func() (route string, changed <-chan struct{})
}

// Outbox holds the reports that a node has received, and sends them to the leader. It is safe for concurrent use.
type Outbox struct {
	now  func() time.Duration
	link Link
	// due wakes Run, and attempted signals the end of each attempt to deliver.
	due       chan struct{}
	attempted wake.Signal

	mu      sync.Mutex
	entries map[program]*kept // guarded by mu
	cutOff  bool              // guarded by mu; set if the last attempt has failed

	// Only Run uses the remaining fields.
	ticket   Ticket
	ticketAt time.Duration
	sequence uint64
}

// kept is an entry of an Outbox, whose mutex guards it. Each change of the report creates a new one.
type kept struct {
	Entry
	ttl, renewed        time.Duration
	period, recursUntil time.Duration
	delivered, refused  bool
}

func (k *kept) expired(now time.Duration) bool { return k.ttl > 0 && now-k.renewed >= k.ttl }

// noteRun extends the time for which a program is recurring, given that it has reported again now.
func (k *kept) noteRun(now time.Duration) {
	period := now - k.renewed
	regular := (period - k.period).Abs() <= period/10
	k.period = period
	if period <= shortPeriod || regular {
		k.recursUntil = max(k.recursUntil, now+missedRuns*period)
	}
	k.renewed = now
}

// expendable reports whether the entry is silent, and has no failure that the leader has yet to learn.
func (k *kept) expendable(now time.Duration) bool {
	return k.expired(now) && (k.delivered || k.FailedIndex == 0)
}

// NewOutbox returns an empty Outbox that reads a monotonic clock with now. The caller must call Run.
func NewOutbox(now func() time.Duration, link Link) *Outbox {
	return &Outbox{now: now, link: link, due: make(chan struct{}, 1), entries: map[program]*kept{}}
}

// Put stores a report, which the program will repeat within ttl unless that is 0. If the report is
// new, Put waits briefly for its delivery. Its only error is ErrFull.
func (o *Outbox) Put(ctx context.Context, e Entry, ttl time.Duration) (delivered bool, _ error) {
	k, isNew, err := o.store(e, ttl)
	if err != nil {
		return false, err
	}
	ctx, cancel := context.WithTimeout(ctx, deliveryWait)
	defer cancel()
	for {
		attempted := o.attempted.Wait()
		o.mu.Lock()
		delivered, hopeless := k.delivered, k.refused || o.cutOff
		o.mu.Unlock()
		if delivered || hopeless || !isNew {
			return delivered, nil
		}
		select {
		case <-attempted:
		case <-ctx.Done():
			return false, nil
		}
	}
}

func (o *Outbox) store(e Entry, ttl time.Duration) (_ *kept, isNew bool, _ error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if e.State == command.SiteFailed {
		e.FailedIndex, e.Failure = e.Index, e.Reason
	}
	if e.State == command.SiteSilent { // the program is stopping, so its report expires at once
		ttl = time.Nanosecond
	}
	k := &kept{Entry: e, ttl: ttl, renewed: o.now()}
	switch old := o.entries[e.program()]; {
	case old == nil:
		if err := o.makeRoom(e.Owner); err != nil {
			return nil, false, err
		}
	case old.Report == e.Report:
		old.noteRun(k.renewed)
		old.Revision = e.Revision
		return old, false, nil
	default:
		old.noteRun(k.renewed)
		k.period, k.recursUntil = old.period, old.recursUntil
		k.inheritFailure(&old.Entry)
	}
	o.entries[e.program()] = k
	wake.TrySend(o.due, struct{}{})
	return k, true, nil
}

// makeRoom returns ErrFull unless another report of the owner fits.
func (o *Outbox) makeRoom(owner string) error {
	if owner != "" && !o.keepBelow(maxPerOwner, func(k *kept) bool { return k.Owner == owner }) {
		return fmt.Errorf("%w: this token already has %d at this node", ErrFull, maxPerOwner)
	}
	if !o.keepBelow(maxPerNode, func(*kept) bool { return true }) {
		return fmt.Errorf("%w: this node already has %d", ErrFull, maxPerNode)
	}
	return nil
}

// keepBelow reports whether fewer than limit entries match, if necessary after evicting an expendable one.
func (o *Outbox) keepBelow(limit int, matches func(*kept) bool) bool {
	var oldest *kept
	count, now := 0, o.now()
	for _, k := range o.entries {
		if !matches(k) {
			continue
		}
		count++
		if k.expendable(now) && (oldest == nil || k.renewed < oldest.renewed) {
			oldest = k
		}
	}
	if count >= limit && oldest != nil {
		delete(o.entries, oldest.program())
		count--
	}
	return count < limit
}

// Run delivers the reports until ctx is done. It does nothing until the first report arrives.
func (o *Outbox) Run(ctx context.Context) {
	select {
	case <-o.due:
	case <-ctx.Done():
	}
	for ctx.Err() == nil {
		began, changed := o.link.Route()
		sameRoute, cancel := context.WithCancel(ctx)
		var sending sync.WaitGroup
		sending.Go(func() { o.repeat(sameRoute) })
		for route := began; route == began && ctx.Err() == nil; route, changed = o.link.Route() {
			select {
			case <-changed:
			case <-ctx.Done():
			}
		}
		cancel()
		sending.Wait()
	}
}

// repeat delivers the reports at once, then at each change and as often as the leader asks.
func (o *Outbox) repeat(ctx context.Context) {
	backoff := retry.Backoff{Min: 100 * time.Millisecond, Max: urgentInterval}
	for ctx.Err() == nil {
		interval, delivered := o.deliver(ctx)
		if delivered {
			backoff.Reset()
		} else {
			interval = backoff.Next()
		}
		next := o.now() + interval
		retry.Sleep(ctx, sendPause)
		o.awaitChange(ctx, next)
	}
}

// awaitChange waits until a report changes or expires, but at most until the given time.
func (o *Outbox) awaitChange(ctx context.Context, until time.Duration) {
	for {
		wait := o.firstExpiry(until) - o.now()
		if wait <= 0 {
			return
		}
		select {
		case <-time.After(wait): // the program has usually renewed its report by then
		case <-o.due:
			return
		case <-ctx.Done():
			return
		}
	}
}

// firstExpiry returns the time at which the next report becomes silent, or limit if that is earlier.
func (o *Outbox) firstExpiry(limit time.Duration) time.Duration {
	o.mu.Lock()
	defer o.mu.Unlock()
	for _, k := range o.entries {
		if k.ttl > 0 && k.State != command.SiteSilent {
			limit = min(limit, k.renewed+k.ttl)
		}
	}
	return limit
}

// deliver sends the reports, if there are any, and returns the time after which to repeat them.
func (o *Outbox) deliver(ctx context.Context) (interval time.Duration, ok bool) {
	short, cancel := context.WithTimeout(ctx, sendTimeout)
	defer cancel()
	defer o.attempted.Notify()
	for range 2 { // the first message to a leader only fetches a ticket
		m, sent := o.compose()
		if len(sent) == 0 {
			return retention, true
		}
		res, err := o.link.Send(short, m)
		if err != nil {
			break
		}
		o.ticket, o.ticketAt = res.Ticket, o.now()
		if res.Interval > 0 {
			o.noteDelivery(sent, res.Refused)
			return res.Interval, true
		}
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	o.cutOff = ctx.Err() == nil // otherwise there is a new route to try
	return 0, false
}

func (o *Outbox) noteDelivery(sent []*kept, refused []int) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.cutOff = false
	for i, k := range sent {
		k.refused = slices.Contains(refused, i)
		k.delivered = !k.refused
	}
}

// compose returns the next message and its entries. It first drops those that have long been silent.
func (o *Outbox) compose() (m Message, sent []*kept) {
	o.mu.Lock()
	defer o.mu.Unlock()
	now := o.now()
	o.sequence++
	m = Message{Ticket: o.ticket, Held: max(now-o.ticketAt, 0), Sequence: o.sequence}
	for p, k := range o.entries {
		if k.expendable(now - retention) {
			delete(o.entries, p)
			continue
		}
		if k.ttl > 0 {
			k.Age = now - k.renewed
		}
		k.Recurring = k.ttl == 0 && now < k.recursUntil
		if k.expired(now) {
			k.State = command.SiteSilent
		}
		m.Entries, sent = append(m.Entries, k.Entry), append(sent, k)
	}
	return m, sent
}
