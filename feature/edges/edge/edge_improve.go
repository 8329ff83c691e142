package edge

import (
	"context"
	"slices"
	"sync/atomic"
	"time"

	"github.com/holdfast-db/holdfast/internal/util/retry"
)

// improvePeriod is how often an edge considers changing its upstream. That costs nothing while the
// upstream is good and all siblings are accounted for.
const improvePeriod = 2 * time.Second

// improve looks for a better upstream than u until it finds one or ctx is done.
func (f *finder) improve(ctx context.Context, u *uplink) *uplink {
	// Dialing members uses the WAN, so the pause grows while it brings nothing.
	redial := retry.Backoff{Min: 2 * time.Second, Max: 30 * time.Minute}
	nextDial, wasFresh := time.Now().Add(jitter(redial.Next())), true
	// New edges that start together may each begin a copy over the WAN before they can see each other,
	// so an edge without data looks again soon.
	pause := retry.Backoff{Min: improvePeriod, Max: improvePeriod}
	if f.edge.cfg.Replica.State().Head.Revision == 0 {
		pause.Min = firstSurvey / 2
	}

	for {
		if better := f.betterSibling(ctx, u); better != nil {
			return better
		}
		if again := f.replaceOutdated(ctx, u); again != nil {
			return again
		}

		r := u.currentRoute()
		rank := rankOf(r)
		if u.link.PeerIsEdge && rank == rankLeader {
			rank = rankGood // the relay looks for another member itself
		}
		// A good voter is only a substitute for the nodes that the operator has chosen.
		substitute := rank == rankGood && !u.link.PeerIsEdge && !f.isListed(u.address)
		if (rank == rankGood && !substitute) || r.Fresh != wasFresh {
			redial.Reset()
			nextDial, wasFresh = time.Now().Add(jitter(redial.Next())), r.Fresh
		}

		if time.Now().After(nextDial) {
			others := slices.DeleteFunc(f.candidates(), func(a string) bool {
				if a == u.address {
					return true
				}
				// While the home site has a leader, dialing a learner would only load the links of both sites.
				return !f.isListed(a) && (substitute || (r.Fresh && !f.mayVote(a)))
			})
			better, _ := f.dialMembers(ctx, others)
			if better != nil && rankOfWelcome(&better.welcome) >= min(rank+1, rankGood) {
				return better
			}
			better.close()
			wait := redial.Next()
			if !r.Fresh {
				wait = min(wait, 30*time.Second)
			}
			nextDial = time.Now().Add(jitter(wait))
		}

		if !retry.Sleep(ctx, pause.Next()) {
			return nil
		}
	}
}

// replaceOutdated returns a new link to the upstream of u if u is about to be closed, so that no write is lost with it.
func (f *finder) replaceOutdated(ctx context.Context, u *uplink) *uplink {
	if !u.link.IsOutdated() {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, memberTimeout)
	defer cancel()
	again, err := f.connect(ctx, u.address, new(atomic.Int32))
	if err != nil {
		return nil
	}
	if again.link.Peer.ID != u.link.Peer.ID || !f.leadsHome(again) {
		again.close()
		return nil
	}
	return again
}

// betterSibling returns a link to a sibling that follows a member itself, if this edge should follow
// that sibling instead of u. That is the case if u is a member too and the sibling has the stronger
// claim, or if u is further from a member.
func (f *finder) betterSibling(ctx context.Context, u *uplink) *uplink {
	e, r := f.edge, u.currentRoute()
	if u.link.PeerIsEdge && len(r.Path) <= 2 {
		return nil
	}
	fed := e.server.Fed()
	hasData := e.cfg.Replica.State().Head.Revision > 0
	mine := claim{
		hasData: hasData && e.canRelay(), fresh: r.Fresh, feeds: len(fed) > 0, complete: e.isComplete(),
		copying: !hasData && e.copying.Load(), interrupted: e.interrupted.Load(), id: e.cfg.Self.ID,
	}
	siblings := f.survey(ctx, fed)
	better := keepBest(siblings, func(s *uplink) bool {
		return f.isRelay(s) && (u.link.PeerIsEdge || s.claim().compare(mine) < 0)
	}, compareSiblings)
	if better == nil {
		closeAll(siblings)
	}
	return better
}
