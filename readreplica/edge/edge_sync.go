package edge

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/bytesutil"
	"github.com/holdfast-db/holdfast/internal/util/retry"
	"github.com/holdfast-db/holdfast/store/subset"
)

// A range that is compared by its hash ends after rangeKeys keys, or after the key with which it
// reaches rangeBytes. Smaller ranges would need more hashes, and larger ones would repeat more data.
const (
	rangeKeys  = 32
	rangeBytes = 64 << 10
)

// synchronize makes the replica equal to the upstream's wanted keys at the head passed as target.
// lost is set if the replica has revisions that are not in the cluster's history.
func (f *follower) synchronize(ctx context.Context, target subset.Head, wanted command.Subset, lost bool) error {
	replica := f.cfg.Replica
	old, began := replica.State(), time.Now()
	doubted := f.doubt.Load() || replica.Damaged() != nil
	rewrites := lost || f.doubt.Load()
	f.status.setLevel(false)
	if !lost && !doubted && old.Head.Revision > 0 && slices.Equal(old.Served(), wanted) {
		oldest := target.Oldest
		if equal, err := f.compare(ctx, f.from, &target, wanted); err != nil {
			return err
		} else if equal {
			return f.commit(ctx, old, target, func() error { return replica.Adopt(target, wanted) })
		}
		// Unless history was compacted meanwhile, a difference at the edge's own revision is wrong data.
		// If history begins right after that revision, clients could continue from it unverified.
		rewrites = target.Revision == old.Head.Revision && target.Oldest == oldest || target.Oldest == old.Head.Revision+1
	}
	if lost {
		f.log.Warn("this edge has revisions that the cluster has lost in a site promotion or a rollback; replacing them", "revision", old.Head.Revision, "cluster-revision", target.Revision)
	}
	var work *subset.Sync
	if err := f.persist(ctx, func() (err error) { work, err = replica.BeginSync(); return err }); err != nil {
		return err
	}
	defer func() { _ = work.Close() }() // an unfinished working copy is only a cache
	s := &syncer{follower: f, work: work, target: &target}
	for _, sel := range segments(wanted, old.Held) {
		sel.Oldest, sel.Revision = target.Oldest, target.Revision
		if err := s.synchronize(ctx, sel); err != nil {
			return err
		}
	}
	if rewrites {
		f.rewritten.Store(old.Generation + 1)
	}
	if err := f.commit(ctx, old, target, func() error { return work.Commit(target, wanted) }); err != nil {
		return err
	}
	done := command.CatchUp{Kind: command.CopyRange, Records: s.records, Bytes: s.bytes, Seconds: time.Since(began).Seconds()}
	if old.Head.Revision == 0 {
		done.Kind = command.CopyFull
	}
	if doubted {
		f.counts.repairs.Add(1)
	}
	f.counts.syncs.Add(1)
	f.status.caughtUp(done)
	f.log.Info("synchronized the subset", "from", f.from.link.Peer.Name, "revision", target.Revision, "changes", s.records, "bytes", s.bytes, "took", time.Since(began).Round(time.Millisecond))
	return nil
}

// commit completes a synchronization by calling save.
func (f *follower) commit(ctx context.Context, old *subset.State, target subset.Head, save func() error) error {
	f.relay.lastChange.Store(target.Revision)
	if err := f.persist(ctx, save); err != nil {
		return err
	}
	f.doubt.Store(false)
	f.status.verified()
	if held := f.cfg.Replica.State().Held; !slices.Equal(held, old.Held) {
		f.log.Info("this edge now holds "+held.String(), "before", old.Held.String())
	}
	return nil
}

// segments divides the prefixes of wanted at the ends of the prefixes of held, so that no range has
// both keys that the edge holds and keys that are new to it.
func segments(wanted, held command.Subset) (all []command.Versions) {
	for _, prefix := range wanted {
		from, end := prefix, command.PrefixEnd(prefix)
		for _, inner := range held {
			if inner == prefix || !strings.HasPrefix(inner, prefix) {
				continue
			}
			for _, cut := range []string{inner, command.PrefixEnd(inner)} {
				if cut > from && cut != end {
					all, from = append(all, command.Versions{Prefix: prefix, From: from, To: cut}), cut
				}
			}
		}
		all = append(all, command.Versions{Prefix: prefix, From: from, To: end})
	}
	return all
}

// compare reports whether the replica and an upstream have the same versions of the given prefixes
// at a head. It raises the head's compaction point to the upstream's.
func (e *Edge) compare(ctx context.Context, u *upstream, at *subset.Head, prefixes command.Subset) (equal bool, err error) {
	ranges := make([]command.Versions, len(prefixes))
	for i, prefix := range prefixes {
		ranges[i] = command.Versions{Oldest: at.Oldest, Revision: at.Revision, Prefix: prefix}
	}
	theirs, err := remoteHashes(ctx, u, ranges, at)
	for i := 0; err == nil && i < len(ranges); i++ {
		var mine rangeHash
		if mine, err = hashRange(ctx, e.scanReplica, ranges[i]); errors.Is(err, command.ErrDamaged) || err == nil && mine != theirs[i] {
			return false, nil
		}
	}
	return err == nil, err
}

// scanReplica is the scanFunc of this edge's replica. It selects what the replica has, even if it is
// behind the selection.
func (e *Edge) scanReplica(sel command.Versions, fn func(command.Change) bool) error {
	v, err := e.cfg.Replica.View()
	if err != nil {
		return err
	}
	defer v.Close()
	sel.Revision = min(sel.Revision, v.Revision())
	return v.ScanVersions(sel, fn)
}

// remoteHashes returns the upstream's hashes of the ranges, and raises the compaction point of head
// to the upstream's.
func remoteHashes(ctx context.Context, u *upstream, ranges []command.Versions, head *subset.Head) ([]rangeHash, error) {
	b, err := u.link.Call(ctx, methodHashes, (&rangeRequest{ranges: ranges}).encode(), 0)
	if err != nil {
		return nil, err
	}
	f := &bytesutil.Fields{Left: b}
	decodeCompaction(f).applyTo(head)
	hashes := make([]rangeHash, len(ranges))
	for i := range hashes {
		copy(hashes[i][:], f.Take(len(rangeHash{})))
	}
	return hashes, f.Err()
}

// syncer brings the working copy of a replica to a target.
type syncer struct {
	*follower
	work           *subset.Sync
	target         *subset.Head
	records, bytes uint64 // fetched so far
}

// synchronize makes the selected versions equal to the upstream's.
func (s *syncer) synchronize(ctx context.Context, sel command.Versions) error {
	for done := false; !done; {
		ranges, hashes, err := s.split(ctx, sel)
		if err != nil {
			return err
		}
		last := ranges[len(ranges)-1]
		sel.From, done = last.To, last.To == sel.To
		if len(hashes) > 0 {
			theirs, err := remoteHashes(ctx, s.from, ranges, s.target)
			if err != nil {
				return err
			}
			ranges = differing(ranges, hashes, theirs)
		}
		for _, r := range ranges {
			if err := s.persist(ctx, func() error { return s.work.Clear(r.From, r.To) }); err != nil {
				return err
			}
		}
		if err := s.download(ctx, ranges); err != nil {
			return err
		}
	}
	return nil
}

// split divides the beginning of a selection into up to maxRanges adjacent ranges, and hashes the
// working copy's versions in each. It returns no hashes if the working copy has no such versions.
func (s *syncer) split(ctx context.Context, sel command.Versions) (ranges []command.Versions, hashes []rangeHash, err error) {
	h, current := newHasher(), sel
	var key string
	var keys, size int64
	err = scanInSteps(ctx, s.work.ScanVersions, sel, func(c *command.Change) bool {
		if c.Record.Key != key {
			if key = c.Record.Key; keys == rangeKeys || size >= rangeBytes {
				current.To = key
				ranges, hashes = append(ranges, current), append(hashes, h.take())
				current.From, current.To, keys, size = key, sel.To, 0, 0
			}
			keys++
		}
		h.add(c)
		size += int64(len(c.Record.Value))
		return len(ranges) < maxRanges
	})
	if len(ranges) < maxRanges {
		if ranges = append(ranges, current); key != "" {
			hashes = append(hashes, h.take())
		}
	}
	return ranges, hashes, err
}

// differing returns the ranges whose hashes differ, and joins those that are adjacent.
func differing(ranges []command.Versions, mine, theirs []rangeHash) (found []command.Versions) {
	for i, r := range ranges {
		switch n := len(found); {
		case mine[i] == theirs[i]:
		case n > 0 && found[n-1].To == r.From:
			found[n-1].To = r.To
		default:
			found = append(found, r)
		}
	}
	return found
}

// download adds the upstream's versions in the ranges to the working copy.
func (s *syncer) download(ctx context.Context, ranges []command.Versions) error {
	for link := s.from.link; len(ranges) > 0; {
		began := time.Now()
		b, err := link.Call(ctx, methodVersions, (&rangeRequest{s.page.get(), ranges}).encode(), 0)
		if err != nil {
			return err
		}
		f := &bytesutil.Fields{Left: b}
		decodeCompaction(f).applyTo(s.target)
		complete, changes := f.Uvarint(), decodeChanges(f)
		if f.Failed() || complete > uint64(len(ranges)) || complete == 0 && len(changes) == 0 {
			return fmt.Errorf("%s sent an invalid page of keys", link.Peer.Name)
		}
		if ranges = ranges[complete:]; len(ranges) > 0 {
			s.page.note(time.Since(began) - link.RoundTrip())
			if n := len(changes); n > 0 && changes[n-1].Record.Key >= ranges[0].From {
				ranges[0] = ranges[0].After(&changes[n-1])
			}
		}
		s.records, s.bytes = s.records+uint64(len(changes)), s.bytes+uint64(len(b))
		if err := s.persist(ctx, func() error { return s.work.Add(changes) }); err != nil {
			return err
		}
		if err := s.sendReport(ctx); err != nil {
			return err
		}
	}
	return nil
}

// verifyPeriodically compares the replica with an upstream until ctx is done. The time of the next
// comparison is kept across links, so that an unstable link does not prevent it.
func (e *Edge) verifyPeriodically(ctx context.Context, u *upstream) {
	period := e.cfg.VerifyPeriod
	if period == 0 {
		return
	}
	for retry.Sleep(ctx, max(time.Until(e.status.lastCompared().Add(period/2+jitter(period)/2)), min(period, remoteWait))) {
		state := e.cfg.Replica.State()
		if !u.placed.Load() {
			continue
		}
		at := state.Head
		equal, err := e.compare(ctx, u, &at, state.Served())
		now := e.cfg.Replica.State()
		switch {
		case err != nil:
			e.log.Debug("cannot verify the subset", "error", err)
		case equal:
			e.status.verified()
		case at.Oldest != state.Head.Oldest || now.Head.Oldest != state.Head.Oldest || now.Generation != state.Generation:
			// History was compacted or replaced meanwhile, so the difference proves nothing.
		default:
			e.log.Error("this edge's data differs from its upstream's; repairing it", "upstream", u.link.Peer.Name, "revision", at.Revision)
			e.doubt.Store(true)
		}
	}
}
