package store

import (
	"cmp"
	"context"
	"crypto/rand"
	"crypto/sha256"
	"errors"
	"io"
	"slices"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/recovery/epochs"
	"github.com/holdfast-db/holdfast/internal/util/bytesutil"
	"github.com/holdfast-db/holdfast/store/internal/pipe"
	"github.com/holdfast-db/holdfast/store/internal/schema"
	"github.com/holdfast-db/holdfast/store/snapfile"
)

// Base is like WriteSnapshot, but writes the snapshot file from which a journal starts. The snapshot can
// be of any retained revision. Base passes a description of that revision to the begin callback,
// which returns the destination.
func (s *State) Base(ctx context.Context, want command.BaseRequest, begin func(command.Base) io.Writer) error {
	return s.holdForStream(ctx, func(hold *streamHold) error {
		return s.withSnapshotWriter(ctx, want, func(a *snapshotWriter, m schema.Meta, base command.Base) error {
			m.Revision, m.Wall, m.Stamp, m.Cluster.Epoch = base.Revision, base.Time.UnixNano(), base.Stamp, base.Epoch
			if err := m.Lineage.UnmarshalText([]byte(base.Lineage)); err != nil {
				return err
			}
			return a.write(&m, func(uint64) io.Writer { return hold.writer(begin(base)) })
		})
	})
}

// withSnapshotWriter passes a snapshotWriter for the requested revision to the callback. Compaction
// is paused until the callback returns.
func (s *State) withSnapshotWriter(ctx context.Context, want command.BaseRequest, use func(*snapshotWriter, schema.Meta, command.Base) error) error {
	_, release := s.holdCompaction()
	defer release()
	v, err := s.view()
	if err != nil {
		return err
	}
	m, origin, rev := v.version.meta, v.version.file.Origin, want.Revision
	if want.Earliest {
		rev = v.timelineStart(want.After)
	}
	rev = cmp.Or(rev, m.Revision, 1)
	base := command.Base{Follows: rev - 1}
	if i := slices.IndexFunc(m.Forks, func(f epochs.Fork) bool { return f.Begins == rev }); i >= 0 {
		base.Follows = m.Forks[i].Revision
	} else if rev == m.Restored.Revision && m.Restored.Follows > 0 {
		base.Follows = m.Restored.Follows
	}
	base.Moment, err = v.pointOf(rev)
	v.Close()
	if err != nil {
		return err
	}
	return use(&snapshotWriter{ctx: ctx, revision: rev, source: pageSource{view: s.view, origin: origin}}, m, base)
}

// timelineStart returns the revision that command.BaseRequest.Earliest selects, or 0 if it is not in history.
func (v *View) timelineStart(after command.PointInTime) (rev uint64) {
	m := &v.version.meta
	starts := []uint64{m.Restored.Revision}
	for _, f := range m.Forks {
		if f.Begins > m.Restored.Revision {
			starts = append(starts, f.Begins)
		}
	}
	for _, start := range starts {
		if start < v.floor {
			continue
		}
		rev = start
		if after.Revision > 0 && start > after.Revision {
			if at, err := v.pointOf(start); err == nil && at.Epoch >= after.Epoch {
				break
			}
		}
	}
	return rev
}

// TrialRestore checks a backup. It calls the open callback to get a snapshot file, builds a state
// file from it as a restore would, verifies that state file and deletes it. It fails unless the
// snapshot file holds exactly the records that this state had at the given point in time. It
// returns the number of user keys.
func (s *State) TrialRestore(ctx context.Context, at command.PointInTime, open func() (io.Reader, error)) (keys uint64, err error) {
	want, got := sha256.New(), sha256.New()
	var item []byte
	// Hash the local state first, because the revision may be compacted by the time the snapshot
	// file has been read.
	if err := s.withSnapshotWriter(ctx, command.BaseRequest{Revision: at.Revision}, func(a *snapshotWriter, _ schema.Meta, own command.Base) error {
		if own.Lineage != at.Lineage {
			return command.ErrJournal.With("its lineage at revision %d differs from the cluster's", at.Revision)
		}
		if err := a.findReplaced(); err != nil {
			return err
		}
		return a.live(func(at schema.Position, rec *command.Record) error {
			item = snapfile.AppendRecord(item[:0], at, rec)
			bytesutil.WriteLarge(want, item)
			return nil
		})
	}); err != nil {
		return 0, err
	}

	snapshot, err := open()
	if err != nil {
		return 0, err
	}
	scratch, err := s.Scratch()
	if err != nil {
		return 0, err
	}

	r := s.newRestorer(&command.Restore{}, "trial-"+rand.Text(), nil)
	if err := r.buildFrom(func() error {
		_, _, err := snapfile.Decode(pipe.WithContext(ctx, snapshot), snapfile.Visitor{
			Begin: func(info *snapfile.Info) error {
				keys = info.Keys
				if 2*info.Bytes+256*info.Keys > uint64(scratch.Room) {
					return command.ErrDiskFull.With("there is not enough disk space for a trial restore")
				}
				return r.begin(info)
			},
			Record: func(at schema.Position, rec *command.Record) error {
				item = snapfile.AppendRecord(item[:0], at, rec)
				bytesutil.WriteLarge(got, item)
				return r.record(at, rec)
			},
		})
		return err
	}); err != nil {
		if errors.Is(err, command.ErrSnapshotFile) {
			err = command.ErrJournal.With("%v", err)
		}
		return 0, err
	}
	r.out.Discard()

	if string(want.Sum(nil)) != string(got.Sum(nil)) {
		return keys, command.ErrJournal.With("its records at revision %d differ from the cluster's", at.Revision)
	}
	return keys, nil
}
