package snapfile

import (
	"bufio"
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"slices"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/store/disk"
	"github.com/holdfast-db/holdfast/store/internal/keysort"
	"github.com/holdfast-db/holdfast/store/internal/pipe"
	"github.com/holdfast-db/holdfast/store/internal/schema"
)

// SortChanges calls fn for the replayed changes of user keys, sorted by key and then from oldest to
// newest, using bounded memory. The first call happens after replay has succeeded. fn may retain
// the changes.
func SortChanges(tmp disk.Scratch, replay Changes, fn func(command.Change) error) error {
	spool, err := newChangeSpool(tmp)
	if err != nil {
		return err
	}
	defer spool.file.Close()
	sorter := keysort.Sorter{Dir: tmp.Dir}
	defer sorter.Close()
	var key []byte
	if err := replay(func(c *command.Change) error {
		key = binary.BigEndian.AppendUint64(append(append(key[:0], c.Record.Key...), 0), spool.size)
		if err := sorter.AddKey(schema.StringOf(key)); err != nil {
			return err
		}
		return spool.add(c)
	}); err != nil {
		return err
	}
	if err := spool.out.Flush(); err != nil {
		return err
	}
	// Keys are often written in order, so the next change may be in the buffer already. The buffer
	// is small in case it is not.
	file, r, next := spool.file.Reader(), bufio.NewReaderSize(nil, 4<<10), int64(-1)
	return sorter.EachKey(func(key []byte) error {
		offset := int64(binary.BigEndian.Uint64(key[len(key)-8:]))
		if offset != next {
			r.Reset(io.NewSectionReader(file, offset, int64(spool.size)))
		}
		var c schema.Change
		wall, err := readSpooled(r, &c)
		if err != nil {
			return err
		}
		next = offset + int64(spooledHead+len(c.Enc))
		return fn(c.Public(wall))
	})
}

// changeSpool stores changes in a temporary file, each as its wall time (8 bytes) followed by an
// entry of a history page.
type changeSpool struct {
	file *disk.TempFile
	out  *bufio.Writer
	size uint64
	enc  []byte
}

const spooledHead = 8 + schema.ChangeHeadSize

func newChangeSpool(tmp disk.Scratch) (*changeSpool, error) {
	f, err := tmp.Create()
	if err != nil {
		return nil, err
	}
	return &changeSpool{file: f, out: bufio.NewWriterSize(f, 256<<10)}, nil
}

func (s *changeSpool) add(public *command.Change) error {
	c := schema.Change{At: schema.Position{Rev: public.At.Revision, K: public.At.K}, Deleted: public.Deleted, Rec: public.Record}
	s.enc = c.Encode(append(s.enc[:0], make([]byte, spooledHead)...), schema.Header{}, public.Author)
	c.Seal(command.Lineage{})
	if !public.Wall.IsZero() {
		binary.BigEndian.PutUint64(s.enc, uint64(public.Wall.UnixNano()))
	}
	at := c.At.Bytes()
	copy(s.enc[8:], at[:])
	binary.BigEndian.PutUint32(s.enc[8+schema.PositionSize:], uint32(len(c.Enc)))
	s.size += uint64(len(s.enc))
	_, err := s.out.Write(s.enc)
	return err
}

// each flushes the file, and calls fn for the record of each change in the order of add. The record
// is valid only during the call.
func (s *changeSpool) each(ctx context.Context, fn func(schema.Position, *command.Record) error) error {
	if err := s.out.Flush(); err != nil {
		return err
	}
	changes := bufio.NewReaderSize(pipe.WithContext(ctx, s.file.Reader()), 64<<10)
	var c schema.Change
	for {
		if _, err := readSpooled(changes, &c); err == io.EOF {
			return nil
		} else if err != nil {
			return err
		}
		if err := fn(c.At, &c.Rec); err != nil {
			return err
		}
	}
}

// readSpooled reads the next change into c, reusing c's buffer.
func readSpooled(r *bufio.Reader, c *schema.Change) (wall int64, err error) {
	head, err := r.Peek(spooledHead)
	if err != nil {
		return 0, err
	}
	at, _ := schema.DecodePosition(head[8:][:schema.PositionSize])
	wall, size := int64(binary.BigEndian.Uint64(head)), int(binary.BigEndian.Uint32(head[8+schema.PositionSize:]))
	_, _ = r.Discard(spooledHead)
	enc := slices.Grow(c.Enc[:0], size)[:size]
	if _, err := io.ReadFull(r, enc); err != nil {
		return 0, fmt.Errorf("read a temporary file: %w", err)
	}
	return wall, c.Decode(at, enc, "")
}
