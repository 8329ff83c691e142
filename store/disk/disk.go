// Package disk monitors the volume that holds a data directory. It tracks how long disk operations
// take, how much space is free, and whether open files are still reachable under their paths. It
// does not interpret the contents of any file.
package disk

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"
	"golang.org/x/sys/unix"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/nodestatus"
	"github.com/holdfast-db/holdfast/internal/util/nofollow"
	"github.com/holdfast-db/holdfast/internal/util/retry"
)

// The names of the files that a Disk creates in a data directory.
const (
	BallastName = "ballast"
	ProbeName   = "ballast.probe"
	fileMode    = 0o600
)

// Limits holds the thresholds at which a disk counts as stalled, slow or full.
type Limits struct {
	// Stall is how long an urgent operation may take, such as appending to the Raft log or writing
	// a vote or the commit marker. Large operations may take several times as long.
	Stall time.Duration
	// Slow is the mean duration of a Raft log append above which the disk counts as slow.
	Slow time.Duration
	// Reserve is the free space in bytes below which the disk counts as full, and writes that add
	// data are rejected. A ballast file of a quarter of this size holds further space for
	// emergencies.
	Reserve uint64
}

// DefaultLimits are the limits that apply unless others are set. The stall limit is a compromise: a
// sync on a busy or shared disk can take a second, but a leader whose disk hangs should be replaced
// within two seconds.
var DefaultLimits = Limits{Stall: 1500 * time.Millisecond, Slow: 250 * time.Millisecond, Reserve: DefaultReserve}

// DefaultReserve is the default for Limits.Reserve. It leaves room for one Raft log segment, the
// next flush of the state, votes and deletes.
const DefaultReserve = 128 << 20

// ballast returns the size of the ballast file, which is deleted when space runs out.
func (l *Limits) ballast() uint64 { return l.Reserve / 4 }

// Floor returns the free space that log appends and state flushes must leave, so that terms and
// votes can still be written.
func (l *Limits) Floor() uint64 { return l.Reserve / 8 }

// recoverAt returns the free space at which a full disk stops counting as full. It is a little
// above Reserve, so that the state does not flap with every write.
func (l *Limits) recoverAt() uint64 { return l.Reserve + l.Reserve/8 }

// Disk monitors the disk of a data directory: the operations in progress, their latency, and the
// free space. Look and the other status methods use only cached values, so they work even while the
// disk hangs.
//
// Most methods may be called on a nil *Disk, and then do nothing.
type Disk struct {
	path    string
	log     hclog.Logger
	limits  atomic.Pointer[Limits]
	calls   calls
	failure *FirstError
	failed  func()

	latency latency
	seen    atomic.Pointer[space] // the latest measurement; nil before the first
	full    atomic.Bool

	paths watchedPaths

	// ballastMu is held while the ballast file is created or deleted.
	ballastMu sync.Mutex
	missed    string      // the path that pathsMoved last found displaced; guarded by ballastMu
	watched   atomic.Bool // Watch is running, so the ballast should exist
	ballast   atomic.Bool // the ballast file exists

	stop context.CancelFunc // set by Watch
	done chan struct{}      // closed when the background checks have stopped
	// Space returns the free bytes on the volume of path. Tests replace it.
	Space func(path string) (uint64, error)
	// Stepped, if set, is called after each step of an operation that began with BeginSteps, with
	// the number of its steps so far. Tests set it.
	Stepped func(steps int)
}

// space is one measurement of the free space.
type space struct {
	free uint64 // bytes
	at   time.Time
}

// New returns a Disk for the data directory at path. failed, if not nil, is called when a write has
// failed. After such a failure, the file contents in the page cache may differ from those on the
// disk.
func New(path string, log hclog.Logger, failed func()) *Disk {
	d := &Disk{path: path, log: log, failed: failed, failure: NewFirstError(nil), Space: Free, done: make(chan struct{})}
	d.calls.root.prev, d.calls.root.next = &d.calls.root, &d.calls.root
	limits := DefaultLimits
	d.limits.Store(&limits)
	return d
}

// SetLimits replaces the thresholds at which the disk counts as stalled, slow or full.
func (d *Disk) SetLimits(limits Limits) { d.limits.Store(&limits) }

// Look returns the current status of the disk. It never blocks on the disk.
func (d *Disk) Look() nodestatus.Disk {
	if d == nil {
		return nodestatus.Disk{State: command.DiskOK}
	}
	limits := d.limits.Load()
	v := nodestatus.Disk{State: command.DiskOK, Free: math.MaxInt64, Reserve: limits.Reserve, Latency: d.latency.mean()}
	if seen := d.seen.Load(); seen != nil {
		v.Free = seen.free
	}
	var late bool
	v.Stalled, v.Call, late = d.calls.oldest(limits.Stall)
	switch {
	case d.failure.Err() != nil:
		v.State = command.DiskFailed
	case late:
		v.State = command.DiskStalled
	case d.full.Load():
		v.State = command.DiskFull
	case v.Latency > limits.Slow:
		v.State = command.DiskSlow
	}
	return v
}

// Failed returns a channel that delivers the first write failure and is then closed. If the cause
// was a lack of space, the error matches command.ErrDiskFull, and a restart may succeed once space
// is available.
func (d *Disk) Failed() <-chan error { return d.failure.Failed() }

// Err returns the first write failure, or nil if there has been none.
func (d *Disk) Err() error { return d.failure.Err() }

// Probe returns an error if a write has failed, if a watched path no longer refers to the file that
// this process has open, or if a test write fails. It may block on the disk.
func (d *Disk) Probe() error {
	if err := d.failure.Err(); err != nil {
		return err
	}
	if path, err := d.displaced(""); err != nil {
		return fmt.Errorf("%s: %w", path, err)
	}
	return d.TryWrite()
}

// TryWrite tests the disk by writing, syncing and removing a small file.
func (d *Disk) TryWrite() error {
	if d.full.Load() {
		return command.ErrDiskFull
	}
	path := filepath.Join(d.path, ProbeName)
	defer os.Remove(path)
	defer d.Begin("write a probe file", Background)()
	f, err := nofollow.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_TRUNC, fileMode)
	if err != nil {
		return err
	}
	_, err = f.Write(make([]byte, 1<<20))
	if err == nil {
		err = f.Sync()
	}
	return errors.Join(err, f.Close())
}

// Fail records a permanent write failure.
func (d *Disk) Fail(err error) {
	if d == nil {
		return
	}
	if Full(err) && !errors.Is(err, command.ErrDiskFull) {
		err = command.ErrDiskFull.With("%v", err)
	}
	if !errors.Is(err, command.ErrCorrupt) && !errors.Is(err, ErrMoved) && d.failed != nil {
		d.failed()
	}
	d.failure.Fail(err)
}

// Time limits for disk operations, as multiples of Limits.Stall.
const (
	Urgent     = 1 // for small operations that requests wait for
	Background = 5 // for large or background operations
)

// Begin records the start of a disk operation, and returns a function to call when it finishes. The
// disk counts as stalled if the operation takes longer than factor times Limits.Stall.
func (d *Disk) Begin(what string, factor int) (end func()) {
	if d == nil {
		return func() {}
	}
	c := d.calls.begin(what, factor)
	return func() { d.calls.end(c) }
}

// BeginSteps is like Begin, for an operation with many steps whose total time depends on CPU load.
// The time limit applies to each step, and calling step restarts it.
func (d *Disk) BeginSteps(what string, factor int) (step, end func()) {
	if d == nil {
		return func() {}, func() {}
	}
	c := d.calls.begin(what, factor)
	steps := 0
	step = func() {
		d.calls.renew(c)
		steps++
		if d.Stepped != nil {
			d.Stepped(steps)
		}
	}
	return step, func() { d.calls.end(c) }
}

// Large operations are allowed more time. For every stallBytes that an operation writes, it may
// take another Limits.Stall before it counts as stalled. Likewise, every slowBytes add another
// Limits.Slow before it counts as slow.
const (
	stallBytes = 8 << 20
	slowBytes  = 1 << 20
)

// Timed is like Begin, for an urgent operation that writes the given number of bytes. Its duration
// also counts toward the disk's mean latency.
func (d *Disk) Timed(what string, bytes int) (end func()) {
	if d == nil {
		return func() {}
	}
	c := d.calls.begin(what, Urgent+bytes/stallBytes)
	return func() { d.latency.add(d.calls.end(c) / time.Duration(1+bytes/slowBytes)) }
}

// spaceCacheTTL is how long CheckSpace reuses a measurement that showed plenty of free space. It is
// too short for any writer to use up the reserve.
const spaceCacheTTL = 10 * time.Millisecond

// CheckSpace returns ErrNoSpace if the free space is below Limits.Floor, so that only terms and
// votes may be written. It first tries to make room by deleting the ballast file.
func (d *Disk) CheckSpace() error {
	if d == nil {
		return nil
	}
	limits := d.limits.Load()
	if seen := d.seen.Load(); seen != nil && seen.free >= limits.recoverAt()+limits.ballast() && time.Since(seen.at) < spaceCacheTTL {
		return nil
	}
	floor := limits.Floor()
	free, err := d.measure()
	if err != nil || free >= floor {
		return nil
	}
	if d.ReleaseBallast() {
		if free, err = d.measure(); err != nil || free >= floor {
			return nil
		}
	}
	return fmt.Errorf("only %d MiB free, and %d MiB are reserved for elections: %w", free>>20, floor>>20, ErrNoSpace)
}

// Reserve returns Limits.Reserve, the free space that non-urgent writes must leave.
func (d *Disk) Reserve() uint64 {
	if d == nil {
		return DefaultReserve
	}
	return d.limits.Load().Reserve
}

// Free measures and returns the free bytes, or 0 if the measurement fails.
func (d *Disk) Free() uint64 {
	if d == nil {
		return 0
	}
	free, _ := d.measure()
	return free
}

// IsFull reports whether the disk was full when it was last measured.
func (d *Disk) IsFull() bool { return d != nil && d.full.Load() }

// IsLow reports whether less than twice the reserve was free when the disk was last measured.
func (d *Disk) IsLow() bool {
	if d == nil {
		return false
	}
	seen := d.seen.Load()
	return seen != nil && seen.free < 2*d.Reserve()
}

// AboveReserve returns how many bytes were free above the reserve when the disk was last measured.
func (d *Disk) AboveReserve() uint64 {
	if d == nil || d.seen.Load() == nil {
		return math.MaxUint64
	}
	free := d.seen.Load().free
	return free - min(free, d.Reserve())
}

// SpaceLeft reports whether the disk is full. If it is, left is the free space above Limits.Floor.
func (d *Disk) SpaceLeft() (left uint64, full bool) {
	if d == nil || !d.full.Load() {
		return 0, false
	}
	free, floor := d.seen.Load().free, d.limits.Load().Floor()
	return free - min(free, floor), true
}

// measure queries and records the free space, and updates whether the disk counts as full.
func (d *Disk) measure() (uint64, error) {
	free, err := d.Space(d.path)
	if err != nil {
		return 0, err
	}
	d.seen.Store(&space{free, time.Now()})
	limits := d.limits.Load()
	usable := free
	if d.watched.Load() && !d.ballast.Load() {
		usable -= min(usable, limits.ballast()) // the ballast will need this space
	}
	switch full := d.full.Load(); {
	case !full && usable < limits.Reserve:
		if d.full.CompareAndSwap(false, true) {
			d.log.Error("the disk is full: writes that add data are rejected while this node is the leader",
				"free", mib(free), "reserve", mib(limits.Reserve))
		}
	case full && usable >= limits.recoverAt():
		if d.full.CompareAndSwap(true, false) {
			d.log.Info("the disk has free space again", "free", mib(free))
		}
	}
	return free, nil
}

func mib(n uint64) string { return fmt.Sprintf("%dMiB", n>>20) }

// checkInterval is how often Watch calls Check.
const checkInterval = 200 * time.Millisecond

// Watch sets the limits, creates the ballast file if there is room, and then calls Check
// periodically in the background until StopWatching is called.
func (d *Disk) Watch(limits Limits) {
	d.SetLimits(limits)
	for _, name := range []string{BallastName + ".new", ProbeName} {
		_ = os.Remove(filepath.Join(d.path, name)) // left by a killed process
	}
	ctx, stop := context.WithCancel(context.Background())
	d.stop = stop
	d.watched.Store(true)
	d.Check()
	go func() {
		defer close(d.done)
		retry.Every(ctx, checkInterval, d.Check)
	}()
}

// StopWatching stops the background checks. It waits up to a second for a running check, which may
// be blocked on the disk.
func (d *Disk) StopWatching() {
	if !d.watched.CompareAndSwap(true, false) {
		return
	}
	d.stop()
	select {
	case <-d.done:
	case <-time.After(time.Second):
	}
}

// Check verifies that the watched paths are still in place, measures the free space, and creates
// the ballast file if it is missing and there is room for it.
func (d *Disk) Check() {
	defer d.Begin("check the free space", Background)()
	d.ballastMu.Lock()
	defer d.ballastMu.Unlock()
	failed := d.failure.Err() != nil
	if !failed {
		if err := d.pathsMoved(); err != nil {
			d.Fail(err)
			return
		}
	}
	path := filepath.Join(d.path, BallastName)
	limits := d.limits.Load()
	if !d.ballast.Load() {
		fi, err := os.Stat(path)
		d.ballast.Store(err == nil && uint64(fi.Size()) == limits.ballast())
	}
	free, err := d.measure()
	if err != nil || failed || d.ballast.Load() || free < limits.recoverAt()+limits.ballast() {
		return
	}
	if err := makeBallast(path, limits.ballast()); err != nil {
		d.log.Debug("cannot create the ballast file that reserves disk space", "error", err)
		return
	}
	d.ballast.Store(true)
	_, _ = d.measure() // the next check will see any error again
}

// ReleaseBallast deletes the ballast file to free its space, and reports whether it did so.
func (d *Disk) ReleaseBallast() bool {
	if d == nil {
		return false
	}
	d.ballastMu.Lock()
	defer d.ballastMu.Unlock()
	if !d.ballast.Load() {
		return false
	}
	if err := os.Remove(filepath.Join(d.path, BallastName)); err != nil {
		d.log.Warn("cannot delete the ballast file that reserves disk space", "error", err)
		return false
	}
	d.ballast.Store(false)
	d.log.Error("the disk is full: deleted the ballast file to make room for elections, deletes and the next flush")
	return true
}

// makeBallast creates a file that occupies size bytes on the disk. It writes zeros if the file
// system cannot preallocate space.
func makeBallast(path string, size uint64) (err error) {
	unfinished := path + ".new"
	f, err := nofollow.OpenFile(unfinished, os.O_RDWR|os.O_CREATE|os.O_TRUNC, fileMode)
	if err != nil {
		return err
	}
	defer func() {
		if err = cmp.Or(err, f.Close()); err == nil {
			err = os.Rename(unfinished, path)
		}
		if err != nil {
			_ = os.Remove(unfinished)
		}
	}()
	if err = reserveSpace(f, int64(size)); errors.Is(err, unix.EOPNOTSUPP) {
		zeros := make([]byte, 1<<20)
		for left := int64(size); left > 0 && (err == nil || errors.Is(err, unix.EOPNOTSUPP)); left -= int64(len(zeros)) {
			_, err = f.Write(zeros[:min(left, int64(len(zeros)))])
		}
	}
	if err != nil {
		return err
	}
	return f.Sync()
}

// calls is a linked list of the disk operations in progress, oldest first.
type calls struct {
	mu   sync.Mutex
	root call // guarded by mu; sentinel of the circular list
}

// call is one disk operation in progress.
type call struct {
	what       string
	factor     int
	since      time.Time
	prev, next *call
}

func (l *calls) begin(what string, factor int) *call {
	c := &call{what: what, factor: factor}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.add(c)
	return c
}

// renew restarts the time limit of c.
func (l *calls) renew(c *call) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.remove(c)
	l.add(c)
}

// end removes c from the list and returns how long it took.
func (l *calls) end(c *call) time.Duration {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.remove(c)
	return time.Since(c.since)
}

// add sets the start time of c and appends it to the list. The caller holds mu, as for remove.
func (l *calls) add(c *call) {
	c.since, c.prev, c.next = time.Now(), l.root.prev, &l.root
	c.prev.next, c.next.prev = c, c
}

func (l *calls) remove(c *call) { c.prev.next, c.next.prev = c.next, c.prev }

// oldest returns the age and description of the oldest operation in progress. If any operations
// have exceeded their time limit, it returns the oldest of those instead, and late is true.
func (l *calls) oldest(limit time.Duration) (age time.Duration, what string, late bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	now := time.Now()
	for c := l.root.next; c != &l.root; c = c.next {
		a := now.Sub(c.since)
		if what == "" {
			age, what = a, c.what
		}
		if limit > 0 && a > limit*time.Duration(c.factor) {
			return a, c.what, true
		}
	}
	return age, what, false
}

// latency is a moving average of operation durations. It covers a few dozen samples, or about ten
// seconds if samples are rare. The average reads as 0 once the last sample is older than
// latencyLife.
type latency struct {
	mu    sync.Mutex
	value time.Duration // guarded by mu
	at    time.Time     // guarded by mu; time of the last sample
}

const (
	latencyMemory  = 32 // samples
	latencyHorizon = 10 * time.Second
	latencyLife    = 30 * time.Second
)

func (l *latency) add(took time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	now := time.Now()
	weight := max(1.0/latencyMemory, min(float64(now.Sub(l.at))/float64(latencyHorizon), 0.5))
	l.value += time.Duration(weight * float64(took-l.value))
	l.at = now
}

func (l *latency) mean() time.Duration {
	l.mu.Lock()
	defer l.mu.Unlock()
	if time.Since(l.at) > latencyLife {
		return 0
	}
	return l.value
}
