package store

import (
	"bufio"
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/hashicorp/raft"

	"github.com/holdfast-db/holdfast/command"
)

// Replay calls fn for changes in the order in which they were made: those that an archive holds, then those of a journal.
// A change is valid during the call.
type Replay func(fn func(*command.Change) error) error

// Under passes on the changes of users' keys that begin with a prefix; with nil all changes, the cluster's own too.
func Under(prefix *string, fn func(*command.Change) error) func(*command.Change) error {
	return func(c *command.Change) error {
		if prefix != nil && (isSystem(c.Record.Key) || !strings.HasPrefix(c.Record.Key, *prefix)) {
			return nil
		}
		return fn(c)
	}
}

// ReplayArchive calls fn for each record of an archive, the cluster's own among them, as the change that made it. Nothing is
// known to be right before it returns: the checksums come last.
func ReplayArchive(r io.Reader, fn func(*command.Change) error) (ArchiveInfo, error) {
	var c command.Change
	a, err := readArchive(r, archiveTaker{
		begin: func(*ArchiveInfo) error { return nil },
		record: func(at position, rec *command.Record) error {
			c = command.Change{At: command.Position{Revision: at.rev, K: at.k}, Record: *rec}
			return fn(&c)
		},
	})
	return a.info, err
}

// ReadArchive is ReplayArchive for the keys of users, which come in the order of their last changes.
func ReadArchive(r io.Reader, fn func(command.Record) error) (ArchiveInfo, error) {
	return ReplayArchive(r, Under(new(""), func(c *command.Change) error { return fn(c.Record) }))
}

// ReadArchiveWithTimes is like ReadArchive, and also passes the second at which each key was first written. The time
// is zero if the file does not record it.
func ReadArchiveWithTimes(r io.Reader, fn func(rec command.Record, written time.Time) error) (ArchiveInfo, error) {
	var times writeTimesDecoder
	a, err := readArchive(r, archiveTaker{
		begin: func(*ArchiveInfo) error { return nil },
		times: func(encoded []byte) { times.runs.Left = encoded },
		record: func(_ position, rec *command.Record) error {
			var written time.Time
			if unix := times.next(); unix != 0 {
				written = time.Unix(unix, 0)
			}
			if isSystem(rec.Key) {
				return nil
			}
			return fn(*rec, written)
		},
	})
	return a.info, err
}

// WriteArchive writes an archive of the state that changes lead to, in bounded memory. Of info, which replay may still fill
// in, Cluster, Datacenter, Revision and Wall count; the rest is set on return.
//
// Each change names the one that it replaces. These are sorted, and the others are what holds in the end.
func WriteArchive(ctx context.Context, w io.Writer, info *ArchiveInfo, tmp Scratch, replay Replay) error {
	spool, err := newChangeSpool(tmp)
	if err != nil {
		return err
	}
	defer spool.close()
	if err := replay(func(c *command.Change) (err error) {
		if prev := (position{c.Prev.Revision, c.Prev.K}); !prev.zero() {
			b := prev.bytes()
			err = spool.sorter.add(textOf(b[:]), pointer{deleted: true})
		}
		if err == nil && !c.Deleted {
			err = spool.add(c)
		}
		return err
	}); err != nil {
		return err
	}
	replaced, err := tmp.Create()
	if err != nil {
		return err
	}
	defer replaced.Close()
	sorted := bufio.NewWriter(replaced)
	if err := spool.sorted(func(key []byte) error { _, err := sorted.Write(key); return err }); err != nil {
		return err
	}
	if err := sorted.Flush(); err != nil {
		return err
	}
	empty := ArchiveInfo{Format: archiveFormat, Cluster: info.Cluster, Datacenter: info.Datacenter, Revision: info.Revision, Wall: info.Wall}
	meta := raft.SnapshotMeta{Version: 1, ID: fmt.Sprintf("0-0-%d", info.Wall.UnixMilli())}
	return (&archiver{}).writeAll(empty, meta, func(uint64) io.Writer { return w }, func(fn func(position, *command.Record) error) error {
		*info = empty
		return spool.except(ctx, replaced.Reader(), func(c *change) error {
			info.count(&c.rec)
			return fn(c.at, &c.rec)
		})
	})
}

// SortChanges calls fn for changes of users' keys in the order of the keys, those of one key the oldest first, in bounded
// memory. The first call comes when replay has ended well. The changes are fn's to keep.
func SortChanges(tmp Scratch, replay Replay, fn func(command.Change) error) error {
	spool, err := newChangeSpool(tmp)
	if err != nil {
		return err
	}
	defer spool.close()
	var key []byte
	if err := replay(func(c *command.Change) error {
		key = binary.BigEndian.AppendUint64(append(append(key[:0], c.Record.Key...), 0), spool.size)
		if err := spool.sorter.add(textOf(key), pointer{deleted: true}); err != nil {
			return err
		}
		return spool.add(c)
	}); err != nil {
		return err
	}
	r := bufio.NewReaderSize(nil, 1<<10) // most changes take one call to the system
	return spool.sorted(func(key []byte) error {
		r.Reset(io.NewSectionReader(spool.file.file, int64(binary.BigEndian.Uint64(key[len(key)-8:])), int64(spool.size)))
		var c change
		wall, err := readSpooled(r, &c)
		if err != nil {
			return err
		}
		return fn(c.public(wall))
	})
}

// changeSpool keeps changes in a temporary file, each as its wall time (8) and what a page of history has of it, and beside
// them keys that are to be sorted.
type changeSpool struct {
	file   *TempFile
	out    *bufio.Writer
	size   uint64
	enc    []byte
	sorter keySorter
}

const spooledHead = 8 + changeHead

func newChangeSpool(tmp Scratch) (*changeSpool, error) {
	f, err := tmp.Create()
	if err != nil {
		return nil, err
	}
	return &changeSpool{file: f, out: bufio.NewWriterSize(f, 256<<10), sorter: keySorter{dir: tmp.Dir}}, nil
}

func (s *changeSpool) close() {
	s.file.Close()
	s.sorter.close()
}

func (s *changeSpool) add(public *command.Change) error {
	c := change{at: position{public.At.Revision, public.At.K}, deleted: public.Deleted, rec: public.Record}
	s.enc = c.encode(append(s.enc[:0], make([]byte, spooledHead)...), header{}, public.Author)
	c.seal(command.Lineage{})
	if !public.Wall.IsZero() {
		binary.BigEndian.PutUint64(s.enc, uint64(public.Wall.UnixNano()))
	}
	at := c.at.bytes()
	copy(s.enc[8:], at[:])
	binary.BigEndian.PutUint32(s.enc[8+positionSize:], uint32(len(c.enc)))
	s.size += uint64(len(s.enc))
	_, err := s.out.Write(s.enc)
	return err
}

// sorted ends the writing, and calls fn for the sorter's keys in order.
func (s *changeSpool) sorted(fn func(key []byte) error) error {
	if err := s.out.Flush(); err != nil {
		return err
	}
	return s.sorter.each(func(pointer []byte) error { return fn((&keyRun{pointer: pointer}).key()) })
}

// except calls fn for all changes but those at some positions, which come in order.
func (s *changeSpool) except(ctx context.Context, positions io.Reader, fn func(*change) error) error {
	changes, skipped := bufio.NewReaderSize(contextReader{ctx, s.file.Reader()}, 64<<10), bufio.NewReader(positions)
	var (
		c    change
		skip position
		b    = make([]byte, positionSize)
	)
	for {
		if _, err := readSpooled(changes, &c); err == io.EOF {
			return nil
		} else if err != nil {
			return err
		}
		for skip.less(c.at) {
			switch _, err := io.ReadFull(skipped, b); err {
			case nil:
				skip, _ = positionOf(b)
			case io.EOF:
				skip.rev = 1 << 63
			default:
				return err
			}
		}
		if skip != c.at {
			if err := fn(&c); err != nil {
				return err
			}
		}
	}
}

// readSpooled reads the next change into c, whose memory it uses again.
func readSpooled(r *bufio.Reader, c *change) (wall int64, err error) {
	head, err := r.Peek(spooledHead)
	if err != nil {
		return 0, err
	}
	at, _ := positionOf(head[8:][:positionSize])
	wall, size := int64(binary.BigEndian.Uint64(head)), int(binary.BigEndian.Uint32(head[8+positionSize:]))
	_, _ = r.Discard(spooledHead)
	enc := slices.Grow(c.enc[:0], size)[:size]
	if _, err := io.ReadFull(r, enc); err != nil {
		return 0, fmt.Errorf("read a temporary file: %w", err)
	}
	return wall, c.decode(at, enc, "")
}
