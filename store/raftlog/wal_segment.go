package raftlog

import (
	"encoding/binary"
	"fmt"
	"sync/atomic"

	"github.com/hashicorp/raft-wal/segment"
	"github.com/hashicorp/raft-wal/types"

	"github.com/holdfast-db/holdfast/internal/util/bytesutil"
)

// segmentWriter appends to a segment file in raft-wal's format, which is a file header followed by
// a sequence of writes. Each write consists of entry frames, an index frame if the write fills the
// segment, and a commit frame with the checksum of everything since the previous commit.
//
// It replaces raft-wal's own writer, which collects each write in a buffer that grows by doubling
// and lives as long as the segment. That buffer takes 64 MiB for each segment that holds a 32 MiB
// value. segmentWriter writes large entries without copying them.
//
// Reads may run concurrently with an append. raft-wal serializes all other calls.
type segmentWriter struct {
	info      types.SegmentInfo
	file      types.WritableFile
	end       int64 // offset after the last commit; 0 before the first
	zeroed    int64 // offset up to which zeroAhead has written
	dirSynced bool  // the file's directory entry is durable
	// index is the offset of the segment's index, or 0 until the segment is sealed.
	index uint64
	write segmentWrite // the current or most recent write
	// entries holds the file offsets of the committed entries. A published slice is never modified.
	entries atomic.Pointer[[]uint32]
}

var _ types.SegmentWriter = (*segmentWriter)(nil)

func newSegmentWriter(info types.SegmentInfo, file types.WritableFile) *segmentWriter {
	s := &segmentWriter{info: info, file: file}
	s.entries.Store(new([]uint32))
	return s
}

// resumeSegment returns a writer that continues the segment that raft-wal has recovered as tail.
func resumeSegment(info types.SegmentInfo, file types.WritableFile, tail types.SegmentWriter) (*segmentWriter, error) {
	s := newSegmentWriter(info, file)
	last := tail.LastIndex()
	if last == 0 {
		return s, nil // the first append rewrites the header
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
	s.end = end + walFrameHeader // skip the commit frame
	return s, nil
}

// segmentOffsets is implemented by segment writers that can report the file offset of an entry.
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

// OffsetForFrame returns the file offset of the entry at index.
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
			return fmt.Errorf("got entry %d, but the segment expects entry %d", e.Index, want)
		}
		// This may share the array with concurrent readers, but it only writes beyond the length
		// that they see.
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

// evictUnit is the granularity at which durable segment data is evicted from the page cache. Raft
// reads recent entries from memory and rarely reads older ones, so their pages would only displace
// pages of the state file. The kernel also fills a recently freed page much faster than one that it
// must first obtain.
const evictUnit = 2 << 20

// commit completes and syncs the write w, adding the index if seal is set. It then publishes
// offsets, the offsets of all entries in the segment, to readers.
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
	if !seal {
		s.zeroAhead(w.done)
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

// zeroAhead applies only to writes of these sizes. Smaller ones rarely begin a new block, and for larger
// ones the zeros would cost more than they save.
const minZeroedWrite, maxZeroedWrite = 1 << 10, 32 << 10

var zeros [256 << 10]byte

// zeroAhead writes zeros after the current write, which ends at the given offset. The preallocated file already
// reads as zeros, but the first sync of each of its blocks must also update the file system's metadata.
// One such sync thus makes many later ones cheaper.
func (s *segmentWriter) zeroAhead(end int64) {
	size, room := end-s.end, int64(s.info.SizeLimit)-end
	if end < s.zeroed || room <= 0 || size < minZeroedWrite || size > maxZeroedWrite {
		return
	}
	n, _ := s.file.WriteAt(zeros[:min(room, int64(len(zeros)))], end) // a failure changes no data
	s.zeroed = end + int64(n)
}

// sync makes the written data durable. The first call uses raft-wal's Sync, which also syncs the
// directory entry.
func (s *segmentWriter) sync() error {
	if s.dirSynced {
		return syncData(s.file)
	}
	err := s.file.Sync()
	s.dirSynced = err == nil
	return err
}

// segmentWrite buffers and checksums one write to a segment file.
type segmentWrite struct {
	file types.WritableFile
	done int64  // file offset up to which data has been written
	buf  []byte // buffered data, to be written at done
	sum  uint32 // checksum of this write's data up to done
	err  error
}

// writeBufferSize is the number of bytes that a segmentWrite buffers before it writes to the file.
const writeBufferSize = 256 << 10

// at returns the file offset at which the next frame will start.
func (w *segmentWrite) at() int64 { return w.done + int64(len(w.buf)) }

// flush writes the buffered data to the file.
func (w *segmentWrite) flush() {
	w.writeOut(w.buf)
	w.buf = w.buf[:0]
}

func (w *segmentWrite) writeOut(b []byte) {
	w.sum = bytesutil.CRC32C(w.sum, b)
	if w.err == nil && len(b) > 0 {
		_, w.err = w.file.WriteAt(b, w.done)
	}
	w.done += int64(len(b))
}

// frame adds an entry or index frame, padded with zeros to the frame alignment.
func (w *segmentWrite) frame(kind byte, data []byte) {
	w.head(kind, uint32(len(data)))
	if len(w.buf)+len(data) > writeBufferSize {
		w.flush()
	}
	if len(data) > writeBufferSize {
		w.writeOut(data)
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

// commit adds the commit frame and flushes the buffer.
func (w *segmentWrite) commit() {
	sum := bytesutil.CRC32C(w.sum, w.buf)
	w.head(segment.FrameCommit, sum)
	w.flush()
}
