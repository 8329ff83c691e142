package store

import (
	"archive/tar"
	"bufio"
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/hashicorp/raft"
	"github.com/klauspost/compress/gzip"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/bytesutil"
	"github.com/holdfast-db/holdfast/store/disk"
	"github.com/holdfast-db/holdfast/store/internal/keysort"
	"github.com/holdfast-db/holdfast/store/internal/pipe"
	"github.com/holdfast-db/holdfast/store/internal/schema"
)

// maxSmallFileSize limits the entries of a snapshot file other than state.bin.
const maxSmallFileSize = 1 << 20

// CheckSnapshot reads and verifies a whole snapshot file. It returns a description of the contents
// and the decoded meta.json. The keys of a large file are sorted in temporary files in the
// directory tmp, or in the system's temporary directory if tmp is empty.
//
// It returns command.ErrArchive if the file could not be restored, and passes on errors from r.
func CheckSnapshot(r io.Reader, tmp string) (SnapshotInfo, raft.SnapshotMeta, error) {
	return checkSnapshot(r, tmp, func(schema.Position, *command.Record) error { return nil })
}

// checkSnapshot is like CheckSnapshot, but also passes each record to visit.
func checkSnapshot(r io.Reader, tmp string, visit func(schema.Position, *command.Record) error) (SnapshotInfo, raft.SnapshotMeta, error) {
	keys := keysort.Sorter{Dir: tmp}
	defer keys.Close()
	a, err := readSnapshot(r, snapshotVisitor{
		begin: func(*SnapshotInfo) error { return nil },
		record: func(at schema.Position, rec *command.Record) error {
			return cmp.Or(keys.AddKey(rec.Key), visit(at, rec))
		},
	})
	if err == nil {
		err = keys.Each(func([]byte) error { return nil })
	}
	return a.info, a.meta, err
}

// spooledSnapshot is a verified snapshot file that is held in a temporary file.
type spooledSnapshot struct {
	file   *os.File // positioned at the start
	sum    [sha256.Size]byte
	info   SnapshotInfo
	meta   raft.SnapshotMeta
	totals restoredTotals
}

// spool copies a snapshot file from r to a temporary file, verifies it, and then calls use. The
// temporary file is deleted when spool returns.
//
// It returns command.ErrArchive or command.ErrDiskFull, and passes on errors from r, use and the
// context unchanged.
func (s *State) spool(ctx context.Context, r io.Reader, use func(*spooledSnapshot) error) error {
	scratch, err := s.Scratch()
	if err != nil {
		return err
	}
	subdir, room := scratch.Dir, scratch.Room // leaves room for a merged second file
	spool, err := disk.CreateUnlinked(subdir)
	if err != nil {
		return err
	}
	defer spool.Close()
	a, sum, limited := &spooledSnapshot{file: spool}, sha256.New(), &io.LimitedReader{R: pipe.WithContext(ctx, r), N: room + 1}
	a.info, a.meta, err = checkSnapshot(io.TeeReader(limited, io.MultiWriter(spool, sum)), subdir, a.totals.add)
	switch {
	case limited.N == 0:
		return command.ErrDiskFull.With("this node does not have enough disk space for the snapshot file: %d MiB are available", room>>20)
	case errors.Is(err, command.ErrArchive):
		_, _ = io.Copy(io.Discard, limited) // most clients read the response only after sending
		return err
	case err != nil:
		return err
	}
	if _, err := spool.Seek(0, io.SeekStart); err != nil {
		return err
	}
	sum.Sum(a.sum[:0])
	a.totals.locks.inherit(a.info.Locks)
	return use(a)
}

// snapshotVisitor holds the callbacks that receive the contents of a snapshot file.
type snapshotVisitor struct {
	begin func(*SnapshotInfo) error
	// record receives the next record, which is valid only during the call.
	record func(at schema.Position, rec *command.Record) error
	// times, if set, receives snapshotHeader.WriteTimes before the first record.
	times func(encoded []byte)
}

// snapshotReader reads one snapshot file.
type snapshotReader struct {
	to   snapshotVisitor
	info SnapshotInfo
	meta raft.SnapshotMeta
	buf  []byte
}

// sourceReader remembers the error of the underlying reader, so that an I/O error is not mistaken
// for an invalid snapshot file.
type sourceReader struct {
	io.Reader
	err error
}

func (r *sourceReader) Read(b []byte) (int, error) {
	n, err := r.Reader.Read(b)
	if err != nil && err != io.EOF {
		r.err = err
	}
	return n, err
}

// readSnapshot passes the contents of a snapshot file to a visitor. It rejects any input that
// Archive could not have written. The checksums are at the end of the file, so the visitor must not
// trust the data until readSnapshot has returned without an error.
func readSnapshot(r io.Reader, to snapshotVisitor) (*snapshotReader, error) {
	source := &sourceReader{Reader: r}
	a := &snapshotReader{}
	var visitErr error
	a.to = snapshotVisitor{
		times: to.times,
		begin: func(i *SnapshotInfo) error { visitErr = to.begin(i); return visitErr },
		record: func(at schema.Position, rec *command.Record) error {
			visitErr = to.record(at, rec)
			return visitErr
		},
	}
	err := a.read(bufio.NewReaderSize(source, 64<<10))
	var known *command.Error
	switch {
	case err == nil:
	case visitErr != nil:
		err = visitErr
	case source.err != nil:
		err = source.err
	case errors.As(err, &known):
	case errors.Is(err, io.ErrUnexpectedEOF), errors.Is(err, io.EOF):
		err = command.ErrArchive.With("it is cut short")
	default:
		err = command.ErrArchive.With("%v", err)
	}
	return a, err
}

func (a *snapshotReader) read(r *bufio.Reader) error {
	zip, err := gzip.NewReader(r)
	if err != nil {
		return err
	}
	zip.Multistream(false)
	if err := pipe.Run(pipe.From(zip), a.readFiles); err != nil {
		return err
	}
	if _, err := r.ReadByte(); !errors.Is(err, io.EOF) {
		return cmp.Or(err, error(command.ErrArchive.With("something follows it")))
	}
	return nil
}

// readFiles reads the uncompressed tar stream of a snapshot file.
func (a *snapshotReader) readFiles(zip io.Reader) error {
	files := tar.NewReader(zip)
	var sums strings.Builder
	for _, f := range []struct {
		name string
		read func(r io.Reader, size int64) error
	}{{snapshotMetaFile, a.readMeta}, {snapshotStateFile, a.readState}} {
		size, err := nextFile(files, f.name)
		if err != nil {
			return err
		}
		sum := sha256.New()
		if err := f.read(io.TeeReader(files, sum), size); err != nil {
			return err
		}
		fmt.Fprintf(&sums, "%x  %s\n", sum.Sum(nil), f.name)
	}
	size, err := nextFile(files, snapshotSumsFile)
	if err != nil {
		return err
	}
	if b, err := readSmall(files, size); err != nil {
		return err
	} else if string(b) != sums.String() {
		return command.ErrArchive.With("its checksums do not match")
	}
	switch _, err := files.Next(); {
	case err == nil:
		return command.ErrArchive.With("something follows %s", snapshotSumsFile)
	case !errors.Is(err, io.EOF):
		return err
	}
	if n, err := io.Copy(io.Discard, io.LimitReader(zip, maxSmallFileSize)); err != nil {
		return err
	} else if n == maxSmallFileSize {
		return command.ErrArchive.With("something follows the tar file in it")
	}
	return nil
}

// nextFile advances to the next tar entry, which must have the given name, and returns its size.
func nextFile(files *tar.Reader, name string) (size int64, err error) {
	switch h, err := files.Next(); {
	case errors.Is(err, io.EOF):
		return 0, command.ErrArchive.With("%s is missing", name)
	case err != nil:
		return 0, err
	case h.Name != name || h.Typeflag != tar.TypeReg:
		return 0, command.ErrArchive.With("%q stands where %s should be", h.Name, name)
	default:
		return h.Size, nil
	}
}

func readSmall(r io.Reader, size int64) ([]byte, error) {
	if size > maxSmallFileSize {
		return nil, command.ErrArchive.With("a file of %d bytes stands where a small one should be", size)
	}
	return io.ReadAll(r)
}

func (a *snapshotReader) readMeta(r io.Reader, size int64) error {
	b, err := readSmall(r, size)
	if err != nil {
		return err
	}
	if err := json.Unmarshal(b, &a.meta); err != nil {
		return command.ErrArchive.With("%s: %v", snapshotMetaFile, err)
	}
	return nil
}

func (a *snapshotReader) readState(file io.Reader, size int64) error {
	r := bufio.NewReaderSize(file, 64<<10)
	magic := make([]byte, len(snapshotMagic))
	if _, err := io.ReadFull(r, magic); err != nil && !errors.Is(err, io.EOF) && !errors.Is(err, io.ErrUnexpectedEOF) {
		return err
	}
	switch {
	case string(magic) != snapshotMagic:
		return command.ErrArchive.With("it is a snapshot of another program; what Consul holds comes over by holdfast import --from FILE, or by kv export and kv import")
	case a.meta.Size != size:
		return command.ErrArchive.With("%s has %d bytes, not %d as %s says", snapshotStateFile, size, a.meta.Size, snapshotMetaFile)
	}
	kind, body, err := a.item(r)
	if err != nil {
		return err
	}
	if kind != itemHeader {
		return command.ErrArchive.With("it begins with item %q", kind)
	}
	var head snapshotHeader
	if err := json.Unmarshal(body, &head); err != nil {
		return command.ErrArchive.With("header: %v", err)
	}
	a.info = head.SnapshotInfo
	a.info.Locks = head.SourceLocks
	if a.to.times != nil {
		a.to.times(head.WriteTimes)
	}
	if a.info.Format < snapshotFormat || a.info.Format > snapshotFleetsFormat {
		return command.ErrArchive.With("it has format %d, but this version reads formats up to %d", a.info.Format, snapshotFleetsFormat)
	}
	if a.info.Reached() > math.MaxUint64/2 {
		return command.ErrArchive.With("revision %d leaves none to go on with", a.info.Reached())
	}
	if err := a.to.begin(&a.info); err != nil {
		return err
	}
	var found SnapshotInfo
	var sessions pastSessions
	var last, at schema.Position
	var rec command.Record
	for {
		kind, body, err := a.item(r)
		if err != nil {
			return err
		}
		switch kind {
		case itemRecord:
			if at, rec, err = decodeSnapshotRecord(body); err != nil {
				return err
			}
			if !last.Less(at) || at.Rev > a.info.Revision {
				return command.ErrArchive.With("key %q of revision %d.%d comes after %d.%d", rec.Key, at.Rev, at.K, last.Rev, last.K)
			}
			// There is no such check for snapshotFleetsFormat, because an older build that makes a
			// snapshot file from a journal does not know when to use that format.
			if rec.TTL != 0 && a.info.Format < snapshotExpiryFormat {
				return command.ErrArchive.With("key %q has a TTL, which format %d does not allow", rec.Key, a.info.Format)
			}
			last = at
			found.count(&rec)
			if sessions.observe(&rec); sessions.isEphemeral(&rec) {
				a.info.EphemeralKeys++
			}
			NoteMirrored(&rec, &a.info.Mirrored)
			if err := a.to.record(at, &rec); err != nil {
				return err
			}
		case itemEnd:
			n, used := binary.Uvarint(body)
			if used != len(body) || n != found.records() || found.Keys != a.info.Keys || found.Bytes != a.info.Bytes ||
				found.Sessions != a.info.Sessions || found.Settings != a.info.Settings {
				return command.ErrArchive.With("it does not hold as much as it says")
			}
			if _, err := r.ReadByte(); !errors.Is(err, io.EOF) {
				return cmp.Or(err, error(command.ErrArchive.With("something follows the end of %s", snapshotStateFile)))
			}
			return nil
		default:
			return command.ErrArchive.With("item %q is not known", kind)
		}
	}
}

// item reads the next item. The body is valid until the next call. The buffer grows as data
// arrives, so a false length cannot cause a large allocation.
func (a *snapshotReader) item(r *bufio.Reader) (kind byte, body []byte, err error) {
	if kind, err = r.ReadByte(); err != nil {
		return 0, nil, err
	}
	n, err := binary.ReadUvarint(r)
	if err != nil {
		return 0, nil, err
	}
	if n > maxItemSize {
		return 0, nil, command.ErrArchive.With("item of %d bytes", n)
	}
	a.buf = a.buf[:0]
	for left := int(n); left > 0; {
		step, have := min(left, max(cap(a.buf)-len(a.buf), 64<<10)), len(a.buf)
		a.buf = slices.Grow(a.buf, step)[:have+step]
		if _, err := io.ReadFull(r, a.buf[have:]); err != nil {
			return 0, nil, err
		}
		left -= step
	}
	return kind, a.buf, nil
}

// decodeSnapshotRecord decodes the body of a record item, and rejects records that no state could
// hold. The record's value shares memory with body.
func decodeSnapshotRecord(body []byte) (at schema.Position, rec command.Record, err error) {
	f := bytesutil.Fields{Left: body}
	at.Rev = f.Uvarint()
	k := f.Uvarint()
	at.K = uint32(k)
	rec.ModifyRevision = at.Rev
	rec.CreateRevision, rec.Flags, rec.LockIndex = f.Uvarint(), f.Uvarint(), f.Uvarint()
	rec.Session, rec.Key, rec.Value = string(f.Bytes()), string(f.Bytes()), f.Bytes()
	if len(f.Left) > 0 {
		if rec.TTL = time.Duration(f.Uvarint()); rec.TTL == 0 {
			f.Fail("a TTL")
		}
	}
	if f.Failed() || len(f.Left) > 0 || k > math.MaxUint32/2 {
		return at, rec, command.ErrArchive.With("fields of revision %d.%d", at.Rev, at.K)
	}
	return at, rec, checkSnapshotRecord(at, &rec)
}

// checkSnapshotRecord returns command.ErrArchive if no state could hold the record at that position.
func checkSnapshotRecord(at schema.Position, rec *command.Record) error {
	switch {
	case rec.CreateRevision == 0 || rec.CreateRevision > at.Rev, rec.TTL != 0 && (isSystem(rec.Key) || command.CheckTTL(rec.TTL) != nil):
		return command.ErrArchive.With("fields of revision %d.%d", at.Rev, at.K)
	case rec.Key == "" || len(rec.Key) > command.MaxKey || !inSnapshot(rec.Key) || isSystem(rec.Key) && rec.Session != "":
		return command.ErrArchive.With("key %q cannot be stored", rec.Key)
	}
	if id, ok := strings.CutPrefix(rec.Key, SpaceSessions); ok {
		if s, err := sessionOf(rec); err != nil || s.ID != id || command.Validate(&command.SessionCreate{Session: s}) != nil {
			return command.ErrArchive.With("session %q cannot be read", id)
		}
	}
	return nil
}
