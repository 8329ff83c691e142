package transfer

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/holdfast-db/holdfast/command"
)

// manyLost is the number of missing keys at or above which an interruption alone is reason to suspect a rebuild.
const manyLost = 10

// checkNotRebuilt stops a mirror whose source has lost most of its keys in a rebuild, a restore or a
// rollback, so that a resync does not delete their only copy. The identity check cannot catch this case,
// because a restored cluster keeps its identity, and so may a rebuilt Consul or etcd cluster.
//
// The argument from is the snapshot that the resync would copy.
func (m *Mirror) checkNotRebuilt(ctx context.Context, from *Snapshot) error {
	if m.reached.Revision == 0 {
		return nil
	}
	wentBack, interrupted, err := m.sourceSetbacks(ctx)
	if err != nil || !wentBack && !interrupted {
		return err
	}
	lost, kept, err := m.countLost(ctx, from)
	switch {
	case err != nil:
		return err
	case lost <= kept && wentBack:
		return m.noteNewerState(ctx)
	case lost <= kept:
		return nil
	}
	sign := "does not continue from the mirrored revision"
	if !wentBack {
		if empty, err := from.isEmpty(ctx); err != nil || !empty && lost < manyLost {
			return err
		}
		sign = "was out of contact"
	}
	return command.ErrInvalidJob.With("the source %s and now lacks most of the target's keys (%d of %d), so it may have been restored or rebuilt, and nothing was deleted at the target: "+
		"put the keys back at the source and resume the job, or, if the keys are meant to be gone, remove the job and create it again with --replace",
		sign, lost, lost+kept)
}

// sourceSetbacks reports whether the source has left the history that led to m.reached. Consul and etcd
// can do so unnoticed, so for them it also reports whether the connection was interrupted.
func (m *Mirror) sourceSetbacks(ctx context.Context) (wentBack, interrupted bool, err error) {
	reached := m.reached.Revision
	if m.fromInfo.Index != 0 {
		source, err := m.from.Info(ctx)
		return source.Index < reached, source.Interruptions != m.meter.verified.Load(), err
	}
	if _, err := m.from.Changes(ctx, ChangeQuery{After: m.reached, CountOnly: true}); errors.Is(err, ErrNoHistory) {
		return false, false, nil
	} else if !errors.Is(err, command.ErrCompacted) {
		return false, false, err
	}
	// Compaction is the only harmless reason why history does not continue.
	source, err := m.from.Info(ctx)
	return source.Restored > reached || source.Oldest <= reached, false, err
}

// noteNewerState adds to the mirror's note how to read the state that the resync is about to replace.
func (m *Mirror) noteNewerState(ctx context.Context) error {
	target, err := m.to.Info(ctx)
	if _, note := m.meter.status(); err == nil && target.Index == 0 && note != "" && !strings.Contains(note, followedBack) {
		m.meter.setNote(fmt.Sprintf("%s; %s holdfast kv export %q --rev %d", note, followedBack, target.Scope.Prefix, target.Revision))
	}
	return err
}

const followedBack = "the target has followed the source back; to save the keys as they were before, run this at the target:"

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
