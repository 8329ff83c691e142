package fault

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"
)

// In a blackout, a site loses its link and its power together. The power returns first. By then the
// hosts may have torn a write, filled their disks, or forgotten the time. The fault checks that each
// node serves its data while the site is still cut off, and does not understate its staleness.

// Canaries is implemented by targets in which a fault can write and read keys of its own, which every
// node holds.
type Canaries interface {
	// WriteCanary returns once the cluster has acknowledged the write.
	WriteCanary(ctx context.Context, key, value string) error
	// ReadCanary makes a stale read at a node. It returns ErrCorrupt if the node says that the key's
	// record is corrupt.
	ReadCanary(ctx context.Context, name, key string) (Reading, error)
	// InSync reports whether a node says that it has caught up and knows of no corruption.
	InSync(ctx context.Context, name string) bool
}

// Reading is the result of a stale read.
type Reading struct {
	Value string
	// FreshAsOf is the time before which, according to the node, no acknowledged write is missing.
	// It is zero if the node makes no such claim.
	FreshAsOf time.Time
}

// ErrCorrupt reports that a node cannot serve a key because its record is corrupt.
var ErrCorrupt = errors.New("the record is corrupt")

var canaries = can[Canaries]("keys for faults", nil)

const (
	blackoutGroup = "blackout"
	edgeBlackout  = "blackout-edges"
)

// IsBlackout reports whether the fault with the given name is a blackout. A blackout may destroy data
// that its nodes had synced, and its checks fail if the cluster is restored meanwhile.
func IsBlackout(name string) bool {
	return slices.ContainsFunc(blackoutFaults, func(f Fault) bool { return f.Name == name })
}

var blackoutFaults = []Fault{
	blackout("blackout-learners", "a site of learners loses its link and its power together", learner),
	blackout(edgeBlackout, "a site of edges loses its link and its power together", edge),
}

func blackout(name, what string, of func(Member) bool) Fault {
	return Fault{
		Name: name, What: what, Group: blackoutGroup, Needs: []*Ability{disks, clocks, canaries}, Wants: have(of),
		MinDuration: 8 * time.Second, MaxDuration: 12 * time.Second,
		Act: func(ctx context.Context, s *Scene) error {
			members := s.Target.Members()
			candidates := slices.DeleteFunc(slices.Clone(members), func(m Member) bool { return !of(m) })
			site := candidates[s.Rand.IntN(len(candidates))].Site
			names, err := s.Choose(len(members), func(m Member) bool { return m.Site == site })
			if err != nil {
				return err
			}
			return (&outage{Scene: s, keys: s.Target.(Canaries), names: names}).run(ctx)
		},
	}
}

const (
	// canaryCount is the number of keys that are written once. The key counterCanary counts up.
	canaryCount   = 8
	counterCanary = "counter"
	// settleTime is how long a node may take to make a write durable.
	settleTime = 2500 * time.Millisecond
	// serveLimit is how long a node may take to serve a key after its start, or after the key's write.
	serveLimit = 10 * time.Second
)

// outage is the state of one blackout.
type outage struct {
	*Scene
	keys  Canaries
	names []string // the site's nodes
	value string   // of the keys that are written once
	// acked holds the times at which the values of counterCanary were acknowledged, starting with 0.
	acked []time.Time
}

func (o *outage) run(ctx context.Context) error {
	if err := o.prepare(ctx); err != nil {
		return fmt.Errorf("%w: %w", ErrMissed, err)
	}
	if _, err := o.Cut(ctx, apart(o.Target.Members(), only(o.names...))); err != nil {
		return err
	}
	if err := o.LosePower(ctx, o.names...); err != nil {
		return err
	}
	if err := o.count(ctx); err != nil { // a write that the site certainly lacks
		return fmt.Errorf("%w: %w", ErrMissed, err)
	}
	torn := map[string]string{}
	for _, name := range o.names {
		var err error
		if torn[name], err = o.spoilHost(ctx, name); err != nil {
			return err
		}
	}
	// In half of the blackouts the power fails again, so that the nodes start from what they have made
	// of their files.
	for again := o.Rand.IntN(2) == 0; ; again = false {
		if err := o.Target.Start(ctx, o.names...); err != nil {
			return err
		}
		for _, name := range o.names {
			if err := o.check(ctx, name, torn[name]); err != nil {
				return fmt.Errorf("%s is cut off, and %w", name, err)
			}
		}
		if !again {
			return nil
		}
		if err := o.LosePower(ctx, o.names...); err != nil {
			return err
		}
	}
}

// prepare writes the keys, and waits until all nodes of the site have them on disk. It then writes the
// counter a few more times, so that the power loss finds some writes that are not on disk yet.
func (o *outage) prepare(ctx context.Context) error {
	o.value = strings.Repeat(strconv.FormatUint(o.Rand.Uint64(), 36), 60) // so that the keys fill several pages
	for i := range canaryCount {
		if err := o.keys.WriteCanary(ctx, strconv.Itoa(i), o.value); err != nil {
			return err
		}
	}
	for range 2 { // a node with a torn header has only its previous commit
		if err := o.count(ctx); err != nil {
			return err
		}
		for _, name := range o.names {
			if err := withinServeLimit(ctx, func() error {
				r, err := o.keys.ReadCanary(ctx, name, counterCanary)
				if err == nil && r.Value != o.counterValue(len(o.acked)-1) {
					err = fmt.Errorf("%s has not caught up", name)
				}
				return err
			}); err != nil {
				return err
			}
		}
		sleep(ctx, settleTime)
	}
	for _, name := range o.names {
		if !o.keys.InSync(ctx, name) {
			return fmt.Errorf("%s has not recovered from an earlier fault", name)
		}
	}
	for range o.Rand.IntN(5) {
		if err := o.count(ctx); err != nil {
			return err
		}
		sleep(ctx, o.between(0, 600*time.Millisecond))
	}
	return nil
}

func (o *outage) counterValue(n int) string { return fmt.Sprint(n, " ", o.value[:8]) }

// count writes the next value of the counter.
func (o *outage) count(ctx context.Context) error {
	err := o.keys.WriteCanary(ctx, counterCanary, o.counterValue(len(o.acked)))
	o.acked = append(o.acked, time.Now())
	return err
}

// spoilHost may tear a file of a node that has no power, fill its disk, and set its clock wrong. It
// returns the name of the torn file, or "".
func (o *outage) spoilHost(ctx context.Context, name string) (torn string, err error) {
	disks, clocks := o.Target.(Disks), o.Target.(Clocks)
	if o.Rand.IntN(4) > 0 {
		var page int
		if torn, page, err = tear(disks.DataDir(name), o.Rand); err == nil {
			o.Logf("%s tears page %d of %s", name, page, torn)
		} else if !errors.Is(err, ErrNothingThere) { // the power loss may have taken the file
			return "", err
		}
	}
	if o.Rand.IntN(4) == 0 {
		o.Logf("the disk of %s is full", name)
		o.Undo(func(ctx context.Context) error { return disks.HealDisks(ctx, name) })
		if err := disks.FailDisk(ctx, name, DiskFailure{NoSpace: true}); err != nil {
			return "", err
		}
	}
	const year = 365 * 24 * time.Hour
	by := []time.Duration{0, time.Until(time.Unix(0, 0)), o.between(year, 20*year)}[o.Rand.IntN(3)]
	o.Logf("%s believes it is %d", name, time.Now().Add(by).UTC().Year())
	o.Undo(func(ctx context.Context) error { return clocks.ResetClocks(ctx, name) })
	return torn, clocks.Jump(ctx, by, name)
}

// The files that hold the keys of a member and of an edge, and the other files that they write in place.
var (
	keyFiles   = []string{"state.db", "replica.db"}
	otherFiles = []string{"state.db.sums", "marker", "stable.db", "log.db", "log/wal-meta.db", "log/*.wal", "replica.head"}
)

// tear durably zeroes the first sector of a page in one of the files in a data directory, as a card does
// that loses power while it rewrites a block. It returns the name of the file and the page's number.
func tear(dir string, r *rand.Rand) (file string, page int, err error) {
	var paths []string
	for _, pattern := range [][]string{keyFiles, otherFiles}[r.IntN(2)] {
		found, _ := filepath.Glob(filepath.Join(dir, pattern)) // the patterns are valid
		paths = append(paths, found...)
	}
	if len(paths) == 0 {
		return "", 0, fmt.Errorf("%s: %w", dir, ErrNothingThere)
	}
	path := paths[r.IntN(len(paths))]
	b, err := os.ReadFile(path)
	if err != nil {
		return "", 0, err
	}
	// Half of the time it is one of the first two pages, which are written most often.
	headers := r.IntN(2) == 0
	page, _ = pick(r, b, func(_ []byte, i int) bool { return !headers || i < 2 })
	f, err := os.OpenFile(path, os.O_WRONLY, 0)
	if err != nil {
		return "", 0, err
	}
	const sector = 512
	_, err = f.WriteAt(make([]byte, min(sector, len(b))), int64(page)*pageSize)
	return filepath.Base(path), page, errors.Join(err, f.Sync(), f.Close())
}

// check verifies what a node serves after its start. torn is the file that was torn, if any. Only if
// that file holds the keys may the node say that a key is corrupt.
func (o *outage) check(ctx context.Context, name, torn string) error {
	read := func(key string) (r Reading, corrupt bool, err error) {
		err = withinServeLimit(ctx, func() (err error) {
			r, err = o.keys.ReadCanary(ctx, name, key)
			if corrupt = errors.Is(err, ErrCorrupt) && slices.Contains(keyFiles, torn); corrupt {
				return nil
			}
			return err
		})
		if err != nil {
			err = fmt.Errorf("does not serve the key %s: %w", key, err)
		}
		return r, corrupt, err
	}
	for i := range canaryCount {
		if r, corrupt, err := read(strconv.Itoa(i)); err != nil {
			return err
		} else if !corrupt && r.Value != o.value {
			return fmt.Errorf("serves %.20q for the key %d, although it had %.20q on disk", r.Value, i, o.value)
		}
	}
	r, corrupt, err := read(counterCanary)
	if err != nil || corrupt {
		return err
	}
	for n, missing := range o.acked[1:] {
		if r.Value != o.counterValue(n) {
			continue
		}
		if r.FreshAsOf.After(missing) {
			return fmt.Errorf("claims to be fresh as of %v, but lacks a write that was acknowledged %v earlier", r.FreshAsOf, r.FreshAsOf.Sub(missing))
		}
		return nil
	}
	return fmt.Errorf("serves %q for the counter, which it cannot have received", r.Value)
}

// withinServeLimit calls try until it succeeds or serveLimit has passed, and returns its last error.
func withinServeLimit(ctx context.Context, try func() error) error {
	for until := time.Now().Add(serveLimit); ; {
		if err := try(); err == nil || time.Now().After(until) || !sleep(ctx, 100*time.Millisecond) {
			return err
		}
	}
}
