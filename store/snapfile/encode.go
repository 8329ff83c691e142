package snapfile

import (
	"archive/tar"
	"bufio"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"hash"
	"io"
	"strings"
	"time"

	"github.com/hashicorp/raft"
	"github.com/klauspost/compress/gzip"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/bytesutil"
	"github.com/holdfast-db/holdfast/store/internal/pipe"
	"github.com/holdfast-db/holdfast/store/internal/schema"
)

// Totals holds the counts and sizes that a snapshot file declares ahead of its records.
type Totals struct {
	Info   Info
	Origin Origin
	Size   int // total size of the record items in bytes
	times  writeTimesEncoder
}

// AddTime records the Unix time at which the next record was first written, or 0 if it is unknown. It
// must be called for all records or for none.
func (t *Totals) AddTime(unix int64) { t.times.add(unix) }

// Add counts a record.
func (t *Totals) Add(at schema.Position, rec *command.Record) error {
	t.Info.Count(rec)
	body := itemSize(at, rec)
	t.Size += 1 + uvarintSize(uint64(body)) + body
	return nil
}

// Encode writes a snapshot file whose totals, t, are already known. The last argument is an
// iterator that yields the records in history order.
func Encode(t Totals, meta raft.SnapshotMeta, w io.Writer, live func(fn func(schema.Position, *command.Record) error) error) error {
	return pipe.Run(func(files io.Writer) error { return writeFiles(t, meta, files, live) }, func(files io.Reader) error {
		zip, err := gzip.NewWriterLevel(w, gzip.BestSpeed)
		if err != nil {
			return err
		}
		if _, err := io.Copy(zip, files); err != nil {
			return err
		}
		return zip.Close()
	})
}

// writeFiles writes the uncompressed tar stream of a snapshot file.
func writeFiles(t Totals, meta raft.SnapshotMeta, w io.Writer, live func(fn func(schema.Position, *command.Record) error) error) error {
	info := t.Info
	header := appendItem(nil, itemHeader, bytesutil.MustJSON(&stateHeader{info, t.times.flush(), info.Locks, t.Origin}))
	end := appendItem(nil, itemEnd, binary.AppendUvarint(nil, info.Records()))
	size := len(stateMagic) + len(header) + t.Size + len(end)
	meta.Size = int64(size)

	out := tarWriter{tar: tar.NewWriter(w), modTime: info.Wall}
	out.file(metaFile, bytesutil.MustJSON(meta))
	state := bufio.NewWriterSize(out.begin(stateFile, size), 64<<10)
	_, _ = state.WriteString(stateMagic) // the bufio.Writer keeps its first error for Flush
	_, _ = state.Write(header)
	var item []byte
	if err := live(func(at schema.Position, rec *command.Record) error {
		item = AppendRecord(item[:0], at, rec)
		_, err := state.Write(item)
		return err
	}); err != nil {
		return err
	}
	_, _ = state.Write(end)
	if err := state.Flush(); err != nil {
		return err
	}
	out.end()
	out.file(sumsFile, []byte(out.sums.String()))
	if out.err == nil {
		out.err = out.tar.Close()
	}
	return out.err
}

// tarWriter writes the entries of a snapshot file and collects their checksums. It keeps its first
// error in err and writes no further headers after it.
type tarWriter struct {
	tar     *tar.Writer
	modTime time.Time
	name    string
	sum     hash.Hash // checksum of the current entry
	sums    strings.Builder
	err     error
}

// begin starts an entry of the given size and returns the writer for its contents.
func (w *tarWriter) begin(name string, size int) io.Writer {
	if w.err == nil {
		w.err = w.tar.WriteHeader(&tar.Header{Name: name, Mode: 0o600, Size: int64(size), ModTime: w.modTime})
	}
	w.name, w.sum = name, sha256.New()
	return io.MultiWriter(w.tar, w.sum)
}

// end records the checksum of the current entry.
func (w *tarWriter) end() { fmt.Fprintf(&w.sums, "%x  %s\n", w.sum.Sum(nil), w.name) }

func (w *tarWriter) file(name string, content []byte) {
	to := w.begin(name, len(content))
	if w.err == nil {
		_, w.err = to.Write(content)
	}
	w.end()
}
