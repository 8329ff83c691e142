package remotecopy

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/holdfast-db/holdfast/command"
)

// manyLost is the number of missing keys at or above which an interruption alone is reason to suspect a rebuild.
const manyLost = 10

// checkNotRebuilt stops a mirror whose source has lost keys in a rebuild, a restore or a
// disk revert, so that a resync does not delete their only copy. The identity check cannot catch this case,
// because a restored cluster keeps its identity, and so may a rebuilt Consul or etcd cluster.
//
// The argument from is the snapshot that the resync would copy.
func (m *Mirror) checkNotRebuilt(ctx context.Context, from *Snapshot) error {
	if m.reached.Revision == 0 {
		return m.checkWithoutCursor(ctx, from)
	}
	wentBack, interrupted, err := m.sourceSetbacks(ctx)
	if err != nil {
		return err
	}
	if !wentBack && !interrupted {
		return m.checkNotEmptied(ctx, from)
	}
	lost, kept, err := m.countLost(ctx, from, func(string) {})
	// An older release does not report its oldest revision, so its compactions look like disk reverts.
	certain := wentBack && (m.fromInfo.Index != 0 || m.fromInfo.Oldest != 0 || m.fromInfo.TTLs)
	switch {
	case err != nil:
		return err
	case lost > 0 && certain:
	case lost <= kept && wentBack:
		return m.noteNewerState(ctx)
	case lost <= kept:
		return nil
	}
	sign := "does not continue from the mirrored revision"
	if !wentBack {
		if empty, err := from.isEmpty(ctx); err != nil || (!empty && lost < manyLost) {
			return err
		}
		sign = "was out of contact"
	}
	return errRebuilt(sign, lost, kept)
}

// checkNotEmptied stops a mirror whose Consul or etcd source suddenly lists no keys. Deleting the last few keys of a
// prefix is routine, and Consul's only sign of it is a higher index, so that case returns errEmptied and only waits.
func (m *Mirror) checkNotEmptied(ctx context.Context, from *Snapshot) error {
	if m.fromInfo.Index == 0 {
		return nil
	}
	if empty, err := from.isEmpty(ctx); err != nil || !empty {
		return err
	}
	var missing string
	lost, _, err := m.countLost(ctx, from, func(key string) { missing = strings.Clone(key) })
	routine := lost < manyLost && from.At.Revision > m.reached.Revision
	tolerated := routine && (m.AllowEmpty || m.onlyEnding)
	if err != nil || lost == 0 || tolerated {
		return err
	}
	check := deletionCheck{source: from}
	defer check.close()
	if err := check.open(ctx, missing); err != nil {
		return err
	}
	if check.unreliable {
		m.requestResync("two reads of the source disagreed about %d keys", lost)
		return errSourceInconsistent
	}
	if routine {
		return errEmptied
	}
	return errRebuilt("is suddenly empty", lost, 0)
}

var errEmptied = errors.New("the source is suddenly empty, so the target keeps its keys until the source has a key again: " +
	"if the keys are meant to be gone, remove the job and create it again with --replace --allow-empty")

// awaitKeys reports errEmptied through Retry until the source has a key.
func (m *Mirror) awaitKeys(ctx context.Context) error {
	return m.Retry(ctx, func() error {
		it, err := firstItem(ctx, m.From, Range{})
		if it == nil && err == nil {
			return errEmptied
		}
		return err
	})
}

// errRebuilt returns the error that stops a mirror. sign says why the source is suspect.
func errRebuilt(sign string, lost, kept uint64) error {
	return command.ErrInvalidJob.With("the source %s and now lacks keys that the target has (%d of %d), so it may have been restored or rebuilt, and nothing was deleted at the target: "+
		"put the keys back at the source and resume the job, or, if the keys are meant to be gone, remove the job and create it again with --replace",
		sign, lost, lost+kept)
}

// lostSample is the maximum number of missing keys that checkWithoutCursor looks for in history.
const lostSample = 10_000

// checkWithoutCursor is checkNotRebuilt for a new run to Consul or etcd, which does not know how far the
// last run got. It accepts the loss of most keys only if the history of a Holdfast source has their deletes.
func (m *Mirror) checkWithoutCursor(ctx context.Context, from *Snapshot) error {
	if _, ok := m.To.(*unfenced); !ok || !m.Replaced || m.fromInfo.Index != 0 {
		return nil
	}
	unexplained := map[string]bool{}
	lost, kept, err := m.countLost(ctx, from, func(key string) {
		if len(unexplained) < lostSample {
			unexplained[strings.Clone(key)] = true
		}
	})
	if err != nil || lost <= kept {
		return err
	}
	source, err := m.from.Info(ctx)
	if err != nil {
		return err
	}
	sampled := len(unexplained)
	for at := EndOf(max(source.Oldest, 1)); at.Before(from.At.Position); {
		changes, err := m.from.Changes(ctx, ChangeQuery{After: at})
		if errors.Is(err, command.ErrCompacted) || errors.Is(err, ErrNoHistory) {
			break
		} else if err != nil {
			return err
		}
		for _, it := range changes.Items { // a missing key with any change in history was deleted there
			delete(unexplained, it.Key)
		}
		at = changes.Reached
		if !changes.More {
			break
		}
	}
	if 2*len(unexplained) <= sampled {
		return nil
	}
	return errRebuilt("has no matching deletes in its history", lost, kept)
}

// markReplaced calls SaveReplaced after the first copy to a target that cannot store a cursor.
func (m *Mirror) markReplaced(ctx context.Context) error {
	if _, ok := m.To.(*unfenced); !ok || m.Replaced || m.SaveReplaced == nil {
		return nil
	}
	err := m.Retry(ctx, func() error { return m.SaveReplaced(ctx) })
	m.Replaced = err == nil
	return err
}

// sourceSetbacks reports whether the source has left the history that led to m.reached. It also
// reports whether that could have happened unnoticed: because the connection to Consul or etcd was
// interrupted, or because a Holdfast source has compacted the position.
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
	// Compaction is the only harmless reason why history does not continue, but it also hides a disk revert.
	source, err := m.from.Info(ctx)
	return source.Restored > reached || source.Oldest <= reached, true, err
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

// countLost counts the target's keys that from lacks, and those that it has. It passes the former to eachLost.
func (m *Mirror) countLost(ctx context.Context, from *Snapshot, eachLost func(key string)) (lost, kept uint64, err error) {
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
				eachLost(p.key())
			} else if p.to != nil {
				kept++
			}
		}
		return ctx.Err()
	}}
	err = d.all(ctx)
	return lost, kept + tally.Counts().Equal, err
}
