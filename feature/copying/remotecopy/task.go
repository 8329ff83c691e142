package remotecopy

import (
	"context"
	"errors"
	"maps"
	"slices"

	"golang.org/x/sync/errgroup"

	"github.com/holdfast-db/holdfast/command"
)

// Task is a comparison or a send, together with its open stores.
type Task struct {
	Spec    command.JobSpec
	From    Store
	To      []Store
	Counter *Counter
	Known   Identities

	switched bool // a comparison accepts that the target lacks the keys that end with their session
}

// UseRetry wraps the task's stores so that all their calls go through retry.
func (t *Task) UseRetry(retry Retry) {
	t.From = retrying{t.From, retry}
	for i := range t.To {
		t.To[i] = retrying{t.To[i], retry}
	}
}

// Check returns the Info of each store. It rejects a send whose target overlaps its source, a
// mirror's keys, or another target. It also rejects stores whose identities differ from Known.
func (t *Task) Check(ctx context.Context) (from Info, to []Info, err error) {
	if from, err = t.From.Info(ctx); err != nil {
		return from, nil, err
	}
	if t.Spec.Mode == command.ModeMove && len(from.Mirrors) > 0 {
		return from, nil, from.Mirrors[0].Refusal()
	}
	to = make([]Info, len(t.To))
	for i, target := range t.To {
		switch to[i], err = target.Info(ctx); {
		case err != nil:
			return from, nil, err
		case t.Spec.Kind != command.JobSend && !t.Spec.IsPreview():
		case to[i].overlaps(from):
			return from, nil, command.ErrInvalidJob.With("source and target are the same cluster, and %q and %q overlap", from.Scope.Prefix, to[i].Scope.Prefix)
		case slices.ContainsFunc(to[:i], to[i].overlaps):
			return from, nil, command.ErrInvalidJob.With("two targets are the same cluster, and overlap at %q", to[i].Scope.Prefix)
		case len(to[i].Mirrors) > 0:
			return from, nil, targetMirrored(&to[i].Mirrors[0].Mirror)
		}
	}
	return from, to, t.Known.check(from, to...)
}

// compareAttempts is the maximum number of times that a comparison starts if the revision that it
// reads keeps being compacted.
const compareAttempts = 5

// Compare reports each key in which the source and the first target differ. If both are in the same
// cluster, they are read at the same revision, unless look.Stale is set. If a store compacts the
// revision being read, the comparison restarts at the newest revision.
//
// If the spec has a send mode, Compare previews that send instead.
func (t *Task) Compare(ctx context.Context, look SnapshotOptions) error {
	compare := func(ctx context.Context, from *Snapshot, fromInfo Info, toInfo []Info) error {
		return t.compareOnce(ctx, look, from, fromInfo, toInfo)
	}
	if t.Spec.IsPreview() {
		compare, look = t.preview, SnapshotOptions{Revision: t.Spec.LastRevision}
	}
	for attempt := 1; ; attempt++ {
		err := t.withSource(ctx, look, compare)
		if !errors.Is(err, command.ErrCompacted) || look.Revision != 0 || attempt == compareAttempts {
			return err
		}
	}
}

// withSource checks the task's stores, and calls fn with a snapshot of the source and the Info of each store.
func (t *Task) withSource(ctx context.Context, look SnapshotOptions, fn func(ctx context.Context, from *Snapshot, fromInfo Info, toInfo []Info) error) error {
	fromInfo, toInfo, err := t.Check(ctx)
	if err != nil {
		return err
	}
	from, err := t.From.Snapshot(ctx, look)
	if err != nil {
		return err
	}
	defer from.Close()
	return fn(ctx, from, fromInfo, toInfo)
}

func (t *Task) compareOnce(ctx context.Context, look SnapshotOptions, from *Snapshot, fromInfo Info, toInfo []Info) error {
	// A store without Info.Revision, such as one behind Consul's API, dates a snapshot by the last change of its own keys.
	if fromInfo.Cluster == toInfo[0].Cluster && fromInfo.Revision != 0 && !look.Stale {
		look.Revision = from.At.Revision
	}
	to, err := t.To[0].Snapshot(ctx, look)
	if err != nil {
		return err
	}
	defer to.Close()
	t.Counter.resetComparison()
	rules := equalityOf(&fromInfo, &toInfo[0])
	if !t.Spec.AllowPermanent {
		rules.acceptsOutlived = func(p pair) bool {
			permanent := &toInfo[0]
			if p.to.Locked {
				permanent = &fromInfo
			}
			// A key that ends with its session equals a permanent one only if a mirror will also copy the delete.
			return slices.ContainsFunc(permanent.Mirrors, func(m Owned) bool { return m.Contains(permanent.Scope.Prefix + p.key()) })
		}
	}
	d := differ{from: from, to: to, equality: rules, tally: t.Counter, found: func(pairs []pair) error {
		for _, p := range pairs {
			if !t.switched || p.to != nil || !p.from.Ephemeral {
				t.Counter.add(rules.result(p, 0, command.OutcomeDifferent), 0)
			}
		}
		return ctx.Err()
	}}
	return d.all(ctx)
}

// Send copies one state of the source to all targets. If the source compacts that state meanwhile,
// Send restarts with the newest state, unless the spec names revisions.
func (t *Task) Send(ctx context.Context) error {
	for {
		err := t.withSource(ctx, SnapshotOptions{Revision: t.Spec.LastRevision}, t.sendOnce)
		if !errors.Is(err, command.ErrCompacted) || t.Spec.FirstRevision != 0 || t.Spec.LastRevision != 0 {
			return err
		}
		t.Counter.resetComparison()
	}
}

func (t *Task) sendOnce(ctx context.Context, from *Snapshot, fromInfo Info, toInfo []Info) (err error) {
	if first := t.Spec.FirstRevision; first > from.At.Revision+1 {
		return command.ErrInvalidJob.With("revision %d does not exist at the source, which is at revision %d", first, from.At.Revision)
	}
	if err := t.rejectEmptySource(ctx, from, fromInfo, toInfo); err != nil {
		return err
	}
	mode := t.effectiveMode()
	if mode == command.ModeMove { // touchCopies needs target revisions from after the snapshot
		if _, toInfo, err = t.Check(ctx); err != nil {
			return err
		}
	}
	targets, sending := errgroup.WithContext(ctx)
	for i, target := range t.To {
		c := copier{from: from, mode: mode, whole: toInfo[i].Deploys, to: recipient{Store: target, index: i, lacking: toInfo[i].lacking(), tally: t.Counter}}
		targets.Go(func() error {
			rules := equalityOfSend(&fromInfo, &toInfo[i])
			rules.allowPermanent = t.Spec.AllowPermanent
			err := c.run(sending, rules, func(ctx context.Context, d *differ) error { return t.compareSelected(ctx, d, i) })
			if err == nil && len(toInfo[i].Journaled) > 0 { // the equal keys may come from a write that is not journaled
				_, err = target.Apply(sending, Batch{})
			}
			return err
		})
	}
	if err := targets.Wait(); err != nil || mode != command.ModeMove {
		return err
	}
	return t.deleteMoved(ctx, from, &fromInfo, toInfo)
}

// effectiveMode returns the mode in which differences are resolved. Overwriting a range of
// revisions also applies the deletes in that range, so it uses repair mode.
func (t *Task) effectiveMode() command.SendMode {
	if t.Spec.Mode == command.ModeOverwrite && t.Spec.FirstRevision != 0 {
		return command.ModeRepair
	}
	return t.Spec.Mode
}

// compareSelected compares the keys that the spec selects with one target.
func (t *Task) compareSelected(ctx context.Context, d *differ, target int) error {
	if len(t.Spec.Keys) == 0 && t.Spec.FirstRevision == 0 {
		return d.all(ctx)
	}
	return t.eachSelected(ctx, d.from, func(items []Item) error {
		pairs, err := pairUp(ctx, items, d.to)
		if err != nil {
			return err
		}
		var existing []pair
		for i, p := range pairs {
			switch listed := len(t.Spec.Keys) > 0; {
			case listed && p.from == nil && (p.to == nil || t.Spec.Mode != command.ModeRepair):
				t.Counter.add(command.KeyResult{Key: items[i].Key, Target: target, Outcome: command.OutcomeMissing}, 0)
			case p.from != nil || p.to != nil:
				existing = append(existing, p)
			}
		}
		return d.comparePairs(existing)
	})
}

// eachSelected calls fn for each page of the source's items that the spec selects. The items have
// hashes instead of values.
func (t *Task) eachSelected(ctx context.Context, from *Snapshot, fn func([]Item) error) error {
	switch {
	case len(t.Spec.Keys) > 0:
		return from.lookUp(ctx, slices.Compact(slices.Sorted(slices.Values(t.Spec.Keys))), false, fn)
	case t.Spec.FirstRevision != 0:
		return t.eachChanged(ctx, from, fn)
	}
	for l := (listing{s: from}); !l.ended; l.items = nil {
		if err := l.fill(ctx); err != nil {
			return err
		}
		if err := fn(l.items); err != nil {
			return err
		}
	}
	return nil
}

// eachChanged calls fn for the items of a snapshot that changed at or after FirstRevision. It
// passes each key when the scan of history reaches the key's last change, so it does not need to
// remember the keys that it has seen.
func (t *Task) eachChanged(ctx context.Context, from *Snapshot, fn func([]Item) error) error {
	for at := EndOf(t.Spec.FirstRevision - 1); at.Before(from.At.Position); {
		changes, err := t.From.Changes(ctx, ChangeQuery{After: at})
		if err != nil {
			return err
		}
		last := map[string]*Item{}
		for i := range changes.Items {
			if it := &changes.Items[i]; it.Revision <= from.At.Revision {
				last[it.Key] = it
			}
		}
		if err := from.lookUp(ctx, slices.Sorted(maps.Keys(last)), false, func(items []Item) error {
			return fn(slices.DeleteFunc(items, func(it Item) bool {
				change := last[it.Key]
				return change == nil || change.Deleted != it.Deleted || (!it.Deleted && change.Revision != it.Revision)
			}))
		}); err != nil || !changes.More {
			return err
		}
		at = changes.Reached
	}
	return nil
}
