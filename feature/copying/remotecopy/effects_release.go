package remotecopy

import (
	"context"

	"github.com/holdfast-db/holdfast/command"
)

// ReleaseEffects returns the effects of making a mirror's target writable without a switchover.
func ReleaseEffects(source command.SourceGuarantees) []command.Effect {
	if !source.Ephemeral {
		return nil
	}
	return []command.Effect{{Kind: command.EffectLifetime, Summary: "the copies of keys that may end with their session or lease become permanent"}}
}

// SwitchEffects adds the effects that a switchover of the task's mirror would have now.
func (t *Task) SwitchEffects(ctx context.Context, p *command.Plan) error {
	return t.withSource(ctx, SnapshotOptions{Locks: true}, func(ctx context.Context, from *Snapshot, fromInfo Info, toInfo []Info) error {
		to := &toInfo[0]
		err := t.eachSelected(ctx, from, func(items []Item) error {
			for i := range items {
				switch it := &items[i]; {
				case it.Ephemeral:
					p.Note(command.EffectBreakLock, "keys that end with their session are deleted at the target, and could get a second holder",
						t.Spec.To[0].Prefix+it.Key)
				case !it.outlived(to.lacking()):
				case it.Locked:
					p.Note(command.EffectBreakLock, "keys lose their session or lease, become permanent, and could get a second holder",
						t.Spec.To[0].Prefix+it.Key)
				default:
					p.Note(command.EffectLifetime, "keys that expire at the source become permanent", t.Spec.To[0].Prefix+it.Key)
				}
			}
			return nil
		})
		if from.LockInUse != nil && !p.Kinds().Has(command.EffectBreakLock) {
			p.Add(command.Effect{Kind: command.EffectBreakLock, Summary: "locks that are reserved or have waiters at the source could get a second holder"})
		}
		if note := fencingLoss(&fromInfo, to); note != "" && (fromInfo.LockPause > 0 || p.Kinds().Has(command.EffectBreakLock)) {
			p.Add(command.Effect{Kind: command.EffectBreakLock, Summary: note})
		}
		return err
	})
}
