package raftlog

import (
	"cmp"
	"fmt"
	"path/filepath"

	"github.com/hashicorp/go-hclog"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"

	"github.com/holdfast-db/holdfast/store/boltfile"
	"github.com/holdfast-db/holdfast/store/disk"
)

// Config holds the parameters for Open.
type Config struct {
	// Dir is the data directory. This process must hold its lock.
	Dir string
	// Node is the ID of the node that owns the directory.
	Node string
	// Kind is the log backend to open. Recorded is the backend that the directory currently uses,
	// or empty if it has no log yet.
	Kind, Recorded string
	// Record durably stores the backend that the directory uses from now on.
	Record func(kind string) error
	// SegmentBytes is the size of a WAL segment file. The space is preallocated.
	SegmentBytes int
	Disk         *disk.Disk
	Log          hclog.Logger
	// Step is an optional hook for tests. It is called with the name of the step after each change
	// that a conversion makes on disk. An error stops the conversion at that point, as a crash
	// would.
	Step func(step string) error
	// Closed, if not nil, is called after the stores have been closed.
	Closed func()
}

// A PartError reports that a file or directory within a data directory cannot be opened.
type PartError struct {
	Part string
	Err  error
}

func (e *PartError) Error() string { return e.Part + " cannot be opened: " + e.Err.Error() }

// Unwrap returns the cause.
func (e *PartError) Unwrap() error { return e.Err }

// Open opens Raft's stores, creating them if necessary. If the directory's log uses the other
// backend, Open first copies the log, verifies the copy entry by entry, and records the new
// backend. After a crash during this conversion, either the old or the new log is in use, and it is
// complete.
func Open(c Config) (*Logs, error) {
	if c.Kind != WAL && c.Kind != Bolt {
		return nil, fmt.Errorf("unknown log store %q; choose %s or %s", c.Kind, WAL, Bolt)
	}
	if from := c.Recorded; from != "" && from != c.Kind {
		if err := c.convert(from); err != nil {
			return nil, fmt.Errorf("convert the Raft log from %s to %s: %w; the log is still in %s: start with --log-store %s, or fix the cause",
				from, c.Kind, err, c.Recorded, c.Recorded)
		}
	}
	if err := c.remove(Other(c.Kind)); err != nil { // left over by a conversion
		return nil, fmt.Errorf("remove the left-over log: %w", err)
	}
	l, err := c.open()
	if err != nil {
		return nil, err
	}
	if c.Recorded != c.Kind {
		if err := c.Record(c.Kind); err != nil {
			l.log.db.Close()
			l.stable.db.Close()
			return nil, fmt.Errorf("record the log store in %s: %w; %s", c.Dir, err, cmp.Or(disk.Remedy(err), "check the disk"))
		}
	}
	return l, nil
}

func (c *Config) open() (_ *Logs, err error) {
	l := &Logs{kind: c.Kind, failure: disk.NewFirstError(c.Disk), closed: c.Closed}
	stable, err := openStable(filepath.Join(c.Dir, StableFile), c.Node)
	if err != nil {
		return nil, &PartError{StableFile, err}
	}
	defer func() {
		if err != nil {
			stable.Close()
		}
	}()
	if l.stable, err = newStableStore(stable, c.Node, l.failure, c.Disk); err != nil {
		return nil, &PartError{StableFile, err}
	}
	db, err := c.openBackend(c.Kind)
	if err != nil {
		return nil, &PartError{PathOf(c.Kind), err}
	}
	if l.log, err = newLogStore(db, c.Kind, l.failure, c.Disk, c.Log); err != nil {
		db.Close()
		return nil, &PartError{PathOf(c.Kind), err}
	}
	l.Log, l.Stable = l.log, l.stable
	l.paths = []string{filepath.Join(c.Dir, StableFile), filepath.Join(c.Dir, PathOf(c.Kind))}
	for _, path := range l.paths {
		c.Disk.WatchPath(path)
	}
	return l, nil
}

// openBackend opens or creates the log of the given kind.
func (c *Config) openBackend(kind string) (logBackend, error) {
	path := filepath.Join(c.Dir, PathOf(kind))
	if kind == Bolt {
		db, err := openBolt(path, func(*raftboltdb.BoltStore) error { return nil })
		if err != nil {
			return nil, err
		}
		return &boltLog{BoltStore: db, path: path}, nil
	}
	return openWAL(path, c.SegmentBytes, c.Disk, c.Log)
}

func (c *Config) step(name string) error {
	if c.Step == nil {
		return nil
	}
	return c.Step(name)
}

// PathOf returns the name of the file or directory, within a data directory, that holds a log of
// the given kind.
func PathOf(kind string) string {
	if kind == Bolt {
		return BoltFile
	}
	return WALDir
}

// Other returns WAL for Bolt, and Bolt for WAL.
func Other(kind string) string {
	if kind == Bolt {
		return WAL
	}
	return Bolt
}

// Inspect returns an error if the log of the given kind is missing or truncated. It opens nothing
// for writing and takes no lock.
func Inspect(dir, kind string) error {
	if kind == Bolt {
		return boltfile.Check(filepath.Join(dir, BoltFile))
	}
	return checkWAL(filepath.Join(dir, WALDir))
}
