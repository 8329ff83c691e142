package store

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/atomicfile"
	"github.com/holdfast-db/holdfast/store/datadir"
)

// journalFeeds lists the journals that were last written from a learner. Such a learner defers no
// backlog unless canWait is set, because the writer waits for the backfill, and compaction could overtake it. The
// list is stored, because a restarted learner may catch up before the writer has reconnected.
type journalFeeds struct {
	names   atomic.Pointer[[]string] // nil until the file has been read
	canWait atomic.Bool

	mu      sync.Mutex
	unsaved bool // guarded by mu
}

func (s *State) fedJournals() []string {
	if s.transfers.feeds.names.Load() == nil {
		text, _ := os.ReadFile(filepath.Join(s.cfg.Dir, datadir.JournalsFile)) // NoteJournal replaces an unreadable file
		s.transfers.feeds.names.CompareAndSwap(nil, new(strings.Fields(string(text))))
	}
	return *s.transfers.feeds.names.Load()
}

// NoteJournal records that the named journal is written from this state.
func (s *State) NoteJournal(name string) {
	f := &s.transfers.feeds
	if !s.cfg.PresentFirst || s.readOnly || command.CheckJournalName(name) != nil || !f.mu.TryLock() {
		return // a writer reports every second, so it need not wait for the lock
	}
	defer f.mu.Unlock()
	names := s.fedJournals()
	if !slices.Contains(names, name) {
		names = append(slices.DeleteFunc(slices.Clone(names), func(n string) bool { return !s.mayHaveJournal(n) }), name)
		f.names.Store(&names)
	} else if !f.unsaved {
		return
	}
	s.saveJournalFeeds()
}

// ReleaseJournal records that the named journal is now written from another node.
func (s *State) ReleaseJournal(name string) {
	f := &s.transfers.feeds
	f.mu.Lock()
	defer f.mu.Unlock()
	if names := s.fedJournals(); !s.readOnly && slices.Contains(names, name) {
		f.names.Store(new(slices.DeleteFunc(slices.Clone(names), func(n string) bool { return n == name })))
		s.saveJournalFeeds()
	}
}

// SetJournalsCanWait sets whether the cluster retains enough history for the journals to wait for a backfill.
func (s *State) SetJournalsCanWait(can bool) { s.transfers.feeds.canWait.Store(can) }

// saveJournalFeeds writes the list to its file. The caller must hold journalFeeds.mu.
func (s *State) saveJournalFeeds() {
	f, path := &s.transfers.feeds, filepath.Join(s.cfg.Dir, datadir.JournalsFile)
	err := atomicfile.Write(path, path+".tmp", []byte(strings.Join(s.fedJournals(), "\n")+"\n"), datadir.FileMode)
	if err != nil && !f.unsaved {
		s.log.Warn("cannot record which journals are written from this node", "error", err)
	}
	f.unsaved = err != nil
}

// FeedsJournal reports whether a journal that still exists was last written from this learner's state.
func (s *State) FeedsJournal() bool {
	return s.cfg.PresentFirst && slices.ContainsFunc(s.fedJournals(), s.mayHaveJournal)
}

// mayHaveJournal reports whether the cluster has the named journal. It returns true if that cannot be read.
func (s *State) mayHaveJournal(name string) bool {
	v, err := s.view()
	if err != nil {
		return true
	}
	defer v.Close()
	return !errors.Is(command.KnowsJournals(v, []string{name}), command.ErrUnknownJournal)
}
