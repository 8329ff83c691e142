package fault

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"
)

// Disks is implemented by targets whose members' disks can fail or corrupt data.
type Disks interface {
	Power
	// FailDisk makes a member's disk show the failure from its next operation on. It replaces any
	// earlier failure.
	FailDisk(ctx context.Context, name string, failure DiskFailure) error
	// HealDisks makes the members' disks work again. With no names, it applies to all members. Data that
	// a failure has destroyed is not restored.
	HealDisks(ctx context.Context, names ...string) error
	// MayHang reports whether the target supports disks that hang.
	MayHang() bool
	// DataDir returns the current path of a member's data directory, for use with Flip, Truncate,
	// Wipe, Save and Revert.
	DataDir(name string) string
}

// DiskFailure describes how a disk fails.
type DiskFailure struct {
	Name string
	// NoSpace fails every operation that needs more space.
	NoSpace bool
	// Fails fails every operation with an I/O error.
	Fails bool
	// FailsOneSync fails the next sync of a file with an I/O error. The data that the sync covered
	// can still be read, but never becomes durable.
	FailsOneSync bool
	// Tears fails the next write of several sectors after its first sector.
	Tears bool
	// Hangs blocks every operation until the disk is healed.
	Hangs bool
	// Delay is added to the duration of each sync.
	Delay time.Duration
	// Away makes the data directory disappear until the disk is healed.
	Away bool
}

// DiskFailures lists every kind of disk failure.
var DiskFailures = []DiskFailure{
	{Name: "full", NoSpace: true},
	{Name: "failing", Fails: true},
	{Name: "one failed sync", FailsOneSync: true},
	{Name: "a torn write", Tears: true},
	{Name: "hanging", Hangs: true},
	{Name: "slow", Delay: 120 * time.Millisecond},
	{Name: "away", Away: true},
}

var disks = &Ability{
	Name: "disks",
	Has:  func(t Target) bool { d, ok := t.(Disks); return ok && d.OwnDisks() },
	Heal: func(ctx context.Context, t Target) error { return t.(Disks).HealDisks(ctx) },
}

var hangingDisks = &Ability{
	Name: "disks that hang",
	Has:  func(t Target) bool { return disks.Has(t) && t.(Disks).MayHang() },
}

func diskFault(name, what string, least, most time.Duration, act func(context.Context, *Scene) error) Fault {
	return Fault{Name: name, What: what, Group: "disks", Needs: []*Ability{disks}, MinDuration: least, MaxDuration: most, Act: act}
}

// needing returns a copy of the fault that also requires the ability a.
func (f Fault) needing(a *Ability) Fault {
	f.Needs = append(f.Needs, a)
	return f
}

// diskFaults are the disk failures from which a member must recover by itself. Corrupted, wiped and
// rolled-back disks are left to dedicated tests that know what the member may do in each case.
var diskFaults = []Fault{
	diskFault("disk-full", "the leader's disk is full", time.Second, 4*time.Second, failedDisks(theLeader, DiskFailure{NoSpace: true})),
	diskFault("disk-fails", "the leader's disk fails", time.Second, 4*time.Second, failedDisks(theLeader, DiskFailure{Fails: true})),
	diskFault("disk-fails-follower", "a voter's disk fails", time.Second, 4*time.Second, failedDisks(oneOf(voter), DiskFailure{Fails: true})),
	diskFault("disk-sync-fails", "one sync of the leader's disk fails", time.Second, 3*time.Second, failedDisks(theLeader, DiskFailure{FailsOneSync: true})),
	diskFault("disk-tears", "one write to the leader's disk is torn", time.Second, 3*time.Second, failedDisks(theLeader, DiskFailure{Tears: true})),
	diskFault("disk-hangs", "the leader's disk hangs", time.Second, 5*time.Second, failedDisks(theLeader, DiskFailure{Hangs: true})).needing(hangingDisks),
	diskFault("disk-hangs-follower", "a voter's disk hangs", time.Second, 5*time.Second, failedDisks(oneOf(voter), DiskFailure{Hangs: true})).needing(hangingDisks),
	diskFault("disk-full-briefly", "the leader's disk is full for a short time", briefly, 500*time.Millisecond, failedDisks(theLeader, DiskFailure{NoSpace: true})),
	diskFault("disk-fails-briefly", "the leader's disk fails for a short time", briefly, 500*time.Millisecond, failedDisks(theLeader, DiskFailure{Fails: true})),
	diskFault("storage-away", "a voter's data directory disappears", time.Second, 4*time.Second, failedDisks(oneOf(voter), DiskFailure{Away: true})),
	diskFault("storage-away-all", "the data directories of all voters disappear", time.Second, 4*time.Second, failedDisks(allVoters, DiskFailure{Away: true})),
	diskFault("disk-fails-all", "the disks of all voters fail", time.Second, 4*time.Second, failedDisks(allVoters, DiskFailure{Fails: true})),
	diskFault("disk-slow", "the leader's disk is slow", time.Second, 5*time.Second, failedDisks(theLeader, DiskFailure{Delay: 120 * time.Millisecond})),
}

// failedDisks returns an action that makes the disks of the selected members fail until the fault
// ends. The members must notice by themselves that their disks work again.
func failedDisks(who selector, failure DiskFailure) func(context.Context, *Scene) error {
	return func(ctx context.Context, s *Scene) error {
		names, err := who(ctx, s)
		if err != nil {
			return err
		}
		// A process that has not opened its data directory yet would create a new one, as after a wipe.
		if failure.Away && slices.ContainsFunc(names, func(name string) bool { return !s.AwaitReady(ctx, name) }) {
			return ErrMissed
		}
		d := s.Target.(Disks)
		for _, name := range names {
			s.Undo(func(ctx context.Context) error { return d.HealDisks(ctx, name) })
			if err := d.FailDisk(ctx, name, failure); err != nil {
				return err
			}
		}
		s.Logf("sick disks of %s", strings.Join(names, " "))
		return nil
	}
}

// Part is a kind of file in a data directory that a test can corrupt.
type Part struct {
	Name string
	// Files are filepath.Match patterns, relative to the data directory.
	Files []string
}

// The parts of a data directory. A member may lack some of them: it uses only one of the two log
// stores, and has files of the Copy part only during a state transfer.
var (
	Log      = Part{"log", []string{"log/*.wal", "log.db"}}
	Segments = Part{"table of segments", []string{"log/wal-meta.db"}}
	Stable   = Part{"stable store", []string{"stable.db"}}
	State    = Part{"state", []string{"state.db"}}
	Marker   = Part{"commit marker", []string{"marker"}}
	Identity = Part{"identity", []string{"identity.json"}}
	Copy     = Part{"copy", []string{"delta.copy", "incoming/*"}}
)

// Parts lists all parts of a data directory.
var Parts = []Part{Log, Segments, Stable, State, Marker, Identity, Copy}

// ErrNothingThere reports that a data directory has no file of the requested part.
var ErrNothingThere = errors.New("there is no such file")

// file returns the path of the part's most recently modified file in dir.
func (p Part) file(dir string) (string, error) {
	var found string
	var when time.Time
	for _, pattern := range p.Files {
		names, err := filepath.Glob(filepath.Join(dir, filepath.FromSlash(pattern)))
		if err != nil {
			return "", err
		}
		for _, name := range names {
			if fi, err := os.Stat(name); err == nil && fi.Mode().IsRegular() && !fi.ModTime().Before(when) {
				found, when = name, fi.ModTime()
			}
		}
	}
	if found == "" {
		return "", fmt.Errorf("%s: %s: %w", dir, p.Name, ErrNothingThere)
	}
	return found, nil
}

// read returns the path and contents of the part's newest file. A file that contains only zeros is
// merely preallocated and counts as missing.
func (p Part) read(dir string) (name string, b []byte, err error) {
	if name, err = p.file(dir); err != nil {
		return "", nil, err
	}
	if b, err = os.ReadFile(name); err == nil && written(b) == 0 {
		err = fmt.Errorf("%s: %w", name, ErrNothingThere)
	}
	return name, b, err
}

// written returns the length of b without its trailing zeros.
func written(b []byte) int { return len(bytes.TrimRight(b, "\x00")) }

// Flip flips one random bit in the newest file of a part, and returns a description of the bit. It
// chooses among nonzero bytes, so that it hits written data and not preallocated space.
func Flip(dir string, p Part, r *rand.Rand) (string, error) {
	name, b, err := p.read(dir)
	if err != nil {
		return "", err
	}
	at, left := 0, r.IntN(len(b)-bytes.Count(b, []byte{0}))
	for ; b[at] == 0 || left > 0; at++ {
		if b[at] != 0 {
			left--
		}
	}
	return FlipAt(name, int64(at), byte(1)<<r.IntN(8))
}

// FlipAt flips the given bits of one byte of a file. The file may be in use by a process.
func FlipAt(name string, at int64, bits byte) (string, error) {
	f, err := os.OpenFile(name, os.O_RDWR, 0)
	if err != nil {
		return "", err
	}
	var b [1]byte
	if _, err = f.ReadAt(b[:], at); err == nil {
		b[0] ^= bits
		_, err = f.WriteAt(b[:], at)
	}
	return fmt.Sprintf("bits %08b of byte %d of %s", bits, at, filepath.Base(name)), errors.Join(err, f.Close())
}

// Truncate shortens the newest file of a part to a random length, so that it loses at least one
// nonzero byte.
func Truncate(dir string, p Part, r *rand.Rand) (string, error) {
	name, b, err := p.read(dir)
	if err != nil {
		return "", err
	}
	to := r.IntN(written(b))
	return fmt.Sprintf("%s cut from %d to %d bytes", filepath.Base(name), len(b), to), os.Truncate(name, int64(to))
}

// Wipe removes a data directory, as if its disk had been replaced.
func Wipe(dir string) error { return os.RemoveAll(dir) }

// Save copies a data directory, without regard to processes that are writing to it.
func Save(dir, to string) error {
	return filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		target := filepath.Join(to, strings.TrimPrefix(path, dir))
		if d.IsDir() {
			return os.MkdirAll(target, 0o700)
		}
		return copySparse(path, target)
	})
}

// copySparse copies a file and leaves holes where it has blocks of zeros. Log files are
// preallocated, so they are mostly zeros.
func copySparse(from, to string) error {
	b, err := os.ReadFile(from)
	if err != nil {
		return err
	}
	f, err := os.OpenFile(to, os.O_CREATE|os.O_TRUNC|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	const block = 4096
	err = f.Truncate(int64(len(b)))
	for at := 0; at < len(b) && err == nil; at += block {
		part := b[at:min(at+block, len(b))]
		if slices.ContainsFunc(part, func(c byte) bool { return c != 0 }) {
			_, err = f.WriteAt(part, int64(at))
		}
	}
	return errors.Join(err, f.Sync(), f.Close())
}

// Revert replaces a data directory with a copy made by Save.
func Revert(dir, saved string) error {
	if err := os.RemoveAll(dir); err != nil {
		return err
	}
	return Save(saved, dir)
}
