package hooks

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"iter"
	"maps"
	"slices"
	"time"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/delivery/loop"
)

// A search for rollbacks ends after maxSearched changes of a prefix, or after searchTimeout.
const maxSearched, searchTimeout = 10_000, 5 * time.Second

// LayerDigest returns the element of loop.Version.Layers for the records of one prefix.
func LayerDigest(records iter.Seq[command.Record]) string {
	hash := sha256.New()
	for r := range records {
		fmt.Fprintf(hash, "%q %d %d %s", r.Key, r.Flags, len(r.Value), r.Value)
	}
	return fmt.Sprintf("%x", hash.Sum(nil))
}

// RollbackSearch looks for the rollbacks of rollouts, and reads each change only once. The zero value is ready for use.
type RollbackSearch struct {
	searched loop.Indexes
	// written holds the revision of each rollout's first write, by prefix and rollout ID. A rollout without an entry
	// is taken to have written before all saved versions.
	written map[[2]string]uint64
}

// Drop rules out the versions with a write that a rollout has taken back by the given indexes, and reports
// whether there were any. If it fails, the next call searches the same changes again.
func (s *RollbackSearch) Drop[T any](ctx context.Context, c *client.Client, y *loop.State[T], indexes loop.Indexes) (changed bool, err error) {
	ctx, cancel := context.WithTimeout(ctx, searchTimeout)
	defer cancel()
	oldest := y.Current.Index
	for _, v := range slices.Backward(y.Earlier) {
		oldest = cmp.Or(v.Index, oldest)
	}
	if s.written == nil {
		s.written = map[[2]string]uint64{}
	}
	maps.DeleteFunc(s.written, func(_ [2]string, at uint64) bool { return at <= oldest })
	before := *y
	for prefix, index := range indexes {
		after := oldest
		if oldest > 0 && s.searched[prefix] <= index { // Otherwise the cluster has been rolled back.
			after = max(oldest, s.searched[prefix])
		}
		withdrawn := y.Current.RolledBack && after > oldest // whether the search has passed the rollback of the current version
		err = cmp.Or(err, searchPurposes(ctx, c, prefix, after, index, func(at uint64, kind command.PurposeKind, id string) {
			rollout := [2]string{prefix, id}
			switch kind {
			case command.PurposeRollout:
				s.written[rollout] = cmp.Or(s.written[rollout], at)
			case command.PurposeRollback:
				hasWrite := func(v loop.Version[T]) bool { return s.written[rollout] <= v.Index && v.Index < at }
				y.Earlier = slices.DeleteFunc(slices.Clone(y.Earlier), hasWrite)
				withdrawn = withdrawn || hasWrite(y.Current)
			}
			if withdrawn {
				y.Current.RolledBack, y.Current.LastResort = true, kind != command.PurposeRollback
			}
		}))
	}
	if err != nil {
		err = fmt.Errorf("cannot tell whether a saved version has been rolled back: %w", err)
	} else {
		s.searched = indexes
	}
	return len(y.Earlier) != len(before.Earlier) || y.Current.RolledBack != before.Current.RolledBack, err
}

// EndsInRollback reports whether the last change under prefix between two revisions is known to be a rollout's rollback.
func EndsInRollback(ctx context.Context, c *client.Client, prefix string, after, to uint64) bool {
	ctx, cancel := context.WithTimeout(ctx, searchTimeout)
	defer cancel()
	var last command.PurposeKind
	err := searchPurposes(ctx, c, prefix, after, to, func(_ uint64, kind command.PurposeKind, _ string) { last = kind })
	return err == nil && last == command.PurposeRollback
}

// searchPurposes visits the retained changes under prefix that follow the revision after, up to the revision to.
// It visits none if after is zero. A gap in history, such as a restore leaves, is visited as a change without a purpose.
func searchPurposes(
	ctx context.Context, c *client.Client, prefix string, after, to uint64, visit func(index uint64, kind command.PurposeKind, id string),
) error {
	for from := after + 1; after > 0 && from <= to; {
		next, _, err := c.Changes(ctx, prefix, client.Span{From: from, To: to, Limit: maxSearched}, func(change client.Change) error {
			kind, id := change.Author.MadeFor()
			visit(change.Index, kind, id)
			return nil
		}, client.Stale(), client.WithoutValues())
		switch compacted, ok := errors.AsType[*client.Error](err); {
		case errors.Is(err, command.ErrCompacted) && ok && compacted.Oldest > from:
			from = compacted.Oldest
		case errors.Is(err, command.ErrCompacted):
			visit(next, "", "")
			from = afterGaps(ctx, c, prefix, next, to)
		case err == nil && next <= to:
			return fmt.Errorf("the changes under %q from revision %d on were not searched", prefix, next)
		default:
			return err
		}
	}
	return nil
}

// afterGaps returns the first revision after from whose history continues up to the revision to, or to+1 if there is
// none. It bisects, because a node does not say where a gap ends.
func afterGaps(ctx context.Context, c *client.Client, prefix string, from, to uint64) uint64 {
	first := to + 1
	for from+1 < first {
		span := client.Span{From: from + (first-from)/2, To: to, Limit: maxSearched}
		_, _, err := c.Changes(ctx, prefix, span, func(client.Change) error { return nil }, client.Stale(), client.WithoutValues())
		if errors.Is(err, command.ErrCompacted) {
			from = span.From
		} else {
			first = span.From
		}
	}
	return first
}
