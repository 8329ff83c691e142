package remotecopy

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/keyplan"
)

// deleteMoved completes a move. It reads each key back from all targets, and deletes the key at the
// source if every target has it and the source's key is unchanged. The caller must have read toInfo
// after it took the source snapshot.
func (t *Task) deleteMoved(ctx context.Context, from *Snapshot, fromInfo *Info, toInfo []Info) error {
	var targets []*Snapshot
	for _, target := range t.To {
		s, err := target.Snapshot(ctx, SnapshotOptions{Live: true})
		if err != nil {
			return err
		}
		defer s.Close()
		targets = append(targets, s)
	}
	c := copier{to: recipient{Store: t.From, source: true, tally: t.Counter}, whole: fromInfo.Deploys}
	moved := map[string]bool{}
	err := c.batching(ctx, func(ctx context.Context) error {
		return t.eachSelected(ctx, from, func(items []Item) error {
			if _, _, err := t.Check(ctx); err != nil { // another cluster may have started a mirror into a target
				return err
			}
			items, err := t.safeToDelete(ctx, items, targets, fromInfo, toInfo)
			for i := range items {
				moved[strings.Clone(items[i].Key)] = true
				c.add(ctx, Item{Key: items[i].Key, Deleted: true}, &items[i])
			}
			return err
		})
	})
	_, _, now := t.Check(ctx)
	if errors.Is(now, command.ErrMirrored) && len(moved) > 0 {
		if err := t.returnMovedKeys(ctx, from, moved); err != nil {
			return command.ErrInvalidJob.With("a mirror was started during the move and may delete the moved keys, so undo their deletion at the source; the job could not: %v",
				err)
		}
		return command.ErrInvalidJob.With("a mirror was started during the move and may delete the moved keys, so they were written back to the source: %v",
			now)
	}
	return cmp.Or(err, now)
}

// returnMovedKeys creates the moved keys at the source again, except those that another client has created since.
func (t *Task) returnMovedKeys(ctx context.Context, from *Snapshot, moved map[string]bool) error {
	c := copier{from: from, to: recipient{Store: t.From, tally: &Counter{}}, mode: command.ModeKeep}
	err := c.batching(ctx, func(ctx context.Context) error {
		return t.eachSelected(ctx, from, func(items []Item) error {
			var pairs []pair
			for i := range items {
				if moved[items[i].Key] {
					pairs = append(pairs, pair{from: &items[i]})
				}
			}
			return c.resolve(ctx, equality{}, pairs)
		})
	})
	if written := c.to.tally.Counts().Sent; err == nil && written < uint64(len(moved)) {
		return fmt.Errorf("only %d of %d keys were written back", written, len(moved))
	}
	return err
}

// safeToDelete returns the source items that have an equal copy at every target and are not locked.
func (t *Task) safeToDelete(ctx context.Context, items []Item, targets []*Snapshot, fromInfo *Info, toInfo []Info) ([]Item, error) {
	for i, target := range targets {
		pairs, err := pairUp(ctx, items, target)
		if err != nil {
			return nil, err
		}
		var copies []pair
		rules := equalityOfSend(fromInfo, &toInfo[i])
		for _, p := range pairs {
			if p.from == nil || !rules.same(p) {
				continue
			}
			if reason := reasonToKeep(p.from, p.to.hashed()); reason != "" {
				t.Counter.add(command.KeyResult{Key: p.key(), Target: i, Outcome: command.OutcomeConflict, Detail: reason}, 0)
			} else {
				copies = append(copies, p)
			}
		}
		if items, err = t.touchCopies(ctx, i, toInfo[i].Revision, copies); err != nil {
			return nil, err
		}
	}
	return items, nil
}

// reasonToKeep returns why a move must not delete an item whose copy is as equal as the target allows.
// It returns "" only if the copy has every attribute.
func reasonToKeep(from *Item, copied command.Content) string {
	switch lost := from.hashed().Diff(copied); {
	case lost&command.AttrFlags != 0:
		return "kept at the source, because its flags would be lost"
	case lost != 0 || from.Locked:
		return "kept at the source, because it is locked or expires there"
	}
	return ""
}

// touchCopies makes sure that the target's copy of each key was written after the source snapshot
// was taken, and returns the source items for which it succeeded. The argument old is a revision of
// the target that was read after the snapshot. Each copy at or below that revision is touched,
// which gives it a new revision without changing its value.
//
// This keeps concurrent moves in opposite directions from deleting every copy of a key. A move
// deletes a key only at the revision that it has read. So another move can delete a touched copy
// only if it took its snapshot later than this move. In a cycle of moves, the one with the earliest
// snapshot therefore cannot delete the key.
func (t *Task) touchCopies(ctx context.Context, target int, old uint64, pairs []pair) (safe []Item, err error) {
	for len(pairs) > 0 {
		some := firstBatch(pairs)
		pairs = pairs[len(some):]
		b, applied, unsafe := Batch{Touch: true}, Applied{}, map[string]bool{}
		for _, p := range some {
			if p.to.Revision <= old {
				b.Items = append(b.Items, Item{Key: p.to.Key, TTL: p.to.TTL, Revision: p.to.Revision, Written: p.to.Written})
			}
		}
		if len(b.Items) > 0 && old != 0 {
			if applied, err = t.To[target].Apply(ctx, b); err != nil {
				return nil, err
			}
		}
		for _, r := range applied.Rejected {
			if r.Index < 0 || r.Index >= len(b.Items) {
				return nil, errBadPage
			}
			key, outcome := b.Items[r.Index].Key, command.OutcomeConflict
			unsafe[key] = true
			if r.Reason != "" {
				outcome = command.OutcomeRefused
			}
			t.Counter.add(command.KeyResult{Key: key, Target: target, Outcome: outcome, Detail: cmp.Or(r.Reason, lostAtTarget)}, 0)
		}
		for _, p := range some {
			if !unsafe[p.key()] {
				safe = append(safe, *p.from)
			}
		}
	}
	return safe, nil
}

// firstBatch returns as many leading pairs as one batch may touch. Values count toward the limit
// although they are not sent, because the target rewrites each of them.
func firstBatch(pairs []pair) []pair {
	var size keyplan.Size
	for size.Keys < len(pairs) && !size.Reaches(batchLimit) {
		size.Add(int(pairs[size.Keys].to.bytes()))
	}
	return pairs[:size.Keys]
}

const lostAtTarget = "kept at the source, because it was deleted at the target during the move"
