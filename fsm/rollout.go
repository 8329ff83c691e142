package fsm

import (
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/store"
)

// rolloutStep applies the keys and the settings of c if all conditions hold, and otherwise nothing.
func rolloutStep(b *store.Batch, c *command.RolloutStep) (command.Result, error) {
	if at, _, err := b.Modified(store.SpaceSettings + c.Record); err != nil || at != c.Index || b.RecoveredAfter(c.Planned) {
		return command.Result{}, err
	}
	d, failure, err := draftAll(b, c.Keys.Ops)
	if err != nil || failure != nil {
		return command.Result{Txn: failure}, err
	}
	res, err := changeSettings(b, &c.Settings)
	if err != nil || !res.OK {
		return res, err
	}
	return res, d.apply()
}
