package node

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/holdfast-db/holdfast/command"
)

// Two sites must not become home at once, each with a plan that was right when it was made.
// So the seed claims the epoch, before it takes the order, at all members that it reaches,
// itself first. Each of them gives it to one seed only: of two that reach each other, or a
// third member, one at most has it everywhere.

// claimFor is how long a claim holds without being given back: as long as a seed may take
// until it leads, after which it is met in its epoch.
const claimFor = 2 * time.Minute

// claim asks for an epoch, or gives it back.
type claim struct {
	Epoch   uint64 `json:"epoch"`
	Seed    string `json:"seed"` // id
	Site    string `json:"site"`
	Release bool   `json:"release,omitempty"`
}

// claimed is what this node has given away.
type claimed struct {
	mu    sync.Mutex
	by    claim         // guarded by mu; of the last one
	until time.Duration // guarded by mu; steady clock
}

// answerClaim gives an epoch to a seed. Errors: command.ErrPlanChanged, another one has it.
func (pm *promotion) answerClaim(c claim) error {
	pm.claimed.mu.Lock()
	defer pm.claimed.mu.Unlock()
	held, now := pm.claimed.by, pm.cfg.Clock.Steady()
	switch mine := held.Seed == c.Seed; {
	case c.Release && mine:
		pm.claimed.until = 0
	case c.Release:
	case !mine && now < pm.claimed.until && c.Epoch <= held.Epoch:
		return command.ErrPlanChanged.With("site %s is being made home by another order", held.Site)
	default:
		pm.claimed.by, pm.claimed.until = c, now+claimFor
	}
	return nil
}

// claimEpoch gets the epoch of an order for this node. Who does not answer, or is of an older
// build, is not waited for.
func (pm *promotion) claimEpoch(p command.Promotion) error {
	c := claim{Epoch: p.Epoch, Seed: pm.id, Site: pm.cfg.Self.Site}
	err := pm.answerClaim(c)
	if err == nil {
		err = pm.sendClaim(c)
	}
	if err != nil {
		pm.releaseEpoch(p)
	}
	return err
}

// releaseEpoch gives back what claimEpoch got.
func (pm *promotion) releaseEpoch(p command.Promotion) {
	c := claim{Epoch: p.Epoch, Seed: pm.id, Release: true}
	_ = pm.answerClaim(c) // gives back what there is
	_ = pm.sendClaim(c)   // so do others, or it ends by itself
}

// sendClaim asks all other members at once.
func (pm *promotion) sendClaim(c claim) error {
	ctx, cancel := context.WithTimeout(pm.ctx, anySiteTimeout(pm.transport, reachLimit))
	defer cancel()
	_, members, err := pm.cluster.clusterTable()
	if err != nil {
		return err
	}
	answers := fanOut(members, func(m command.Member) (err error) {
		if m.ID != pm.id {
			_, err = pm.transport.Call(ctx, m.ID, methodClaim, mustEncode(c))
		}
		return err
	})
	var refusal error
	for range members {
		if err := <-answers; errors.Is(err, command.ErrPlanChanged) {
			refusal = err
		}
	}
	return refusal
}
