package edge

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/edges/protocol"
	"github.com/holdfast-db/holdfast/internal/util/netdial"
	"github.com/holdfast-db/holdfast/internal/util/retry"
	"github.com/holdfast-db/holdfast/node"
	"github.com/holdfast-db/holdfast/transport"
)

const (
	// siblingTimeout limits connecting to an edge of the same site, and memberTimeout connecting to
	// any other node, which includes registering this edge.
	siblingTimeout = time.Second
	memberTimeout  = 20 * time.Second
	// firstSurvey is how long an edge that has just lost its upstream waits for its siblings.
	firstSurvey = 250 * time.Millisecond
	// giveWay is how long an edge without an upstream leaves the WAN to a sibling that is first in line.
	giveWay = 1500 * time.Millisecond
	// ownLinkTimeout is how long an edge that is ahead of its siblings dials members, although one of them has a path.
	ownLinkTimeout = 4 * time.Second
	// avoidFor is how long a node that has failed this edge is the last choice.
	avoidFor = 5 * time.Second
)

// uplink is a link to a node that has admitted this edge.
type uplink struct {
	link    *transport.EdgeLink
	address string
	welcome protocol.Welcome
	route   atomic.Pointer[protocol.Route]
	// placed is set while the upstream has accepted the edge's position.
	placed atomic.Bool
	// followed is set when the edge begins to follow the node, and leave cancels it.
	followed context.Context
	leave    context.CancelFunc
}

func (u *uplink) currentRoute() protocol.Route { return *u.route.Load() }

// close closes the link. u may be nil.
func (u *uplink) close() {
	if u != nil {
		u.link.Close()
	}
}

// finder chooses an edge's upstream.
type finder struct {
	edge *Edge

	mu sync.Mutex
	// siblings is the latest list of the site's edges. It is used while the catalog has none.
	siblings []command.EdgeRecord // guarded by mu
	avoided  map[string]time.Time // guarded by mu; until when, by address
}

// find returns an upstream that has a path to a member. While there is none, it catches up with the
// freshest sibling. It returns nil when ctx is done, or with command.ErrRemoved.
func (f *finder) find(ctx context.Context) (*uplink, error) {
	ctx, cancel := context.WithCancel(ctx)
	var dial *dialing
	defer func() {
		cancel()
		dial.discard()
	}()
	began, nextDial := time.Now(), time.Now()
	pause := retry.Backoff{Min: 50 * time.Millisecond, Max: 2 * time.Second}
	redial := retry.Backoff{Min: 250 * time.Millisecond, Max: 4 * time.Second}
	for ctx.Err() == nil {
		// Siblings that are down must not delay a takeover. A slow one is found by a later survey.
		hurried, stop := context.WithTimeout(ctx, max(firstSurvey, time.Since(began)/2))
		siblings := f.survey(hurried, nil)
		stop()
		if u := keepBest(siblings, f.leadsHome, compareSiblings); u != nil {
			return f.ownLinkOr(ctx, u), nil
		}
		first := !slices.ContainsFunc(siblings, func(u *uplink) bool { return u.link.Peer.ID < f.edge.cfg.Self.ID })
		f.catchUp(ctx, siblings)
		if dial == nil && !time.Now().Before(nextDial) && (first || time.Since(began) >= giveWay) {
			dial = f.startDialing(ctx)
		}
		wait := pause.Next()
		if time.Since(began) < 2*giveWay {
			wait = min(wait, 200*time.Millisecond)
		}
		retry.SleepOr(ctx, wait, dial.finished())
		if u, finished, err := dial.result(); finished {
			dial, nextDial = nil, time.Now().Add(jitter(redial.Next()))
			if u != nil || errors.Is(err, command.ErrRemoved) {
				return u, err
			}
			f.edge.status.failed(err)
		}
	}
	return nil, nil
}

// ownLinkOr returns a link to a member if this edge has keys, or a part of a transfer, that the
// sibling would have to fetch again. The sibling then yields. Otherwise it returns the sibling.
func (f *finder) ownLinkOr(ctx context.Context, sibling *uplink) *uplink {
	w, served := &sibling.welcome, f.edge.cfg.Replica.State().Served()
	holdsMore := slices.ContainsFunc(w.Lacks, served.Covers)
	if resumes := f.edge.interrupted.Load() && !w.Interrupted; !holdsMore && !resumes {
		return sibling
	}
	ctx, cancel := context.WithTimeout(ctx, ownLinkTimeout)
	defer cancel()
	member, _ := f.dialMembers(ctx, f.candidates())
	if member == nil {
		return sibling
	}
	sibling.close()
	return member
}

// jitter returns a random duration between half of d and d, so that a thousand edges do not act in
// step.
func jitter(d time.Duration) time.Duration { return d/2 + rand.N(d/2+1) }

// leadsHome reports whether a node has a path to a member that does not lead through this edge.
func (f *finder) leadsHome(u *uplink) bool {
	r := u.currentRoute()
	return r.Home && !slices.Contains(r.Path, f.edge.cfg.Self.Name)
}

// isRelay reports whether a sibling follows a member itself.
func (f *finder) isRelay(u *uplink) bool { return f.leadsHome(u) && len(u.currentRoute().Path) == 2 }

// compareSiblings orders the siblings that have a path to a member, the best upstream first.
func compareSiblings(a, b *uplink) int {
	return cmp.Or(cmp.Compare(len(a.welcome.Route.Path), len(b.welcome.Route.Path)), a.claim().compare(b.claim()))
}

// claim decides which of two edges of a site keeps its link to a member. Both reach the same result.
// An edge that already feeds others is preferred, so that a host that keeps restarting disturbs no one.
type claim struct {
	hasData, fresh, feeds bool
	// complete is set if the edge holds all prefixes of the site.
	complete bool
	// copying is set if the edge has no data, but has begun its first copy.
	copying bool
	// interrupted is set if the edge has a part of a transfer, which another would have to fetch again.
	interrupted bool
	id          string
}

func (u *uplink) claim() claim {
	w := &u.welcome
	return claim{
		hasData: w.HasData, fresh: w.Route.Fresh, feeds: w.Feeds, complete: len(w.Lacks) == 0,
		copying: w.Copying, interrupted: w.Interrupted, id: u.link.Peer.ID,
	}
}

// isComplete reports whether the edge holds all prefixes of its site, as far as it knows them.
func (e *Edge) isComplete() bool {
	state := e.cfg.Replica.State()
	return state.Held.Includes(state.Wanted())
}

// compare is negative if c is the stronger claim.
func (c claim) compare(o claim) int {
	strength := func(c claim) byte {
		return protocol.Flags(c.copying, c.feeds, c.interrupted, c.complete && c.hasData, c.fresh, c.hasData)
	}
	return cmp.Or(cmp.Compare(strength(o), strength(c)), cmp.Compare(c.id, o.id))
}

// keepBest returns the first of the eligible links in the given order, and closes the others. If
// none is eligible, it returns nil and closes nothing.
func keepBest(links []*uplink, eligible func(*uplink) bool, order func(a, b *uplink) int) (best *uplink) {
	for _, u := range links {
		if eligible(u) && (best == nil || order(u, best) < 0) {
			best = u
		}
	}
	for _, u := range links {
		if best != nil && u != best {
			u.close()
		}
	}
	return best
}

func closeAll(links []*uplink) {
	for _, u := range links {
		u.close()
	}
}

// catchUp fetches what the freshest of the siblings has, and closes their links.
func (f *finder) catchUp(ctx context.Context, siblings []*uplink) {
	defer closeAll(siblings)
	u := keepBest(siblings, f.isFresher, func(a, b *uplink) int {
		x, y := &a.welcome, &b.welcome
		// An unknown age is negative, so as an unsigned number it sorts last.
		return cmp.Or(
			cmp.Compare(y.Head.Epoch, x.Head.Epoch),
			cmp.Compare(y.Head.Revision, x.Head.Revision),
			cmp.Compare(uint64(x.ProofAge), uint64(y.ProofAge)),
		)
	})
	if u == nil {
		return
	}
	if err := f.edge.follow(ctx, u, true); err != nil && ctx.Err() == nil {
		f.edge.log.Debug("cannot catch up with another edge", "edge", u.link.Peer.Name, "error", err)
		f.avoid(u.address, err)
	}
}

// isFresher reports whether a sibling has newer keys, more prefixes or a newer catalog than this edge, or a
// clearly newer proof. If this edge is corrupt, data of the same age is enough.
func (f *finder) isFresher(u *uplink) bool {
	mine, theirs := f.edge.cfg.Replica.State().Head, u.welcome.Head
	switch {
	case !u.welcome.HasData || theirs.Epoch != mine.Epoch:
		return u.welcome.HasData && theirs.Epoch > mine.Epoch
	case theirs.CatalogRevision > max(theirs.Revision, mine.CatalogRevision):
		return true // it may have revocations, although it could not get or store the keys that came with them
	case theirs.Revision < max(mine.Revision, mine.CatalogRevision) || theirs.Wall < mine.Wall:
		return false
	case theirs.Revision > mine.Revision, f.edge.cfg.Replica.Corruptions() != nil, len(u.welcome.Lacks) == 0 && !f.edge.isComplete():
		return true
	}
	proof, proven := f.edge.Proof()
	return u.welcome.ProofAge >= 0 && (!proven || u.welcome.ProofAge+protocol.SiblingWait < proof.Age(node.Now(f.edge.Clock())))
}

// knownSiblings returns the records of the site's edges.
func (f *finder) knownSiblings() []command.EdgeRecord {
	if records := protocol.EdgesIn(f.edge.cfg.Replica.State().Catalog); len(records) > 0 {
		f.remember(records)
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.siblings
}

// remember records the site's edges, and passes them to Config.SaveSiblings if they have changed.
func (f *finder) remember(records []command.EdgeRecord) {
	f.mu.Lock()
	changed := !slices.EqualFunc(f.siblings, records, command.EdgeRecord.SameAs)
	f.siblings = records
	f.mu.Unlock()
	if save := f.edge.cfg.SaveSiblings; changed && save != nil {
		save(records)
	}
}

// survey connects to the site's other edges, except the named ones, and returns the links to those
// that respond.
func (f *finder) survey(ctx context.Context, except []protocol.FedEdge) (links []*uplink) {
	ctx, cancel := context.WithTimeout(ctx, siblingTimeout)
	defer cancel()
	records := f.knownSiblings()
	found := make(chan *uplink, len(records))
	asked := 0
	for _, r := range records {
		if r.Name == f.edge.cfg.Self.Name || f.isAvoided(r.Address) || slices.ContainsFunc(except, func(e protocol.FedEdge) bool { return e.Name == r.Name }) {
			continue
		}
		asked++
		go func() {
			u, err := f.connect(ctx, r.Address, new(atomic.Int32))
			if err == nil && !u.link.PeerIsEdge { // the address now belongs to a member
				u.close()
				u = nil
			}
			found <- u
		}()
	}
	for range asked {
		if u := <-found; u != nil {
			links = append(links, u)
			if f.isRelay(u) {
				cancel() // do not wait for edges that are down
			}
		}
	}
	return links
}

// connect opens a link to the node at an address, and introduces this edge. It adds one to accepted from the time
// the host accepts the connection until connect returns.
func (f *finder) connect(ctx context.Context, address string, accepted *atomic.Int32) (*uplink, error) {
	e := f.edge
	count := sync.OnceFunc(func() { accepted.Add(1) })
	defer func() { count(); accepted.Add(-1) }()
	conn, err := e.cfg.Dial(netdial.OnAccepted(ctx, count), address)
	if err != nil {
		return nil, err
	}
	count()
	u := &uplink{address: address}
	hello := f.helloTo(address)
	if u.link, err = transport.DialEdge(ctx, conn, hello); err != nil {
		return nil, err
	}
	u.welcome, err = protocol.FromJSON[protocol.Welcome](u.link.Call(ctx, protocol.MethodGreet, e.greeting(), 0))
	if dc := u.welcome.Cluster.Datacenter; err == nil && dc != "" && dc != e.cfg.Datacenter {
		u.close()
		return nil, &transport.RefusedError{
			Peer:   u.link.Peer.Name,
			ByPeer: true,
			Err:    fmt.Errorf("the cluster's datacenter is %s, not %s; start the edge with --datacenter %[1]s", dc, e.cfg.Datacenter),
		}
	}
	if err = cmp.Or(err, protocol.CheckSameCluster(hello.ClusterID, u.welcome.Cluster.ID)); err != nil {
		u.close()
		if isRefusal(err) {
			return nil, &transport.RefusedError{Peer: u.link.Peer.Name, ByPeer: true, Err: err}
		}
		return nil, fmt.Errorf("%s did not respond", u.link.Peer.Name)
	}
	if u.welcome.Protocol < command.MinProtocol {
		u.close()
		return nil, &transport.RefusedError{
			Peer: u.link.Peer.Name,
			Err:  command.ErrCommandLevel.With("it runs a protocol version below %d; upgrade it", command.MinProtocol),
		}
	}
	u.route.Store(&u.welcome.Route)
	if len(u.welcome.Siblings) > 0 && f.edge.cfg.Replica.State().Catalog.Digest() == 0 {
		f.remember(u.welcome.Siblings)
	}
	return u, nil
}

// isRefusal reports whether the error of a call came from the upstream, and not from the link.
func isRefusal(err error) bool {
	_, coded := errors.AsType[*command.Error](err)
	_, unconfirmed := errors.AsType[*command.UnconfirmedError](err)
	return unconfirmed || (coded && !errors.Is(err, command.ErrOutcomeUnknown))
}

// avoid makes the node at an address the last choice for a while, after it has failed with err.
func (f *finder) avoid(address string, err error) {
	period := avoidFor
	if errors.Is(err, errNoPath) || errors.Is(err, command.ErrNotReady) {
		period = 250 * time.Millisecond // the node itself works, and may be useful again soon
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	f.avoided[address] = time.Now().Add(period)
}

func (f *finder) isAvoided(address string) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	if time.Now().After(f.avoided[address]) {
		delete(f.avoided, address)
		return false
	}
	return true
}
