package store

import (
	"bufio"
	"context"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/hashicorp/raft"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/store/disk"
	"github.com/holdfast-db/holdfast/store/internal/keysort"
	"github.com/holdfast-db/holdfast/store/internal/pipe"
	"github.com/holdfast-db/holdfast/store/internal/schema"
)

// Replay is a function that calls fn for a sequence of changes in history order, typically those of
// a snapshot file followed by those of a journal. Each change is valid only during the call.
type Replay func(fn func(*command.Change) error) error

// Under returns a filter that passes to fn only the changes of user keys that start with *prefix.
// If prefix is nil, it passes all changes, including those of system records.
func Under(prefix *string, fn func(*command.Change) error) func(*command.Change) error {
	return func(c *command.Change) error {
		if prefix != nil && (isSystem(c.Record.Key) || !strings.HasPrefix(c.Record.Key, *prefix)) {
			return nil
		}
		return fn(c)
	}
}

// ReplaySnapshot calls fn for each record of a snapshot file, including system records, in the form
// of the change that wrote it. The checksums are at the end of the file, so the changes must not be
// trusted until ReplaySnapshot has returned without an error.
func ReplaySnapshot(r io.Reader, fn func(*command.Change) error) (SnapshotInfo, error) {
	var c command.Change
	a, err := readSnapshot(r, snapshotVisitor{
		begin: func(*SnapshotInfo) error { return nil },
		record: func(at schema.Position, rec *command.Record) error {
			c = command.Change{At: command.Position{Revision: at.Rev, K: at.K}, Record: *rec}
			return fn(&c)
		},
	})
	return a.info, err
}

// ReadSnapshot is like ReplaySnapshot, but passes only the records of user keys, in the order of
// their last changes.
func ReadSnapshot(r io.Reader, fn func(command.Record) error) (SnapshotInfo, error) {
	return ReplaySnapshot(r, Under(new(""), func(c *command.Change) error { return fn(c.Record) }))
}

// ReadSnapshotWithTimes is like ReadSnapshot, and also passes the second at which each key was first written. The time
// is zero if the file does not record it. An ephemeral key has the session command.EphemeralSession. The result has
// the ACLMode of a complete file too.
func ReadSnapshotWithTimes(r io.Reader, fn func(rec command.Record, written time.Time) error) (SnapshotInfo, error) {
	var times writeTimesDecoder
	var sessions pastSessions
	var mode command.ACLMode
	a, err := readSnapshot(r, snapshotVisitor{
		begin: func(*SnapshotInfo) error { return nil },
		times: func(encoded []byte) { times.runs.Left = encoded },
		record: func(_ schema.Position, rec *command.Record) error {
			var written time.Time
			if unix := times.next(); unix != 0 {
				written = time.Unix(unix, 0)
			}
			NoteACLMode(rec, &mode)
			if sessions.observe(rec); isSystem(rec.Key) {
				return nil
			}
			marked := *rec
			if sessions.isEphemeral(rec) {
				marked.Session = command.EphemeralSession
			}
			return fn(marked, written)
		},
	})
	a.info.ACLMode = a.info.ACLMode.AtLeast(mode)
	return a.info, err
}

// NoteMirrored sets scopes if rec is the setting that lists the cluster's mirrors.
func NoteMirrored(rec *command.Record, scopes *command.MirroredScopes) {
	if rec.Key == mirrorsKey {
		*scopes = nil
		_ = json.Unmarshal(rec.Value, scopes) // the scopes stay unknown
	}
}

// NoteACLMode sets mode if rec is the setting that holds the cluster's ACL mode. Tokens of a version that
// recorded no mode count as command.ACLDeny.
func NoteACLMode(rec *command.Record, mode *command.ACLMode) {
	switch {
	case rec.Key == aclModeKey:
		var s command.ACLSetting
		// A record without a value is the delete of the setting.
		if json.Unmarshal(rec.Value, &s) != nil || s.Mode != "" {
			*mode = s.Mode
		}
	case rec.Key == SpaceSettings+command.SettingACLBootstrap && *mode == "":
		*mode = command.ACLDeny
	}
}

// WriteSnapshot writes a snapshot file of the state that results from the replayed changes, using
// bounded memory. It reads the Cluster, Datacenter, Revision, Wall, Prefix, ACLMode, Mirrored and Locks fields of info after
// replay has returned, so replay may fill them in. It sets the other fields itself.
func WriteSnapshot(ctx context.Context, w io.Writer, info *SnapshotInfo, tmp disk.Scratch, replay Replay) error {
	spool, err := newChangeSpool(tmp)
	if err != nil {
		return err
	}
	defer spool.file.Close()
	replaced, err := newReplacedSet(tmp, func(add func(command.Position) error) error {
		return replay(func(c *command.Change) error {
			if err := add(c.Prev); err != nil || c.Deleted {
				return err
			}
			return spool.add(c)
		})
	})
	if err != nil {
		return err
	}
	defer replaced.close()
	empty := SnapshotInfo{Format: snapshotFormat, Cluster: info.Cluster, Datacenter: info.Datacenter, Revision: info.Revision, Wall: info.Wall, Prefix: info.Prefix, ACLMode: info.ACLMode, Mirrored: info.Mirrored, Locks: info.Locks}
	meta := raft.SnapshotMeta{Version: 1, ID: fmt.Sprintf("0-0-%d", info.Wall.UnixMilli())}
	live := func(fn func(schema.Position, *command.Record) error) error {
		*info = empty
		var sessions pastSessions
		return spool.each(ctx, replaced.skip(func(at schema.Position, rec *command.Record) error {
			info.count(rec)
			if sessions.observe(rec); sessions.isEphemeral(rec) {
				info.EphemeralKeys++
			}
			return fn(at, rec)
		}))
	}
	totals := snapshotTotals{info: empty}
	if err := live(totals.add); err != nil {
		return err
	}
	return (&snapshotWriter{}).writeCounted(totals, meta, w, live)
}

// SortChanges calls fn for the replayed changes of user keys, sorted by key and then from oldest to
// newest, using bounded memory. The first call happens after replay has succeeded. fn may retain
// the changes.
func SortChanges(tmp disk.Scratch, replay Replay, fn func(command.Change) error) error {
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
