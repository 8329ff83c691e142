package transfer

import (
	"cmp"
	"context"
	"errors"

	"golang.org/x/sync/errgroup"

	"github.com/holdfast-db/holdfast/command"
)

// A batch fills one log entry, and few are under way: so the writes of the target's own clients wait behind little.
const (
	batchBytes      = command.MaxEntry
	batchItems      = 1000
	batchesInFlight = 6
)

// copier writes to a target what a differ finds.
type copier struct {
	from *Snapshot
	to   recipient
	mode command.SendMode
	// next is the batch being filled. Those of a mirror all have its fence.
	next  Batch
	bytes uint64

	flight    *errgroup.Group
	deletions deletionCheck
}

// run has compare use a differ on the target as it is now, and returns when all that it found is written.
func (c *copier) run(ctx context.Context, rules equality, compare func(context.Context, *differ) error) error {
	target, err := c.to.Snapshot(ctx, Look{Live: true})
	if err != nil {
		return err
	}
	defer target.Close()
	c.deletions = deletionCheck{source: c.from}
	defer c.deletions.close()
	return c.batching(ctx, func(ctx context.Context) error {
		return compare(ctx, &differ{
			from: c.from, to: target, equality: rules, values: true, tally: c.to.tally,
			found: func(pairs []pair) error { return c.resolve(ctx, pairs) },
		})
	})
}

// batching runs fill, which calls add, and returns when no batch is under way any more.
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

// resolve does what the mode wants about some differences.
func (c *copier) resolve(ctx context.Context, pairs []pair) error {
	var (
		keys   []string // whose values are still to be read
		seen   []*Item  // what the target has of these
		absent []pair   // the keys that the source did not list
	)
	for _, p := range pairs {
		switch {
		case p.from == nil && c.mode == command.ModeRepair:
			absent = append(absent, p)
		case p.from == nil: // the target's own
		case p.to != nil && (c.mode == command.ModeKeep || c.mode == command.ModeMove):
			c.to.tally.add(p.result(c.to.index, command.OutcomeConflict), 0)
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

// deleteConfirmed deletes those of the target's keys that a second read of the source does not find either. The others
// are conflicts.
func (c *copier) deleteConfirmed(ctx context.Context, absent []pair) error {
	deletable, err := c.deletions.filter(ctx, absent, c.to.index, c.to.tally)
	for _, p := range deletable {
		c.add(ctx, Item{Key: p.key(), Deleted: true}, p.to)
	}
	return err
}

// add writes an item in the place of what the target was seen to have.
func (c *copier) add(ctx context.Context, it Item, seen *Item) {
	if it.Revision = 0; seen != nil && c.next.Mirror == "" {
		it.Revision = seen.Revision
	}
	c.next.Items, c.bytes = append(c.next.Items, it), c.bytes+it.bytes()
	if c.bytes >= batchBytes || len(c.next.Items) >= batchItems {
		c.flush(ctx)
	}
}

func (c *copier) flush(ctx context.Context) {
	if b := c.next; len(b.Items) > 0 {
		c.next.Items, c.bytes = make([]Item, 0, len(b.Items)), 0
		c.flight.Go(func() error {
			_, err := c.to.write(ctx, b)
			return err
		})
	}
}

// result names a difference.
func (p pair) result(target int, outcome command.Outcome) command.KeyResult {
	r := command.KeyResult{Key: p.key(), Target: target, Outcome: outcome, From: p.from.version(), To: p.to.version()}
	switch {
	case p.from == nil || p.to == nil:
	case p.from.Sum != p.to.Sum:
		r.Detail = "values differ"
	default:
		r.Detail = "flags differ"
	}
	return r
}
