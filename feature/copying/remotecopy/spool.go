package remotecopy

import (
	"bufio"
	"context"
	"encoding/binary"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"go.etcd.io/bbolt"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/bytesutil"
	"github.com/holdfast-db/holdfast/store/disk"
)

// spoolBatch is the approximate number of index bytes that a spool buffers in memory.
const spoolBatch = 16 << 20

// A spool may share its disk with a node, so it must not fill the disk. It checks the free space
// each time it has written spoolCheckEvery bytes. It fails if the free space is less than both
// spoolKeepsFree and the spool's own size.
const (
	spoolCheckEvery = 16 << 20
	spoolKeepsFree  = 1 << 30
)

var spoolBucket = []byte("keys")

// Spool sorts items on disk. It is used for sources that cannot serve ranges in key order: files,
// Consul and etcd. Once filled, a Spool is a read-only Store.
//
// Items are appended to a data file in arrival order, and a bbolt index maps each key to its last
// item. Both files are unlinked, so they disappear when the process exits.
type Spool struct {
	// NoFlags has the same meaning as Info.NoFlags.
	NoFlags bool

	ttls      bool // an item has a TTL, so the source is one that records them
	lasting   bool // an item does not end with a session
	ephemeral bool // an item may end with its session
	data      *os.File
	out       *bufio.Writer
	size      uint64
	index     *bbolt.DB
	pending   []indexEntry
	held      int // bytes in pending

	free    func() (uint64, error) // returns the free bytes of the disk
	checked uint64                 // the size at the last call of free
}

// indexEntry is the location of a key's item in the data file. size is 0 for a deleted key.
type indexEntry struct {
	key          string
	offset, size uint64
}

// TempFile creates an unlinked file in dir, or in the system's temporary directory if dir is empty.
func TempFile(dir string) (*os.File, error) {
	f, err := os.CreateTemp(dir, ".move-*")
	if err == nil {
		_ = os.Remove(f.Name()) // at worst, the file is left behind
	}
	return f, err
}

// NewSpool creates a spool in dir, and calls fill to add its items. If a key is added more than
// once, its last item wins.
func NewSpool(dir string, fill func(add func(Item) error) error) (*Spool, error) {
	data, err := TempFile(dir)
	if err != nil {
		return nil, err
	}
	s := &Spool{data: data, out: bufio.NewWriterSize(data, 64<<10)}
	s.free = func() (uint64, error) { return disk.Free(filepath.Dir(data.Name())) }
	if s.index, err = bbolt.Open("", 0o600, &bbolt.Options{
		NoSync: true, NoGrowSync: true, NoFreelistSync: true, FreelistType: bbolt.FreelistMapType,
		OpenFile: func(string, int, os.FileMode) (*os.File, error) { return TempFile(dir) },
	}); err != nil {
		_ = data.Close()
		return nil, err
	}
	if err = fill(s.add); err == nil {
		err = s.flush()
	}
	if err != nil {
		s.Close()
		return nil, err
	}
	s.pending = nil
	return s, nil
}

// Close closes the spool's files, which frees their disk space.
func (s *Spool) Close() {
	_ = s.index.Close()
	_ = s.data.Close()
}

// indexKey returns the index key for key. It adds a prefix because bbolt rejects empty keys.
func indexKey(key string) []byte { return []byte("/" + key) }

func (s *Spool) add(it Item) error {
	if len(it.Key) >= bbolt.MaxKeySize {
		return command.ErrInvalidJob.With("the key that starts with %q is too long (%d bytes): exclude it with --except", it.Key[:100], len(it.Key))
	}
	p := indexEntry{key: strings.Clone(it.Key), offset: s.size}
	if !it.Deleted {
		it.Size, s.ttls = uint64(len(it.Value)), s.ttls || it.TTL != 0
		s.ephemeral = s.ephemeral || it.Ephemeral || it.MaybeEphemeral
		s.lasting = s.lasting || (!it.Ephemeral && !it.MaybeEphemeral)
		n, err := s.out.Write(appendItem(s.out.AvailableBuffer(), &it, &Item{}))
		if err != nil {
			return err
		}
		p.size, s.size = uint64(n), s.size+uint64(n)
		if err := s.checkSpace(); err != nil {
			return err
		}
	}
	s.pending, s.held = append(s.pending, p), s.held+len(p.key)+128
	if s.held >= spoolBatch {
		return s.flush()
	}
	return nil
}

func (s *Spool) checkSpace() error {
	if s.size-s.checked < spoolCheckEvery {
		return nil
	}
	s.checked = s.size
	if free, err := s.free(); err == nil && free < min(s.size, spoolKeepsFree) {
		return command.ErrInvalidJob.With("the temporary copy of the source has reached %d MiB, and only %d MiB are free in %s: free some space, or use a longer prefix",
			s.size>>20, free>>20, filepath.Dir(s.data.Name()))
	}
	return nil
}

func (s *Spool) flush() error {
	if err := s.out.Flush(); err != nil {
		return err
	}
	pending := s.pending
	s.pending, s.held = pending[:0], 0
	slices.SortStableFunc(pending, func(a, b indexEntry) int { return strings.Compare(a.key, b.key) })
	return s.index.Update(func(tx *bbolt.Tx) error {
		keys, err := tx.CreateBucketIfNotExists(spoolBucket)
		for i := 0; i < len(pending) && err == nil; i++ {
			if p := &pending[i]; p.size == 0 {
				err = keys.Delete(indexKey(p.key))
			} else {
				err = keys.Put(indexKey(p.key), binary.AppendUvarint(binary.AppendUvarint(nil, p.offset), p.size))
			}
		}
		return err
	})
}

func (s *Spool) scan(from string, fn func(*Item) bool) error {
	return s.index.View(func(tx *bbolt.Tx) error {
		var (
			buffer []byte
			it     Item
		)
		c := tx.Bucket(spoolBucket).Cursor()
		for k, v := c.Seek(indexKey(from)); k != nil; k, v = c.Next() {
			f := bytesutil.Fields{Left: v}
			offset, size := int64(f.Uvarint()), int(f.Uvarint())
			buffer = slices.Grow(buffer[:0], size)[:size]
			if _, err := s.data.ReadAt(buffer, offset); err != nil {
				return err
			}
			f.Left = buffer
			if it = takeItem(&f, &Item{}); f.Failed() || !fn(&it) {
				return f.Err()
			}
		}
		return nil
	})
}

func (s *Spool) get(key string) (Item, error) {
	found := Item{Key: key, Deleted: true}
	err := s.scan(key, func(it *Item) bool {
		if it.Key == key {
			found = *it
		}
		return false
	})
	return found, err
}

func (s *Spool) read(ctx context.Context, q Query) (Page, error) {
	if err := ctx.Err(); err != nil {
		return Page{}, err
	}
	return q.evaluate(s)
}

// As returns the spool as a snapshot of another store at the given position. Closing the snapshot
// closes the spool. relist lists that store's keys a second time. It is called before a key is
// deleted at a target because the spool lacks it.
func (s *Spool) As(at HistoryPoint, relist Relist) *Snapshot {
	return &Snapshot{At: at, read: s.read, close: s.Close, relist: relist, ephemeral: s.ephemeral, lasting: s.lasting}
}

// Info implements Store.
func (s *Spool) Info(context.Context) (Info, error) {
	return Info{NoFlags: s.NoFlags, TTLs: s.ttls}, nil
}

// Snapshot implements Store.
func (s *Spool) Snapshot(context.Context, SnapshotOptions) (*Snapshot, error) {
	return &Snapshot{read: s.read}, nil
}

// Changes implements Store.
func (s *Spool) Changes(context.Context, ChangeQuery) (Changes, error) {
	return Changes{}, ErrNoHistory
}

// Apply implements Store.
func (s *Spool) Apply(context.Context, Batch) (Applied, error) {
	return Applied{}, command.ErrInvalidJob.With("a file cannot be the target of a transfer")
}
