package store

import (
	"archive/tar"
	"bufio"
	"context"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"hash"
	"io"
	"math/bits"
	"slices"
	"strings"
	"time"

	"github.com/hashicorp/raft"
	"github.com/klauspost/compress/gzip"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/bytesutil"
	"github.com/holdfast-db/holdfast/store/internal/pipe"
	"github.com/holdfast-db/holdfast/store/internal/schema"
)

// A snapshot file is the backup format for operators. It holds all keys, sessions and settings at
// one revision, without history. It is a gzipped tar file with exactly these entries:
//
//	meta.json   raft.SnapshotMeta, with the size of state.bin
//	state.bin   described below
//	SHA256SUMS  a line "<hex>  <name>" for each of the other two
//
// The layout of state.bin is
//
//	magic (8) | items
//
// and the layout of each item is
//
//	type (1) | length of the body (uvarint) | body
//
// The first item is a snapshotHeader in JSON. It is followed by one record for each key:
//
//	revision | k | created | flags | lock index | session | key | value | [ TTL ]
//
// Numbers are uvarints, and strings are a uvarint length followed by the bytes. The last item holds
// the number of records. Records are ordered by the change that last wrote them, so a restore can
// append them to its history and only has to sort the keys.
const (
	snapshotMagic  = "HFSTATE\n"
	snapshotFormat = 1
	// snapshotExpiryFormat is the format of a file in which any record has a TTL.
	snapshotExpiryFormat = 2
	// snapshotFleetsFormat is the format of a file with a setting that requires command.LevelFleets.
	// Its records may also have a TTL.
	snapshotFleetsFormat = 3

	snapshotMetaFile  = "meta.json"
	snapshotStateFile = "state.bin"
	snapshotSumsFile  = "SHA256SUMS"

	itemHeader = 'H'
	itemRecord = 'R'
	itemEnd    = 'E'

	// maxItemSize limits an item so that its record also fits into a frame of a state transfer.
	maxItemSize = maxFrameSize - 64<<10
)

// SnapshotInfo describes the contents of a snapshot file.
type SnapshotInfo struct {
	Format     int
	Cluster    string
	Datacenter string
	Revision   uint64
	Wall       time.Time // time of the entry that created Revision
	Keys       uint64    // number of user keys
	Bytes      uint64    // size of the user keys and their values
	Sessions   uint64
	Settings   uint64
	// Prefix, if not empty, means that the file holds only the keys that start with it. Older
	// releases did not record it.
	Prefix string `json:",omitempty"`
	// ACLMode is the cluster's ACL mode. Only the header of a file of one prefix has it, because any other file has the setting.
	ACLMode command.ACLMode `json:",omitempty"`
	// Mirrored lists the scopes that mirrors copied into the cluster. WriteSnapshot puts it in the header,
	// because its file may lack the setting.
	Mirrored command.MirroredScopes `json:",omitempty"`
	// Locks is stored in the header, but is left out of reports because it has the IDs of sessions.
	Locks SourceLocks `json:"-"`
	// EphemeralKeys is the number of Keys that end with their session. It is counted, and not stored.
	EphemeralKeys uint64 `json:"-"`
}

// count adds rec to the totals, and raises the format to the one that rec requires.
func (i *SnapshotInfo) count(rec *command.Record) {
	if isFleetSetting(rec) {
		i.Format = snapshotFleetsFormat
	} else if rec.TTL != 0 {
		i.Format = max(i.Format, snapshotExpiryFormat)
	}
	switch {
	case strings.HasPrefix(rec.Key, SpaceSessions):
		i.Sessions++
	case strings.HasPrefix(rec.Key, SpaceSettings):
		i.Settings++
	default:
		i.Keys++
		i.Bytes += uint64(len(rec.Key) + len(rec.Value))
	}
}

func (i *SnapshotInfo) records() uint64 { return i.Keys + i.Sessions + i.Settings }

// inSnapshot reports whether the record with the given key belongs in a snapshot file. User keys,
// sessions and settings do. The other system records are only meaningful in the running cluster.
func inSnapshot(key string) bool {
	return !isSystem(key) || strings.HasPrefix(key, SpaceSessions) || strings.HasPrefix(key, SpaceSettings)
}

// Archive writes a snapshot file of the revision that is newest when the call starts. Reads and
// writes continue meanwhile. Archive passes that revision to begin, which returns the destination.
// The destination may be slow, because no view is open while Archive waits for it. Compaction is
// held until the file is written, within the limit that holdForStream describes.
//
// Archive walks the history three times. It uses 16 bytes of memory for each change that replaced
// an earlier change, unless compaction has dropped the earlier one.
//
// It returns errors from the writer, the context and holdForStream, as well as command.ErrDamaged
// and command.ErrStopping. After an error the output is not a valid snapshot file.
func (s *State) Archive(ctx context.Context, begin func(revision uint64) io.Writer) error {
	return s.holdForStream(ctx, func(hold *streamHold) error {
		ver := s.current.Load()
		a := s.newSnapshotWriter(ctx, ver)
		if err := a.write(&ver.meta, func(revision uint64) io.Writer { return hold.writer(begin(revision)) }); err != nil {
			return fmt.Errorf("write snapshot of revision %d: %w", a.revision, err)
		}
		return nil
	})
}

// snapshotWriter writes one snapshot file.
type snapshotWriter struct {
	ctx      context.Context
	source   pageSource
	revision uint64
	// replaced holds the sorted positions of the changes that a later change, at or before
	// revision, has superseded.
	replaced []schema.Position
	// compacted is the revision at which compaction continues. It may examine the revision just
	// below again, but has dropped everything that the earlier ones superseded.
	compacted uint64
	item      []byte
	retained  retainedLocks

	// withTimes adds the records' write times to the header.
	withTimes bool
	// wall is the wall time of the revision in the field wallOf. Only the first change of a
	// revision stores its time, so the walk method updates both fields whenever it visits such a
	// change.
	wall   int64
	wallOf uint64
}

// newSnapshotWriter returns a writer for a version of the state. Compaction must be held.
func (s *State) newSnapshotWriter(ctx context.Context, ver *stateVersion) *snapshotWriter {
	return &snapshotWriter{
		ctx: ctx, revision: ver.meta.Revision, source: pageSource{view: s.view, origin: ver.file.origin},
		compacted: ver.file.local().NextRev, withTimes: true,
	}
}

func (a *snapshotWriter) write(m *schema.Meta, begin func(revision uint64) io.Writer) error {
	if err := a.findReplaced(); err != nil {
		return err
	}
	wall := time.Unix(0, m.Wall).UTC()
	t := snapshotTotals{info: SnapshotInfo{
		Format: snapshotFormat, Cluster: m.Cluster.ID, Datacenter: m.Cluster.Datacenter, Revision: m.Revision, Wall: wall,
	}}
	if err := a.liveChanges(func(c *schema.Change) error {
		if a.withTimes {
			t.times.add(a.firstWritten(c))
		}
		a.retained.noteSession(&c.Rec)
		if c.Rec.Key == lockPauseKey {
			t.info.Locks.AddPause(command.DecodeLockPause(c.Rec.Value, m.Cluster.ID), m.Stamp)
		}
		return t.add(c.At, &c.Rec)
	}); err != nil {
		return err
	}
	t.info.Locks.Add(a.retained.holders()...)
	return a.writeCounted(t, raft.SnapshotMeta{
		Version: 1, ID: fmt.Sprintf("%d-%d-%d", m.RaftTerm, m.RaftIndex, wall.UnixMilli()), Index: m.RaftIndex, Term: m.RaftTerm,
		Configuration: m.Configuration(), ConfigurationIndex: m.ConfIndex,
	}, begin(m.Revision), a.live)
}

// firstWritten returns the Unix time at which c was originally made, either in this cluster or in
// the cluster that sent it here. c must be the change that the walk method is currently visiting.
// It returns 0 if the history no longer has the time.
func (a *snapshotWriter) firstWritten(c *schema.Change) int64 {
	if author := command.DecodeAuthor(c.Author()); author != nil && !author.Written.IsZero() {
		return author.Written.Unix()
	}
	if c.At.Rev != a.wallOf {
		return 0
	}
	return time.Unix(0, a.wall).Unix()
}

// snapshotTotals holds the counts and sizes that a snapshot file declares ahead of its records.
type snapshotTotals struct {
	info  SnapshotInfo
	size  int // total size of the record items in bytes
	times writeTimesEncoder
}

func (t *snapshotTotals) add(at schema.Position, rec *command.Record) error {
	t.info.count(rec)
	body := itemSize(at, rec)
	t.size += 1 + uvarintSize(uint64(body)) + body
	return nil
}

// writeCounted writes a snapshot file whose totals, t, are already known. The last argument is an
// iterator that yields the records in history order.
func (a *snapshotWriter) writeCounted(t snapshotTotals, meta raft.SnapshotMeta, w io.Writer, live func(fn func(schema.Position, *command.Record) error) error) error {
	return pipe.Run(func(files io.Writer) error { return a.writeFiles(t, meta, files, live) }, func(files io.Reader) error {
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
func (a *snapshotWriter) writeFiles(t snapshotTotals, meta raft.SnapshotMeta, w io.Writer, live func(fn func(schema.Position, *command.Record) error) error) error {
	info := t.info
	header := appendItem(nil, itemHeader, bytesutil.MustJSON(&snapshotHeader{info, t.times.flush(), info.Locks}))
	end := appendItem(nil, itemEnd, binary.AppendUvarint(nil, info.records()))
	size := len(snapshotMagic) + len(header) + t.size + len(end)
	meta.Size = int64(size)

	out := tarWriter{tar: tar.NewWriter(w), modTime: info.Wall}
	out.file(snapshotMetaFile, bytesutil.MustJSON(meta))
	state := bufio.NewWriterSize(out.begin(snapshotStateFile, size), 64<<10)
	_, _ = state.WriteString(snapshotMagic) // the bufio.Writer keeps its first error for Flush
	_, _ = state.Write(header)
	if err := live(func(at schema.Position, rec *command.Record) error {
		_, err := state.Write(a.record(at, rec))
		return err
	}); err != nil {
		return err
	}
	_, _ = state.Write(end)
	if err := state.Flush(); err != nil {
		return err
	}
	out.end()
	out.file(snapshotSumsFile, []byte(out.sums.String()))
	if out.err == nil {
		out.err = out.tar.Close()
	}
	return out.err
}

// walk calls fn for each change, up to the revision, of a key that belongs in a snapshot file. The
// change is valid only during the call.
func (a *snapshotWriter) walk(fn func(c *schema.Change) error) error {
	a.source.out = historyFunc(func(page []byte) error {
		if err := a.ctx.Err(); err != nil {
			return err
		}
		return schema.EachChange(page, func(at schema.Position, enc []byte) error {
			var c schema.Change
			if err := c.Decode(at, enc, ""); err != nil {
				return err
			}
			if at.K == 0 {
				a.wall, a.wallOf = c.Header().Wall, at.Rev
			}
			if c.Table != schema.TableKV {
				return nil
			}
			if !inSnapshot(c.Rec.Key) {
				a.retained.observe(&c)
				return nil
			}
			return fn(&c)
		})
	})
	return a.source.history(schema.Position{}, a.revision)
}

// findReplaced walks the history to find the changes that were superseded at the revision.
// Following each key's chain back from its current pointer would not work. If a key was deleted
// after the revision and recreated once that delete was compacted, its chain no longer reaches the
// revision.
func (a *snapshotWriter) findReplaced() error {
	err := a.walk(func(c *schema.Change) error {
		if !c.Prev.IsZero() && c.At.Rev+1 >= a.compacted {
			a.replaced = append(a.replaced, c.Prev)
		}
		return nil
	})
	slices.SortFunc(a.replaced, schema.ComparePositions)
	return err
}

// live calls fn, in history order, for each record that is current at the revision.
func (a *snapshotWriter) live(fn func(at schema.Position, rec *command.Record) error) error {
	return a.liveChanges(func(c *schema.Change) error { return fn(c.At, &c.Rec) })
}

// liveChanges is like live, but passes the change that made each record.
func (a *snapshotWriter) liveChanges(fn func(*schema.Change) error) error {
	replaced := a.replaced
	return a.walk(func(c *schema.Change) error {
		for len(replaced) > 0 && replaced[0].Less(c.At) {
			replaced = replaced[1:]
		}
		if c.Deleted || len(replaced) > 0 && replaced[0] == c.At {
			return nil
		}
		return fn(c)
	})
}

// record encodes rec as an item. The result is valid until the next call.
func (a *snapshotWriter) record(at schema.Position, rec *command.Record) []byte {
	a.item = binary.AppendUvarint(append(a.item[:0], itemRecord), uint64(itemSize(at, rec)))
	for _, n := range itemNumbers(at, rec) {
		a.item = binary.AppendUvarint(a.item, n)
	}
	a.item = bytesutil.AppendText(a.item, rec.Session)
	a.item = bytesutil.AppendText(a.item, rec.Key)
	a.item = bytesutil.AppendText(a.item, rec.Value)
	if rec.TTL != 0 {
		a.item = binary.AppendUvarint(a.item, uint64(rec.TTL))
	}
	return a.item
}

func itemNumbers(at schema.Position, rec *command.Record) [5]uint64 {
	return [...]uint64{at.Rev, uint64(at.K), rec.CreateRevision, rec.Flags, rec.LockIndex}
}

// itemSize returns the size of the body of rec's item.
func itemSize(at schema.Position, rec *command.Record) (size int) {
	for _, n := range itemNumbers(at, rec) {
		size += uvarintSize(n)
	}
	for _, n := range [...]int{len(rec.Session), len(rec.Key), len(rec.Value)} {
		size += uvarintSize(uint64(n)) + n
	}
	if rec.TTL != 0 {
		size += uvarintSize(uint64(rec.TTL))
	}
	return size
}

func uvarintSize(n uint64) int { return (bits.Len64(n|1) + 6) / 7 }

func appendItem(b []byte, kind byte, body []byte) []byte {
	b = append(b, kind)
	b = binary.AppendUvarint(b, uint64(len(body)))
	return append(b, body...)
}

// historyFunc is a pageWriter that passes history pages to a function and ignores pointer pages.
type historyFunc func(page []byte) error

func (p historyFunc) writeHistory(page []byte, _ uint64) error { return p(page) }
func (p historyFunc) writePointers([]byte, uint64) error       { return nil }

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
