package raftlog

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
	wal "github.com/hashicorp/raft-wal"
	walfs "github.com/hashicorp/raft-wal/fs"
	"github.com/hashicorp/raft-wal/metadb"
	"github.com/hashicorp/raft-wal/segment"
	"github.com/hashicorp/raft-wal/types"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/atomicfile"
	"github.com/holdfast-db/holdfast/internal/util/bytesutil"
	"github.com/holdfast-db/holdfast/store/boltfile"
	"github.com/holdfast-db/holdfast/store/disk"
)

// SegmentBytes is the size at which raft-wal starts a new segment file, and the space that it
// preallocates for each file. While the disk is full, segments are smaller, but at least
// MinSegmentBytes.
const (
	SegmentBytes    = 64 << 20
	MinSegmentBytes = 1 << 20
)

// The parts of raft-wal's file format that this package depends on.
const (
	walMagic      = 0x58eb6b0d
	walFileHeader = 32
	// walFrameHeader is the size of a frame header. It is also the size of a whole commit frame,
	// and the alignment of all frames.
	walFrameHeader = 8
	// walInUse is the key in raft-wal's stable store under which this package records the ID of the
	// newest segment that holds an entry.
	walInUse = "holdfast.segment-in-use"
)

// A walLog wraps raft-wal to fix five shortcomings:
//
//   - raft-wal does not verify what it reads, and a corrupt entry can crash the process. walCodec
//     adds a checksum to each entry.
//   - raft-wal treats any unparsable frame as a torn write and truncates the log there.
//     checkTornWrite reports corruption instead if complete writes follow.
//   - raft-wal assumes that a missing last segment was never created, and recreates it empty.
//     walTail records a segment as in use before its first entry is acknowledged, so checkWAL can
//     distinguish data loss from a crash.
//   - A crash between the append that fills a segment and the creation of the next segment leaves a
//     log that never accepts another entry. walMeta.Load repairs such a log.
//   - raft-wal does not close its segment table. Close does, so that the same process can reopen
//     the log.
type walLog struct {
	*wal.WAL
	meta  *walMeta
	files *walFiles

	storing sync.Mutex
	scratch *[]byte // the codec's buffer; guarded by storing
}

// openWAL opens or creates the log in dir. A crash during creation leaves a directory that can be
// opened again.
func openWAL(dir string, segmentBytes int, watched *disk.Disk, log hclog.Logger) (*walLog, error) {
	if err := os.Mkdir(dir, 0o700); err == nil {
		if err := atomicfile.Sync(filepath.Dir(dir)); err != nil {
			return nil, err
		}
	} else if !errors.Is(err, fs.ErrExist) {
		return nil, err
	}
	table := filepath.Join(dir, metadb.FileName)
	if err := errors.Join(boltfile.Verify(table), boltfile.CheckMetas(table)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("%s %w", metadb.FileName, err)
	}
	db := &metadb.BoltMetaDB{}
	files := &walFiles{Filer: segment.NewFiler(dir, walfs.New()), dir: dir, meta: db, disk: watched}
	meta := &walMeta{BoltMetaDB: db, files: files}
	codec := walCodec{scratch: new([]byte)}
	var w *wal.WAL
	err := boltfile.Guard(dir, func() (err error) {
		w, err = wal.Open(dir, wal.WithMetaStore(meta), wal.WithSegmentFiler(files),
			wal.WithCodec(codec), wal.WithSegmentSize(segmentBytes), wal.WithLogger(log.Named("wal")))
		return err
	})
	if err != nil {
		files.dropTail()
		meta.Close()
		return nil, err
	}
	return &walLog{WAL: w, meta: meta, files: files, scratch: codec.scratch}, nil
}

// StoreLogs implements raft.LogStore. raft-wal creates the next segment in the background and only
// logs a failure to do so, after which appends fail with wal.ErrSealed. StoreLogs returns the
// original cause instead.
func (w *walLog) StoreLogs(logs []*raft.Log) error {
	w.storing.Lock()
	defer w.storing.Unlock()
	*w.scratch = (*w.scratch)[:0]
	err := w.WAL.StoreLogs(logs)
	if why := w.files.createErr.Load(); why != nil && errors.Is(err, wal.ErrSealed) {
		return fmt.Errorf("start a segment: %w", *why)
	}
	return err
}

// StoreLog implements raft.LogStore.
func (w *walLog) StoreLog(log *raft.Log) error { return w.StoreLogs([]*raft.Log{log}) }

// Close closes the log and its segment table.
func (w *walLog) Close() error { return cmp.Or(w.WAL.Close(), w.meta.Close()) }

// walCodec encodes an entry in raft-wal's binary format, in a single buffer, followed by a CRC-32C
// (4 bytes, big endian).
type walCodec struct {
	binary wal.BinaryCodec
	// scratch, if not nil, is a reusable buffer for the entries of one append. Reuse is safe
	// because segmentWriter does not retain entries.
	scratch *[]byte
}

// maxScratch is the total size up to which the entries of one append are encoded without
// allocating.
const maxScratch = 2 << 20

// reserve returns an empty slice with a capacity of size bytes.
func (c walCodec) reserve(size int) []byte {
	if c.scratch == nil || len(*c.scratch)+size > maxScratch {
		return make([]byte, 0, size)
	}
	from := len(*c.scratch)
	*c.scratch = slices.Grow(*c.scratch, size)[:from+size]
	return (*c.scratch)[from : from : from+size]
}

const walCodecID = wal.FirstExternalCodecID + 1

// ID implements wal.Codec. raft-wal checks this ID when it opens a segment, but records its default
// codec's ID in the segments that it creates. walMeta and walFiles correct that.
func (walCodec) ID() uint64 { return walCodecID }

// Encode implements wal.Codec.
func (c walCodec) Encode(l *raft.Log, w io.Writer) error {
	b, err := appendEntry(c.reserve(len(l.Data)+len(l.Extensions)+entryOverhead), l)
	if err != nil {
		return err
	}
	b = binary.BigEndian.AppendUint32(b, bytesutil.CRC32C(0, b))
	if buf, ok := w.(*bytes.Buffer); ok && buf.Cap() == 0 {
		*buf = *bytes.NewBuffer(b) // avoids another copy
		return nil
	}
	_, err = w.Write(b)
	return err
}

// appendEntry appends an entry to b in raft-wal's binary format.
func appendEntry(b []byte, l *raft.Log) ([]byte, error) {
	b = binary.AppendUvarint(b, l.Index)
	b = binary.AppendUvarint(b, l.Term)
	b = binary.AppendUvarint(b, uint64(l.Type))
	b = binary.AppendUvarint(b, uint64(len(l.Data)))
	b = bytesutil.AppendLarge(b, l.Data)
	b = binary.AppendUvarint(b, uint64(len(l.Extensions)))
	b = append(b, l.Extensions...)
	return l.AppendedAt.AppendBinary(b)
}

// Decode implements wal.Codec.
func (c walCodec) Decode(b []byte, l *raft.Log) error {
	n := len(b) - 4
	if n < 0 || binary.BigEndian.Uint32(b[n:]) != bytesutil.CRC32C(0, b[:n]) {
		return command.ErrCorrupt.With("an entry of the Raft log does not match its checksum")
	}
	return c.binary.Decode(b[:n], l)
}

// walMeta wraps raft-wal's segment table. It repairs a full last segment when the table is loaded.
type walMeta struct {
	*metadb.BoltMetaDB
	files *walFiles
}

// CommitState implements types.MetaStore.
func (m *walMeta) CommitState(state types.PersistentState) error {
	for i := range state.Segments {
		s := &state.Segments[i]
		s.Codec = walCodecID
		if i == len(state.Segments)-1 && s.SealTime.IsZero() {
			s.SizeLimit = m.files.limit(s.ID, s.SizeLimit)
		}
	}
	return boltfile.Guard(metadb.FileName, func() error { return m.BoltMetaDB.CommitState(state) })
}

// Load reads the segment table. If the last segment is full but not marked as sealed, Load copies
// its entries to a larger segment, which replaces it atomically. Marking it as sealed would be
// unsafe, because the file does not reveal whether its index was written completely.
func (m *walMeta) Load(dir string) (types.PersistentState, error) {
	state, err := m.BoltMetaDB.Load(dir)
	if err != nil || len(state.Segments) == 0 {
		return state, err
	}
	last := &state.Segments[len(state.Segments)-1]
	m.files.newest.id, m.files.newest.limit = last.ID, last.SizeLimit
	if !last.SealTime.IsZero() {
		return state, nil
	}

	tail, err := m.files.RecoverTail(*last)
	if errors.Is(err, fs.ErrNotExist) {
		return state, nil // raft-wal creates it
	}
	if err != nil {
		return state, err
	}
	full, _, err := tail.Sealed()
	if err != nil || !full {
		m.files.tail, m.files.tailID = tail, last.ID
		return state, err
	}

	defer tail.Close()
	fi, err := os.Stat(filepath.Join(dir, segment.FileName(*last)))
	if err != nil {
		return state, err
	}
	longer := types.SegmentInfo{
		ID:         state.NextSegmentID,
		BaseIndex:  last.MinIndex,
		MinIndex:   last.MinIndex,
		SizeLimit:  uint32(fi.Size()) + 1<<20,
		Codec:      walCodecID,
		CreateTime: time.Now(),
	}
	m.files.newest.id, m.files.newest.limit = longer.ID, longer.SizeLimit
	if err := m.files.copySegment(longer, tail); err != nil {
		return state, fmt.Errorf("repair full segment: %w", err)
	}

	state.NextSegmentID++
	*last = longer
	return state, m.CommitState(state)
}

// walFiles creates, opens and deletes raft-wal's segment files.
type walFiles struct {
	*segment.Filer
	dir  string
	meta *metadb.BoltMetaDB
	disk *disk.Disk
	// tail caches the last segment that walMeta.Load recovered, until wal.Open asks for it through
	// RecoverTail.
	tail   types.SegmentWriter
	tailID uint64
	// newest holds the ID and size limit of the newest segment. It needs no lock, because raft-wal
	// serializes the calls that create segments.
	newest struct {
		id    uint64
		limit uint32
	}
	// createErr is the error from the last attempt to create a segment, or nil if that succeeded.
	createErr atomic.Pointer[error]
}

// limit returns the size for the segment with the given ID. That is normally the wanted size. It is
// less while the disk is full, so that a segment can still be created for elections and deletes.
// Repeated calls for the same segment never return more than the first call did.
func (f *walFiles) limit(id uint64, wanted uint32) uint32 {
	if f.newest.limit == 0 || f.newest.id != id {
		f.newest.id, f.newest.limit = id, wanted
		if left, full := f.disk.SpaceLeft(); full {
			f.newest.limit = uint32(min(uint64(wanted), max(left/8, MinSegmentBytes)))
		}
	}
	return min(wanted, f.newest.limit)
}

// Create implements types.SegmentFiler.
func (f *walFiles) Create(info types.SegmentInfo) (types.SegmentWriter, error) {
	info.Codec, info.SizeLimit = walCodecID, f.limit(info.ID, info.SizeLimit)
	var file types.WritableFile
	err := atomicfile.RetryScarce(func() (err error) {
		if file, err = walfs.New().Create(f.dir, segment.FileName(info), uint64(info.SizeLimit)); atomicfile.Scarce(err) {
			_ = f.Filer.Delete(info.BaseIndex, info.ID) // remove a partly created file
		}
		return err
	})
	if err != nil {
		f.createErr.Store(&err)
		return nil, err
	}
	f.createErr.Store(nil)
	f.disk.WatchPath(filepath.Join(f.dir, segment.FileName(info)))
	return &walTail{SegmentWriter: newSegmentWriter(info, file), id: info.ID, meta: f.meta}, nil
}

// Open implements types.SegmentFiler.
func (f *walFiles) Open(info types.SegmentInfo) (types.SegmentReader, error) {
	f.disk.WatchPath(filepath.Join(f.dir, segment.FileName(info)))
	return f.Filer.Open(info)
}

// Delete implements types.SegmentFiler.
func (f *walFiles) Delete(baseIndex, id uint64) error {
	f.disk.UnwatchPath(filepath.Join(f.dir, segment.FileName(types.SegmentInfo{BaseIndex: baseIndex, ID: id})))
	return f.Filer.Delete(baseIndex, id)
}

// RecoverTail implements types.SegmentFiler. It also completes the steps that a crash right after
// Create may have skipped: extending the file to its full size, and syncing the directory.
func (f *walFiles) RecoverTail(info types.SegmentInfo) (types.SegmentWriter, error) {
	if f.tail != nil && f.tailID == info.ID {
		tail := f.tail
		f.tail = nil
		return tail, nil
	}
	path := filepath.Join(f.dir, segment.FileName(info))
	fi, err := os.Stat(path)
	if err != nil {
		return nil, err
	}
	if fi.Size() < int64(info.SizeLimit) {
		if err := os.Truncate(path, int64(info.SizeLimit)); err != nil {
			return nil, err
		}
	}
	if err := atomicfile.Sync(f.dir); err != nil {
		return nil, err
	}
	f.disk.WatchPath(path)
	w, err := f.resume(info, path)
	if err != nil {
		return nil, err
	}
	noted, err := f.meta.GetStable([]byte(walInUse))
	if err != nil {
		w.Close()
		return nil, err
	}
	t := &walTail{SegmentWriter: w, id: info.ID, meta: f.meta, marked: isInUse(noted, info.ID)}
	if w.LastIndex() > 0 {
		// A crash may have happened between the first append and markInUse. The entries may be
		// acknowledged from now on, so mark the segment.
		if err := t.markInUse(); err != nil {
			w.Close()
			return nil, err
		}
	}
	return t, nil
}

// resume lets raft-wal find the end of the last segment, and returns a segmentWriter that continues
// from there.
func (f *walFiles) resume(info types.SegmentInfo, path string) (types.SegmentWriter, error) {
	all := info
	all.MinIndex = info.BaseIndex // deleted entries at the front still have slots in the index
	found, err := f.Filer.RecoverTail(all)
	if err != nil {
		return nil, err
	}
	defer found.Close()
	if err := checkTornWrite(path, found); err != nil {
		return nil, err
	}
	file, err := walfs.New().OpenWriter(f.dir, segment.FileName(info))
	if err != nil {
		return nil, err
	}
	w, err := resumeSegment(info, file, found)
	if err != nil {
		file.Close()
		return nil, err
	}
	return w, nil
}

// walEnd returns the file offset just after the last entry that raft-wal recovered in tail. That
// entry is followed by a commit frame, or by an index frame and a commit frame if the segment is
// full.
func walEnd(b io.ReaderAt, tail types.SegmentWriter) (int64, error) {
	last := tail.LastIndex()
	if last == 0 {
		return walFileHeader, nil
	}
	o, ok := tail.(segmentOffsets)
	if !ok {
		return 0, errors.New("raft-wal does not expose entry offsets")
	}
	off, err := o.OffsetForFrame(last)
	if err != nil {
		return 0, err
	}
	var head [walFrameHeader]byte
	if _, err := b.ReadAt(head[:], int64(off)); err != nil {
		return 0, err
	}
	return int64(off) + walFrameSize(head[:]), nil
}

// walFrameSize returns the total size of a frame, given its header. A commit frame has no body, and
// holds a checksum in place of the length.
func walFrameSize(head []byte) int64 {
	if head[0] == segment.FrameCommit {
		return walFrameHeader
	}
	size := int64(binary.LittleEndian.Uint32(head[4:]))
	return walFrameHeader + (size+walFrameHeader-1)/walFrameHeader*walFrameHeader
}

// checkTornWrite returns an error if a complete write follows the point at which raft-wal considers
// the segment to end.
//
// A write starts only after the previous write is durable. A complete later write therefore proves
// that the unparsable data was once durable and is now corrupt. A crash cannot produce this
// pattern. It leaves only parts of the last write, or the tail of a torn write whose start was
// overwritten, and their checksums do not match.
func checkTornWrite(path string, tail types.SegmentWriter) error {
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	defer f.Close()
	end, err := walEnd(f, tail)
	if err != nil {
		return err
	}
	used, err := usedEnd(f, end)
	if err != nil {
		return err
	}
	rest := make([]byte, used-end+walFrameHeader) // the last checksum may end in zeros
	if _, err := f.ReadAt(rest[:used-end], end); err != nil {
		return err
	}
	for at := 0; at+walFrameHeader <= len(rest); at += walFrameHeader {
		if rest[at] == segment.FrameCommit && completeWrite(rest[at+walFrameHeader:]) {
			return command.ErrCorrupt.With("entry %d cannot be read, but intact entries follow it", tail.LastIndex()+1)
		}
	}
	return nil
}

// sizeFrom returns the size of f or the given offset, whichever is larger.
func sizeFrom(f *os.File, from int64) (int64, error) {
	fi, err := f.Stat()
	if err != nil {
		return 0, err
	}
	return max(fi.Size(), from), nil
}

// usedEnd returns the offset just after the last nonzero byte of f. The result is never less than
// the offset passed as from. Segments are preallocated and so consist mostly of zeros. usedEnd does
// not read regions that were never written.
func usedEnd(f *os.File, from int64) (int64, error) {
	end, err := dataEnd(f, from)
	if err != nil {
		return 0, err
	}
	piece := make([]byte, 256<<10)
	for end > from {
		begin := max(from, end-int64(len(piece)))
		b := piece[:end-begin]
		if _, err := f.ReadAt(b, begin); err != nil {
			return 0, err
		}
		if b = bytes.TrimRight(b, "\x00"); len(b) > 0 {
			return begin + int64(len(b)), nil
		}
		end = begin
	}
	return from, nil
}

// completeWrite reports whether b starts with one or more frames followed by a commit frame whose
// checksum matches them.
func completeWrite(b []byte) bool {
	for at := int64(0); at+walFrameHeader <= int64(len(b)); {
		head := b[at : at+walFrameHeader]
		switch head[0] {
		case segment.FrameEntry, segment.FrameIndex:
			at += walFrameSize(head)
		case segment.FrameCommit:
			return at > 0 && binary.LittleEndian.Uint32(head[4:]) == bytesutil.CRC32C(0, b[:at])
		default:
			return false
		}
	}
	return false
}

// dropTail closes the cached tail segment if raft-wal never asked for it.
func (f *walFiles) dropTail() {
	if f.tail != nil {
		f.tail.Close()
		f.tail = nil
	}
}

// copySegment durably copies the entries of an existing segment into a new segment described by
// info.
func (f *walFiles) copySegment(info types.SegmentInfo, from types.SegmentWriter) error {
	if err := f.Delete(info.BaseIndex, info.ID); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err // cannot remove the file of an earlier attempt
	}
	to, err := f.Create(info)
	if err != nil {
		return err
	}
	defer to.Close()
	const batchBytes = 1 << 20
	var batch []types.LogEntry
	size := 0
	for i := info.BaseIndex; i <= from.LastIndex(); i++ {
		raw, err := from.GetLog(i)
		if err != nil {
			return err
		}
		batch = append(batch, types.LogEntry{Index: i, Data: bytes.Clone(raw.Bs)})
		size += len(raw.Bs)
		raw.Close()
		if size < batchBytes && i < from.LastIndex() {
			continue
		}
		if err := to.Append(batch); err != nil {
			return err
		}
		batch, size = batch[:0], 0
	}
	return nil
}

// walTail wraps the segment that receives appends. It records the segment as in use (see walInUse)
// before the first append returns. raft-wal serializes the calls.
type walTail struct {
	types.SegmentWriter
	id     uint64
	meta   *metadb.BoltMetaDB
	marked bool
}

// Append implements types.SegmentWriter.
func (t *walTail) Append(entries []types.LogEntry) error {
	if err := t.SegmentWriter.Append(entries); err != nil {
		return err
	}
	return t.markInUse()
}

func (t *walTail) markInUse() error {
	if t.marked {
		return nil
	}
	if err := boltfile.Guard(metadb.FileName, func() error {
		return t.meta.SetStable([]byte(walInUse), binary.BigEndian.AppendUint64(nil, t.id))
	}); err != nil {
		return fmt.Errorf("mark segment as in use: %w", err)
	}
	t.marked = true
	return nil
}

// isInUse reports whether mark, the value stored under walInUse, names the segment id.
func isInUse(mark []byte, id uint64) bool {
	if len(mark) != 8 {
		return mark != nil && id == 0
	}
	return binary.BigEndian.Uint64(mark) == id
}

// segmentTable holds the contents of raft-wal's segment table.
type segmentTable struct {
	state types.PersistentState
	raw   []byte // the stored JSON encoding of state
	inUse []byte // the value of walInUse; nil if it is not set
}

// readSegmentTable reads the segment table of the log in dir without taking a lock.
func readSegmentTable(dir string) (t segmentTable, err error) {
	f, err := boltfile.Open(filepath.Join(dir, metadb.FileName))
	if err != nil {
		return t, err
	}
	defer f.Close()
	if t.raw, err = f.Get(metadb.MetaBucket, metadb.MetaKey); err != nil {
		return t, err
	}
	if err := json.Unmarshal(t.raw, &t.state); err != nil {
		return t, err
	}
	t.inUse, err = f.Get(metadb.StableBucket, walInUse)
	return t, err
}

// checkWAL returns an error if a raft-wal directory lacks its segment table, or if a segment in
// that table is missing or truncated. It writes nothing and takes no lock.
func checkWAL(dir string) error {
	fi, err := os.Stat(dir)
	if err != nil {
		return err
	}
	if !fi.IsDir() {
		return errors.New("is not a directory")
	}
	table, err := readSegmentTable(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("is missing its segment table, %s", metadb.FileName)
	}
	if err != nil {
		return fmt.Errorf("has an invalid segment table: %s %w", metadb.FileName, disk.Plain(err))
	}
	for _, s := range table.state.Segments {
		open := s.SealTime.IsZero()
		if open && !isInUse(table.inUse, s.ID) {
			continue // the segment holds no entries yet, so it may be missing
		}
		if err := checkWALSegment(dir, s); err != nil {
			return err
		}
	}
	return nil
}

func checkWALSegment(dir string, s types.SegmentInfo) error {
	name := segment.FileName(s)
	f, err := os.Open(filepath.Join(dir, name))
	if errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("is missing segment %s", name)
	}
	if err != nil {
		return err
	}
	defer f.Close()
	fi, err := f.Stat()
	if err != nil {
		return err
	}
	// A sealed segment ends with the index of its entries. An unsealed segment is preallocated to
	// its full size.
	least := int64(s.SizeLimit)
	if !s.SealTime.IsZero() {
		least = walFileHeader
		if s.IndexStart > 0 && s.MaxIndex >= s.BaseIndex {
			least = int64(s.IndexStart) + 4*int64(s.MaxIndex-s.BaseIndex+1)
		}
	}
	if fi.Size() < least {
		return fmt.Errorf("has a truncated segment: %s has %d bytes, expected at least %d", name, fi.Size(), least)
	}
	var head [walFileHeader]byte
	if _, err := io.ReadFull(f, head[:]); err != nil {
		return err
	}
	if binary.LittleEndian.Uint32(head[:]) != walMagic ||
		binary.LittleEndian.Uint64(head[8:]) != s.BaseIndex || binary.LittleEndian.Uint64(head[16:]) != s.ID {
		return fmt.Errorf("has a segment whose header does not match its name: %s", name)
	}
	return nil
}
