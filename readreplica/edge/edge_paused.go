package edge

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/bytesutil"
	"github.com/holdfast-db/holdfast/internal/util/retry"
)

// standBy keeps a link on which a paused edge fetches no keys. The edge still gets revocations, and
// operators at home can tell it from an edge that is down, and can read its status and log. It returns
// nil when ctx is done, or command.ErrRemoved.
func (e *Edge) standBy(ctx context.Context) error {
	f := &e.finder
	redial := retry.Backoff{Min: 250 * time.Millisecond, Max: time.Minute}
	for paused := time.Now(); ctx.Err() == nil; {
		u, err := f.siblingWithPath(ctx), error(nil)
		// If this edge was the relay, a sibling is about to take over.
		if u == nil && (len(f.knownSiblings()) < 2 || time.Since(paused) > 2*giveWay) {
			u, err = f.dialMembers(ctx, f.candidates())
		}
		if began := time.Now(); u != nil {
			err = e.reportPause(ctx, u)
			u.close()
			if time.Since(began) > silentAfter {
				redial.Reset()
			}
		}
		if errors.Is(err, command.ErrRemoved) {
			return err
		}
		redial.Wait(ctx)
	}
	return nil
}

// reportPause keeps telling u that the edge is paused, and keeps the catalog up to date, until that fails
// or there is a better upstream.
func (e *Edge) reportPause(ctx context.Context, u *upstream) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	go e.answerInquiries(ctx, u)
	period := remoteWait
	if u.link.PeerIsEdge {
		period = siblingWait
	}
	f := &follower{Edge: e, from: u, paused: true}
	for {
		digest, err := u.link.Call(ctx, methodReport, bytesutil.MustJSON(f.report()), 0)
		if err == nil && !bytes.Equal(digest, binary.BigEndian.AppendUint64(nil, e.cfg.Replica.State().Catalog.Digest())) {
			err = f.refreshCatalog(ctx)
		}
		if err != nil && !errors.Is(err, errRestart) || !retry.Sleep(ctx, period) {
			return err
		}
		if u.link.PeerIsEdge {
			if w, err := fromJSON[welcome](u.link.Call(ctx, methodGreet, e.greeting(), 0)); err != nil || !w.Route.Home {
				return err
			}
		} else if sibling := e.finder.siblingWithPath(ctx); sibling != nil {
			sibling.close()
			return nil // the site needs only one link over the WAN
		}
	}
}

// siblingWithPath returns a link to the best sibling that has a path to a member, or nil.
func (f *finder) siblingWithPath(ctx context.Context) *upstream {
	siblings := f.survey(ctx, nil)
	best := keepBest(siblings, f.leadsHome, compareSiblings)
	if best == nil {
		closeAll(siblings)
	}
	return best
}
