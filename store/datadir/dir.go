// Package datadir manages a node's data directory. It identifies the node, locks the directory
// against other processes, and detects missing or truncated files before the node starts.
//
// A data directory contains:
//
//	identity.json   the node's identity, and which files the directory must have
//	lock            locked while a process uses the directory
//	state.db        the replicated state (package store)
//	state.db.sums   the checksum of each page of state.db
//	marker          the highest Raft index that was applied
//	.idle           the cluster time that has passed since the last entry
//	stable.db       Raft's term and vote, and what the node has seen of its peers
//	log/ | log.db   Raft's log, in raft-wal or raft-boltdb (package raftlog)
//	incoming/       a state transfer that is being received
//	delta.copy      a received delta that may not be in state.db yet
//	rewrite.db      a new state file that is smaller, or has the backfilled history
//	archives/       snapshot files that are being verified, and state files built from them
//	replacement/    a new data directory that a learner is fetching to replace this one
//	restoring       a restore is writing the directory, or was interrupted
//	diverged        the state differs from the leader's, and is not served until it is repaired
//	removed         the cluster has permanently removed this learner, so it does not start
//	journals.list   the journals that have been written from a learner
//	unsynced        a write has failed, so the next start must not trust the page cache
//
// The package guarantees the following:
//
//   - Open rejects a directory, before it writes anything, if a file is missing or truncated or if
//     the votes belong to another node. A voter that has lost acknowledged data must not vote
//     again. Inspect makes the same checks without changing anything.
//   - identity.json is replaced atomically. It alone determines which of two Raft logs is in use,
//     so a conversion between log stores may be interrupted at any point.
//   - Each start is counted durably before anything else happens. Peers compare the count with the
//     last one that they saw, and so detect a directory that was restored from an older backup.
package datadir

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/hashicorp/go-hclog"
	"golang.org/x/sys/unix"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/nodestatus"
	"github.com/holdfast-db/holdfast/internal/recovery/epochs"
	"github.com/holdfast-db/holdfast/internal/util/inherit"
	"github.com/holdfast-db/holdfast/internal/util/nofollow"
	"github.com/holdfast-db/holdfast/store/boltfile"
	"github.com/holdfast-db/holdfast/store/disk"
	"github.com/holdfast-db/holdfast/store/raftlog"
)

// The names of the entries in a data directory. The package documentation describes them.
const (
	IdentityFile    = "identity.json"
	IdentityTmpFile = "identity.json.tmp"
	StateFile       = "state.db"
	StateSpareFile  = "state.db.spare"
	MarkerFile      = "marker"
	IdleFile        = ".idle"
	IncomingDir     = "incoming"
	DeltaFile       = "delta.copy"
	RewriteFile     = "rewrite.db"
	ScratchDir      = "archives"
	ReplacementDir  = "replacement"
	LockFile        = "lock"
	RestoringFile   = "restoring"
	SiblingsFile    = "siblings.json"
	DivergedFile    = "diverged"
	RejoiningFile   = ".rejoining"
	RemovedFile     = "removed"
	CopyFile        = "copied"
	JournalsFile    = "journals.list"
)

// The permissions of new subdirectories and files.
const (
	DirMode  = 0o700
	FileMode = 0o600
)

// CertificatesName is the subdirectory that holds the node's certificates. This package never
// touches it, even in Empty, because the node needs the certificates to join again.
const CertificatesName = ".tls"

// Error explains why a data directory cannot be used and what to do about it. Its text is one line
// of the form "cause; remedy".
type Error struct {
	Path   string
	Cause  string
	Remedy string // used unless disk.Remedy has one for Err
	Err    error  // the underlying system error, if any
	// Permanent means that no retry can succeed.
	Permanent bool
}

func (e *Error) Error() string { return e.Problem() + "; " + cmp.Or(disk.Remedy(e.Err), e.Remedy) }

// Problem returns the text of the error without the remedy.
func (e *Error) Problem() string {
	s := fmt.Sprintf("data directory %s %s", e.Path, e.Cause)
	if e.Err != nil {
		s += ": " + disk.PlainCause(e.Err)
	}
	return s
}

// Unwrap returns the underlying system error.
func (e *Error) Unwrap() error { return e.Err }

// Dir is a data directory that this process has locked. It is safe for concurrent use.
type Dir struct {
	path string
	log  hclog.Logger
	lock *os.File
	// readOnly is set by OpenReadOnly.
	readOnly bool
	// hook lets tests simulate crashes. If set, it is called with the name of the step after each
	// change on disk during a write of the identity or a conversion of the log. An error from it
	// stops the operation at that step.
	hook func(step string) error
	// SegmentBytes is the size of a raft-wal segment. Guard may lower it. It must not be changed
	// after OpenLogs.
	SegmentBytes int
	disk         *disk.Disk

	// published is a copy of id for readers, which must not wait for mu because a hanging write may
	// hold it.
	published atomic.Pointer[Identity]

	// mu guards the fields below.
	mu sync.Mutex
	// id is the identity as stored in identity.json.
	id     Identity
	logs   *raftlog.Logs // nil unless open
	closed bool
}

// Open locks the directory at path against other processes and durably increments Identity.Starts.
// A missing or empty directory is initialized with id. For any other directory, id must be the
// identity that Inspect returned. If Open rejects the directory, it leaves it unchanged and returns
// a one-line error with a cause and a remedy, as Inspect does.
//
// Open needs no write to open the existing directory of an edge, whose disk may therefore be full or
// read-only.
func Open(path string, id Identity, log hclog.Logger) (*Dir, error) {
	if log == nil {
		log = hclog.NewNullLogger()
	}

	found, ok, err := Inspect(path)
	if err != nil {
		return nil, err
	}
	if err := sameNode(path, found, ok, id); err != nil {
		return nil, err
	}

	if err := makeDir(path); err != nil {
		return nil, &Error{Path: path, Cause: "cannot be created", Remedy: "choose another --data-dir", Err: err}
	}
	lock, err := lockDir(path)
	if err != nil {
		return nil, err
	}
	if err := syncOrReload(path); err != nil && found.Edge {
		// An edge acknowledges nothing, so it may serve data that a power loss could still destroy.
		log.Warn("cannot sync the data directory", "error", err)
	} else if err != nil {
		_ = unlockDir(path, lock)
		return nil, &Error{Path: path, Cause: "cannot be synced or reread from disk", Remedy: syncRemedy(err), Err: err}
	}

	// Inspect again, because another process could have changed the directory before we locked it.
	found, ok, err = Inspect(path)
	if err == nil {
		err = sameNode(path, found, ok, id)
	}
	if err != nil {
		_ = unlockDir(path, lock)
		return nil, err
	}
	if ok {
		id = found
	}

	d := &Dir{path: path, log: log.Named("store"), lock: lock, id: id, SegmentBytes: raftlog.SegmentBytes}
	d.disk = disk.New(path, d.log, func() { markUnsynced(path) })
	if ok && id.Edge {
		if _, err := readIdentityFile(filepath.Join(path, IdentityFile)); err != nil {
			log.Warn(IdentityFile+" is missing or corrupt; using its spare copy, and restoring it if the disk allows", "error", err)
		}
		d.setLocked(id) // an edge must start even if its disk is full; see CountStart
		return d, nil
	}

	id.Starts++
	err = d.writeLocked(id)
	if disk.Full(err) && os.Remove(filepath.Join(path, disk.BallastName)) == nil {
		err = d.writeLocked(id)
	}
	if err != nil {
		_ = unlockDir(path, lock)
		return nil, &Error{Path: path, Cause: "cannot be updated at startup", Remedy: "check the disk and its free space", Err: err}
	}
	return d, nil
}

// sameNode returns an error unless id matches the identity that was found in the directory.
func sameNode(path string, found Identity, ok bool, id Identity) error {
	if id.ID == "" {
		return &Error{Path: path, Cause: "was opened without an identity", Remedy: "create one with NewIdentity"}
	}
	if ok && found.ID != id.ID {
		return &Error{Path: path, Cause: fmt.Sprintf("belongs to node %s, not to %s", found.ID, id.ID),
			Remedy: "choose another --data-dir, or start it as the node it belongs to"}
	}
	if !ok && id.Starts > 0 { // the directory existed when id was read from it
		return &Error{Path: path, Cause: "has disappeared: it held the data of node " + id.ID, Remedy: "check that its volume is mounted"}
	}
	return nil
}

// makeDir creates path and its missing parents, and makes their names durable.
func makeDir(path string) error {
	path, err := filepath.Abs(path)
	if err != nil {
		return err
	}
	if _, err := os.Stat(path); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if err := makeDir(filepath.Dir(path)); err != nil {
		return err
	}
	if err := inherit.Mkdir(path, DirMode); !errors.Is(err, fs.ErrExist) {
		return err
	}
	_, err = os.Stat(path) // either another process was faster, or path is a broken link
	return err
}

// lockDir takes the directory's exclusive lock, which the operating system releases however the
// process exits. If the disk allows, it writes the process ID into the lock file for use in error
// messages.
//
// If the lock file is missing and the disk cannot create it, lockDir locks the directory itself. Each
// kind of holder looks for the other kind after it has taken its own lock.
func lockDir(path string) (*os.File, error) {
	name := filepath.Join(path, LockFile)
	f, err := openLock(name)
	other := path
	if _, absent := os.Lstat(name); disk.Remedy(err) != "" && errors.Is(absent, fs.ErrNotExist) {
		if dir, dirErr := os.Open(path); dirErr == nil {
			f, err, other = dir, nil, name
		}
	}
	if err != nil {
		return nil, &Error{Path: path, Cause: "cannot be locked", Remedy: "give this user write permission", Err: err}
	}
	if err := unix.Flock(int(f.Fd()), unix.LOCK_EX|unix.LOCK_NB); err != nil {
		defer f.Close()
		if !errors.Is(err, unix.EWOULDBLOCK) {
			return nil, &Error{Path: path, Cause: "cannot be locked", Remedy: "use a file system that supports file locks", Err: err}
		}
		return nil, &Error{Path: path, Cause: "is in use by " + lockHolder(f), Remedy: "stop that process, or choose another --data-dir"}
	}
	if isLocked(other) {
		_ = Unlock(f)
		return nil, inUse(path)
	}
	if wasRemoved(f) { // A failed Create removes the file, and a lock on it then excludes no other process.
		_ = Unlock(f)
		return nil, &Error{Path: path, Cause: "was in use by another process a moment ago", Remedy: "try again"}
	}
	if err := f.Truncate(0); err == nil {
		fmt.Fprintln(f, os.Getpid()) // informational only, so errors are ignored
	}
	return f, nil
}

// unlockDir releases the lock of lockDir.
func unlockDir(path string, lock *os.File) error {
	ReturnToOwner(path)
	return Unlock(lock)
}

// isLocked reports whether a process holds an exclusive lock on the named file or directory.
func isLocked(name string) bool {
	f, err := os.Open(name)
	if err != nil {
		return false
	}
	defer func() { _ = Unlock(f) }()
	return errors.Is(unix.Flock(int(f.Fd()), unix.LOCK_SH|unix.LOCK_NB), unix.EWOULDBLOCK)
}

func inUse(path string) error {
	return &Error{Path: path, Cause: "is in use by another process", Remedy: "stop the node that uses it"}
}

// openLock opens or creates a lock file. It opens the file for reading if it cannot be written,
// because that is enough to lock it.
func openLock(name string) (*os.File, error) {
	f, err := nofollow.OpenFile(name, os.O_RDWR|os.O_CREATE, FileMode)
	if err != nil {
		if f, readErr := os.Open(name); readErr == nil {
			return f, nil
		}
	}
	return f, err
}

// wasRemoved reports whether the open file f has been removed from its directory.
func wasRemoved(f *os.File) bool {
	named, err := os.Stat(f.Name())
	if err != nil {
		return errors.Is(err, fs.ErrNotExist)
	}
	open, err := f.Stat()
	return err == nil && !os.SameFile(open, named)
}

// LockShared keeps nodes from opening the directory until the returned file is passed to Unlock. It
// changes nothing on disk. It returns nil if the lock file is missing, as it may be in a copy of
// the directory, and no node is using the directory.
func LockShared(dir string) (*os.File, error) {
	if isLocked(dir) {
		return nil, inUse(dir)
	}
	f, err := os.Open(filepath.Join(dir, LockFile))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, &Error{Path: dir, Cause: "cannot be locked", Remedy: "run the command as a user who can read it", Err: err}
	}
	err = unix.Flock(int(f.Fd()), unix.LOCK_SH|unix.LOCK_NB)
	if err == nil {
		return f, nil
	}
	defer f.Close()
	if !errors.Is(err, unix.EWOULDBLOCK) {
		return nil, &Error{Path: dir, Cause: "cannot be locked", Remedy: "use a file system that supports file locks", Err: err}
	}
	return nil, &Error{Path: dir, Cause: "is in use by " + lockHolder(f), Remedy: "stop the node first"}
}

// Unlock releases the lock on f immediately and closes f. Closing alone is not enough, because a
// child process that is being started briefly holds a copy of the descriptor.
func Unlock(f *os.File) error {
	return errors.Join(unix.Flock(int(f.Fd()), unix.LOCK_UN), f.Close())
}

// lockHolder describes the process whose ID is in the open lock file.
func lockHolder(f *os.File) string {
	if pid, err := io.ReadAll(io.LimitReader(f, 20)); err == nil && len(pid) > 0 {
		return "process " + strings.TrimSpace(string(pid))
	}
	return "another process"
}

// Guard sets the limits of the directory's disk and monitors its free space until Close. As soon as
// there is room, it creates the ballast, a file that is deleted when space runs out. Guard may be
// called at most once, before OpenLogs.
func (d *Dir) Guard(limits disk.Limits) {
	// Two segments must fit into the reserve that stays free when the disk counts as full.
	d.SegmentBytes = int(min(uint64(d.SegmentBytes), max(limits.Reserve/2, raftlog.MinSegmentBytes)))
	d.disk.WatchPath(d.path)
	d.disk.WatchPath(filepath.Join(d.path, LockFile))
	d.disk.Watch(limits)
}

// OpenLogs opens or creates Raft's log and stable store. kind names the log store to use. An
// existing log in the other store is converted.
func (d *Dir) OpenLogs(kind string) (*raftlog.Logs, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	switch {
	case d.closed:
		return nil, os.ErrClosed
	case d.logs != nil:
		return nil, fmt.Errorf("the Raft log in %s is already open", d.path)
	}
	l, err := raftlog.Open(raftlog.Config{
		Dir: d.path, Node: d.id.ID, Kind: kind, Recorded: d.id.LogStore, SegmentBytes: d.SegmentBytes, Disk: d.disk, Log: d.log, Step: d.step,
		Record: func(kind string) error {
			id := d.id
			id.LogStore = kind
			return d.writeLocked(id)
		},
		Closed: func() {
			d.mu.Lock()
			defer d.mu.Unlock()
			d.logs = nil
		},
	})
	if part, ok := errors.AsType[*raftlog.PartError](err); ok {
		remedy := "check the disk; if the file is corrupt, move the directory away so that the node joins as a new member" + command.KeepDataDir
		if errors.Is(err, fs.ErrPermission) {
			remedy = chownRemedy(d.path)
		}
		return nil, &Error{Path: d.path, Cause: part.Part + " cannot be opened", Remedy: remedy, Err: part.Err}
	}
	d.logs = l
	return l, err
}

// Disk returns the monitor of the directory's disk.
func (d *Dir) Disk() *disk.Disk { return d.disk }

// CheckUsable reports whether a restart from this directory may succeed after a write has failed. It
// returns nil if the path still leads to a complete, writable directory of this node. It blocks on
// disk I/O. After OpenReadOnly, the directory need not be complete.
func (d *Dir) CheckUsable() error {
	if d.readOnly {
		return d.CheckWritable()
	}
	found, ok, err := Inspect(d.path)
	if err != nil {
		return err
	}
	if !ok || found.ID != d.Identity().ID {
		return &Error{Path: d.path, Cause: "no longer contains this node's data", Remedy: "restore or remount the original directory"}
	}
	return d.disk.TryWrite()
}

// Identity returns the identity as it is on disk. It never waits for the disk.
func (d *Dir) Identity() Identity { return *d.published.Load() }

// setLocked sets the identity in memory after it has been written. The caller must hold mu or be
// Open.
func (d *Dir) setLocked(id Identity) {
	d.id = id
	d.published.Store(&id)
}

// Path returns the path of the directory.
func (d *Dir) Path() string { return d.path }

// SetCluster durably records the cluster that the node belongs to. It returns
// command.ErrWrongCluster if the directory belongs to another cluster, and command.ErrStaleEpoch if
// epoch is lower than the recorded epoch. It writes nothing if both are unchanged.
func (d *Dir) SetCluster(clusterID string, epoch uint64) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	id := d.id
	switch {
	case clusterID == "":
		return errors.New("set cluster: the cluster ID is empty")
	case id.ClusterID != "" && id.ClusterID != clusterID:
		return command.ErrWrongCluster.With("data directory %s belongs to cluster %s, not to %s", d.path, id.ClusterID, clusterID)
	case epoch < id.Epoch:
		return command.ErrStaleEpoch.With("data directory %s has already seen epoch %d, which is newer than epoch %d", d.path, id.Epoch, epoch)
	case id.ClusterID == clusterID && id.Epoch == epoch:
		return nil
	}
	id.ClusterID, id.Epoch = clusterID, epoch
	if err := d.writeLocked(id); err != nil {
		err = fmt.Errorf("record cluster in %s: %w", d.path, err)
		if !disk.Full(err) && !errors.Is(err, os.ErrClosed) {
			d.disk.Fail(err)
		}
		return err
	}
	return nil
}

// SetPaused durably records whether replication to this node is paused.
func (d *Dir) SetPaused(paused bool) error {
	if d.Identity().Paused == paused {
		return nil
	}
	return d.change("the paused state", func(id *Identity) { id.Paused = paused })
}

// ACLNote returns Identity.ACLs.
func (d *Dir) ACLNote() command.ACLNote { return d.Identity().ACLs }

// SetACLNote durably sets Identity.ACLs, and the format that goes with it.
func (d *Dir) SetACLNote(note command.ACLNote) error {
	// No file may appear at the mount point of a disk that has gone, or hide a corrupt identity.
	if _, err := readIdentityFile(filepath.Join(d.path, IdentityFile)); err != nil {
		return err
	}
	return d.change("the state of ACLs", func(id *Identity) {
		switch id.ACLs = note; {
		case note == command.ACLsRequired:
			id.Format = ACLFormat
		case id.Edge:
			id.Format = EdgeFormat
		default:
			id.Format = IdentityFormat
		}
	})
}

// Predecessor returns Identity.Predecessor.
func (d *Dir) Predecessor() nodestatus.Predecessor { return d.Identity().Predecessor }

// SetPredecessor durably sets Identity.Predecessor.
func (d *Dir) SetPredecessor(p nodestatus.Predecessor) error {
	return d.change("the earlier cluster", func(id *Identity) { id.Predecessor = p })
}

// SetOutdated durably records that the directory no longer belongs to a member of the cluster.
func (d *Dir) SetOutdated(o nodestatus.Outdated) error {
	return d.change("the outdated state", func(id *Identity) { id.Outdated = &o })
}

// SetPromotion durably records an operator's request that this node become the first voter of a new
// home site. A nil request clears it.
func (d *Dir) SetPromotion(p *epochs.Promotion) error {
	return d.change("promotion", func(id *Identity) { id.Promotion = p })
}

// Claim returns Identity.Claim.
func (d *Dir) Claim() epochs.EpochClaim { return d.Identity().Claim }

// SetClaim durably records the claim that this node has granted to a seed.
func (d *Dir) SetClaim(c epochs.EpochClaim) error {
	return d.change("claim", func(id *Identity) { id.Claim = c })
}

// SetForks durably records where the epochs after the node's own began, as far as the node has
// learned of them.
func (d *Dir) SetForks(forks []epochs.Fork) error {
	return d.change("forks", func(id *Identity) { id.Forks = forks })
}

// EnterEpoch atomically and durably records the node's epoch, and whether the node was promoted to
// the first voter of that epoch's home site. It clears the promotion request. It keeps
// Identity.Forks, the list of where later epochs began, so that peers can get that list from this
// node before its replicated state includes it.
func (d *Dir) EnterEpoch(epoch uint64, promoted bool) error {
	return d.change("epoch", func(id *Identity) {
		id.Epoch, id.Promotion, id.Promoted = epoch, nil, promoted
	})
}

// ForgetPromoted durably clears Identity.Promoted. It is called when a promoted node is started
// with the voter role. From then on the configured role applies again.
func (d *Dir) ForgetPromoted() error {
	if !d.Identity().Promoted {
		return nil
	}
	return d.change("role", func(id *Identity) { id.Promoted = false })
}

// change applies fn to the identity and writes the result durably. what describes the change in
// errors.
func (d *Dir) change(what string, fn func(id *Identity)) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	id := d.id
	fn(&id)
	if err := d.writeLocked(id); err != nil {
		return fmt.Errorf("record %s in %s: %w", what, d.path, err)
	}
	return nil
}

// writeLocked durably replaces the identity with id, after recording in it which files now exist.
// After an error the file holds either the old or the new identity. The caller must hold mu or be
// Open.
func (d *Dir) writeLocked(id Identity) error {
	if d.closed {
		return os.ErrClosed
	}
	if id.ID == "" {
		return errNoIdentity
	}
	defer d.disk.Begin("write "+IdentityFile, disk.Background)()
	d.notePartsLocked(&id)
	if err := writeIdentity(d.path, id, d.step); err != nil {
		return err
	}
	d.setLocked(id)
	return nil
}

func (d *Dir) notePartsLocked(id *Identity) {
	if !id.HasState {
		id.HasState = boltfile.Check(filepath.Join(d.path, StateFile)) == nil
	}
	if !id.HasMarker {
		fi, err := os.Stat(filepath.Join(d.path, MarkerFile))
		id.HasMarker = err == nil && fi.Size() > 0
	}
}

func (d *Dir) step(name string) error {
	if d.hook == nil {
		return nil
	}
	return d.hook(name)
}

// Close unlocks the directory. The logs and the state must be closed first.
func (d *Dir) Close() error {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.closed {
		return nil
	}
	d.closed = true
	awaitUnsyncedMark(d.path)
	d.disk.StopWatching()
	return unlockDir(d.path, d.lock)
}
