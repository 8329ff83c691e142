package membership

import (
	"time"

	"github.com/holdfast-db/holdfast/command"
)

const (
	// seedScrubWait is how long one promotion request waits for the seed's scrub.
	seedScrubWait = 5 * time.Second
	// seedScrubValidity is how long the result of that scrub is kept for a repeated request.
	seedScrubValidity = 10 * time.Minute
)

// unfitCorrupt is the Standing.Unfit of a corrupt member, in all releases.
const unfitCorrupt = "its replica is corrupt"

const corruptSeedRemedy = "keep its data directory, which may be the last copy; promote an intact learner, " +
	"rebuild from a backup with holdfast restore, or save the intact keys with holdfast kv export --stale PREFIX " +
	`(see "If the seed is corrupt" in docs/recover/special-cases.md)`

// seedScrub is one pass over the seed's state. The other fields are set when done is closed.
type seedScrub struct {
	done  chan struct{}
	ended time.Time
	err   error
}

// verifySeed returns nil if this node's whole state is intact. A corrupt seed could neither add
// voters nor save snapshots. If the scrub takes longer than seedScrubWait, verifySeed returns
// command.ErrNotReady, and the scrub continues for the next call. The caller holds pm.accepting.
func (pm *Promotion) verifySeed() error {
	if pm.scrub == nil {
		pm.Log.Info("verifying the replica before the promotion")
		s := &seedScrub{done: make(chan struct{})}
		pm.scrub = s
		go func() {
			s.err = pm.state.Scrub()
			s.ended = time.Now()
			close(s.done)
		}()
	}
	s, name := pm.scrub, pm.Cfg.Self.Name
	select {
	case <-s.done:
		pm.scrub = nil
	case <-time.After(seedScrubWait):
		return command.ErrNotReady.With("%s is still verifying its replica, and nothing was changed; repeat the command", name)
	}
	switch {
	case len(pm.state.Corruptions()) > 0:
		return command.ErrNoTarget.With("%s cannot be the seed, and nothing was changed: %s; %s", name, unfitCorrupt, corruptSeedRemedy)
	case time.Since(s.ended) > seedScrubValidity:
		return pm.verifySeed()
	case s.err != nil:
		return command.ErrNoTarget.With("%s could not verify its replica, and nothing was changed: %v", name, s.err)
	}
	return nil
}
