package undo

import (
	"cmp"
	"context"
	"sync"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/keyplan"
)

// committer writes the batches of an undo in order. It writes one batch in the background while the
// caller prepares the next.
type committer struct {
	cluster Cluster
	planned uint64 // Request.Index
	writing sync.WaitGroup

	// The fields below, and the batch, belong to the background goroutine from start until wait.

	// trusting is set while no key has changed since the plan, as far as the last batch has shown.
	// The next batch is then proposed without reading its keys first. That is safe because each
	// operation is conditional.
	trusting            bool
	transactions, index uint64 // see command.UndoSummary
	err                 error
}

// start begins to commit a batch. The caller must have waited for the previous one.
func (c *committer) start(ctx context.Context, batch []item) {
	c.writing.Go(func() { c.err = c.commit(ctx, batch) })
}

// wait returns the result of the last batch.
func (c *committer) wait() error {
	c.writing.Wait()
	return c.err
}

// commit writes those keys of the batch that have not changed since Request.Index. If the
// transaction fails, commit retries without the keys that have changed meanwhile. It gives up if a
// retry would have no fewer keys.
func (c *committer) commit(ctx context.Context, batch []item) error {
	for tried, why := -1, ""; ; {
		ops, _ := c.operations(batch, nil)
		if !c.trusting {
			planned := len(ops)
			if _, err := c.cluster.Read(ctx, command.ReadOptions{Mode: command.ReadConsistent}, func(v command.View) (err error) {
				ops, err = c.operations(batch, v)
				return err
			}); err != nil {
				return err
			}
			if len(ops) == tried {
				return command.ErrPlanChanged.With("%s", why)
			}
			tried, c.trusting = len(ops), len(ops) == planned && planned > 0
		}
		if len(ops) == 0 {
			return nil
		}
		res, err := c.cluster.Propose(ctx, &command.Txn{Ops: ops})
		if err = cmp.Or(err, res.Err); err != nil {
			return err
		}
		if res.OK {
			c.transactions, c.index = c.transactions+1, res.Revision
			return nil
		}
		why, c.trusting = res.Txn.Errors[0].What, false
	}
}

// operations returns the conditional writes of a batch. If v is not nil, it leaves out the keys
// that have changed in v (see recheck).
func (c *committer) operations(batch []item, v command.View) ([]command.TxnOp, error) {
	ops := make([]command.TxnOp, 0, len(batch))
	for i := range batch {
		it := &batch[i]
		if it.step.Conflict != "" {
			continue
		}
		op := keyplan.Write(it.step.Key, it.now, it.then)
		if v == nil {
			ops = append(ops, op)
			continue
		}
		if err := it.recheck(v, c.planned); err != nil {
			return nil, err
		}
		if !it.done && it.step.Conflict == "" {
			ops = append(ops, op)
		}
	}
	return ops, nil
}
