package edge

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/edges/protocol"
	"github.com/holdfast-db/holdfast/store/disk"
	"github.com/holdfast-db/holdfast/store/edgedb"
)

// syncer is one synchronization. It makes ranges of keys in a working copy equal to the upstream's,
// while the feedReader adds the upstream's new changes to that copy. Each range is therefore compared at
// the revision that the copy has reached by then, and no revision has to be retained for long.
type syncer struct {
	*feedReader
	work *edgedb.Sync
	// head is the position of the working copy in the upstream's history.
	head edgedb.Head
	syncDecision
	unfilled []command.Versions // see syncDecision.base
	// lost is set if the upstream or setAside has found that the cluster has lost revisions of the replica.
	lost bool
	// lostAfter is the last revision before those, or 0 if the upstream does not know it.
	lostAfter uint64
	// overflowed is set if the disk has become full during the download.
	overflowed bool
	// latest is the highest revision at which the upstream may have read a range.
	latest uint64
	// skipped covers the keys of which the upstream has left out changes during this round of comparisons,
	// and rounds counts the rounds before it.
	skipped []edgedb.KeySpan
	rounds  int

	records, bytes uint64 // fetched so far
}

// synchronize carries out a plan that has a target. Afterwards the replica is part of the upstream's
// history.
func (f *feedReader) synchronize(ctx context.Context, p *protocol.Plan) error {
	replica := f.cfg.Replica
	old, keys := replica.State(), f.offered
	if old.Head.Revision > 0 {
		keys = keys.Intersect(old.Held) // added prefixes can wait until the edge follows again
	}
	facts := syncFacts{
		revision: old.Head.Revision, target: *p.Target, planLost: p.Lost, lostAfter: p.LostAfter, historyFrom: p.HistoryFrom,
		doubted: f.doubt.Load(), corrupt: replica.Corruptions() != nil, backfilling: replica.HistoryFrom() > 0,
		servesAll: slices.Equal(old.Served(), keys),
	}
	if facts.hasLostRevisions() {
		f.hasLostWrites.Store(true)
	}
	f.status.setCaughtUp(false)

	if facts.comparesFirst() {
		if done, err := f.adoptIfEqual(ctx, &facts, old, keys); done {
			return err
		}
	}
	if p.Lost {
		f.log.Warn("this edge has revisions that the cluster has lost in a site promotion or a disk revert; replacing them",
			"revision", old.Head.Revision, "cluster-revision", facts.target.Revision)
	}

	facts.knowsOutages = f.knowsOutages()
	s := &syncer{feedReader: f, head: facts.target, syncDecision: facts.decide(), lost: facts.hasLostRevisions(), lostAfter: p.LostAfter}
	mayPatch := s.shared && !s.rewrites && replica.Corruptions() != nil
	if mayPatch && replica.LacksRoomForSync() && f.patch(ctx, facts.target) {
		return errRestart
	}
	if facts.isSound() && replica.LacksRoomForSync() {
		if err := f.makeRoom(ctx, old, facts.target); err != nil {
			return err
		}
	}

	// The updates omit withdrawn keys. If the replica advanced while it still holds them, and the prefix
	// returned before the commit, their old values would pass for current.
	s.advancesReplica = s.advancesReplica && keys.Includes(replica.State().Held)
	begin := func() (*edgedb.Sync, error) {
		if err := f.roomForSync.Check(replica); err != nil && !f.once {
			return nil, err
		}
		return replica.BeginSync()
	}
	err := s.run(ctx, begin, keys, segments(keys, old.Held))
	if s.overflowed {
		return f.abandon(&f.roomForSync, command.NoRoom+" for a synchronization", err)
	} else if err != nil {
		return err
	}

	if facts.needsRepair() {
		f.counts.repairs.Add(1)
	}
	f.doubt.Store(false)
	f.status.verified()
	return nil
}

// adoptIfEqual compares the replica with the upstream, and moves it to the target if they are equal. It records the
// result of the comparison in facts. done is false if the edge must still download the data.
func (f *feedReader) adoptIfEqual(ctx context.Context, facts *syncFacts, old *edgedb.State, keys command.Subset) (done bool, _ error) {
	equal, seen, err := f.compare(ctx, f.from, facts.target, keys, facts.lacksHistory())
	if err != nil {
		return true, err
	}
	facts.differs, facts.compacted = !equal, seen.Oldest > facts.target.Oldest
	seen.ApplyTo(&facts.target)

	replica := f.cfg.Replica
	switch {
	case equal:
		f.status.verified()
		return true, f.commit(ctx, old, facts.target, func() error { return replica.Adopt(facts.target, keys) })
	case facts.isAtTarget() && facts.compacted && replica.LacksRoomForSync():
		return true, errRestart // the next comparison may show that no copy is needed
	}
	return false, nil
}

// knowsOutages reports whether the upstream recognizes a lost history even without lineages.
func (f *feedReader) knowsOutages() bool {
	return protocol.RecordsOutages(f.cfg.Replica.State().Cluster())
}

// extend fetches the prefixes that the upstream offers and the replica lacks. The edge keeps following
// its other keys meanwhile.
func (f *feedReader) extend(ctx context.Context) error {
	state := f.cfg.Replica.State()
	f.status.setCaughtUp(false)
	s := &syncer{feedReader: f, head: state.Head, newest: true, advancesReplica: true, shared: true}
	f.expendable = true // waiting for space at any step would stop the updates of the other keys
	err := s.run(ctx, f.cfg.Replica.BeginExtension, f.offered, f.offered.Except(state.Held))
	f.expendable = false
	if disk.Full(err) {
		added := slices.DeleteFunc(slices.Clone(f.offered), state.Held.Covers)
		return f.abandon(&f.roomForPrefixes, command.NoRoomForPrefixes+" ("+added.String()+")", err)
	}
	return err
}

// run synchronizes some ranges, after which the replica holds the given keys.
func (s *syncer) run(ctx context.Context, begin func() (*edgedb.Sync, error), keys command.Subset, ranges []command.Versions) error {
	old, began := s.cfg.Replica.State(), time.Now()
	err := s.persist(ctx, func() (err error) { s.work, err = begin(); return err })
	if s.work != nil { // persist also returns an error if a retry has succeeded
		defer func() { _ = s.work.Close() }() // an unfinished working copy is only a cache
	}
	if err != nil {
		return err
	}

	// Later versions may be from a lost history. If they are not, the upstream sends them again.
	if err := s.persist(ctx, func() error { return s.work.Rewind(s.head.Revision) }); err != nil {
		return err
	}
	s.copying.Store(true)
	s.syncing = s
	defer func() {
		s.syncing = nil
		if s.unfinished.staged.Revision > 0 && !s.advancesReplica {
			s.unfinished.dropChanges() // only the working copy has them
		}
	}()

	expendable := s.expendable
	s.expendable = true
	if s.base > 0 && !s.lost {
		err = s.refetch(ctx, keys)
	}
	if err == nil {
		err = s.reconcileAll(ctx, ranges)
	}
	s.expendable, s.overflowed = expendable, disk.Full(err)
	if err != nil {
		return err
	}

	s.unfinished.page, s.unfinished.pageAt = nil, protocol.ResumePoint{}
	if err := s.persist(ctx, func() error { return s.setAside(old.Head, keys) }); err != nil {
		return err
	}
	mayBeLost := s.lost || (!s.shared && (old.Head.Revision == 0 || !s.knowsOutages()))
	if s.cfg.KeepReplica != nil && mayBeLost && s.cfg.Replica.Corruptions() != nil {
		s.cfg.KeepReplica() // the unreadable part may have changes that the cluster lacks
	}
	if s.rewrites || (s.lost && s.head.Oldest <= old.Head.Revision+1) {
		s.rewritten.Store(old.Generation + 1)
	}
	commit := func() error { return s.work.Commit(s.head, keys, s.unfilled...) }
	if s.newest {
		commit = func() error { return s.work.CommitNewest(s.head, keys) }
	}
	if err := s.commit(ctx, old, s.head, commit); err != nil {
		return err
	}
	done := command.CatchUp{Kind: command.CopyRange, Records: s.records, Bytes: s.bytes, Seconds: time.Since(began).Seconds()}
	if old.Head.Revision == 0 {
		done.Kind = command.CopyFull
	}
	s.counts.syncs.Add(1)
	s.status.caughtUp(done)
	s.log.Info("synchronized the subset",
		"from", s.from.link.Peer.Name, "revision", s.head.Revision, "changes", s.records, "bytes", s.bytes, "took", time.Since(began).Round(time.Millisecond))
	return nil
}

// setAside saves the changes that the commit would destroy, because this edge may have their only copy.
// An upstream may not recognize a lost history once it has compacted the edge's revision, so every
// synchronization that leaves the replica's revision behind looks for one.
func (s *syncer) setAside(old edgedb.Head, keys command.Subset) error {
	isRepair := s.doubt.Load() || (s.shared && s.cfg.Replica.Corruptions() != nil)
	explained := s.advancesReplica || isRepair || s.head.Restored > old.Revision
	if s.cfg.SetAside == nil || old.Revision == 0 || (explained && !s.lost) {
		return nil
	}
	return s.work.FindLoss(s.head, keys, s.lostAfter, func(l *edgedb.Loss) error {
		s.lost = s.lost || l.Proven
		if !s.lost {
			return nil
		}
		return s.cfg.SetAside(old, l)
	})
}

// commit completes a synchronization by calling save.
func (f *feedReader) commit(ctx context.Context, old *edgedb.State, head edgedb.Head, save func() error) error {
	f.relay.lastChange.Store(head.Revision)
	if err := f.persist(ctx, save); err != nil {
		return err
	}
	f.hasLostWrites.Store(false)
	f.roomForSync.Reset()
	if held := f.cfg.Replica.State().Held; !slices.Equal(held, old.Held) {
		f.roomForPrefixes.Reset()
		f.log.Info("this edge now holds "+held.String(), "before", old.Held.String())
	}
	return nil
}

// segments divides the prefixes of wanted at the ends of the prefixes of held, so that no range has
// both keys that the edge holds and keys that are new to it.
func segments(wanted, held command.Subset) []command.Versions {
	return slices.Concat(wanted.Intersect(held).Except(nil), wanted.Except(held))
}

// addUpdates adds new changes to the working copy. If room is short, it removes the versions that they
// overwrite and that the commit would drop, so that a busy key does not fill the disk.
func (s *syncer) addUpdates(next step) error {
	changes := next.changes
	mayOverwrite := s.newest && !next.stages && len(changes) > 0
	if err := s.work.Add(changes); err != nil || !mayOverwrite || s.cfg.Replica.FreeSpace() > ampleSpace {
		return err
	}
	last := map[string]uint64{}
	for i := range changes {
		last[changes[i].Record.Key] = changes[i].At.Revision
	}
	for key, revision := range last {
		if err := s.work.Clear(key, key+"\x00", revision-1); err != nil {
			return err
		}
	}
	return nil
}

// apply adds an update to the working copy, and to the replica if that can take it. Otherwise the
// replica gets only the catalog, so that a withdrawn token stops working at once.
func (s *syncer) apply(ctx context.Context, u *protocol.Update) error {
	if u.Deferred.Until > 0 && !s.newest {
		s.dropUnfinished()
		return errRestart // the next plan says that the relay lacks history
	}
	next := s.unfinished.take(s.head, u)
	if s.base == 0 { // a repair covers only held keys, whose changes are never skipped
		s.skipped = edgedb.Coalesce(append(s.skipped, u.Skipped...), protocol.MaxSpans)
	}
	if err := s.persist(ctx, func() error { return s.addUpdates(next) }); err != nil {
		return err
	}
	s.head = next.head
	if s.advancesReplica {
		err := s.store(ctx, next, u)
		if !errors.Is(err, command.ErrCorrupt) || s.from.placed.Load() {
			return err
		}
		s.advancesReplica = false
	}
	if !u.ChangesCatalog() {
		return nil
	}
	// If a corrupt file rejects the catalog, the upstream sends it again with the next plan.
	if err := s.store(ctx, step{head: s.cfg.Replica.State().Head.WithCatalogOf(s.head)}, u); !errors.Is(err, command.ErrCorrupt) {
		return err
	}
	return nil
}
