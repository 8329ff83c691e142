package remotecopy

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/retry"
)

const (
	// followWait is how long a mirror waits for a change in one call.
	followWait = time.Second
	// inspectEvery is how often a mirror checks that it is still valid: that neither side has been
	// restored or replaced, that the target's keys are still assigned to this mirror, and that
	// mirrors form no cycle.
	inspectEvery = 5 * time.Second
	// idleCursorEvery is how often a mirror stores its cursor when only keys outside its scope have
	// changed. Without this, the source would eventually compact the position of an idle mirror.
	idleCursorEvery = 30 * time.Second
	// incompleteEvery is how often a mirror retries the keys that the target has rejected.
	incompleteEvery = time.Minute
	// restartPause is the pause between two runs of follow, each of which may compare all keys.
	restartPause = 200 * time.Millisecond
	// longestRestartPause limits the pause before a source without history is read again. The pause is as long as the
	// last resync took, so that a busy source spends at most half of its time on the mirror's listings.
	longestRestartPause = 10 * time.Second
	// StallTimeout is how long a mirror may lag without making progress before it counts as stalled.
	StallTimeout = 30 * time.Second
)

// Target is a Store whose keys a mirror can own.
type Target interface {
	Store
	// Own assigns the store's keys to the mirror m, which makes them read-only for other clients.
	// Release makes them writable again, and pauses the locks that the source may have granted.
	Own(ctx context.Context, m command.Mirror) error
	Release(ctx context.Context, id string) error
}

// targetMirrored returns the error for a job whose target already belongs to the mirror m.
func targetMirrored(m *command.Mirror) error {
	err := m.Refusal()
	err.Hint = "the target is already a mirror, so choose another target prefix, or end that mirror first"
	return err
}

// Establish assigns the target's keys to the mirror m. Unless replace is true, the target must be
// empty.
func Establish(ctx context.Context, m command.Mirror, source Store, target Target, replace bool) error {
	t := Task{From: source, To: []Store{target}}
	from, to, err := t.Check(ctx)
	if err != nil {
		return err
	}
	if err := checkCircle(&from, &to[0]); err != nil {
		return err
	}
	if i := slices.IndexFunc(to[0].Mirrors, func(o Owned) bool { return o.ID != m.ID }); i >= 0 {
		return targetMirrored(&to[0].Mirrors[i].Mirror)
	}
	if !replace {
		if it, err := firstItem(ctx, target, Range{}); it != nil {
			return command.ErrInvalidJob.With("the target already has keys under its prefix, such as %q, and the mirror would overwrite or delete them: use --replace to allow this",
				to[0].Scope.Prefix+it.Key).Because(command.ReasonTargetNotEmpty)
		} else if err != nil {
			return err
		}
	}
	m.OwnerCluster = from.Cluster
	if m.Forward {
		// Forward writes to the full prefix. The job's token may have a root prefix that is added
		// implicitly, but the tokens of the clients whose writes are forwarded do not share that
		// root.
		m.Owner.Prefix = from.Scope.Prefix
	}
	if err := target.Own(ctx, m); err != nil {
		return err
	}
	// Store the origins now, so that a mirror in the opposite direction detects the cycle.
	_, err = target.Apply(ctx, Batch{Mirror: m.ID, Cursor: &Cursor{Origins: from.origins()}})
	return err
}

// firstItem returns the first key of a store in a range, or nil if there is none.
func firstItem(ctx context.Context, store Store, r Range) (*Item, error) {
	s, err := store.Snapshot(ctx, SnapshotOptions{Live: true})
	if err != nil {
		return nil, err
	}
	defer s.Close()
	p, err := s.read(ctx, Query{Range: r, Limit: 1})
	if len(p.Items) == 0 {
		return nil, err
	}
	return &p.Items[0], err
}

// Mirror keeps a target equal to its source. The target must have been set up with Establish.
//
// Every write is conditional on the cursor that the target stores. Each change is therefore applied
// once and in order, even if several nodes run the same mirror, or if requests arrive twice or
// late.
type Mirror struct {
	ID      string
	From    Store
	To      Target
	Retry   Retry
	Counter *Counter
	Known   Identities
	// Switch requests a switchover. As soon as a comparison finds both sides equal, Run makes the
	// target writable for other clients and returns.
	Switch bool
	// AcceptLosses lets the switchover proceed although a key loses its session, lease or TTL, or a lock is in use.
	AcceptLosses bool
	// KeepLocks limits AcceptLosses to keys that are no locks.
	KeepLocks bool
	// AllowEmpty lets the mirror delete the last few keys when Consul or etcd lists none.
	AllowEmpty bool
	// Last is the lag that the previous run reported. Until the target responds, the lag is counted
	// on from this value.
	Last command.MirrorLag
	// Replaced reports that the target has no keys left from before the mirror. It matters only for a
	// target that cannot store a cursor. SaveReplaced, if not nil, records that fact for later runs.
	Replaced     bool
	SaveReplaced func(context.Context) error

	from, to    Store // From and To, wrapped with Retry
	fromInfo    Info
	toInfo      Info
	cursor      Cursor
	stored      []byte                                   // the encoded cursor that the target stores
	written     time.Time                                // when this run last stored the cursor
	compared    time.Time                                // when this run last compared all keys
	reached     HistoryPoint                             // the cursor's position before a resync cleared it
	resyncTook  time.Duration                            // the duration of the last resync
	needsResync bool                                     // the cursor cannot be trusted
	onlyEnding  bool                                     // all keys of the last resync may end with their session
	locked      bool                                     // findLosses has found a lock in use
	ending      []string                                 // the keys that findLosses has found to end with their session
	guarantees  atomic.Pointer[command.SourceGuarantees] // see Guarantees
	ephemeral   atomic.Bool
	following   atomic.Bool
	losses      atomic.Pointer[string]
	meter       meter
}

var (
	// ErrReleased ends a mirror whose target has been made writable.
	ErrReleased = command.ErrInvalidJob.With(command.MirrorReleased)
	// errSourceInconsistent restarts a resync in which two reads of the source disagreed.
	errSourceInconsistent = errors.New("two reads of the source disagree")
)

// Run mirrors the source until ctx is done or a permanent error occurs. If Switch is set, it also
// returns once the switchover is complete.
func (m *Mirror) Run(ctx context.Context) error {
	m.from, m.to = retrying{m.From, m.Retry}, retrying{m.To, m.Retry}
	var measuring sync.WaitGroup
	defer measuring.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	m.meter.setCaughtUp(time.Now().Add(-time.Duration(m.Last.Seconds * float64(time.Second))))
	m.meter.setApplied(EndOf(m.Last.Revision))
	measuring.Go(func() { m.meter.run(ctx, m.From) })
	for {
		pause := restartPause
		switch err := m.follow(ctx); {
		case errors.Is(err, errFenced), errors.Is(err, errSourceInconsistent):
		case errors.Is(err, errEmptied):
			if err := m.awaitKeys(ctx); err != nil {
				return err
			}
			m.needsResync = true
		case errors.Is(err, ErrNoHistory):
			m.needsResync, pause = true, min(max(m.resyncTook, restartPause), longestRestartPause)
		case errors.Is(err, command.ErrCompacted):
			m.requestResync("the source's history does not continue from the target's position (%v)", err)
		case err == ErrReleased && m.Switch: // an earlier run released it, but stopped before reporting that
			return cmp.Or(m.compare(ctx, true), m.findLosses(ctx, false))
		default:
			return err
		}
		if !retry.Sleep(ctx, pause) {
			return ctx.Err()
		}
	}
}

// Status returns the mirror's lag, and a note on why it last had to resync. It is safe to call
// concurrently with Run.
func (m *Mirror) Status() (lag command.MirrorLag, note string) { return m.meter.status() }

// Incomplete reports whether the target has rejected keys. It is safe to call concurrently with
// Run.
func (m *Mirror) Incomplete() bool { return m.meter.isIncomplete() }

// Stalled reports whether the mirror has lagged for StallTimeout without applying or comparing any
// key. The initial copy is exempt, because listing a large source takes a long time. Stalled is
// safe to call concurrently with Run.
func (m *Mirror) Stalled() bool {
	c := m.Counter.Counts()
	return m.meter.stalled(c.Sent+c.Deleted+c.Equal) && m.Following()
}

// Following reports whether the initial copy is complete. It is safe to call concurrently with Run.
func (m *Mirror) Following() bool { return m.following.Load() }

func (m *Mirror) requestResync(format string, args ...any) {
	m.needsResync = true
	m.meter.setNote(time.Now().UTC().Format(time.RFC3339) + " compared all keys: " + fmt.Sprintf(format, args...))
}

// follow applies the source's changes to the target, starting at the target's cursor. It returns
// nil only after a switchover.
func (m *Mirror) follow(ctx context.Context) error {
	for inspected := (time.Time{}); ; {
		if time.Since(inspected) >= inspectEvery {
			if err := m.inspect(ctx); err != nil {
				return err
			}
			inspected = time.Now()
		}
		if m.needsResync || m.cursor.At.Revision == 0 || (m.cursor.Incomplete && time.Since(m.compared) >= incompleteEvery) {
			if err := m.resync(ctx); err != nil {
				return err
			}
		}
		m.following.Store(true)
		quiet, err := m.step(ctx)
		if err != nil {
			return err
		}
		if quiet && m.Switch && !m.cursor.Incomplete {
			if done, err := m.switchOver(ctx); done || err != nil {
				return err
			}
		}
	}
}

// inspect reloads the Info of both sides and the target's cursor, and checks that the mirror is
// still valid.
func (m *Mirror) inspect(ctx context.Context) (err error) {
	if m.toInfo, err = m.to.Info(ctx); err != nil {
		return err
	}
	i := slices.IndexFunc(m.toInfo.Mirrors, func(o Owned) bool { return o.ID == m.ID })
	if i < 0 {
		return ErrReleased
	}
	own := m.toInfo.Mirrors[i]
	if !slices.Equal(own.Cursor, m.stored) {
		if own.Cursor == nil && m.cursor.At.Revision != 0 {
			m.requestResync("the target was interrupted or reverted, and may have lost writes")
		}
		m.adopt(own.Cursor)
	}
	lacked := m.fromInfo.lacksMirroredKeys()
	if m.fromInfo, err = m.from.Info(ctx); err != nil {
		return err
	}
	if lacks := m.fromInfo.lacksMirroredKeys(); (lacks && !m.cursor.Incomplete) || (lacked && !lacks) {
		m.needsResync = true // which sets Cursor.Incomplete
	}
	m.assumeLockPause()
	m.ephemeral.CompareAndSwap(false, slices.ContainsFunc(m.fromInfo.Mirrors, func(o Owned) bool { return o.Copy.Ephemeral }))
	if own.OwnerCluster != "" && own.OwnerCluster != m.fromInfo.Cluster {
		return command.ErrInvalidJob.With("the source is not the cluster that the mirror was created for: it is %s, expected %s",
			m.fromInfo.Cluster, own.OwnerCluster)
	}
	if err := cmp.Or(m.Known.check(m.fromInfo, m.toInfo), checkCircle(&m.fromInfo, &m.toInfo)); err != nil {
		return err
	}
	if m.cursor.At.Revision != 0 && !m.cursor.TTLs && m.carriesTTLs() {
		m.requestResync("both clusters have been upgraded, so the keys get their TTLs")
	}
	if !reflect.DeepEqual(m.fromInfo.origins(), m.cursor.Origins) || m.sourceGuarantees() != m.cursor.SourceGuarantees {
		return m.advance(ctx, nil, m.cursor)
	}
	return nil
}

func (m *Mirror) adopt(stored []byte) {
	m.stored, m.cursor = stored, decodeCursor(stored)
	m.guarantees.Store(new(m.cursor.SourceGuarantees))
	m.ephemeral.CompareAndSwap(false, m.cursor.Ephemeral)
	m.rememberPosition()
	m.meter.setApplied(m.cursor.At)
	if m.cursor.At.Revision != 0 { // during a resync, keep the previous resync's result
		m.meter.setIncomplete(m.cursor.Incomplete)
	}
}

// rememberPosition updates m.reached, unless the cursor has been lost.
func (m *Mirror) rememberPosition() {
	if m.cursor.At.Revision != 0 {
		m.reached = m.cursor.At
	} else if m.cursor.Reached.Revision != 0 {
		m.reached = m.cursor.Reached
	}
}

func (m *Mirror) recipient() recipient {
	return recipient{Store: m.to, lacking: m.toInfo.lacking(), tally: m.Counter, ephemeral: &m.ephemeral}
}

// advance atomically writes items and moves the target's cursor to next.
func (m *Mirror) advance(ctx context.Context, items []Item, next Cursor) error {
	m.ephemeral.CompareAndSwap(false, hasEphemeral(items))
	next.Origins, next.SourceGuarantees = m.fromInfo.origins(), m.sourceGuarantees()
	applied, err := m.recipient().write(ctx, Batch{Items: items, Mirror: m.ID, Expect: m.stored, Cursor: &next})
	if err == nil {
		m.written = time.Now()
		m.adopt(applied.Cursor)
	}
	return err
}

// step applies the next changes from the source. quiet is true if the source confirmed that there
// were none during the wait.
func (m *Mirror) step(ctx context.Context) (quiet bool, err error) {
	wait := followWait
	if !m.Switch {
		wait = max(wait, m.fromInfo.MinWait)
	}
	changes, err := m.from.Changes(ctx, ChangeQuery{After: m.cursor.At, Wait: wait, Deploys: m.toInfo.Deploys})
	if err != nil {
		return false, err
	}
	if m.meter.needsVerification(&changes) {
		if err := m.verifySource(ctx); err != nil {
			return false, err
		}
		m.meter.verified.Store(changes.Interruptions)
	}
	if m.toInfo.isRoot() {
		changes.Items = slices.DeleteFunc(changes.Items, func(it Item) bool { return it.isFolderMarker() })
	}
	next := m.cursor
	next.At = changes.Reached
	if changes.Count > 0 || (time.Since(m.written) >= idleCursorEvery && decodeCursor(m.stored).At.Before(next.At.Position)) {
		return false, m.advance(ctx, changes.Items, next)
	}
	m.cursor = next
	m.meter.setApplied(next.At)
	return !changes.More && !changes.Unconfirmed, nil
}

// verifySource returns command.ErrCompacted unless the source, read at the cursor's revision, equals the target. It
// detects a source that was restored and then written past that revision.
func (m *Mirror) verifySource(ctx context.Context) error {
	from, err := m.from.Snapshot(ctx, SnapshotOptions{Revision: m.cursor.At.Revision})
	if err != nil {
		return err
	}
	defer from.Close()
	to, err := m.to.Snapshot(ctx, SnapshotOptions{Live: true})
	if err != nil {
		return err
	}
	defer to.Close()
	d := differ{from: from, to: to, equality: m.equality(), tally: &Counter{}, found: func(pairs []pair) error {
		if len(pairs) > 0 {
			return command.ErrCompacted.With("at revision %d the source differs from the target in key %q, so it may have been restored",
				from.At.Revision, pairs[0].key())
		}
		return ctx.Err()
	}}
	return d.all(ctx)
}

func (m *Mirror) equality() equality {
	return equality{lacking: m.toInfo.lacking() | m.fromInfo.lacking()&command.AttrTTL, noFolderMarker: m.toInfo.isRoot()}
}

func (m *Mirror) carriesTTLs() bool { return m.fromInfo.TTLs && m.toInfo.TTLs }

// resync compares all keys and makes the target equal to the source's current state. It clears the
// cursor before it takes the source snapshot. That fences other nodes that run this mirror, so the
// snapshot is newer than anything they have written, and no key reverts to an older value.
func (m *Mirror) resync(ctx context.Context) error {
	source, err := m.from.Info(ctx)
	if err != nil {
		return err
	}

	last := m.cursor
	m.rememberPosition()
	if err := m.advance(ctx, nil, Cursor{Reached: m.reached}); err != nil {
		return err
	}
	m.needsResync = false

	began := time.Now()
	from, err := m.from.Snapshot(ctx, SnapshotOptions{})
	if err != nil {
		return err
	}
	defer from.Close()
	if err := m.checkNotRebuilt(ctx, from); err != nil {
		// Nothing was written, so the cursor still holds. A resumed job needs it for the same check.
		return cmp.Or(m.advance(ctx, nil, last), err)
	}

	m.fromInfo.LockPause = max(m.fromInfo.LockPause, from.LockPause)
	m.ephemeral.CompareAndSwap(false, from.ephemeral) // a key may get a session and keep its value
	m.onlyEnding = from.ephemeral && !from.lasting

	m.Counter.resetComparison()
	c := copier{from: from, to: m.recipient(), mode: command.ModeRepair, whole: m.toInfo.Deploys, next: Batch{Mirror: m.ID, Expect: m.stored}}
	rules := m.equality()
	rules.rewriteTTLs = m.carriesTTLs()
	if err := c.run(ctx, rules, func(ctx context.Context, d *differ) error { return d.all(ctx) }); err != nil {
		return err
	}
	if n := m.Counter.Counts().Conflicts; n > 0 {
		m.requestResync("two reads of the source disagreed about %d keys", n)
		return errSourceInconsistent
	}

	if err := m.markReplaced(ctx); err != nil {
		return err
	}
	m.compared, m.resyncTook = time.Now(), time.Since(began)
	m.meter.setCaughtUp(began)
	m.meter.verified.Store(source.Interruptions)
	return m.advance(ctx, nil, Cursor{At: from.At, TTLs: m.carriesTTLs(), Incomplete: m.Counter.Counts().Refused > 0 || m.fromInfo.lacksMirroredKeys()})
}

func (m *Mirror) compare(ctx context.Context, switched bool) error {
	t := Task{From: m.from, To: []Store{m.to}, Counter: m.Counter, Known: m.Known, switched: switched}
	t.Spec.AllowPermanent = true
	return t.Compare(ctx, SnapshotOptions{})
}

// Losses returns a note on the keys that a switchover has deleted or made permanent and on the locks that it
// has paused, or "" if there are none. It is safe to call concurrently with Run.
func (m *Mirror) Losses() string { return *cmp.Or(m.losses.Load(), new(string)) }

func (m *Mirror) addLoss(note string) {
	m.losses.Store(new(strings.TrimPrefix(m.Losses()+"; "+note, "; ")))
}

// findLosses sets the result of Losses. The source has ended those keys so far, and nothing does at the target.
// If reject is set, it returns an error instead.
func (m *Mirror) findLosses(ctx context.Context, reject bool) error {
	from, err := m.from.Snapshot(ctx, SnapshotOptions{Locks: true})
	if err != nil {
		return err
	}
	defer from.Close()

	var (
		count uint64
		first string
		held  bool // a key that loses its session is a lock
	)
	m.ending, m.fromInfo.LockPause = nil, max(m.fromInfo.LockPause, from.LockPause)
	err = (&Task{}).eachSelected(ctx, from, func(items []Item) error {
		for i := range items {
			m.locked = m.locked || items[i].Locked
			if items[i].Ephemeral {
				m.ending = append(m.ending, strings.Clone(items[i].Key))
			} else if items[i].outlived(m.toInfo.lacking()) {
				count, first, held = count+1, cmp.Or(first, m.toInfo.Scope.Prefix+items[i].Key), held || items[i].Locked
			}
		}
		return nil
	})
	if err != nil {
		return err
	}
	breaksLock := held || len(m.ending) > 0 || from.LockInUse != nil
	reject = reject || (m.KeepLocks && breaksLock)

	var effects, notes []string
	if n := len(m.ending); n > 0 {
		key := m.toInfo.Scope.Prefix + m.ending[0]
		effects = append(effects, fmt.Sprintf("delete the copies of keys that end with their session (%d, such as %q)", n, key))
		notes = append(notes, fmt.Sprintf("keys that end with their session, and are left out at the target: %d, such as %q", n, key))
	}
	if count > 0 {
		effects = append(effects, fmt.Sprintf("make keys permanent that have a session, lease or TTL at the source (%d, such as %q)", count, first))
		notes = append(notes, fmt.Sprintf("keys that have lost their session, lease or TTL, and are now permanent at the target: %d, such as %q", count, first))
	}

	if key := from.LockInUse; key != nil && !m.locked {
		if reject {
			return command.ErrInvalidJob.With("the source has locks that are reserved for an earlier holder or have waiters (such as %q), and they could get a second holder: "+
				"stop their clients and switch again once the locks are free, switch with --allow break-lock, or resume the job to keep mirroring", *key)
		}
		m.locked = true
		notes = append(notes, fmt.Sprintf("the source has locks that are reserved for an earlier holder or have waiters, such as %q", *key))
	}

	if reject && len(effects) > 0 {
		return command.ErrInvalidJob.With("the switchover would %s, and their locks could get a second holder: "+
			"stop their clients and switch again, switch with --allow break-lock,lifetime, or resume the job to keep mirroring", strings.Join(effects, " and "))
	}
	m.losses.Store(new(strings.Join(notes, "; ")))
	return nil
}

// switchOver releases the target if it equals the source.
func (m *Mirror) switchOver(ctx context.Context) (done bool, err error) {
	if err := m.compare(ctx, false); err != nil {
		return false, err
	}
	if n := m.Counter.Counts().Different; n > 0 {
		m.requestResync("%d keys differed at the switchover; check whether clients still write to the source", n)
		return false, nil
	}
	if err := m.findLosses(ctx, !m.AcceptLosses); err != nil {
		return false, err
	}
	if err := m.checkFencing(ctx); err != nil {
		return false, err
	}
	if err := m.handOverGuarantees(ctx); err != nil {
		return false, err
	}
	if err := m.deleteEphemeral(ctx); err != nil {
		return false, err
	}
	err = m.Retry(ctx, func() error { return m.To.Release(ctx, m.ID) })
	if err == nil && m.locked {
		m.addLoss(m.describePause())
	}
	return true, err
}
