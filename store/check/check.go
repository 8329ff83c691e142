// Package check verifies the files of a stopped node without opening its state or changing anything.
// It implements the offline check of a data directory.
package check

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/store/datadir"
	"github.com/holdfast-db/holdfast/store/internal/marker"
	"github.com/holdfast-db/holdfast/store/internal/pages"
	"github.com/holdfast-db/holdfast/store/internal/statecheck"
	"github.com/holdfast-db/holdfast/store/raftlog"
)

// Problem is one finding of Dir.
type Problem = statecheck.Problem

// Stats summarizes the data directory that Dir has read.
type Stats struct {
	// ID is the node's ID. It is empty if the identity cannot be read.
	ID       string
	LogStore string
	// LogFirst and LogLast are 0 if the log is empty.
	LogFirst, LogLast, LogEntries uint64
	// RaftIndex is the log index up to which the state file is current.
	RaftIndex        uint64
	Revision, Oldest uint64
	Keys, DataBytes  uint64
	// Records is the number of changes in the state file.
	Records         uint64
	Problems, Notes uint64
}

const (
	hintState = "start the node, which repairs its replica from another node; if that fails, move the directory away so that the node joins as a new member" +
		hintLastCopy
	hintRejoin = "start the node if it is a learner, which fetches a new copy by itself; otherwise move the directory away so that the node joins as a new member" +
		hintLastCopy
	hintLastCopy = `, but only while this host can reach a leader on another node; without one, keep the directory, which may be the last copy, and see "If the seed is corrupt" in docs/recover/special-cases.md`
)

// DeltaVerifier verifies a saved incremental state transfer, and returns the Raft index that it leads
// to. Package store owns that format, and provides VerifySavedDelta.
type DeltaVerifier func(path string) (index uint64, err error)

// Dir reads the whole data directory of a stopped node and calls report for each finding, file by
// file. It writes nothing. It needs a few bytes of memory for each page of a file, but none for
// each key.
//
// Corruption is reported, not returned. An error means that the directory cannot be checked,
// because it is not a data directory, a node is using it, or this user may not read it.
func Dir(dir string, delta DeltaVerifier, report func(Problem)) (Stats, error) {
	names, err := datadir.List(dir)
	if err != nil {
		return Stats{}, err
	}
	lock, err := datadir.LockShared(dir)
	if err != nil {
		return Stats{}, err
	}
	if lock != nil {
		defer func() { _ = datadir.Unlock(lock) }()
	}
	c := &checker{dir: dir, names: names, report: report}
	if err := c.identity(); err != nil {
		return c.stats, err
	}
	c.marker()
	c.stable()
	c.state()
	c.savedDelta(delta)
	c.log()
	c.compareParts()
	c.leftovers()
	return c.stats, c.err
}

// checker holds the state of one call to Dir.
type checker struct {
	dir    string
	names  []string
	report func(Problem)
	stats  Stats
	err    error // why a file could not be checked

	id     datadir.Identity
	slot   marker.Slot
	slotOK bool
	term   uint64 // Raft's current term; 0 if unknown
	// stateOK and logOK report whether the figures in stats for the state and the log can be
	// trusted.
	stateOK, logOK bool
	deltaIndex     uint64 // Raft index that the saved delta leads to
}

func (c *checker) has(name string) bool { return slices.Contains(c.names, name) }

func (c *checker) path(name string) string { return filepath.Join(c.dir, name) }

func (c *checker) add(p Problem) {
	if p.Note {
		c.stats.Notes++
	} else {
		c.stats.Problems++
	}
	c.report(p)
}

// failed reports p with err as its cause. A permission error is not corruption, so it becomes the
// error that Dir returns instead.
func (c *checker) failed(p Problem, err error) {
	if errors.Is(err, fs.ErrPermission) {
		if c.err == nil {
			c.err = &datadir.Error{Path: c.dir, Cause: "has a " + p.File + " that cannot be read", Remedy: "run the check as a user who can read it", Err: err}
		}
		return
	}
	p.What = describe(err)
	c.add(p)
}

// describe formats err for Problem.What.
func describe(err error) string {
	if errors.Is(err, command.ErrCorrupt) {
		return pages.ProblemOf(err)
	}
	return datadir.DescribeError(err)
}

func (c *checker) identity() error {
	hint := "restore the file from a copy, or " + hintRejoin
	id, err := datadir.ReadIdentity(c.dir)
	switch {
	case err != nil:
		c.failed(Problem{File: datadir.IdentityFile, Hint: hint}, err)
		switch { // without an identity, guess which log store is in use
		case c.has(raftlog.WALDir):
			c.id.LogStore = raftlog.WAL
		case c.has(raftlog.BoltFile):
			c.id.LogStore = raftlog.Bolt
		}
	case id.Edge:
		return &datadir.Error{Path: c.dir, Cause: "belongs to an edge, and only a member's can be checked",
			Remedy: "start the edge, which verifies its whole replica and fetches it again if it is corrupt"}
	case id.Format > datadir.ACLFormat:
		return &datadir.Error{
			Path:   c.dir,
			Cause:  fmt.Sprintf("was written by a newer release: it has format %d, and this version supports up to format %d", id.Format, datadir.ACLFormat),
			Remedy: "check it with that release",
		}
	default:
		c.id = id
		if id.LogStore != "" && id.LogStore != raftlog.WAL && id.LogStore != raftlog.Bolt {
			c.add(Problem{File: datadir.IdentityFile, What: fmt.Sprintf("its log store %q is unknown", id.LogStore), Hint: hint})
		}
	}
	c.stats.ID, c.stats.LogStore = c.id.ID, c.id.LogStore
	return c.err
}

func (c *checker) marker() {
	b, err := os.ReadFile(c.path(datadir.MarkerFile))
	if errors.Is(err, fs.ErrNotExist) && !c.id.HasMarker {
		return
	}
	p := Problem{File: datadir.MarkerFile, Hint: hintRejoin}
	if err != nil {
		c.failed(p, err)
		return
	}
	var bad int
	c.slot, c.slotOK, bad = marker.Read(bytes.NewReader(b))
	switch {
	case !c.slotOK:
		p.What = "has no valid slot"
		c.add(p)
	case bad > 0:
		c.add(Problem{
			File: datadir.MarkerFile,
			Note: true,
			What: "one of its two slots is invalid, which is normal after an interrupted write; the other slot is used",
		})
	}
}

func (c *checker) stable() {
	if c.has(raftlog.StableFile) || c.id.LogStore != "" {
		c.term = raftlog.CheckStable(c.dir, c.id.ID, c.logFinding)
	}
}

func (c *checker) log() {
	problems := c.stats.Problems
	if c.id.LogStore != raftlog.WAL && c.id.LogStore != raftlog.Bolt {
		return
	}
	applied := uint64(0)
	if c.stateOK {
		applied = c.stats.RaftIndex
	}
	s := raftlog.Check(c.dir, c.id.LogStore, c.term, applied, c.logFinding)
	c.stats.LogFirst, c.stats.LogLast, c.stats.LogEntries = s.First, s.Last, s.Entries
	c.logOK = c.stats.Problems == problems
}

// logFinding reports a finding in Raft's log or stable store.
func (c *checker) logFinding(f raftlog.Finding) {
	p := Problem{File: f.File, At: f.At, What: f.What, Note: f.Note}
	if !f.Note {
		p.Hint = hintRejoin
	}
	if f.Err != nil {
		c.failed(p, f.Err)
		return
	}
	c.add(p)
}

func (c *checker) state() {
	if !c.has(datadir.StateFile) && !c.id.HasState {
		return
	}
	problems := c.stats.Problems
	t := statecheck.Run(c.dir, func(p Problem) {
		if !p.Note {
			p.Hint = hintState
		}
		c.add(p)
	}, func(err error) { c.failed(Problem{File: datadir.StateFile, Hint: hintState}, err) })
	s := &c.stats
	s.RaftIndex, s.Revision, s.Oldest, s.Keys, s.DataBytes, s.Records = t.RaftIndex, t.Revision, t.Oldest, t.Keys, t.DataBytes, t.Records
	c.stateOK, c.err = t.Complete && s.Problems == problems, cmp.Or(t.Unsupported, c.err)
}

// savedDelta checks the saved delta, whose changes may not be in the state file yet.
func (c *checker) savedDelta(verify DeltaVerifier) {
	if !c.has(datadir.DeltaFile) {
		return
	}
	index, err := verify(c.path(datadir.DeltaFile))
	if err != nil {
		c.failed(Problem{File: datadir.DeltaFile, Hint: hintState}, err)
		return
	}
	c.deltaIndex = index
}

// compareParts checks that the log, the state and the commit marker agree, if they could be read.
func (c *checker) compareParts() {
	s := &c.stats
	if !c.stateOK || !c.logOK {
		return
	}
	kind := raftlog.PathOf(c.id.LogStore)
	if s.LogFirst > s.RaftIndex+1 {
		c.add(Problem{File: kind, At: fmt.Sprintf("log index %d", s.RaftIndex+1), Hint: hintRejoin,
			What: fmt.Sprintf("the log begins at %d, but the state ends at %d", s.LogFirst, s.RaftIndex)})
	}
	if s.LogLast > 0 && s.LogLast < s.RaftIndex {
		c.add(Problem{File: kind, At: fmt.Sprintf("log index %d", s.LogLast+1), Note: true,
			What: fmt.Sprintf("the log ends at %d, but the state is at %d", s.LogLast, s.RaftIndex)})
	}
	if end := max(s.LogLast, s.RaftIndex, c.deltaIndex); c.slotOK && c.slot.Index > end {
		c.add(Problem{File: datadir.MarkerFile, At: fmt.Sprintf("log index %d", end+1), Hint: hintRejoin,
			What: fmt.Sprintf("the node has applied entries up to %d, but its log and state end at %d", c.slot.Index, end)})
	}
}

// leftovers adds a note for each file that unfinished work has left. The note says what the node does
// about it at its next start, or that the operator has to remove it.
func (c *checker) leftovers() {
	for _, name := range c.names {
		what := ""
		switch {
		case name == datadir.IncomingDir:
			what = "an unfinished state transfer; the next start removes it, unless it can be resumed"
		case name == datadir.DeltaFile:
			what = "an incremental state transfer that may not be in the state file yet; the next start applies it"
		case name == datadir.DivergedFile:
			what = "the state has diverged from the leader's; the node serves no reads until it has fetched the leader's state"
		case name == datadir.ReplacementDir:
			what = "a new copy of the data that a learner was fetching; the next start uses it if it is complete, and otherwise resumes or removes it"
		case name == datadir.RewriteFile:
			what = "an unfinished rewrite of the state file; the next start removes it"
		case name == datadir.ScratchDir:
			what = "temporary files from restoring a snapshot; the next start removes them"
		case name == datadir.IdentityTmpFile, name == raftlog.StableFile+".tmp", name == raftlog.BoltFile+".tmp":
			what = "an unfinished file; the next start recreates it if needed"
		case strings.HasPrefix(name, datadir.CorruptStatePrefix):
			what = "a corrupt state file that was moved aside at startup; delete it when you no longer need it for diagnosis"
		case c.stats.ID != "" && c.id.LogStore != "" && name == raftlog.PathOf(raftlog.Other(c.id.LogStore)):
			what = fmt.Sprintf("an unused Raft log, because the log store is %s; the next start removes it", c.id.LogStore)
		}
		if what != "" {
			c.add(Problem{File: name, What: what, Note: true})
		}
	}
}
