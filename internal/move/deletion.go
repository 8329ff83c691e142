package move

import (
	"context"

	"github.com/holdfast-db/holdfast/command"
)

// errEmptySource is returned instead of emptying a target. Consul and etcd do not prove that an empty listing comes from
// the same data as before: a rebuilt cluster, or one that hides keys from the token, responds in the same way.
var errEmptySource = command.ErrInvalidJob.With("the source lists no keys under the prefix, so nothing was deleted at the target: " +
	"check the source's address, prefix and token, or end the job and delete the target's keys if the source is meant to be empty")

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
		if err := d.open(ctx); err != nil {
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

func (d *deletionCheck) open(ctx context.Context) error {
	if d.source.relist == nil { // looking the keys up by name is a second read
		d.second = &Snapshot{read: d.source.read}
		return nil
	}
	keys, err := d.source.relist(ctx)
	if err != nil {
		return err
	}
	d.second = keys.As(Position{}, nil)
	if d.unreliable, err = d.source.isEmpty(ctx); err != nil || !d.unreliable {
		return err
	}
	if empty, err := d.second.isEmpty(ctx); err != nil || !empty {
		return err
	}
	return errEmptySource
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
