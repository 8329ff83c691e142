package raftlog

import (
	"encoding/binary"
	"fmt"
	"sync/atomic"

	"github.com/hashicorp/raft-wal/segment"
	"github.com/hashicorp/raft-wal/types"

	"github.com/holdfast-db/holdfast/internal/util/bytesutil"
)

// segmentWriter appends to a segment in raft-wal's format:
//
//	file header | writes
//
// where a write is its entries, the index of all of them if it filled the segment, and a commit
// with the checksum of all that since the commit before. raft-wal's own writer gathers a write in a
// buffer that grows by doubling, and keeps it as long as the segment: 64 MiB for each segment with a
// value of 32 MiB. This one hands large entries to the system from where they are.
//
// It reads while it appends; raft-wal serialises all else.
type segmentWriter struct {
	info  types.SegmentInfo
	file  types.WritableFile
	end   int64 // behind the last commit, 0 before the first one
	named bool  // the name of the file is durable
	// index is where the index begins, 0 while the segment takes entries.
	index uint64
	write segmentWrite // that is made, or was last
	// entries are the offsets of those that are committed. What it points to is never changed.
	entries atomic.Pointer[[]uint32]
}

var _ types.SegmentWriter = (*segmentWriter)(nil)

func newSegmentWriter(info types.SegmentInfo, file types.WritableFile) *segmentWriter {
	s := &segmentWriter{info: info, file: file}
	s.entries.Store(new([]uint32))
	return s
}

// resumeSegment is the writer of a segment that raft-wal has recovered as tail.
func resumeSegment(info types.SegmentInfo, file types.WritableFile, tail types.SegmentWriter) (*segmentWriter, error) {
	s := newSegmentWriter(info, file)
	last := tail.LastIndex()
	if last == 0 {
		return s, nil // its header is written again
	}
	end, err := walEnd(file, tail)
	if err != nil {
		return nil, err
	}
	if _, s.index, err = tail.Sealed(); err != nil {
		return nil, err
	}
	offsets := make([]uint32, 0, last+1-info.BaseIndex)
	for i := info.BaseIndex; i <= last; i++ {
		at, err := tail.(segmentOffsets).OffsetForFrame(i)
		if err != nil {
			return nil, fmt.Errorf("entry %d: %w", i, err)
		}
		offsets = append(offsets, at)
	}
	s.entries.Store(&offsets)
	s.end = end + walFrameHeader // the commit
	return s, nil
}

// segmentOffsets says where in its segment an entry is.
type segmentOffsets interface {
	OffsetForFrame(index uint64) (uint32, error)
}

// Close implements io.Closer.
func (s *segmentWriter) Close() error { return s.file.Close() }

// LastIndex implements types.SegmentWriter.
func (s *segmentWriter) LastIndex() uint64 {
	if n := len(*s.entries.Load()); n > 0 {
		return s.info.BaseIndex + uint64(n) - 1
	}
	return 0
}

// OffsetForFrame says where in the file an entry is.
func (s *segmentWriter) OffsetForFrame(index uint64) (uint32, error) {
	entries := *s.entries.Load()
	if index < s.info.MinIndex || index < s.info.BaseIndex || index-s.info.BaseIndex >= uint64(len(entries)) {
		return 0, types.ErrNotFound
	}
	return entries[index-s.info.BaseIndex], nil
}

// GetLog implements types.SegmentReader.
func (s *segmentWriter) GetLog(index uint64) (*types.PooledBuffer, error) {
	at, err := s.OffsetForFrame(index)
	if err != nil {
		return nil, err
	}
	var head [walFrameHeader]byte
	if _, err := s.file.ReadAt(head[:], int64(at)); err != nil {
		return nil, err
	}
	size := binary.LittleEndian.Uint32(head[4:])
	if head[0] != segment.FrameEntry || size > segment.MaxEntrySize {
		return nil, fmt.Errorf("%w: no entry at %d", types.ErrCorrupt, at)
	}
	b := make([]byte, size)
	if _, err := s.file.ReadAt(b, int64(at)+walFrameHeader); err != nil {
		return nil, err
	}
	return &types.PooledBuffer{Bs: b}, nil
}

// Sealed implements types.SegmentWriter.
func (s *segmentWriter) Sealed() (bool, uint64, error) { return s.index > 0, s.index, nil }

// Append implements types.SegmentWriter. The entries are durable on return.
func (s *segmentWriter) Append(entries []types.LogEntry) error {
	if len(entries) == 0 {
		return nil
	}
	if s.index > 0 {
		return types.ErrSealed
	}
	w := s.begin()
	offsets := *s.entries.Load()
	for _, e := range entries {
		if want := s.info.BaseIndex + uint64(len(offsets)); e.Index != want {
			return fmt.Errorf("entry %d where %d belongs in the segment", e.Index, want)
		}
		// Behind what readers see of it, also where the memory is the same.
		offsets = append(offsets, uint32(w.at()))
		w.frame(segment.FrameEntry, e.Data)
	}
	full := w.at()+walFrameHeader+4*int64(len(offsets)+len(offsets)%2) > int64(s.info.SizeLimit)
	return s.commit(w, offsets, full)
}

// ForceSeal implements types.SegmentWriter.
func (s *segmentWriter) ForceSeal() (uint64, error) {
	if s.index > 0 {
		return s.index, nil
	}
	err := s.commit(s.begin(), *s.entries.Load(), true)
	return s.index, err
}

func (s *segmentWriter) begin() *segmentWrite {
	w := &s.write
	*w = segmentWrite{file: s.file, done: s.end, buf: w.buf[:0]}
	if s.end == 0 {
		w.buf = binary.LittleEndian.AppendUint64(w.buf, walMagic)
		w.buf = binary.LittleEndian.AppendUint64(w.buf, s.info.BaseIndex)
		w.buf = binary.LittleEndian.AppendUint64(w.buf, s.info.ID)
		w.buf = binary.LittleEndian.AppendUint64(w.buf, s.info.Codec)
	}
	return w
}

// evictUnit is in what pieces a segment leaves the page cache once it is durable. Raft reads recent
// entries from memory and older ones rarely, so their pages would only displace those of the state;
// and the system fills a page that was just freed much faster than one it has to provide.
const evictUnit = 2 << 20

// commit ends a write, behind which the segment has entries at those offsets.
func (s *segmentWriter) commit(w *segmentWrite, offsets []uint32, seal bool) error {
	var index uint64
	if seal {
		index = uint64(w.at()) + walFrameHeader
		b := make([]byte, 0, 4*len(offsets))
		for _, at := range offsets {
			b = binary.LittleEndian.AppendUint32(b, at)
		}
		w.frame(segment.FrameIndex, b)
	}
	w.commit()
	if w.err != nil {
		return w.err
	}
	if err := s.sync(); err != nil {
		return err
	}
	if from, to := s.end&^(evictUnit-1), w.done&^(evictUnit-1); from < to {
		evict(s.file, from, to)
	}
	s.end, s.index = w.done, index
	s.entries.Store(&offsets)
	return nil
}

// sync makes what was written durable. raft-wal's first Sync covers the name of the file too.
func (s *segmentWriter) sync() error {
	if s.named {
		return syncData(s.file)
	}
	err := s.file.Sync()
	s.named = err == nil
	return err
}

// segmentWrite is a write on its way into the file.
type segmentWrite struct {
	file types.WritableFile
	done int64  // all before this has been handed to the system
	buf  []byte // follows it
	sum  uint32 // of all that was handed over
	err  error
}

// gatherBytes is how much of a write is gathered before it is handed to the system.
const gatherBytes = 256 << 10

// at is the offset of what is added next.
func (w *segmentWrite) at() int64 { return w.done + int64(len(w.buf)) }

// flush hands what was gathered to the system.
func (w *segmentWrite) flush() {
	w.pass(w.buf)
	w.buf = w.buf[:0]
}

func (w *segmentWrite) pass(b []byte) {
	w.sum = bytesutil.CRC32C(w.sum, b)
	if w.err == nil && len(b) > 0 {
		_, w.err = w.file.WriteAt(b, w.done)
	}
	w.done += int64(len(b))
}

// frame adds an entry or an index, with zeros to where the next frame may begin.
func (w *segmentWrite) frame(kind byte, data []byte) {
	w.head(kind, uint32(len(data)))
	if len(w.buf)+len(data) > gatherBytes {
		w.flush()
	}
	if len(data) > gatherBytes {
		w.pass(data)
	} else {
		w.buf = append(w.buf, data...)
	}
	for range -len(data) & (walFrameHeader - 1) {
		w.buf = append(w.buf, 0)
	}
}

func (w *segmentWrite) head(kind byte, v uint32) {
	w.buf = binary.LittleEndian.AppendUint32(append(w.buf, kind, 0, 0, 0), v)
}

// commit adds the commit, and hands all to the system.
func (w *segmentWrite) commit() {
	sum := bytesutil.CRC32C(w.sum, w.buf)
	w.head(segment.FrameCommit, sum)
	w.flush()
}
