package store

import (
	"errors"
	"path/filepath"
	"sync"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/store/boltfile"
	"github.com/holdfast-db/holdfast/store/disk"
)

const (
	// recordOverhead is what a record of history takes in the file beside its encoding.
	recordOverhead = positionSize + boltfile.ElementSize
	// deleteOverhead, plus twice the key, is about how much the file grows when a key is deleted: by the
	// record of the delete and the tombstone, less the key's pointer.
	deleteOverhead = 64
)

// garbageScan remembers how far HistoryStartToFree has read, so that repeated calls on a full
// disk read only new changes.
type garbageScan struct {
	mu            sync.Mutex
	origin, floor uint64 // of the state that was read
	next          position
	start, bytes  uint64
}

// HistoryStartToFree returns a compaction point that frees about want bytes of replaced and deleted
// values with little loss of history, and how many bytes it frees. That is less than want if history
// holds no more. The point is one above the newest revision if that revision has to go too.
func (s *State) HistoryStartToFree(want uint64) (start, bytes uint64, err error) {
	g := &s.garbage
	g.mu.Lock()
	defer g.mu.Unlock()
	for more := true; more && err == nil; {
		more, err = s.scanGarbage(g, want)
	}
	return g.start, g.bytes, err
}

// scanGarbage continues the scan for as long as one view may last.
func (s *State) scanGarbage(g *garbageScan, want uint64) (more bool, err error) {
	v, err := s.view()
	if err != nil {
		return false, err
	}
	defer v.Close()
	if origin := v.snapshot.file.origin; g.origin != origin || g.floor != v.floor || g.next.zero() {
		g.origin, g.floor, g.next, g.start, g.bytes = origin, v.floor, position{rev: max(v.floor, 1)}, 0, 0
	}
	began := time.Now()
	err = v.walk(g.next, v.Revision(), func(at position, enc []byte) (bool, error) {
		if at.k == 0 && g.bytes >= want {
			return false, nil
		}
		var c, prev change
		if err := c.decode(at, enc, ""); err != nil {
			return false, err
		}
		freed := 0
		if c.table == tableKV && !c.prev.zero() && !c.created() && at.rev > v.floor {
			if err := v.load(c.prev, "", &prev); err != nil {
				return false, err
			}
			freed += len(prev.enc) + recordOverhead
		}
		if c.deleted {
			freed += deleteOverhead + 2*len(c.rec.Key)
		}
		if freed > 0 {
			g.start, g.bytes = at.rev+1, g.bytes+uint64(freed)
		}
		g.next = position{at.rev, at.k + 1}
		more = time.Since(began) > copyPageTime
		return !more, nil
	})
	return more, err
}

// SpaceToDelete estimates how much space it takes to delete all keys under the prefixes. A delete
// is a change like any other, and frees space only once history has moved past it.
func (s *State) SpaceToDelete(prefixes []string) (bytes uint64, err error) {
	const sample = 64 // keys whose length stands for that of all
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

// SpaceToEndSession estimates how much space it takes to end a session. Each key that it holds is
// deleted, or written again without its holder.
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
	holds := SpaceHolds + id + "/"
	err = v.ScanKeys(holds, "", func(hold string, _ uint64) bool {
		key := hold[len(holds):]
		change := deleteOverhead + 2*uint64(len(key))
		bytes += 2 * change // the key and the record of the hold
		if session.LockDelay > 0 {
			bytes += 4 * change // two records, and their pointers in half-filled pages
		}
		if session.Behavior != command.BehaviorDelete {
			rec, _ := v.Get(key)                    // a value that cannot be read here must not keep the session alive
			bytes += uint64(len(rec.Value)) * 9 / 8 // pages are not filled completely
		}
		return true
	})
	return bytes, err
}

// ReusableBytes returns the size of the free pages that the state file can use without taking disk space.
func (s *State) ReusableBytes() uint64 {
	path := filepath.Join(s.cfg.Dir, stateName)
	free, size, err := freeBytes(path)
	if err != nil {
		return 0 // a commit was in progress; count on no free page
	}
	return uint64(min(max(disk.Allocated(path)-(size-free), 0), free))
}
