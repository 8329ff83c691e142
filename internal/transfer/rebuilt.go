package transfer

import (
	"context"

	"github.com/holdfast-db/holdfast/command"
)

// manyLost is the number of missing keys at or above which an interruption alone is reason to suspect a rebuild.
const manyLost = 10

// checkNotRebuilt stops a mirror whose source appears to have been rebuilt from scratch, so that a
// resync does not delete the only copy of its keys. The identity check cannot catch this case, because a
// rebuilt Consul or etcd cluster can have the same identity as before.
//
// A rebuild interrupts the connection, and leaves the source without most of the target's keys. The
// argument from is the snapshot that the resync would copy, and reached is the revision that was mirrored last.
func (m *Mirror) checkNotRebuilt(ctx context.Context, from *Snapshot, reached uint64) error {
	if m.fromInfo.Index == 0 || reached == 0 {
		return nil
	}
	source, err := m.from.Info(ctx)
	wentBack := source.Index < reached
	if err != nil || !wentBack && source.Interruptions == m.meter.verified.Load() {
		return err
	}
	lost, kept, err := m.countLost(ctx, from)
	if err != nil || lost <= kept {
		return err
	}
	sign := "has gone back to an earlier revision"
	if !wentBack {
		if empty, err := from.isEmpty(ctx); err != nil || !empty && lost < manyLost {
			return err
		}
		sign = "was out of contact"
	}
	return command.ErrInvalidJob.With("the source %s and now lacks most of the target's keys (%d of %d), so it may have been rebuilt, and nothing was deleted at the target: "+
		"restore the source and resume the job, or, if the keys are meant to be gone, remove the job and create it again with --replace",
		sign, lost, lost+kept)
}

// countLost counts the target's keys that from lacks, and those that it has.
func (m *Mirror) countLost(ctx context.Context, from *Snapshot) (lost, kept uint64, err error) {
	to, err := m.to.Snapshot(ctx, SnapshotOptions{Live: true})
	if err != nil {
		return 0, 0, err
	}
	defer to.Close()
	tally := &Counter{}
	d := differ{from: from, to: to, equality: m.equality(), tally: tally, found: func(pairs []pair) error {
		for _, p := range pairs {
			if p.from == nil {
				lost++
			} else if p.to != nil {
				kept++
			}
		}
		return ctx.Err()
	}}
	err = d.all(ctx)
	return lost, kept + tally.Counts().Equal, err
}
