package remotecopy

import (
	"context"

	"github.com/holdfast-db/holdfast/command"
)

// deletionCheck confirms with a second read that keys are absent from a source, before they are deleted at a target.
type deletionCheck struct {
	source *Snapshot
	// second is the snapshot for the second read. It is opened when the first key is checked.
	second *Snapshot
	// unreliable is set if the source's first listing was empty and its second was not.
	unreliable bool
}

func (d *deletionCheck) open(ctx context.Context, missing string) error {
	if d.source.relist == nil { // a lookup by name serves as the second read
		d.second = &Snapshot{read: d.source.read}
		return nil
	}
	keys, err := d.source.relist(ctx, missing)
	if err != nil {
		return err
	}
	d.second = keys.As(HistoryPoint{}, nil)
	if d.unreliable, err = d.source.isEmpty(ctx); err != nil || !d.unreliable {
		return err
	}
	empty, err := d.second.isEmpty(ctx)
	d.unreliable = !empty
	return err
}

// filter returns the pairs in absent whose keys may be deleted at the target, and counts the others
// as conflicts.
func (d *deletionCheck) filter(ctx context.Context, absent []pair, target int, tally *Counter) (deletable []pair, err error) {
	if len(absent) > 0 && d.second == nil {
		if err := d.open(ctx, absent[0].key()); err != nil {
			return nil, err
		}
	}
	items := make([]Item, len(absent))
	for i, p := range absent {
		items[i].Key = p.key()
	}
	reread, err := pairUp(ctx, items, d.second)
	if err != nil {
		return nil, err
	}
	for i, p := range absent {
		if reread[i].to == nil && !d.unreliable {
			deletable = append(deletable, p)
		} else {
			tally.add(command.KeyResult{
				Key: p.key(), Target: target, Outcome: command.OutcomeConflict, Detail: "not deleted: two reads of the source disagree",
			}, 0)
		}
	}
	return deletable, nil
}

func (d *deletionCheck) close() {
	if d.second != nil {
		d.second.Close()
	}
}

func (s *Snapshot) isEmpty(ctx context.Context) (bool, error) {
	p, err := s.read(ctx, Query{Limit: 1})
	return len(p.Items) == 0, err
}
