package edge

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/edges/protocol"
	"github.com/holdfast-db/holdfast/internal/util/bytesutil"
	"github.com/holdfast-db/holdfast/internal/util/retry"
	"github.com/holdfast-db/holdfast/node"
	"github.com/holdfast-db/holdfast/store/disk"
	"github.com/holdfast-db/holdfast/store/edgedb"
)

const (
	// ackWait is how long a relay delays its next fetch so that it can acknowledge an update for its
	// siblings as well.
	ackWait = 100 * time.Millisecond
	// stallLimit is how long writing an update may take before the edge stops offering a path to its
	// siblings.
	stallLimit = 2 * time.Second
	// registerEvery is how often an edge repeats its registration while its record is outdated.
	registerEvery = 10 * time.Second
)

// errNoPath ends following a sibling that has lost its own path to a member.
var errNoPath = errors.New("it has no path to a member")

// errRestart means that the edge must send its position again.
var errRestart = errors.New("the edge must begin again")

// followUntilBetter follows u, and meanwhile verifies the data and looks for a better upstream. It
// returns either that upstream or the error that ended the link.
func (e *Edge) followUntilBetter(ctx context.Context, u *uplink) (better *uplink, err error) {
	if e.cfg.Replica.State().Head.Revision == 0 {
		// A new edge has only just learned of its siblings. Ask them before fetching a whole copy.
		if better = e.finder.betterSibling(ctx, u); better != nil {
			return better, nil
		}
	}
	follow := func(ctx context.Context, u *uplink) error { return e.follow(ctx, u, false) }
	return e.untilBetter(ctx, u, follow, e.verifyPeriodically, e.keepRegistered, e.announceFed)
}

// untilBetter calls use until it returns or a better upstream than u is found. The side tasks run for
// the same time.
func (e *Edge) untilBetter(
	ctx context.Context, u *uplink, use func(context.Context, *uplink) error, sideTasks ...func(context.Context, *uplink),
) (better *uplink, err error) {
	ctx, cancel := context.WithCancel(ctx)
	var running sync.WaitGroup
	running.Go(func() {
		defer cancel()
		better = e.finder.improve(ctx, u)
	})
	for _, task := range sideTasks {
		running.Go(func() { task(ctx, u) })
	}
	err = use(ctx, u)
	cancel()
	running.Wait()
	return better, err
}

// keepRegistered repeats this edge's registration if it could not reach the leader at first.
func (e *Edge) keepRegistered(ctx context.Context, u *uplink) {
	for retry.Sleep(ctx, registerEvery) {
		if u.currentRoute().Fresh && !protocol.RecordIn(e.cfg.Replica.State().Catalog, e.cfg.Self.Name).SameAs(e.record()) {
			if _, err := u.link.Call(ctx, protocol.MethodGreet, e.greeting(), 0); isRefusal(err) {
				e.status.failed(fmt.Errorf("register this edge: %w", err))
			}
		}
	}
}

// announceFed ends the pending fetch whenever an edge begins or ceases to follow this one. The next
// fetch then carries the new report, which would otherwise be seconds late.
func (e *Edge) announceFed(ctx context.Context, u *uplink) {
	for regrouped := e.server.Regrouped(); ; {
		select {
		case <-regrouped:
		case <-ctx.Done():
			return
		}
		if !retry.Sleep(ctx, ackWait) { // a new sibling usually catches up in this time
			return
		}
		regrouped = e.server.Regrouped()
		_, _ = u.link.Call(ctx, protocol.MethodNudge, nil, 0) // following notices a failed link
	}
}

// feedReader is the edge's side of the feed on one link.
type feedReader struct {
	*Edge
	from *uplink
	once bool // see Edge.follow
	// paused is set if the feedReader serves a paused edge, which fetches only the catalog.
	paused bool
	page   pageSize
	// loss holds the Lost and LostAfter of the last plan.
	loss protocol.Plan
	// witnessed is the last head, without its catalog's revisions, whose lost locks were reported.
	witnessed edgedb.Head
	// offered holds the prefixes that the upstream feeds.
	offered command.Subset
	// syncing is the running synchronization, or nil. synced is set if one has just been completed.
	syncing *syncer
	synced  bool
	fed     []protocol.FedEdge
	// received counts the bytes of the changes in all updates.
	received uint64
	// unwritable is set while a write is being retried, or while a catalog must not wait for the disk.
	unwritable bool
	// overtaken is set if the last refreshCatalog found that the edge must synchronize to a later revision.
	overtaken bool
	// expendable is set while a full disk ends the synchronization, so that its working copy can be removed.
	expendable bool
	// patching is set while corrupt records are fetched. No file can take updates meanwhile.
	patching bool
	// reported is the last report that was sent, and pathless the time since which the upstream has had
	// no path to a member.
	reported []byte
	pathless time.Time
}

// follow applies the updates of u until that fails. If once is set, it returns as soon as the edge
// has caught up.
func (e *Edge) follow(ctx context.Context, u *uplink, once bool) error {
	f := &feedReader{Edge: e, from: u, once: once}
	for {
		err := f.begin(ctx)
		if err == nil {
			err = f.fetchAll(ctx)
		}
		if !errors.Is(err, errRestart) {
			return err
		}
	}
}

// begin agrees with the upstream on the edge's position, and synchronizes first if necessary.
func (f *feedReader) begin(ctx context.Context) error {
	f.from.placed.Store(false)
	backoff := retry.Backoff{Min: 20 * time.Millisecond, Max: 200 * time.Millisecond}
	for {
		plan, u, err := f.sendPosition(ctx, 0)
		if errors.Is(err, command.ErrNotReady) && f.from.link.PeerIsEdge && f.stillLeadsHome(ctx) && backoff.Wait(ctx) {
			continue // the relay is fetching the data, and a second copy would only slow it down
		}
		if err != nil {
			return errors.Join(err, ctx.Err())
		}
		// The catalog comes first, so that a withdrawn token or prefix stops working at once. A corrupt
		// file may reject even that, and then gets it with its repair.
		if err := f.apply(ctx, &u); err != nil && (plan.Target == nil || !errors.Is(err, command.ErrCorrupt)) {
			return err
		}
		if f.keepsLostPrefixes.Load() {
			return f.awaitKeyChoice(ctx)
		}
		f.offered = plan.Subset
		if f.offered == nil {
			f.offered = f.cfg.Replica.State().Wanted()
		}
		if plan.Later {
			continue
		}
		f.synced = false
		if plan.Target == nil {
			f.page.shrinkTo(protocol.InitialPage)
			f.from.placed.Store(true)
			f.rerouted.Notify()
			return nil
		}
		if err := f.synchronize(ctx, &plan); err != nil {
			return fmt.Errorf("synchronize with %s: %w", f.from.link.Peer.Name, err)
		}
		f.synced = true
	}
}

// sendPosition sends the edge's position, which makes the upstream continue from there. It returns the
// upstream's plan, and the update that brings the catalog up to date. wait is as in position.
func (f *feedReader) sendPosition(ctx context.Context, wait time.Duration) (_ protocol.Plan, u protocol.Update, _ error) {
	state := f.cfg.Replica.State()
	p := protocol.FollowStart{
		Head:    state.Head,
		Held:    state.Held,
		Catalog: state.Catalog.Digest(),
		Synced:  f.synced,
		Resume:  f.unfinished.feedPoint(),
		Wait:    wait,
		Report:  f.report(),
	}
	p.Restrictions = protocol.RestrictionsIn(state.Catalog)
	p.Doubt, f.reported = f.doubt.Load() || f.cfg.Replica.Corruptions() != nil, bytesutil.MustJSON(p.Report)

	plan, err := protocol.FromJSON[protocol.Plan](f.from.link.Call(ctx, protocol.MethodBegin, bytesutil.MustJSON(p), wait))
	if u, err = protocol.DecodeUpdate(plan.Catalog, err); err != nil {
		return plan, u, err
	} else if u.Head == nil {
		return plan, u, fmt.Errorf("%s sent a plan without a head", f.from.link.Peer.Name)
	}

	if !plan.Resumes {
		f.unfinished.dropChanges()
	}
	f.loss.Lost, f.loss.LostAfter = plan.Lost, plan.LostAfter

	heard := hasRecoveredCatalog(plan, state.Head, state.Catalog) && f.heard.has(f.cfg.Replica, state.Head)
	if !heard {
		if err = f.reportLocks(ctx, plan, state.Head); err != nil { // the new catalog lacks the locks' sessions
			return plan, u, err
		}
	}

	if err = f.closeGap(ctx, &u); err != nil {
		return plan, u, err
	}

	next := u.CatalogAfter(f.cfg.Replica.State().Catalog)
	if heard && !hasRecoveredCatalog(plan, state.Head, next) { // another recovery may have lost the report
		err = f.reportLocks(ctx, plan, state.Head)
	}
	if err == nil && !f.keepsLostPrefixes.Load() { // otherwise the lost records have been reported and replaced
		err = f.reportRecords(ctx, plan, state.Head, state.Catalog, next)
	}
	if err == nil && state.Head.Revision == 0 {
		err = f.reportLostReplica(ctx, next)
	} else if err == nil {
		err = f.reportMissedLocks(ctx, plan, state.Head, next)
	}

	if keeps := f.losesPrefixes(next); err == nil && f.keepsLostPrefixes.Swap(keeps) != keeps {
		f.rerouted.Notify()
	}
	u.Head = new(state.Head.WithCatalogOf(*u.Head))
	return plan, u, err
}

// stillLeadsHome asks the upstream whether it still has a path to a member.
func (f *feedReader) stillLeadsHome(ctx context.Context) bool {
	w, err := protocol.FromJSON[protocol.Welcome](f.from.link.Call(ctx, protocol.MethodGreet, f.greeting(), 0))
	if err == nil {
		f.from.route.Store(&w.Route)
	}
	return err == nil && f.finder.leadsHome(f.from)
}

// fetchAll follows the upstream, and whenever it has caught up, fetches the prefixes and the history
// that the edge lacks. It returns errRestart if the edge has to begin again.
func (f *feedReader) fetchAll(ctx context.Context) (err error) {
	replica := f.cfg.Replica
	began, from, applied := time.Now(), replica.State().Head.Revision, f.counts.changes.Load()
	received := f.received
	for caughtUp, busy := false, true; !f.doubt.Load() && replica.Corruptions() == nil; {
		if busy, err = f.advance(ctx, busy); err != nil {
			return err
		} else if busy {
			f.status.setCaughtUp(false)
			continue
		}

		if records := f.counts.changes.Load() - applied; !caughtUp && records > 0 && from > 0 {
			f.status.caughtUp(command.CatchUp{Kind: command.CopyDelta, Records: records, Bytes: f.received - received, Seconds: time.Since(began).Seconds()})
		}
		if state := replica.State(); !caughtUp && state.Held.Includes(state.Wanted()) {
			replica.DiscardWork() // no synchronization will resume an interrupted download
		}

		noRoom := f.roomForPrefixes.Check(replica)
		caughtUp = true
		if !replica.State().Held.Includes(f.offered) && (noRoom == nil || f.once) {
			if err := f.extend(ctx); err != nil {
				return fmt.Errorf("fetch the added prefixes from %s: %w", f.from.link.Peer.Name, err)
			}
			f.synced = true
			return errRestart
		}

		if !f.once {
			f.copying.Store(false)
			f.interrupted.Store(false)
		}
		f.status.setCaughtUp(noRoom == nil)
		if f.status.writeProblem() != "" {
			f.status.noteWrite(nil) // the edge has caught up, so its disk accepts writes again
			f.rerouted.Notify()
		}

		for busy = true; busy && !f.doubt.Load(); {
			if busy, err = f.backfill(ctx); err != nil {
				return fmt.Errorf("fetch older history from %s: %w", f.from.link.Peer.Name, err)
			}
		}
		if f.once && !busy {
			return nil
		}
	}
	return errRestart
}

// advance applies the next update, and reports whether more are waiting. If hurry is set, the upstream
// responds at once.
func (f *feedReader) advance(ctx context.Context, hurry bool) (more bool, err error) {
	u, err := f.fetch(ctx, hurry)
	switch {
	case err != nil:
		return false, err
	case u.Restart:
		return false, errRestart
	case !f.once:
		if err := f.checkRoute(); err != nil {
			return false, err
		}
	}
	limit := time.Duration(0)
	if !u.More && !f.once {
		limit = ackWait
	}
	f.fed = f.server.AwaitFed(ctx, f.fed, limit)
	return u.More, nil
}

// fetch gets the next update and applies it. If hurry is set, the upstream responds at once.
func (f *feedReader) fetch(ctx context.Context, hurry bool) (protocol.Update, error) {
	link := f.from.link
	req := protocol.FetchRequest{Wait: protocol.RemoteWait, MaxBytes: f.pageBytes()}
	if s := f.syncing; s != nil && s.rounds > 1 {
		// Keys keep changing while they are fetched. Larger updates skip fewer of them, so that the rounds end.
		req.MaxBytes <<= min(s.rounds-1, 8)
	}
	switch {
	case hurry:
		req.Wait = 0
	case link.PeerIsEdge, slices.ContainsFunc(f.fed, protocol.FedEdge.IsCatchingUp):
		req.Wait = protocol.SiblingWait
	}
	if report := bytesutil.MustJSON(f.report()); !bytes.Equal(report, f.reported) {
		req.Report, f.reported = report, report
	}

	sent := node.Now(f.Clock())
	u, err := protocol.DecodeUpdate(link.Call(ctx, protocol.MethodFetch, req.Encode(), req.Wait))
	if err != nil || u.Restart {
		return u, err
	}

	f.received += uint64(len(u.Encoded))
	took := f.Clock().Monotonic() - sent.Monotonic
	if hurry && u.More && req.MaxBytes == f.page.get() {
		f.page.note(took, link.RoundTrip())
	} else if len(u.Encoded) >= req.MaxBytes/4 {
		f.page.renew(link.RoundTrip()) // a steady stream of writes does not fill its pages
	}

	if len(u.Route) > 0 {
		r, err := protocol.FromJSON[protocol.Route](u.Route, nil)
		if err != nil {
			return u, err
		}
		f.from.route.Store(&r)
		f.status.rerouted(f.upstream.Load())
		f.rerouted.Notify()
	}

	if err := f.closeGap(ctx, &u); err != nil {
		return u, err
	}
	if err := f.unfinished.join(&u); err != nil {
		return u, err
	}

	s := f.syncing
	if s == nil {
		err = f.apply(ctx, &u)
	} else {
		err = s.apply(ctx, &u)
	}
	if err != nil {
		// The updates begin again, and the replica may have staged other changes than these.
		f.unfinished.dropChanges()
		return u, err
	}
	if s != nil && (!s.advancesReplica || s.rewrites) {
		return u, nil // clients still read the old replica, so the update does not make it fresh
	}

	if u.HasProof {
		f.hasLostWrites.Store(false) // the cluster may have regained the revisions
		f.reader.Prove(sent.Before(-min(u.Proof, took)))
	} else if asOf := f.from.currentRoute().FreshAsOf; !u.More && asOf.After(f.cfg.Replica.LastFresh()) {
		f.cfg.Replica.RecordFresh(asOf)
	}
	return u, nil
}

// checkRoute returns errNoPath if the upstream has become part of a cycle, or has had no path to a
// member for longer than it takes to move to another.
func (f *feedReader) checkRoute() error {
	switch r := f.from.currentRoute(); {
	case slices.Contains(r.Path, f.cfg.Self.Name):
		return errNoPath
	case r.Home:
		f.pathless = time.Time{}
	case f.pathless.IsZero():
		f.pathless = time.Now()
	case time.Since(f.pathless) >= protocol.SiblingWait:
		return errNoPath
	}
	return nil
}

// apply writes the whole revisions and the catalog of an update to the replica.
func (f *feedReader) apply(ctx context.Context, u *protocol.Update) error {
	return f.store(ctx, f.unfinished.take(f.cfg.Replica.State().Head, u), u)
}

// store writes a step and the catalog of its update to the replica.
func (f *feedReader) store(ctx context.Context, s step, u *protocol.Update) error {
	state := f.cfg.Replica.State()
	next := edgedb.Update{Head: s.head, Catalog: u.Catalog}
	last := s.staged // the position of the last change that becomes visible
	if len(s.changes) > 0 {
		last = s.changes[len(s.changes)-1].At
	}
	reveals := last.Revision > 0 && !s.stages
	if reveals {
		next.Staged, next.Changes, next.Deferred = s.staged, s.changes, u.Deferred
	}

	if u.NewCatalog {
		next.Catalog = u.CatalogAfter(state.Catalog).DiffFrom(state.Catalog)
	}
	i := slices.IndexFunc(next.Catalog.Put, func(e edgedb.Entry) bool { return e.Name == edgedb.EntrySubset })
	if i >= 0 && f.losesPrefixes(state.Catalog.With(next.Catalog)) {
		next.Catalog.Put = slices.Delete(slices.Clone(next.Catalog.Put), i, i+1)
	}

	if reveals {
		f.relay.lastChange.Store(min(last.Revision, s.head.Revision))
	} else if s.head == state.Head && !u.ChangesCatalog() && !s.stages {
		return nil
	}

	f.counts.changes.Add(uint64(len(s.changes)))
	err := f.persist(ctx, func() error {
		if now := f.cfg.Replica.State().Head; now != state.Head {
			next.Head = next.Head.WithCatalogOf(now)
		}
		f.applying.Store(time.Now().UnixNano())
		defer f.applying.Store(0)
		err := f.cfg.Replica.Apply(next)
		if err == nil && s.stages {
			err = f.cfg.Replica.Stage(s.staged, s.changes)
		}
		if disk.Full(err) && len(s.changes) > 0 && f.syncing == nil {
			f.cfg.Replica.DiscardWork() // an interrupted download must not keep updates out
		}
		// The replica has taken the catalog in any case, and may have a newer one at the next attempt.
		next.Catalog = edgedb.CatalogDiff{}
		return err
	})

	if u.ChangesCatalog() {
		f.finder.knownSiblings() // saves them
	}
	if errors.Is(err, edgedb.ErrNotStaged) {
		return errRestart
	}
	return err
}

// persist calls write until it succeeds or the link is done. Retrying here keeps the data in memory,
// whereas a new link would download it again. Meanwhile the edge reports its problem, keeps its catalog
// up to date, and offers its siblings no path, so that another takes over. It then has to begin again,
// so persist returns errRestart if write has succeeded only after a failure. It also does so if the site's
// subset changes or the edge can no longer continue from its revision, because the write may no longer be needed.
func (f *feedReader) persist(ctx context.Context, write func() error) error {
	err := write()
	switch {
	case !isDiskFault(err):
		return err
	case f.unwritable:
		return nil // this is a catalog that has arrived during the retries, and it has taken effect
	case f.expendable && disk.Full(err):
		return err
	}

	wanted, placed := f.cfg.Replica.State().Wanted(), f.from.placed.Load()
	f.unwritable = true
	defer func() { f.unwritable = false }()
	for backoff := (retry.Backoff{Min: 250 * time.Millisecond, Max: protocol.RemoteWait}); isDiskFault(err); err = write() {
		f.status.noteWrite(err)
		f.status.setCaughtUp(false)
		f.rerouted.Notify()
		if f.once {
			return err
		}

		// The upstream holds the request during the pause, so that a revocation arrives at once.
		began, pause, catalog := time.Now(), backoff.Next(), f.cfg.Replica.State().Catalog.Digest()
		if err := f.refreshCatalog(ctx, pause-backoff.Min); err != nil {
			return err
		}
		if !slices.Equal(wanted, f.cfg.Replica.State().Wanted()) || (placed && f.overtaken) {
			f.dropUnfinished()
			return errRestart
		}
		if catalog != f.cfg.Replica.State().Catalog.Digest() {
			pause = backoff.Min
		}
		if !retry.Sleep(ctx, pause-time.Since(began)) {
			return err
		}
	}

	if err != nil {
		return err
	}
	f.status.noteWrite(nil)
	f.rerouted.Notify()
	return errRestart
}

// isDiskFault reports whether a write has failed because of the disk, and may succeed later.
func isDiskFault(err error) bool {
	_, coded := errors.AsType[*command.Error](err)
	return err != nil && !errors.Is(err, edgedb.ErrNotStaged) && (!coded || errors.Is(err, command.ErrDiskFull))
}

// refreshCatalog gets the catalog without any changes of keys. The response also tells the edge if it
// has been removed. wait is as in position.
func (f *feedReader) refreshCatalog(ctx context.Context, wait time.Duration) error {
	plan, u, err := f.sendPosition(ctx, wait)
	f.overtaken = plan.Target != nil && plan.Target.Revision > f.cfg.Replica.State().Head.Revision
	if errors.Is(err, command.ErrNotReady) {
		return nil
	} else if err != nil {
		return err
	}
	if plan.Target != nil || plan.Later {
		f.from.placed.Store(false)
	}
	if err := f.store(ctx, step{head: *u.Head}, &u); !errors.Is(err, command.ErrCorrupt) {
		return err
	}
	return nil
}

// sendReport sends the edge's report if it has changed. It is for the times when the edge does not fetch.
func (f *feedReader) sendReport(ctx context.Context) error {
	report := bytesutil.MustJSON(f.report())
	if bytes.Equal(report, f.reported) {
		return nil
	}
	f.reported = report
	_, err := f.from.link.Call(ctx, protocol.MethodReport, report, 0)
	return err
}

// isStalled reports whether writing an update has been taking longer than stallLimit.
func (e *Edge) isStalled() bool {
	since := e.applying.Load()
	return since != 0 && time.Since(time.Unix(0, since)) > stallLimit
}

// report returns the report for a request that is about to be sent. It must not be older than the last
// response, because the upstream takes it as proof that the siblings were alive then.
func (f *feedReader) report() protocol.Report {
	r := f.ownReport()
	r.Paused = f.paused
	if !r.Paused {
		f.fed = f.server.Fed()
		r.Fed = f.fed
	}
	return r
}
