package membership

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/peerproto"
	"github.com/holdfast-db/holdfast/internal/recovery/epochs"
	"github.com/holdfast-db/holdfast/internal/util/bytesutil"
	"github.com/holdfast-db/holdfast/node/internal/core"
)

// Two sites must not be promoted at the same time, even if each plan was valid when it was made. So
// before the seed (see site_promotion.go) accepts a promotion, it claims the new epoch from itself
// and then from every member that it can reach. Each member grants an epoch to only one seed. If
// two seeds can reach each other, or can both reach a third member, at most one of them gets all
// its claims granted.

// claimTTL is how long a claim lasts unless it is released. It covers the time that a seed may need
// to become the leader. After that, other nodes learn of the new epoch from the seed's handshake.
const claimTTL = 2 * time.Minute

// Claim is the request with which a seed claims an epoch, or releases its claim.
type Claim struct {
	epochs.EpochClaim
	Release bool `json:"release,omitempty"`
}

// claimed is the claim that this node granted last.
type claimed struct {
	mu    sync.Mutex
	by    epochs.EpochClaim // guarded by mu
	until time.Duration     // monotonic time of expiry; guarded by mu
}

// AnswerClaim grants or releases a seed's claim. It returns command.ErrPlanChanged if another seed
// holds a claim to the same or a later epoch.
func (pm *Promotion) AnswerClaim(c Claim) error {
	pm.claimed.mu.Lock()
	defer pm.claimed.mu.Unlock()
	if stored := pm.identity.Claim(); pm.claimed.by.Seed == "" && stored.Seed != "" { // this node has restarted
		pm.claimed.by, pm.claimed.until = stored, pm.Cfg.Clock.Monotonic()+min(stored.Until.Sub(pm.Cfg.Clock.Wall()), claimTTL)
	}
	held, now := pm.claimed.by, pm.Cfg.Clock.Monotonic()
	switch mine := held.Seed == c.Seed; {
	case c.Release && mine:
		pm.claimed.until = 0
	case c.Release:
		return nil
	case !mine && now < pm.claimed.until && c.Epoch <= held.Epoch:
		return command.ErrPlanChanged.With("another promotion, of site %s, is in progress", held.Site)
	default:
		pm.claimed.by, pm.claimed.until = c.EpochClaim, now+claimTTL
		c.Until = pm.Cfg.Clock.Wall().Add(claimTTL)
	}
	if c.Seed == pm.ID { // a restart either abandons this node's own promotion, or completes it
		return nil
	}
	return pm.identity.SetClaim(c.EpochClaim)
}

// claimEpoch claims the epoch of p for this node. It ignores members that do not respond, or whose
// version does not support claims.
func (pm *Promotion) claimEpoch(p epochs.Promotion) error {
	c := Claim{Epoch: p.Epoch, Seed: pm.ID, Site: pm.Cfg.Self.Site}
	err := pm.AnswerClaim(c)
	if err == nil {
		err = pm.sendClaim(c)
	}
	if err != nil {
		pm.releaseEpoch(p)
	}
	return err
}

// releaseEpoch releases the claims that claimEpoch was granted.
func (pm *Promotion) releaseEpoch(p epochs.Promotion) {
	c := Claim{Epoch: p.Epoch, Seed: pm.ID, Release: true}
	_ = pm.AnswerClaim(c) // a release cannot fail
	_ = pm.sendClaim(c)   // a claim that is not released expires
}

// sendClaim sends c to all other members concurrently. It returns command.ErrPlanChanged if any of
// them rejects the claim.
func (pm *Promotion) sendClaim(c Claim) error {
	ctx, cancel := context.WithTimeout(pm.Ctx, core.AnySiteTimeout(pm.transport, reachTimeout))
	defer cancel()
	_, members, err := pm.cluster.ClusterTable()
	if err != nil {
		return err
	}
	answers := core.FanOut(members, func(m command.Member) (err error) {
		if m.ID != pm.ID {
			_, err = pm.transport.Call(ctx, m.ID, peerproto.MethodClaim, bytesutil.MustJSON(c))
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
