package store

import (
	"errors"
	"path/filepath"
	"sync"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/store/datadir"
	"github.com/holdfast-db/holdfast/store/disk"
	"github.com/holdfast-db/holdfast/store/internal/pages"
	"github.com/holdfast-db/holdfast/store/internal/schema"
)

const (
	// recordOverhead is the space that a history record takes in the file in addition to its
	// encoding.
	recordOverhead = schema.PositionSize + pages.ElementSize
	// Deleting a key grows the file by about deleteOverhead plus twice the key's length. That is
	// the size of the delete record and the tombstone, minus the removed pointer.
	deleteOverhead = 64
)

// garbageScan remembers how far HistoryStartToFree has read, so that repeated calls on a full
// disk read only new changes.
type garbageScan struct {
	mu            sync.Mutex
	origin, floor uint64 // identify the state that was scanned
	next          schema.Position
	start, bytes  uint64
}

// HistoryStartToFree chooses a compaction point that frees about the wanted number of bytes while
// giving up little history. It returns that point and the number of bytes that compacting to it
// would free. Only replaced and deleted values can be freed, so the number is lower than wanted if
// the history has too few of them. If the newest revision must be compacted too, the point is one
// above that revision.
func (s *State) HistoryStartToFree(want uint64) (start, bytes uint64, err error) {
	g := &s.garbage
	g.mu.Lock()
	defer g.mu.Unlock()
	for more := true; more && err == nil; {
		more, err = s.scanGarbage(g, want)
	}
	return g.start, g.bytes, err
}

// scanGarbage continues the scan g under a single view. It stops before the view has been open for
// too long, and reports whether the scan must continue.
func (s *State) scanGarbage(g *garbageScan, want uint64) (more bool, err error) {
	v, err := s.view()
	if err != nil {
		return false, err
	}
	defer v.Close()
	if origin := v.version.file.Origin; g.origin != origin || g.floor != v.floor || g.next.IsZero() {
		g.origin, g.floor, g.next, g.start, g.bytes = origin, v.floor, schema.Position{Rev: max(v.floor, 1)}, 0, 0
	}
	began := time.Now()
	err = v.walk(g.next, v.Revision(), func(at schema.Position, enc []byte) (bool, error) {
		if at.K == 0 && g.bytes >= want {
			return false, nil
		}
		var c, prev schema.Change
		if err := c.Decode(at, enc, ""); err != nil {
			return false, err
		}
		freed := 0
		if c.Table == schema.TableKV && !c.Prev.IsZero() && !c.Created() && at.Rev > v.floor {
			if err := v.load(c.Prev, "", &prev); err != nil {
				return false, err
			}
			freed += len(prev.Enc) + recordOverhead
		}
		if c.Deleted {
			freed += deleteOverhead + 2*len(c.Rec.Key)
		}
		if freed > 0 {
			g.start, g.bytes = at.Rev+1, g.bytes+uint64(freed)
		}
		g.next = schema.Position{Rev: at.Rev, K: at.K + 1}
		more = time.Since(began) > transferPageTime
		return !more, nil
	})
	return more, err
}

// SpaceToDelete estimates the disk space needed to delete all keys under the prefixes. A delete is
// recorded like any other change, and frees space only once it has been compacted.
func (s *State) SpaceToDelete(prefixes []string) (bytes uint64, err error) {
	const sample = 64 // number of keys used to estimate the average key length
	v, err := s.view()
	if err != nil {
		return 0, err
	}
	defer v.Close()
	for _, prefix := range prefixes {
		keys, _, err := v.TreeSize(prefix)
		if err != nil {
			return 0, err
		}
		var n, length uint64
		if err := v.ScanKeys(prefix, "", func(key string, _ uint64) bool {
			n, length = n+1, length+uint64(len(key))
			return n < sample
		}); err != nil {
			return 0, err
		}
		bytes += keys * (deleteOverhead + 2*length/max(n, 1))
	}
	return bytes, nil
}

// SpaceToEndSession estimates the disk space needed to remove a session. Each key that the session
// holds is either deleted or rewritten without its holder.
func (s *State) SpaceToEndSession(id string) (bytes uint64, err error) {
	v, err := s.view()
	if err != nil {
		return 0, err
	}
	defer v.Close()
	session, err := v.Session(id)
	if errors.Is(err, command.ErrSessionNotFound) {
		return 0, nil
	} else if err != nil {
		return 0, err
	}
	err = v.keysOf(SpaceHolds, id, func(key string) bool {
		change := deleteOverhead + 2*uint64(len(key))
		bytes += 2 * change // the key and its record under SpaceHolds
		if session.LockDelay > 0 {
			bytes += 4 * change // two records, and their pointers in half-filled pages
		}
		if session.Behavior != command.BehaviorDelete {
			// Ignore the error, because an unreadable value must not prevent the session from being
			// removed.
			rec, _ := v.Get(key)
			bytes += uint64(len(rec.Value)) * 9 / 8 // pages are not filled completely
		}
		return true
	})
	return bytes, err
}

// ReusableBytes returns the size of the free pages that the state file can use without taking disk space.
func (s *State) ReusableBytes() uint64 {
	path := filepath.Join(s.cfg.Dir, datadir.StateFile)
	free, size, err := pages.FreeBytes(path)
	if err != nil {
		return 0 // a commit was in progress; count on no free page
	}
	return uint64(min(max(disk.Allocated(path)-(size-free), 0), free))
}
