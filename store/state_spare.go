package store

import (
	"bytes"
	"cmp"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/atomicfile"
	"github.com/holdfast-db/holdfast/internal/util/nofollow"
	"github.com/holdfast-db/holdfast/store/datadir"
	"github.com/holdfast-db/holdfast/store/disk"
	"github.com/holdfast-db/holdfast/store/internal/schema"
)

// The spare file is a second copy of the changes that hold the cluster's settings. A change is taken
// from it only if the key's pointer names exactly that change, so a file that is outdated, or belongs
// to another state, can never bring a deleted token back.
//
// The file consists of the byte spareFormat and a page of history; see schema.AppendChange.

const (
	spareFormat = 1
	// spareSlack is how far the file may exceed twice its compact size before it is rewritten.
	spareSlack = 1 << 20
	// spareRetry is the minimum time between attempts to rewrite the file that fail.
	spareRetry = time.Minute
)

// spareFile is the spare file of a state.
type spareFile struct {
	path string
	// outdated is set if the file must be rewritten.
	outdated atomic.Bool
	// room is the number of bytes that may still be appended, and failed is the time of the last rewrite
	// that has failed. State.flushing guards both.
	room   int
	failed time.Time

	mu      sync.Mutex
	changes map[schema.Position][]byte // guarded by mu; nil unless a read has needed the file since its last write
}

// isSpared reports whether the spare file holds the changes of key. No read depends on the time at
// which a token was last used.
func isSpared(key string) bool {
	return strings.HasPrefix(key, SpaceSettings) && !strings.HasPrefix(key, SpaceSettings+command.SettingsOfUses)
}

// record returns the record of key to which p points, if the file has it.
func (f *spareFile) record(key string, p schema.Pointer) (rec command.Record, ok bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.changes == nil {
		f.changes = map[schema.Position][]byte{}
		if b, _ := os.ReadFile(f.path); len(b) > 0 && b[0] == spareFormat {
			// The entries before a torn one are still usable.
			_ = schema.EachChange(b[1:], func(at schema.Position, enc []byte) error { f.changes[at] = enc; return nil })
		}
	}
	var c schema.Change
	enc, ok := f.changes[p.At]
	if !ok || c.Decode(p.At, enc, key) != nil || c.Pointer() != p {
		return rec, false
	}
	c.Rec.Value = bytes.Clone(c.Rec.Value)
	return c.Rec, true
}

// written drops the contents that record has read.
func (f *spareFile) written() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.changes = nil
}

// outdateSpare schedules a rewrite of the spare file, after settings have reached the state file
// without a flush.
func (s *State) outdateSpare() {
	if s.spare != nil {
		s.spare.outdated.Store(true)
		s.wakeFlusher()
	}
}

// appendToSpare durably adds the settings in l, which is about to be flushed, to the spare file. The
// caller must hold s.flushing.
func (s *State) appendToSpare(l *memtable) {
	if s.spare == nil {
		return
	}
	var page []byte
	it := l.keys.Iter()
	for ok := it.Seek(SpaceSettings); ok && strings.HasPrefix(it.Key(), SpaceSettings); ok = it.Next() {
		if c := it.Value(); isSpared(it.Key()) && !c.Deleted {
			page = schema.AppendChange(page, c.At, c.Enc)
		}
	}
	if len(page) == 0 {
		return
	}
	_, end := s.cfg.Disk.BeginSteps("write the state", disk.Background)
	defer end()
	f, err := nofollow.OpenFile(s.spare.path, os.O_WRONLY|os.O_APPEND, 0)
	if err == nil {
		_, err = f.Write(page)
		err = cmp.Or(err, f.Sync(), f.Close())
	}
	s.spare.written()
	s.spare.room -= len(page)
	if err != nil || s.spare.room < 0 {
		s.outdateSpare()
	}
}

// renewSpare rewrites the spare file from the state file, if that is due. It keeps the old file unless
// it can read every setting.
func (s *State) renewSpare() {
	if s.spare == nil || !s.spare.outdated.Load() {
		return
	}
	s.flushing.Lock()
	defer s.flushing.Unlock()
	if s.Err() != nil || time.Since(s.spare.failed) < spareRetry {
		return
	}
	s.spare.outdated.Store(false)
	page, err := s.encodeSpare()
	if err == nil {
		_, end := s.cfg.Disk.BeginSteps("write the state", disk.Background)
		tmp := s.spare.path + ".new"
		if err = atomicfile.Write(s.spare.path, tmp, page, datadir.FileMode); err != nil {
			_ = os.Remove(tmp) // the disk may be full
		}
		end()
	}
	s.spare.written()
	if err != nil {
		s.spare.outdated.Store(true)
		s.spare.failed = time.Now()
		s.log.Debug("cannot write the spare copy of the cluster's settings", "error", err)
		return
	}
	s.spare.room = len(page) + spareSlack
}

// encodeSpare returns the contents of a spare file for the settings in the state file.
func (s *State) encodeSpare() ([]byte, error) {
	v, err := s.fileView()
	if err != nil {
		return nil, err
	}
	defer v.Close()
	page := []byte{spareFormat}
	err = v.scan(SpaceSettings, "", false, func(key string, l located) (bool, error) {
		if !isSpared(key) {
			return true, nil
		}
		var c schema.Change
		err := v.load(l.at, key, &c)
		page = schema.AppendChange(page, l.at, c.Enc)
		return true, err
	})
	return page, err
}

func newSpareFile(dir string) *spareFile {
	return &spareFile{path: filepath.Join(dir, datadir.StateSpareFile)}
}
