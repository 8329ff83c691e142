package transfer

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

// confirm reports for each key whether it may be deleted.
func (d *deletionCheck) confirm(ctx context.Context, keys []string) (confirmed []bool, err error) {
	if len(keys) > 0 && d.second == nil {
		if err := d.open(ctx, keys[0]); err != nil {
			return nil, err
		}
	}
	err = d.second.lookUp(ctx, keys, false, func(items []Item) error {
		for _, it := range items {
			confirmed = append(confirmed, it.Deleted && !d.unreliable)
		}
		return nil
	})
	return confirmed, err
}

func (d *deletionCheck) open(ctx context.Context, missing string) error {
	if d.source.relist == nil { // looking the keys up by name is a second read
		d.second = &Snapshot{read: d.source.read}
		return nil
	}
	keys, err := d.source.relist(ctx, missing)
	if err != nil {
		return err
	}
	d.second = keys.As(Position{}, nil)
	if d.unreliable, err = d.source.isEmpty(ctx); err != nil || !d.unreliable {
		return err
	}
	empty, err := d.second.isEmpty(ctx)
	d.unreliable = !empty
	return err
}

// filter returns those of a target's extra keys that may be deleted, and counts the others as conflicts.
func (d *deletionCheck) filter(ctx context.Context, absent []pair, target int, tally *Tally) (deletable []pair, err error) {
	keys := make([]string, len(absent))
	for i, p := range absent {
		keys[i] = p.key()
	}
	confirmed, err := d.confirm(ctx, keys)
	if err != nil {
		return nil, err
	}
	for i, p := range absent {
		if confirmed[i] {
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
