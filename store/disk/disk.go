// Package disk watches the volume under a data directory: how long calls to it take, how much
// space is left, and whether what is open still has its name there. It knows nothing of what is
// written.
package disk

import (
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
)

// The names that a Disk uses in a data directory.
const (
	BallastName = "ballast"
	ProbeName   = "ballast.probe"
	fileMode    = 0o600
)

// Limits say when a disk counts as stalled, slow or full.
type Limits struct {
	// Stall is how long a call that others wait for may take: an append to the Raft
	// log, a vote, the commit marker. Calls that move much at once get several times
	// as long.
	Stall time.Duration
	// Slow is the mean time of an append to the Raft log from which on the disk is slow.
	Slow time.Duration
	// Reserve is the space in bytes below which the disk is full for what adds data.
	// A quarter of it is held by the ballast file.
	Reserve uint64
}

// DefaultLimits hold where nothing else is said. A disk that is busy, or shared with
// others that are, may take a second for a sync when the file system commits; a leader
// whose disk hangs is to be replaced within two.
var DefaultLimits = Limits{Stall: 1500 * time.Millisecond, Slow: 250 * time.Millisecond, Reserve: DefaultReserve}

// DefaultReserve is the default of Limits.Reserve: it has room for a segment of
// the Raft log, the next flush of the state, votes and deletes.
const DefaultReserve = 128 << 20

// ballast is the size of the file that is given up when space runs out.
func (l *Limits) ballast() uint64 { return l.Reserve / 4 }

// Floor is the space that no append to the log and no flush of the state takes: the
// rest is for terms and votes.
func (l *Limits) Floor() uint64 { return l.Reserve / 8 }

// clear is the space from which on a disk is not full any more: a little more than
// where it became so, or it would be one thing and the other with each write.
func (l *Limits) clear() uint64 { return l.Reserve + l.Reserve/8 }

// Disk watches the disk of a data directory: what is under way on it and since
// when, how long it takes, and how much space is left. Nothing that it is asked
// touches the disk, so it answers also while that hangs.
//
// The methods of a nil Disk watch nothing.
type Disk struct {
	path    string
	log     hclog.Logger
	limits  atomic.Pointer[Limits]
	calls   calls
	failure *FirstError
	failed  func()

	latency latency
	seen    atomic.Pointer[space] // as it was last, nil before
	full    atomic.Bool

	paths watchedPaths

	// ballastMu is held while the ballast is made or given up.
	ballastMu sync.Mutex
	missed    string      // the name that pathsMoved has missed last; guarded by ballastMu
	watched   atomic.Bool // there is to be a ballast
	ballast   atomic.Bool // there is one

	stop chan struct{}
	done chan struct{}
	// space tells the free bytes; tests replace it.
	Space func(path string) (uint64, error)
}

// space is how much of it was left at a moment.
type space struct {
	free uint64 // bytes
	at   time.Time
}

// New returns a Disk for the volume of a data directory. failed, which may be nil, is called when a write
// there has failed: what the system shows of the files need not be on the disk.
func New(path string, log hclog.Logger, failed func()) *Disk {
	d := &Disk{path: path, log: log, failed: failed, failure: NewFirstError(nil), Space: Free, stop: make(chan struct{}), done: make(chan struct{})}
	limits := DefaultLimits
	d.limits.Store(&limits)
	return d
}

// SetLimits says from now on when the disk counts as stalled, slow or full.
func (d *Disk) SetLimits(limits Limits) { d.limits.Store(&limits) }

// Look is how the disk does right now.
func (d *Disk) Look() command.Disk {
	if d == nil {
		return command.Disk{State: command.DiskOK}
	}
	limits := d.limits.Load()
	v := command.Disk{State: command.DiskOK, Free: math.MaxInt64, Reserve: limits.Reserve, Latency: d.latency.mean()}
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

// Failed delivers the first failure of a write, once, and is closed after it. One for
// want of space is command.ErrDiskFull: then a new start may succeed once there is some.
func (d *Disk) Failed() <-chan error { return d.failure.Failed() }

// Err is the failure Failed delivered, nil while there is none.
func (d *Disk) Err() error { return d.failure.Err() }

// Probe is why the data that this process has open is not there any more, or why nothing
// can be written beside it. It waits for the disk.
func (d *Disk) Probe() error {
	if err := d.failure.Err(); err != nil {
		return err
	}
	if path, err := d.displaced(""); err != nil {
		return fmt.Errorf("%s: %w", path, err)
	}
	return d.TryWrite()
}

// TryWrite writes something small, durably, and removes it.
func (d *Disk) TryWrite() error {
	if d.full.Load() {
		return command.ErrDiskFull
	}
	path := filepath.Join(d.path, ProbeName)
	defer os.Remove(path)
	defer d.Begin("see whether it takes writes", Patient)()
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_TRUNC, fileMode)
	if err != nil {
		return err
	}
	_, err = f.Write(make([]byte, 1<<20))
	if err == nil {
		err = f.Sync()
	}
	return errors.Join(err, f.Close())
}

// Fail notes that a write failed for good.
func (d *Disk) Fail(err error) {
	if d == nil {
		return
	}
	if Full(err) && !errors.Is(err, command.ErrDiskFull) {
		err = command.ErrDiskFull.With("%v", err)
	}
	if !errors.Is(err, command.ErrDamaged) && !errors.Is(err, ErrMoved) && d.failed != nil {
		d.failed()
	}
	d.failure.Fail(err)
}

// The patience with calls, in multiples of Limits.Stall.
const (
	Urgent  = 1 // others wait for it, and it is small
	Patient = 5 // it moves much at once, or nobody waits
)

// Begin notes that a call has begun, and returns what notes its end.
func (d *Disk) Begin(what string, patience int) (end func()) {
	if d == nil {
		return func() {}
	}
	c := d.calls.begin(what, patience)
	return func() { d.calls.end(c) }
}

// BeginSteps is Begin for a call of many steps, which a busy processor may stretch. Each
// may take as long as a call: step notes that one has been taken.
func (d *Disk) BeginSteps(what string, patience int) (step, end func()) {
	if d == nil {
		return func() {}, func() {}
	}
	c := d.calls.begin(what, patience)
	return func() { d.calls.renew(c) }, func() { d.calls.end(c) }
}

// A call that moves more than these bytes may take as many times longer: by stallBytes until
// the disk counts as stalled, by slowBytes until it counts as slow.
const (
	stallBytes = 8 << 20
	slowBytes  = 1 << 20
)

// Timed is Begin for a call that moves so many bytes, whose time counts as the disk's.
func (d *Disk) Timed(what string, bytes int) (end func()) {
	if d == nil {
		return func() {}
	}
	c := d.calls.begin(what, Urgent+bytes/stallBytes)
	return func() { d.latency.add(d.calls.end(c) / time.Duration(1+bytes/slowBytes)) }
}

// lookAge is for how long a look at a disk that is far from full serves CheckSpace: not long
// enough for anybody to write the reserve full.
const lookAge = 10 * time.Millisecond

// CheckSpace returns nil when there is space for more than terms and votes, else ErrNoSpace.
// Before it does that it gives up the ballast.
func (d *Disk) CheckSpace() error {
	if d == nil {
		return nil
	}
	limits := d.limits.Load()
	if seen := d.seen.Load(); seen != nil && seen.free >= limits.clear()+limits.ballast() && time.Since(seen.at) < lookAge {
		return nil
	}
	floor := limits.Floor()
	free, err := d.measure()
	if err != nil || free >= floor {
		return nil
	}
	if d.GiveUpBallast() {
		if free, err = d.measure(); err != nil || free >= floor {
			return nil
		}
	}
	return fmt.Errorf("%d MiB left of the %d MiB kept for votes: %w", free>>20, floor>>20, ErrNoSpace)
}

// Reserve is how much space anything that can wait leaves.
func (d *Disk) Reserve() uint64 {
	if d == nil {
		return DefaultReserve
	}
	return d.limits.Load().Reserve
}

// Free asks the system how many bytes are free; 0 when it does not say.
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

// SpaceLeft says how much space there is above the floor, and whether the disk is full.
func (d *Disk) SpaceLeft() (left uint64, full bool) {
	if d == nil || !d.full.Load() {
		return 0, false
	}
	free, floor := d.seen.Load().free, d.limits.Load().Floor()
	return free - min(free, floor), true
}

// measure asks the system how much space there is, and takes note.
func (d *Disk) measure() (uint64, error) {
	free, err := d.Space(d.path)
	if err != nil {
		return 0, err
	}
	d.seen.Store(&space{free, time.Now()})
	limits := d.limits.Load()
	usable := free
	if d.watched.Load() && !d.ballast.Load() {
		usable -= min(usable, limits.ballast()) // it is to be made again
	}
	switch full := d.full.Load(); {
	case !full && usable < limits.Reserve:
		if d.full.CompareAndSwap(false, true) {
			d.log.Error("the disk is full: writes that add data are refused while this node leads",
				"free", mib(free), "reserve", mib(limits.Reserve))
		}
	case full && usable >= limits.clear():
		if d.full.CompareAndSwap(true, false) {
			d.log.Info("there is space on the disk again", "free", mib(free))
		}
	}
	return free, nil
}

func mib(n uint64) string { return fmt.Sprintf("%dMiB", n>>20) }

// guardPeriod is how often the space is looked at.
const guardPeriod = 200 * time.Millisecond

// Watch sets the limits, makes the ballast if there is room, and watches the space
// until StopWatching.
func (d *Disk) Watch(limits Limits) {
	d.SetLimits(limits)
	for _, name := range []string{BallastName + ".new", ProbeName} {
		_ = os.Remove(filepath.Join(d.path, name)) // left by a killed process
	}
	d.watched.Store(true)
	d.Check()
	go d.run()
}

func (d *Disk) run() {
	defer close(d.done)
	tick := time.NewTicker(guardPeriod)
	defer tick.Stop()
	for {
		select {
		case <-tick.C:
			d.Check()
		case <-d.stop:
			return
		}
	}
}

// StopWatching ends the watch. One that hangs on the disk is left behind.
func (d *Disk) StopWatching() {
	if !d.watched.CompareAndSwap(true, false) {
		return
	}
	close(d.stop)
	select {
	case <-d.done:
	case <-time.After(time.Second):
	}
}

// Check looks whether the directory is still there and at the space, and makes the ballast
// when there is room for it.
func (d *Disk) Check() {
	defer d.Begin("look at the free space", Patient)()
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
	if err != nil || failed || d.ballast.Load() || free < limits.clear()+limits.ballast() {
		return
	}
	if err := makeBallast(path, limits.ballast()); err != nil {
		d.log.Debug("the ballast could not be made", "error", err)
		return
	}
	d.ballast.Store(true)
	_, _ = d.measure() // an error is met again soon
}

// GiveUpBallast removes the ballast, and reports whether there was one.
func (d *Disk) GiveUpBallast() bool {
	if d == nil {
		return false
	}
	d.ballastMu.Lock()
	defer d.ballastMu.Unlock()
	if !d.ballast.Load() {
		return false
	}
	if err := os.Remove(filepath.Join(d.path, BallastName)); err != nil {
		d.log.Warn("the ballast could not be given up", "error", err)
		return false
	}
	d.ballast.Store(false)
	d.log.Error("the disk is full: the ballast is given up, for votes, deletes and the next flush")
	return true
}

// makeBallast makes a file that takes size bytes on the disk. Where the file system
// has no way to say so, it is written.
func makeBallast(path string, size uint64) (err error) {
	unfinished := path + ".new"
	f, err := os.OpenFile(unfinished, os.O_RDWR|os.O_CREATE|os.O_TRUNC, fileMode)
	if err != nil {
		return err
	}
	defer func() {
		if cerr := f.Close(); err == nil {
			err = cerr
		}
		if err == nil {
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

// calls are the calls to a disk that are under way, the oldest first.
type calls struct {
	mu          sync.Mutex
	first, last *call // guarded by mu
}

// call is one call to the disk.
type call struct {
	what       string
	patience   int
	since      time.Time
	prev, next *call
}

func (l *calls) begin(what string, patience int) *call {
	c := &call{what: what, patience: patience}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.add(c)
	return c
}

// renew has a call count from now on.
func (l *calls) renew(c *call) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.remove(c)
	l.add(c)
}

// end returns how long the call took.
func (l *calls) end(c *call) time.Duration {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.remove(c)
	return time.Since(c.since)
}

// add puts a call that begins now behind the others. The caller holds mu, as for remove.
func (l *calls) add(c *call) {
	c.since, c.prev, c.next = time.Now(), l.last, nil
	if c.prev != nil {
		c.prev.next = c
	} else {
		l.first = c
	}
	l.last = c
}

func (l *calls) remove(c *call) {
	if c.prev != nil {
		c.prev.next = c.next
	} else {
		l.first = c.next
	}
	if c.next != nil {
		c.next.prev = c.prev
	} else {
		l.last = c.prev
	}
}

// oldest is the oldest call under way and its age, and late whether any has been
// running for longer than it may: then it is the oldest of those.
func (l *calls) oldest(limit time.Duration) (age time.Duration, what string, late bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	now := time.Now()
	for c := l.first; c != nil; c = c.next {
		a := now.Sub(c.since)
		if what == "" {
			age, what = a, c.what
		}
		if limit > 0 && a > limit*time.Duration(c.patience) {
			return a, c.what, true
		}
	}
	return age, what, false
}

// latency is a moving mean of how long something takes: over some tens of times, or
// ten seconds when it is rare. What lies long back is forgotten.
type latency struct {
	mu    sync.Mutex
	value time.Duration // guarded by mu
	at    time.Time     // guarded by mu; of the last sample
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
