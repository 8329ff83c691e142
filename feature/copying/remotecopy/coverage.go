package remotecopy

import (
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-db/holdfast/command"
)

// CheckReplace rejects a new mirror that would replace the target's keys with none.
func (t *Task) CheckReplace(ctx context.Context) error {
	if !t.Spec.Replace || t.Spec.AllowEmpty {
		return nil
	}
	return t.withSource(ctx, SnapshotOptions{}, t.rejectEmptySource)
}

// rejectEmptySource returns an error if the task would delete all keys of a target because the source
// has none. The usual cause is a mistyped prefix, the wrong cluster or a failed export.
func (t *Task) rejectEmptySource(ctx context.Context, from *Snapshot, _ Info, toInfo []Info) error {
	if !t.Spec.DeletesAbsent() || t.Spec.AllowEmpty {
		return nil
	}
	if empty, err := from.isEmpty(ctx); err != nil || !empty {
		return err
	}
	selected := "all keys"
	if len(t.Spec.Keys) > 0 {
		selected = "all listed keys"
	}
	for i, target := range t.To {
		if it, err := t.firstSelected(ctx, target); err != nil {
			return err
		} else if it != nil {
			return command.ErrInvalidJob.With("the source has no keys under its prefix, so %s under the target's prefix would be deleted, such as %q: "+
				"check the source and its prefix, or use --allow-empty to delete them", selected, toInfo[i].Scope.Prefix+it.Key)
		}
	}
	return nil
}

// firstSelected returns the first key of a store that is in Spec.Keys, or its very first key if there is no list.
func (t *Task) firstSelected(ctx context.Context, store Store) (first *Item, err error) {
	if len(t.Spec.Keys) == 0 {
		return firstItem(ctx, store, Range{})
	}
	s, err := store.Snapshot(ctx, SnapshotOptions{Live: true})
	if err != nil {
		return nil, err
	}
	defer s.Close()
	err = t.eachSelected(ctx, s, func(items []Item) error {
		for i := 0; i < len(items) && first == nil; i++ {
			first = nilIfDeleted(&items[i])
		}
		return nil
	})
	return first, err
}

// probeTimeout limits IsUnused, which only serves a warning.
const probeTimeout = 3 * time.Second

// IsUnused reports whether a store shows no keys, and no mirror that may bring some. A store that does not
// respond shows none, so that its failure cannot vouch for a misspelled prefix. One that denies access may have keys.
func IsUnused(ctx context.Context, store Store) bool {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	var it *Item
	info, err := store.Info(ctx)
	if slices.ContainsFunc(info.Mirrors, func(m Owned) bool { return strings.HasPrefix(m.Prefix, info.Scope.Prefix) }) {
		return false
	}
	if err == nil {
		it, err = firstItem(ctx, store, Range{})
	}
	return it == nil && !errors.Is(err, command.ErrForbidden)
}
