package snapfile

import (
	"archive/tar"
	"bufio"
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math"
	"slices"
	"strings"

	"github.com/hashicorp/raft"
	"github.com/klauspost/compress/gzip"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/store/internal/keysort"
	"github.com/holdfast-db/holdfast/store/internal/pipe"
	"github.com/holdfast-db/holdfast/store/internal/schema"
)

// maxSmallFileSize limits the entries of a snapshot file other than state.bin.
const maxSmallFileSize = 1 << 20

// Check reads and verifies a whole snapshot file. It returns a description of the contents
// and the decoded meta.json. The keys of a large file are sorted in temporary files in the
// directory tmp, or in the system's temporary directory if tmp is empty.
//
// It returns command.ErrSnapshotFile if the file could not be restored, and passes on errors from r.
func Check(r io.Reader, tmp string) (Info, raft.SnapshotMeta, error) {
	return CheckEach(r, tmp, func(schema.Position, *command.Record) error { return nil })
}

// CheckEach is like Check, but also passes each record to visit.
func CheckEach(r io.Reader, tmp string, visit func(schema.Position, *command.Record) error) (Info, raft.SnapshotMeta, error) {
	keys := keysort.Sorter{Dir: tmp}
	defer keys.Close()
	info, meta, err := Decode(r, Visitor{
		Record: func(at schema.Position, rec *command.Record) error {
			return cmp.Or(keys.AddKey(rec.Key), visit(at, rec))
		},
	})
	if err == nil {
		err = keys.Each(func([]byte) error { return nil })
	}
	return info, meta, err
}

// Visitor holds the callbacks that receive the contents of a snapshot file.
type Visitor struct {
	// Begin, if set, receives the header before the first record.
	Begin func(*Info) error
	// Record receives the next record, which is valid only during the call.
	Record func(at schema.Position, rec *command.Record) error
	// times, if set, receives stateHeader.WriteTimes before the first record.
	times func(encoded []byte)
}

// decoder reads one snapshot file.
type decoder struct {
	to       Visitor
	info     Info
	meta     raft.SnapshotMeta
	buf      []byte
	visitErr error // returned by the visitor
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

// Decode passes the contents of a snapshot file to a visitor. It rejects any input that
// Encode could not have written. The checksums are at the end of the file, so the visitor must not
// trust the data until Decode has returned without an error.
func Decode(r io.Reader, to Visitor) (Info, raft.SnapshotMeta, error) {
	source, a := &sourceReader{Reader: r}, &decoder{to: to}
	err := a.read(bufio.NewReaderSize(source, 64<<10))
	switch {
	case err == nil:
	case a.visitErr != nil:
		err = a.visitErr
	case source.err != nil:
		err = source.err
	case errors.As(err, new(*command.Error)):
	case errors.Is(err, io.ErrUnexpectedEOF), errors.Is(err, io.EOF):
		err = command.ErrSnapshotFile.With("it is cut short").Because(command.ReasonTruncated)
	default:
		err = command.ErrSnapshotFile.With("%v", err)
	}
	return a.info, a.meta, err
}

func (a *decoder) read(r *bufio.Reader) error {
	zip, err := gzip.NewReader(r)
	if err != nil {
		return err
	}
	zip.Multistream(false)
	if err := pipe.Run(pipe.From(zip), a.readFiles); err != nil {
		return err
	}
	if _, err := r.ReadByte(); !errors.Is(err, io.EOF) {
		return cmp.Or(err, error(command.ErrSnapshotFile.With("something follows it")))
	}
	return nil
}

// readFiles reads the uncompressed tar stream of a snapshot file.
func (a *decoder) readFiles(zip io.Reader) error {
	files := tar.NewReader(zip)
	var sums strings.Builder
	for _, f := range []struct {
		name string
		read func(r io.Reader, size int64) error
	}{{metaFile, a.readMeta}, {stateFile, a.readState}} {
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
	size, err := nextFile(files, sumsFile)
	if err != nil {
		return err
	}
	if b, err := readSmall(files, size); err != nil {
		return err
	} else if string(b) != sums.String() {
		return command.ErrSnapshotFile.With("its checksums do not match")
	}
	switch _, err := files.Next(); {
	case err == nil:
		return command.ErrSnapshotFile.With("something follows %s", sumsFile)
	case !errors.Is(err, io.EOF):
		return err
	}
	if n, err := io.Copy(io.Discard, io.LimitReader(zip, maxSmallFileSize)); err != nil {
		return err
	} else if n == maxSmallFileSize {
		return command.ErrSnapshotFile.With("something follows the tar file in it")
	}
	return nil
}

// nextFile advances to the next tar entry, which must have the given name, and returns its size.
func nextFile(files *tar.Reader, name string) (size int64, err error) {
	switch h, err := files.Next(); {
	case errors.Is(err, io.EOF):
		return 0, command.ErrSnapshotFile.With("%s is missing", name)
	case err != nil:
		return 0, err
	case h.Name != name || h.Typeflag != tar.TypeReg:
		return 0, command.ErrSnapshotFile.With("%q stands where %s should be", h.Name, name)
	default:
		return h.Size, nil
	}
}

func readSmall(r io.Reader, size int64) ([]byte, error) {
	if size > maxSmallFileSize {
		return nil, command.ErrSnapshotFile.With("a file of %d bytes stands where a small one should be", size)
	}
	return io.ReadAll(r)
}

func (a *decoder) readMeta(r io.Reader, size int64) error {
	b, err := readSmall(r, size)
	if err != nil {
		return err
	}
	if err := json.Unmarshal(b, &a.meta); err != nil {
		return command.ErrSnapshotFile.With("%s: %v", metaFile, err)
	}
	return nil
}

func (a *decoder) readState(file io.Reader, size int64) error {
	r := bufio.NewReaderSize(file, 64<<10)
	magic := make([]byte, len(stateMagic))
	if _, err := io.ReadFull(r, magic); err != nil && !errors.Is(err, io.EOF) && !errors.Is(err, io.ErrUnexpectedEOF) {
		return err
	}
	switch {
	case string(magic) != stateMagic:
		return command.ErrSnapshotFile.With("it is a snapshot of another program; to import keys from Consul, use holdfast migrate from FILE, or kv export and kv import")
	case a.meta.Size != size:
		return command.ErrSnapshotFile.With("%s has %d bytes, not %d as %s says", stateFile, size, a.meta.Size, metaFile)
	}

	kind, body, err := a.item(r)
	if err != nil {
		return err
	}
	if kind != itemHeader {
		return command.ErrSnapshotFile.With("it begins with item %q", kind)
	}
	var head stateHeader
	if err := json.Unmarshal(body, &head); err != nil {
		return command.ErrSnapshotFile.With("header: %v", err)
	}
	a.info = head.Info
	a.info.Locks, a.info.Origin = head.SourceLocks, head.SourceOrigin
	if a.to.times != nil {
		a.to.times(head.WriteTimes)
	}

	if a.info.Format < Format || a.info.Format > FleetsFormat {
		return command.ErrSnapshotFile.With("it has format %d, but this version reads formats up to %d", a.info.Format, FleetsFormat)
	}
	if a.info.Reached() > math.MaxUint64/2 {
		return command.ErrSnapshotFile.With("revision %d leaves none to go on with", a.info.Reached())
	}
	if a.to.Begin != nil {
		a.visitErr = a.to.Begin(&a.info)
		if a.visitErr != nil {
			return a.visitErr
		}
	}

	var found Info
	var sessions Sessions
	var last, at schema.Position
	var rec command.Record
	for {
		kind, body, err := a.item(r)
		if err != nil {
			return err
		}
		switch kind {
		case itemRecord:
			if at, rec, err = decodeRecord(body); err != nil {
				return err
			}
			if !last.Less(at) || at.Rev > a.info.Revision {
				return command.ErrSnapshotFile.With("key %q of revision %d.%d comes after %d.%d", rec.Key, at.Rev, at.K, last.Rev, last.K)
			}
			// There is no such check for FleetsFormat, because an older build that makes a
			// snapshot file from a journal does not know when to use that format.
			if rec.TTL != 0 && a.info.Format < ExpiryFormat {
				return command.ErrSnapshotFile.With("key %q has a TTL, which format %d does not allow", rec.Key, a.info.Format)
			}

			last = at
			found.Count(&rec)
			sessions.Observe(&rec)
			if sessions.IsEphemeral(&rec) {
				a.info.EphemeralKeys++
			}
			NoteMirrored(&rec, &a.info.Mirrored)
			a.visitErr = a.to.Record(at, &rec)
			if a.visitErr != nil {
				return a.visitErr
			}
		case itemEnd:
			n, used := binary.Uvarint(body)
			matchesEnd := used == len(body) && n == found.Records()
			matchesHeader := found.Keys == a.info.Keys && found.Bytes == a.info.Bytes && found.Sessions == a.info.Sessions && found.Settings == a.info.Settings
			if !matchesEnd || !matchesHeader {
				return command.ErrSnapshotFile.With("it does not hold as much as it says")
			}
			if _, err := r.ReadByte(); !errors.Is(err, io.EOF) {
				return cmp.Or(err, error(command.ErrSnapshotFile.With("something follows the end of %s", stateFile)))
			}
			return nil
		default:
			return command.ErrSnapshotFile.With("item %q is not known", kind)
		}
	}
}

// item reads the next item. The body is valid until the next call. The buffer grows as data
// arrives, so a false length cannot cause a large allocation.
func (a *decoder) item(r *bufio.Reader) (kind byte, body []byte, err error) {
	if kind, err = r.ReadByte(); err != nil {
		return 0, nil, err
	}
	n, err := binary.ReadUvarint(r)
	if err != nil {
		return 0, nil, err
	}
	if n > maxItemSize {
		return 0, nil, command.ErrSnapshotFile.With("item of %d bytes", n)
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
