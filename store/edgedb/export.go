package edgedb

import (
	"context"
	"fmt"

	"github.com/holdfast-db/holdfast/command"
)

// exportCost limits the records that Export collects in one view, as a sum of Record.Cost.
const exportCost = 512 << 10

// Export calls fn for each record whose key starts with prefix, in ascending byte order, as of
// revision rev. If rev is 0, it uses the revision that is newest when the call starts. fn may be
// slow, because no view is open while it runs. An error from fn stops the export and is returned
// unchanged. Other errors come from View.ScanAt or the context. If a synchronization replaces the
// history during the export, it fails with command.ErrCompacted.
func (r *Replica) Export(ctx context.Context, prefix string, rev uint64, fn func(command.Record) error) error {
	began := r.State()
	e := export{r: r, generation: began.Generation, prefix: prefix, revision: rev}
	if rev == 0 {
		e.revision = began.Head.Revision
	}
	for more := true; more; {
		var err error
		if more, err = e.nextPage(); err != nil {
			return fmt.Errorf("export %q at revision %d: %w", prefix, e.revision, err)
		}
		for _, rec := range e.page {
			if err := ctx.Err(); err != nil {
				return err
			}
			if err := fn(rec); err != nil {
				return err
			}
		}
	}
	return ctx.Err()
}

// export is one call of Export.
type export struct {
	r                    *Replica
	generation, revision uint64
	prefix, after        string
	page                 []command.Record
}

func (e *export) nextPage() (more bool, err error) {
	v, err := e.r.View()
	if err != nil {
		return false, err
	}
	defer v.Close()
	if v.s.Generation != e.generation {
		return false, command.ErrCompacted.With("the edge has synchronized its replica, which may have replaced the history")
	}
	var cost int64
	e.page = e.page[:0]
	err = v.ScanAt(e.prefix, e.after, e.revision, func(rec command.Record) bool {
		e.page, e.after = append(e.page, rec), rec.Key
		cost += rec.Cost()
		return cost < exportCost
	})
	return cost >= exportCost, err
}
