package lost

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/problem"
)

// ErrInterrupted means that Apply may have written only some of the keys.
var ErrInterrupted = errors.New("the recovery was interrupted")

// Apply writes each key that has no conflict, unless it has changed since Compare. It then marks each source as
// resolved if all of its writes are in the cluster, which ends its warning.
func (p *Plan) Apply(ctx context.Context) error {
	if err := p.locks.Withhold(ctx, p.c); err != nil {
		return err
	}
	unrestored := p.required.restore(ctx, p.c)
	p.Incomplete = cmp.Or(p.Incomplete, unrestored)
	for _, k := range p.Keys {
		planned := k.Conflict
		if err := k.Write(k.withOrigin(ctx), p.c); p.gathered && isRefused(err) {
			k.Conflict = err.Error()
		} else if err != nil {
			return interruptedAt(k, err)
		}
		k.written = k.Conflict == ""
		if k.Conflict != planned {
			p.warn(fmt.Sprintf("%q was not recovered: %s", k.Key, k.Conflict))
		}
	}
	if err := p.awaitUnchanged(ctx); err != nil {
		return err
	}
	if _, conflicts := Count(p.Keys); conflicts == 0 || p.gathered {
		p.acknowledge(ctx, func(l command.Loss) bool { return unrestored == nil && p.hasRecovered(l) })
	}
	if err := p.resolveRecovered(ctx); err != nil || p.gathered {
		return err
	}
	// Sites may have set the same writes aside. If the token may not ask them, their warnings stay.
	if others, err := newGathered(ctx, p.c, Options{}); err == nil && others.gatherSites(ctx) == nil && others.Compare(ctx) == nil {
		for _, k := range others.Keys {
			own := p.byKey[k.Key]
			k.untouched = k.untouched && (own == nil || own.Revision < k.Revision)
		}
		_ = others.resolveRecovered(ctx)
	}
	return nil
}

func interruptedAt(k *Key, err error) error {
	return problem.New("run the same command again to finish", "%w", fmt.Errorf("%w at %q: %w", ErrInterrupted, k.Key, err))
}

// awaitUnchanged waits for the required journals of the keys that needed no write. An earlier run may have written
// them, and then failed because a journal did not confirm that.
func (p *Plan) awaitUnchanged(ctx context.Context) error {
	for _, k := range p.Keys {
		if k.Action != "none" || k.Ephemeral {
			continue
		}
		err := p.c.AwaitRequiredJournals(ctx, k.Key)
		switch {
		case err == nil:
		case isRefused(err):
			p.warn(fmt.Sprintf("cannot check whether any required journals have the unchanged keys: %v", err))
		default:
			return problem.New("check holdfast backup journals, and then run the command again",
				"nothing is left to write, but the wait for required journals has failed: %w", err)
		}
	}
	return nil
}
