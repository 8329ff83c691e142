package remotecopy

import (
	"cmp"
	"context"
	"errors"

	"golang.org/x/sync/errgroup"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/keyplan"
)

// batchLimit makes a batch fill one Raft log entry.
var batchLimit = keyplan.Size{Keys: 1000, Bytes: command.MaxEntry}

// batchesInFlight is small, so that batches delay the writes of the target's own clients only briefly.
const batchesInFlight = 6

// copier writes the differences that a differ finds to a target.
type copier struct {
	from *Snapshot
	to   recipient
	mode command.SendMode
	// next is the batch that is being filled. For a mirror, it also carries the mirror's ID and
	// expected cursor, which all batches share.
	next Batch
	size keyplan.Size
	// whole is set while all writes so far can share one revision. It needs Info.Deploys.
	whole bool

	flight    *errgroup.Group
	deletions deletionCheck
}

// run calls compare with a differ between the source and the target's live state, and writes the
// differences that it finds. It returns when all writes have finished.
func (c *copier) run(ctx context.Context, rules equality, compare func(context.Context, *differ) error) error {
	target, err := c.to.Snapshot(ctx, SnapshotOptions{Live: true})
	if err != nil {
		return err
	}
	defer target.Close()
	c.deletions = deletionCheck{source: c.from}
	defer c.deletions.close()
	return c.batching(ctx, func(ctx context.Context) error {
		return compare(ctx, &differ{
			from: c.from, to: target, equality: rules, values: true, tally: c.to.tally,
			found: func(pairs []pair) error { return c.resolve(ctx, rules, pairs) },
		})
	})
}

// batching calls fill, which queues writes with add, and then waits until all batches have been
// written.
func (c *copier) batching(ctx context.Context, fill func(context.Context) error) error {
	c.flight, ctx = errgroup.WithContext(ctx)
	c.flight.SetLimit(batchesInFlight)
	err := fill(ctx)
	if err == nil {
		c.flush(ctx)
	}
	if failed := c.flight.Wait(); failed != nil && (err == nil || errors.Is(err, context.Canceled)) {
		return failed
	}
	return err
}

// resolve handles differing keys according to the send mode: it copies them, deletes them, or
// reports them as conflicts.
func (c *copier) resolve(ctx context.Context, rules equality, pairs []pair) error {
	var (
		keys   []string // keys whose values must still be read
		seen   []*Item  // the target's item for each of those keys
		absent []pair   // the keys that the source did not list
	)
	for _, p := range pairs {
		switch {
		case p.from == nil && c.mode != command.ModeRepair: // keep the target's extra key
		case p.to != nil && (c.mode == command.ModeKeep || c.mode == command.ModeMove), rules.onlyHeld(p), rules.endsLock(p):
			c.to.tally.add(rules.result(p, c.to.index, command.OutcomeConflict), 0)
		case p.from == nil:
			absent = append(absent, p)
		case rules.leavesOut(p):
			c.to.tally.add(rules.result(p, c.to.index, skippedAs(c.mode)), 0)
		case p.from.loaded():
			c.add(ctx, *p.from, p.to)
		default:
			keys, seen = append(keys, p.from.Key), append(seen, p.to)
		}
	}
	if err := cmp.Or(ctx.Err(), c.deleteConfirmed(ctx, absent)); err != nil {
		return err
	}
	return c.from.lookUp(ctx, keys, true, func(items []Item) error {
		for i := range items {
			if items[i].Deleted {
				return errBadPage
			}
			c.add(ctx, items[i], seen[i])
		}
		seen = seen[len(items):]
		return ctx.Err()
	})
}

// deleteConfirmed deletes the target's extra keys if a second read confirms that the source lacks
// them. It reports the remaining keys as conflicts.
func (c *copier) deleteConfirmed(ctx context.Context, absent []pair) error {
	deletable, err := c.deletions.filter(ctx, absent, c.to.index, c.to.tally)
	for _, p := range deletable {
		c.add(ctx, Item{Key: p.key(), Deleted: true}, p.to)
	}
	return err
}

// add queues the write of an item to the target. The argument seen is the item that the comparison
// found at the target for the same key, or nil. Except in a mirror, the write succeeds only if the
// target's key has not changed since the comparison.
func (c *copier) add(ctx context.Context, it Item, seen *Item) {
	it.Revision = 0
	if seen != nil && c.next.Mirror == "" {
		it.Revision = seen.Revision
	}
	if c.whole && !c.size.Fits(int(it.bytes()), keyplan.Deploy) { // Small batches suit bulk data better.
		held := c.next.Items
		c.whole, c.next.Items, c.size = false, nil, keyplan.Size{}
		for _, it := range held {
			c.queue(ctx, it)
		}
	}
	c.queue(ctx, it)
}

func (c *copier) queue(ctx context.Context, it Item) {
	c.next.Items = append(c.next.Items, it)
	c.size.Add(int(it.bytes()))
	if !c.whole && c.size.Reaches(batchLimit) {
		c.flush(ctx)
	}
}

func (c *copier) flush(ctx context.Context) {
	if b := c.next; len(b.Items) > 0 {
		c.next.Items, c.size = make([]Item, 0, len(b.Items)), keyplan.Size{}
		c.flight.Go(func() error {
			_, err := c.to.write(ctx, b)
			return err
		})
	}
}
