package transfer

import (
	"context"
	"errors"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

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
	if !t.Spec.Prunes() || t.Spec.AllowEmpty {
		return nil
	}
	if empty, err := from.isEmpty(ctx); err != nil || !empty {
		return err
	}
	for i, target := range t.To {
		if it, err := firstItem(ctx, target, Range{}); err != nil {
			return err
		} else if it != nil {
			return command.ErrInvalidJob.With("the source has no keys under its prefix, so all keys under the target's prefix would be deleted, such as %q: "+
				"check the source and its prefix, or use --allow-empty to delete them", toInfo[i].Scope.Prefix+it.Key)
		}
	}
	return nil
}

// FirstOutside returns the first key of a store that does not begin with prefix, or nil if all do.
func FirstOutside(ctx context.Context, store Store, prefix string) (*Item, error) {
	s, err := store.Snapshot(ctx, SnapshotOptions{Live: true})
	if err != nil {
		return nil, err
	}
	defer s.Close()
	for _, from := range []string{"", boundAfter(prefix + string(utf8.MaxRune))} {
		p, err := s.read(ctx, Query{Range: Range{From: from}, Limit: 1})
		if err != nil {
			return nil, err
		}
		if len(p.Items) > 0 && !strings.HasPrefix(p.Items[0].Key, prefix) {
			return &p.Items[0], nil
		}
	}
	return nil, nil
}

// FirstAfter returns the first key of a store that follows key, or nil if there is none.
func FirstAfter(ctx context.Context, store Store, key string) (*Item, error) {
	return firstItem(ctx, store, Range{From: boundAfter(key)})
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
