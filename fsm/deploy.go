package fsm

import (
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/store"
)

// deploy applies the keys of c if all conditions hold, and otherwise nothing.
func deploy(b *store.Batch, c *command.Deploy) (command.Result, error) {
	if c.If != nil {
		if res, err := checkPrefix(b, c.Prefix, c.If); err != nil || !res.OK {
			return res, err
		}
	}
	d, failure, err := draftAll(b, c.Keys.Ops)
	if err != nil || failure != nil {
		return command.Result{}, err
	}
	changes := len(d.keys) > 0
	if err = d.apply(); err == nil && changes {
		err = b.TrackDeletes(c.Prefix)
	}
	return command.Result{OK: true}, err
}

// checkPrefix evaluates the condition of a deploy. The result is command.ErrCompacted if that is impossible.
func checkPrefix(b *store.Batch, prefix string, c *command.PrefixCondition) (command.Result, error) {
	var count, newest uint64
	err := c.Scan(b.ScanRevisions, prefix, func(_ string, modified uint64) bool {
		count, newest = count+1, max(newest, modified)
		return newest <= c.Revision
	})
	switch {
	case err != nil, newest > c.Revision, c.Revision > 0 && !b.DescendsFrom(c.Revision):
		return command.Result{}, err
	case c.Counted:
		return command.Result{OK: count == c.Count}, nil
	}
	deleted, tracked, err := b.LastDelete(prefix)
	if err == nil && !tracked {
		return command.Result{Err: command.ErrCompacted.With("history no longer shows whether keys were deleted after revision %d", c.Revision)}, nil
	}
	return command.Result{OK: deleted <= c.Revision}, err
}
