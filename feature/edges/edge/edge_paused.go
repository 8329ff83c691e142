package edge

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/edges/protocol"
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
		for u != nil {
			began := time.Now()
			u, err = e.standByUntilBetter(ctx, u)
			if time.Since(began) > protocol.SilentAfter {
				redial.Reset()
			}
			if errors.Is(err, command.ErrRemoved) {
				u.close()
				break
			}
		}
		if errors.Is(err, command.ErrRemoved) {
			return err
		}
		redial.Wait(ctx)
	}
	return nil
}

// standByUntilBetter reports to u, and meanwhile looks for a better upstream. It closes u, and returns
// either that upstream or the error that ended the link.
func (e *Edge) standByUntilBetter(ctx context.Context, u *uplink) (better *uplink, err error) {
	defer u.close()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	go e.answerInquiries(ctx, u)
	return e.untilBetter(ctx, u, e.reportPause)
}

// reportPause keeps telling u that the edge is paused, and keeps the catalog and the route up to date,
// until that fails or a sibling can take the place of u.
func (e *Edge) reportPause(ctx context.Context, u *uplink) error {
	period := protocol.RemoteWait
	if u.link.PeerIsEdge {
		period = protocol.SiblingWait
	}
	f := &feedReader{Edge: e, from: u, paused: true}
	var sent *command.NodeHealth
	for {
		r := f.report()
		if r.Health == sent {
			r.Health = nil
		} else {
			sent = r.Health
		}

		digest, err := u.link.Call(ctx, protocol.MethodReport, bytesutil.MustJSON(r), 0)
		if err == nil && !bytes.Equal(digest, binary.BigEndian.AppendUint64(nil, e.cfg.Replica.State().Catalog.Digest())) {
			err = f.refreshCatalog(ctx, 0)
		}
		if err != nil && !errors.Is(err, errRestart) {
			return err
		}

		if u.link.PeerIsEdge || len(digest) == 0 { // see serveReport
			w, err := protocol.FromJSON[protocol.Welcome](u.link.Call(ctx, protocol.MethodGreet, e.greeting(), 0))
			if err != nil || !w.Route.Home {
				return err
			}
			u.route.Store(&w.Route)
		}

		if !retry.Sleep(ctx, period) {
			return nil
		}
		if u.link.PeerIsEdge {
			continue
		}
		sibling := e.finder.siblingWithPath(ctx)
		sibling.close()
		if sibling != nil && (sibling.currentRoute().Fresh || !u.currentRoute().Fresh) {
			return nil // the site needs only one link over the WAN
		}
	}
}

// siblingWithPath returns a link to the best sibling that has a path to a member, or nil.
func (f *finder) siblingWithPath(ctx context.Context) *uplink {
	siblings := f.survey(ctx, nil)
	best := keepBest(siblings, f.leadsHome, compareSiblings)
	if best == nil {
		closeAll(siblings)
	}
	return best
}
