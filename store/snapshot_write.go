package store

import (
	"context"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/recovery/epochs"
	"github.com/holdfast-db/holdfast/store/internal/schema"
	"github.com/holdfast-db/holdfast/store/snapfile"
)

// WriteSnapshot writes a snapshot file of the revision that is newest when the call starts. Reads and
// writes continue meanwhile. WriteSnapshot passes that revision to begin, which returns the destination.
// The destination may be slow, because no view is open while WriteSnapshot waits for it. Compaction is
// held until the file is written, within the limit that holdForStream describes.
//
// WriteSnapshot walks the history three times. It uses 16 bytes of memory for each change that replaced
// an earlier change, unless compaction has dropped the earlier one.
//
// It returns errors from the writer, the context and holdForStream, as well as command.ErrCorrupt
// and command.ErrStopping. After an error the output is not a valid snapshot file.
func (s *State) WriteSnapshot(ctx context.Context, begin func(revision uint64) io.Writer) error {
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
	retained  retainedLocks
	origin    snapfile.Origin // has the members as of the last walk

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
		ctx: ctx, revision: ver.meta.Revision, source: pageSource{view: s.view, origin: ver.file.Origin},
		compacted: ver.file.Local().NextRev, withTimes: true,
	}
}

func (a *snapshotWriter) write(m *schema.Meta, begin func(revision uint64) io.Writer) error {
	if err := a.findReplaced(); err != nil {
		return err
	}
	wall := time.Unix(0, m.Wall).UTC()
	t := snapfile.Totals{Info: snapfile.Info{
		Format: snapfile.Format, Cluster: m.Cluster.ID, Datacenter: m.Cluster.Datacenter, Revision: m.Revision, Wall: wall,
	}}
	if err := a.liveChanges(func(c *schema.Change) error {
		if a.withTimes {
			t.AddTime(a.firstWritten(c))
		}
		a.retained.noteSession(&c.Rec)
		if c.Rec.Key == schema.LockPauseKey {
			t.Info.Locks.AddPause(command.DecodeLockPause(c.Rec.Value, m.Cluster.ID), m.Stamp)
		}
		return t.Add(c.At, &c.Rec)
	}); err != nil {
		return err
	}
	t.Info.Locks.Add(a.retained.holders()...)
	t.Origin = snapfile.Origin{
		Epoch: m.Cluster.Epoch, Lineage: m.Lineage, Stamp: m.Stamp, Members: a.origin.Members, Removed: a.origin.Removed,
		Forks:   slices.DeleteFunc(slices.Clone(m.Forks), func(f epochs.Fork) bool { return f.Begins > m.Revision }),
		Outages: slices.DeleteFunc(slices.Clone(m.Outages), func(o command.Outage) bool { return o.Revision >= m.Revision }),
	}
	return snapfile.Encode(t, raft.SnapshotMeta{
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

// walk calls fn for each change, up to the revision, of a key that belongs in a snapshot file. The
// change is valid only during the call.
func (a *snapshotWriter) walk(fn func(c *schema.Change) error) error {
	a.origin = snapfile.Origin{}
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
			if err := a.origin.Observe(&c); err != nil || c.Table != schema.TableKV {
				return err
			}
			if !snapfile.Includes(c.Rec.Key) {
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
		if c.Deleted || (len(replaced) > 0 && replaced[0] == c.At) {
			return nil
		}
		return fn(c)
	})
}

// historyFunc is a pageWriter that passes history pages to a function and ignores pointer pages.
type historyFunc func(page []byte) error

func (p historyFunc) WriteHistory(page []byte, _ uint64) error { return p(page) }
func (p historyFunc) WritePointers([]byte, uint64) error       { return nil }
