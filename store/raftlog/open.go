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

// Config says where Raft's stores lie, and on what.
type Config struct {
	// Dir is the data directory, which this process holds.
	Dir string
	// Node is the id of the node that it belongs to.
	Node string
	// Kind is the kind of log to open; Recorded the one that the directory has, empty when it
	// has none yet.
	Kind, Recorded string
	// Record notes durably which kind counts from now on.
	Record func(kind string) error
	// SegmentBytes is the size of a file of a WAL, and the space it takes in advance.
	SegmentBytes int
	Disk         *disk.Disk
	Log          hclog.Logger
	// Step is called after each change on disk that a conversion makes, with the name of the step;
	// its error ends the conversion there, as a crash would. For tests; it may be nil.
	Step func(step string) error
	// Closed is called once the stores are closed; it may be nil.
	Closed func()
}

// A PartError says which part of a data directory cannot be opened, and why.
type PartError struct {
	Part string
	Err  error
}

func (e *PartError) Error() string { return e.Part + " cannot be opened: " + e.Err.Error() }

// Unwrap returns why.
func (e *PartError) Unwrap() error { return e.Err }

// Open opens Raft's stores, or creates them. When the directory has its log in the other kind,
// the log is first copied, compared entry by entry, and the other kind recorded. A crash on
// the way leaves the old log in use or the new one, whole in either case.
func Open(c Config) (*Logs, error) {
	if c.Kind != WAL && c.Kind != Bolt {
		return nil, fmt.Errorf("log store %q is not known; choose %s or %s", c.Kind, WAL, Bolt)
	}
	if from := c.Recorded; from != "" && from != c.Kind {
		if err := c.convert(from); err != nil {
			return nil, fmt.Errorf("convert the Raft log from %s to %s: %w; the log is still in %s: start with --log-store %s, or mend the cause",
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

// openBackend opens the log of a kind, or creates it.
func (c *Config) openBackend(kind string) (logBackend, error) {
	path := filepath.Join(c.Dir, PathOf(kind))
	if kind == Bolt {
		db, err := openBolt(path, func(*raftboltdb.BoltStore) error { return nil })
		if err != nil {
			return nil, err
		}
		return &sparseBoltLog{boltLog: boltLog{db}, path: path}, nil
	}
	return openWAL(path, c.SegmentBytes, c.Disk, c.Log)
}

func (c *Config) step(name string) error {
	if c.Step == nil {
		return nil
	}
	return c.Step(name)
}

// PathOf is the name in a data directory of the log of a kind.
func PathOf(kind string) string {
	if kind == Bolt {
		return BoltFile
	}
	return WALDir
}

// Other is the kind of log that is not this one.
func Other(kind string) string {
	if kind == Bolt {
		return WAL
	}
	return Bolt
}

// Inspect returns nil when the log of a kind is there and not cut short. It opens nothing for
// writing and takes no lock.
func Inspect(dir, kind string) error {
	if kind == Bolt {
		return boltfile.Check(filepath.Join(dir, BoltFile))
	}
	return checkWAL(filepath.Join(dir, WALDir))
}
