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
	"io/fs"
	"math"
	"os"
	"slices"
	"strings"

	"github.com/hashicorp/raft"
	"github.com/klauspost/compress/gzip"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/bytesutil"
)

const (
	// archivesName is the folder for archives that are being restored, and what is
	// made of them.
	archivesName = "archives"
	// smallFileMax bounds the files of an archive but state.bin.
	smallFileMax = 1 << 20
)

// CheckArchive reads a whole archive, verifies it, and says what it holds and what
// its meta.json says. Large ones have their keys sorted in temporary files in tmp,
// the system's folder when empty.
//
// Errors: command.ErrArchive when it is not one that could be restored; those of r.
func CheckArchive(r io.Reader, tmp string) (ArchiveInfo, raft.SnapshotMeta, error) {
	return checkArchive(r, tmp, func(position, *command.Record) error { return nil })
}

// checkArchive is CheckArchive that shows each record to visit.
func checkArchive(r io.Reader, tmp string, visit func(position, *command.Record) error) (ArchiveInfo, raft.SnapshotMeta, error) {
	keys := keySorter{dir: tmp}
	defer keys.close()
	a, err := readArchive(r, archiveTaker{
		begin: func(*ArchiveInfo) error { return nil },
		record: func(at position, rec *command.Record) error {
			return cmp.Or(keys.add(rec.Key, pointer{deleted: true}), visit(at, rec))
		},
	})
	if err == nil {
		err = keys.each(func([]byte) error { return nil })
	}
	return a.info, a.meta, err
}

// makeFolder makes a folder in the data directory, unless it is there. Nothing is made where
// that directory is away: the storage is to find its place free when it comes back.
func makeFolder(path string) error {
	if err := os.Mkdir(path, dirMode); !errors.Is(err, fs.ErrExist) {
		return err
	}
	return nil
}

// spooled is an archive that was taken in.
type spooled struct {
	file *os.File // at its beginning
	sum  [sha256.Size]byte
	info ArchiveInfo
	meta raft.SnapshotMeta
	kept keptRecords
}

// spool takes in an archive and, once it is whole and verified, calls use with it. What was spooled is
// gone when it returns.
//
// Errors: command.ErrArchive; command.ErrDiskFull;
// those of r, of use and of the context, as they are.
func (s *State) spool(ctx context.Context, r io.Reader, use func(*spooled) error) error {
	scratch, err := s.Scratch()
	if err != nil {
		return err
	}
	folder, room := scratch.Dir, scratch.Room // it may be written once more
	spool, err := nameless(folder)
	if err != nil {
		return err
	}
	defer spool.Close()
	a, sum, limited := &spooled{file: spool}, sha256.New(), &io.LimitedReader{R: contextReader{ctx, r}, N: room + 1}
	a.info, a.meta, err = checkArchive(io.TeeReader(limited, io.MultiWriter(spool, sum)), folder, a.kept.add)
	switch {
	case limited.N == 0:
		return command.ErrDiskFull.With("this node has no space for the archive: it can spare %d MiB", room>>20)
	case errors.Is(err, command.ErrArchive):
		_, _ = io.Copy(io.Discard, limited) // most clients read no answer before they have sent all
		return err
	case err != nil:
		return err
	}
	if _, err := spool.Seek(0, io.SeekStart); err != nil {
		return err
	}
	sum.Sum(a.sum[:0])
	return use(a)
}

// nameless creates a file that is gone when it is closed.
func nameless(folder string) (*os.File, error) {
	f, err := os.CreateTemp(folder, "holdfast-*")
	if err != nil {
		return nil, err
	}
	if err := os.Remove(f.Name()); err != nil {
		_ = f.Close()
		return nil, err
	}
	return f, nil
}

// contextReader ends with its context.
type contextReader struct {
	ctx context.Context
	io.Reader
}

func (r contextReader) Read(b []byte) (int, error) {
	if err := r.ctx.Err(); err != nil {
		return 0, err
	}
	return r.Reader.Read(b)
}

// archiveTaker takes what an archive holds.
type archiveTaker struct {
	begin func(*ArchiveInfo) error
	// record takes the next record; it is valid during the call.
	record func(at position, rec *command.Record) error
	// times, if set, receives archiveHeader.WriteTimes before the first record.
	times func(encoded []byte)
}

// archiveReader reads one archive.
type archiveReader struct {
	to   archiveTaker
	info ArchiveInfo
	meta raft.SnapshotMeta
	buf  []byte
}

// sourceReader keeps the error of what it reads from, so that it is not taken for
// one of the archive.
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

// readArchive hands all that an archive holds to a taker, and refuses whatever
// differs from what Archive writes. Until it returns nothing is known to be right:
// the checksums come last.
func readArchive(r io.Reader, to archiveTaker) (*archiveReader, error) {
	source := &sourceReader{Reader: r}
	a := &archiveReader{}
	var taker error
	a.to = archiveTaker{
		times: to.times,
		begin: func(i *ArchiveInfo) error { taker = to.begin(i); return taker },
		record: func(at position, rec *command.Record) error {
			taker = to.record(at, rec)
			return taker
		},
	}
	err := a.read(bufio.NewReaderSize(source, 64<<10))
	var known *command.Error
	switch {
	case err == nil:
	case taker != nil:
		err = taker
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

func (a *archiveReader) read(r *bufio.Reader) error {
	zip, err := gzip.NewReader(r)
	if err != nil {
		return err
	}
	zip.Multistream(false)
	if err := stream(copying(zip), a.readFiles); err != nil {
		return err
	}
	if _, err := r.ReadByte(); !errors.Is(err, io.EOF) {
		return cmp.Or(err, error(command.ErrArchive.With("something follows it")))
	}
	return nil
}

// readFiles reads the tar file of an archive.
func (a *archiveReader) readFiles(zip io.Reader) error {
	files := tar.NewReader(zip)
	var sums strings.Builder
	for _, f := range []struct {
		name string
		read func(r io.Reader, size int64) error
	}{{archiveMeta, a.readMeta}, {archiveState, a.readState}} {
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
	size, err := nextFile(files, archiveSums)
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
		return command.ErrArchive.With("something follows %s", archiveSums)
	case !errors.Is(err, io.EOF):
		return err
	}
	if n, err := io.Copy(io.Discard, io.LimitReader(zip, smallFileMax)); err != nil {
		return err
	} else if n == smallFileMax {
		return command.ErrArchive.With("something follows the tar file in it")
	}
	return nil
}

// nextFile goes to the next file, which must have the name.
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
	if size > smallFileMax {
		return nil, command.ErrArchive.With("a file of %d bytes stands where a small one should be", size)
	}
	return io.ReadAll(r)
}

func (a *archiveReader) readMeta(r io.Reader, size int64) error {
	b, err := readSmall(r, size)
	if err != nil {
		return err
	}
	if err := json.Unmarshal(b, &a.meta); err != nil {
		return command.ErrArchive.With("%s: %v", archiveMeta, err)
	}
	return nil
}

func (a *archiveReader) readState(file io.Reader, size int64) error {
	r := bufio.NewReaderSize(file, 64<<10)
	magic := make([]byte, len(archiveMagic))
	if _, err := io.ReadFull(r, magic); err != nil && !errors.Is(err, io.EOF) && !errors.Is(err, io.ErrUnexpectedEOF) {
		return err
	}
	switch {
	case string(magic) != archiveMagic:
		return command.ErrArchive.With("it is a snapshot of another program; what Consul holds comes over by holdfast import --from FILE, or by kv export and kv import")
	case a.meta.Size != size:
		return command.ErrArchive.With("%s has %d bytes, not %d as %s says", archiveState, size, a.meta.Size, archiveMeta)
	}
	kind, body, err := a.item(r)
	if err != nil {
		return err
	}
	if kind != itemHeader {
		return command.ErrArchive.With("it begins with item %q", kind)
	}
	var head archiveHeader
	if err := json.Unmarshal(body, &head); err != nil {
		return command.ErrArchive.With("header: %v", err)
	}
	a.info = head.ArchiveInfo
	if a.to.times != nil {
		a.to.times(head.WriteTimes)
	}
	if a.info.Format != archiveFormat {
		return command.ErrArchive.With("its format is %d, this build knows %d", a.info.Format, archiveFormat)
	}
	if a.info.Revision > math.MaxUint64/2 {
		return command.ErrArchive.With("revision %d leaves none to go on with", a.info.Revision)
	}
	if err := a.to.begin(&a.info); err != nil {
		return err
	}
	var found ArchiveInfo
	var last, at position
	var rec command.Record
	for {
		kind, body, err := a.item(r)
		if err != nil {
			return err
		}
		switch kind {
		case itemRecord:
			if at, rec, err = decodeArchived(body); err != nil {
				return err
			}
			if !last.less(at) || at.rev > a.info.Revision {
				return command.ErrArchive.With("key %q of revision %d.%d comes after %d.%d", rec.Key, at.rev, at.k, last.rev, last.k)
			}
			last = at
			found.count(&rec)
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
				return cmp.Or(err, error(command.ErrArchive.With("something follows the end of %s", archiveState)))
			}
			return nil
		default:
			return command.ErrArchive.With("item %q is not known", kind)
		}
	}
}

// item reads the next item; its body is valid until the next call. Memory grows
// with what is there, not with what a length claims.
func (a *archiveReader) item(r *bufio.Reader) (kind byte, body []byte, err error) {
	if kind, err = r.ReadByte(); err != nil {
		return 0, nil, err
	}
	n, err := binary.ReadUvarint(r)
	if err != nil {
		return 0, nil, err
	}
	if n > itemMax {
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

// decodeArchived reads a record and refuses what no state could hold. The value
// shares memory with the body.
func decodeArchived(body []byte) (at position, rec command.Record, err error) {
	f := bytesutil.Fields{Left: body}
	at.rev = f.Uvarint()
	k := f.Uvarint()
	at.k = uint32(k)
	rec.ModifyRevision = at.rev
	rec.CreateRevision, rec.Flags, rec.LockIndex = f.Uvarint(), f.Uvarint(), f.Uvarint()
	rec.Session, rec.Key, rec.Value = string(f.Bytes()), string(f.Bytes()), f.Bytes()
	switch {
	case f.Failed() || len(f.Left) > 0 || k > math.MaxUint32/2 || rec.CreateRevision == 0 || rec.CreateRevision > at.rev:
		return at, rec, command.ErrArchive.With("fields of revision %d.%d", at.rev, at.k)
	case !archived(rec.Key) || isSystem(rec.Key) && (rec.Session != "" || len(rec.Key) > command.MaxKey),
		!isSystem(rec.Key) && command.Validate(&command.Put{Key: rec.Key}) != nil:
		return at, rec, command.ErrArchive.With("key %q cannot be stored", rec.Key)
	}
	if id, ok := strings.CutPrefix(rec.Key, SpaceSessions); ok {
		if s, err := sessionOf(&rec); err != nil || s.ID != id || command.Validate(&command.SessionCreate{Session: s}) != nil {
			return at, rec, command.ErrArchive.With("session %q cannot be read", id)
		}
	}
	return at, rec, nil
}
