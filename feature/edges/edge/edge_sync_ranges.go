package edge

import (
	"context"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/edges/protocol"
	"github.com/holdfast-db/holdfast/internal/util/bytesutil"
)

// grain sets the size of the ranges that are compared by their hashes. A range ends after a number of
// keys, or after the key with which it reaches a number of bytes. A key whose newest value has at
// least the size alone is a range by itself.
type grain struct{ keys, bytes, alone int }

// A synchronization compares coarse ranges, and then the fine ranges within those that differ. Hashes
// thus cost little if few keys differ, and few keys are fetched only because a neighbor differs.
var (
	coarse = grain{keys: 32, bytes: 64 << 10, alone: math.MaxInt}
	fine   = grain{keys: 8, bytes: 512, alone: 4 << 10}
)

// hashedRange is a range of keys with the hash of its versions in the working copy.
type hashedRange struct {
	command.Versions
	hash protocol.RangeHash
}

// selector chooses the versions of a range that are compared and fetched.
type selector func(command.Versions) command.Versions

// current returns the selection of the versions that the working copy should now have in a range.
func (s *syncer) current(sel command.Versions) command.Versions {
	sel.Oldest, sel.Revision, sel.Newest = s.head.Oldest, s.head.Revision, s.newest
	return sel
}

// reconcileAll makes ranges of keys in the working copy equal to the upstream's at s.head.
func (s *syncer) reconcileAll(ctx context.Context, all []command.Versions) (err error) {
	for ranges := all; len(ranges) > 0; {
		for _, sel := range ranges {
			if err := s.reconcile(ctx, sel); err != nil {
				return err
			}
		}
		for more := false; more || s.head.Revision < s.latest; {
			if more, err = s.advance(ctx, true); err != nil {
				return err
			}
		}
		ranges = nil
		for _, span := range s.skipped {
			for _, sel := range all {
				if sel, ok := span.Within(sel); ok {
					ranges = append(ranges, sel)
				}
			}
		}
		s.skipped = nil
		s.rounds++
	}
	return nil
}

// reconcile makes a range of keys in the working copy equal to the upstream's.
func (s *syncer) reconcile(ctx context.Context, sel command.Versions) error {
	for done := false; !done; {
		ranges, err := s.split(ctx, s.current(sel), coarse)
		if err != nil {
			return err
		}
		last := ranges[len(ranges)-1]
		sel.From, done = last.To, last.To == sel.To
		if ranges, err = s.differing(ctx, ranges); err != nil {
			return err
		}
		if ranges, err = s.refine(ctx, ranges, s.current); err != nil {
			return err
		}
		if s.base > 0 {
			err = s.repair(ctx, ranges)
		} else {
			err = s.replace(ctx, joinAdjacent(ranges), s.current, math.MaxUint64)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// split divides the beginning of a selection into about protocol.MaxRanges adjacent ranges, or all of it into
// fewer, and hashes the working copy's versions in each.
func (s *syncer) split(ctx context.Context, sel command.Versions, g grain) (ranges []hashedRange, err error) {
	var (
		h, open    = protocol.NewHasher(), sel
		key        string
		keys, size int
		alone      bool // key is a range by itself
	)
	endBefore := func(next string) {
		if next > open.From && next != sel.To {
			open.To = next
			ranges = append(ranges, hashedRange{open, h.Take()})
			open.From, open.To, keys, size = next, sel.To, 0, 0
		}
	}
	err = protocol.ScanInSteps(ctx, s.work.ScanVersions, sel, func(c *command.Change) bool {
		if c.Record.Key != key {
			if alone {
				endBefore(key + "\x00")
			}
			if key, alone = c.Record.Key, len(c.Record.Value) >= g.alone; alone || keys == g.keys || size >= g.bytes {
				endBefore(key)
			}
			keys++
		}
		size += h.Add(c)
		return len(ranges) < protocol.MaxRanges
	})
	if len(ranges) < protocol.MaxRanges {
		if alone {
			endBefore(key + "\x00")
		}
		ranges = append(ranges, hashedRange{open, h.Take()})
	}
	return ranges, err
}

// differing returns the ranges for which the upstream has another hash. It does not ask about an
// empty range, because fetching that transfers only what the working copy lacks.
func (s *syncer) differing(ctx context.Context, ranges []hashedRange) ([]hashedRange, error) {
	empty := protocol.NewHasher().Take()
	var asked []command.Versions
	for _, r := range ranges {
		if r.hash != empty {
			asked = append(asked, r.Versions)
		}
	}
	var theirs []protocol.RangeHash
	for some := range slices.Chunk(asked, protocol.MaxRanges) {
		b, _, err := s.callWhileFollowing(ctx, protocol.MethodHashes, (&protocol.RangeRequest{Ranges: some}).Encode())
		hashes, seen, err := protocol.DecodeHashes(b, len(some), err)
		if err != nil {
			return nil, err
		}
		s.noteResponse(seen, len(b))
		theirs = append(theirs, hashes...)
	}
	var found []hashedRange
	for _, r := range ranges {
		if r.hash != empty {
			equal := r.hash == theirs[0]
			theirs = theirs[1:]
			if equal {
				continue
			}
		}
		found = append(found, r)
	}
	return found, nil
}

// refine narrows coarse ranges that differ down to the fine ranges that do.
func (s *syncer) refine(ctx context.Context, ranges []hashedRange, selected selector) ([]hashedRange, error) {
	var parts []hashedRange
	for _, r := range ranges {
		some, err := s.split(ctx, selected(r.Versions), fine)
		if err != nil {
			return nil, err
		}
		// New changes may have added many keys to the range. The rest is then fetched without a comparison.
		if last := some[len(some)-1]; last.To != r.To {
			r.From, r.hash = last.To, protocol.NewHasher().Take()
			some = append(some, r)
		}
		parts = append(parts, some...)
	}
	return s.differing(ctx, parts)
}

// joinAdjacent returns the given ranges, with those that are adjacent joined.
func joinAdjacent(ranges []hashedRange) (joined []command.Versions) {
	for _, r := range ranges {
		if n := len(joined); n > 0 && joined[n-1].To == r.From {
			joined[n-1].To = r.To
		} else {
			joined = append(joined, r.Versions)
		}
	}
	return joined
}

// replace replaces the versions of the working copy in some ranges, up to a revision, with the upstream's.
func (s *syncer) replace(ctx context.Context, ranges []command.Versions, selected selector, upTo uint64) (err error) {
	for _, r := range ranges {
		if err := s.persist(ctx, func() error { return s.work.Clear(r.From, r.To, upTo) }); err != nil {
			return err
		}
	}
	for len(ranges) > 0 {
		for i := range ranges[:min(len(ranges), protocol.MaxRanges)] {
			ranges[i] = selected(ranges[i])
		}
		if ranges, err = s.addPage(ctx, ranges); err != nil {
			return err
		}
	}
	return nil
}

// addPage adds the first versions in some ranges to the working copy, and returns what is left of the ranges.
func (s *syncer) addPage(ctx context.Context, ranges []command.Versions) ([]command.Versions, error) {
	p, err := s.nextPage(ctx, ranges, false)
	if err != nil {
		return nil, err
	}
	s.noteResponse(p.seen, p.size)
	s.records += uint64(len(p.changes))
	return p.remaining, s.persist(ctx, func() error { return s.work.Add(p.changes) })
}

// noteResponse records the size of a response, and the compaction point with which the upstream has
// read the ranges. If that point has passed the requested revision, the upstream has read them at that
// point instead, and the working copy is complete only once it has got there.
func (s *syncer) noteResponse(seen protocol.Compaction, size int) {
	seen.ApplyTo(&s.head)
	s.bytes += uint64(size)
	s.latest = max(s.latest, seen.Oldest)
}

// versionsPage is the response to protocol.MethodVersions.
type versionsPage struct {
	seen    protocol.Compaction
	changes []command.Change
	// remaining is what is left of the requested ranges.
	remaining []command.Versions
	size      int
}

// pageBytes returns the size of the next update or page of any other kind. It may exceed
// protocol.MaxServingPage only if the edge serves nothing yet, or cannot follow meanwhile anyway.
func (f *feedReader) pageBytes() int {
	if f.cfg.Replica.State().Head.Revision > 0 {
		f.page.shrinkTo(protocol.MaxServingPage)
	}
	return f.page.get()
}

// nextPage fetches the first versions in some ranges. older is as in protocol.RangeRequest.
func (f *feedReader) nextPage(ctx context.Context, ranges []command.Versions, older bool) (p versionsPage, err error) {
	n := 1
	for n < min(len(ranges), protocol.MaxRanges) && ranges[n].Revision == ranges[0].Revision && ranges[n].From > ranges[n-1].From {
		n++
	}
	req := protocol.RangeRequest{MaxBytes: f.pageBytes(), Ranges: ranges[:n], Older: older, Resume: f.unfinished.pageAt}
	b, took, err := f.callWhileFollowing(ctx, protocol.MethodVersions, req.Encode())
	if err != nil {
		return p, err
	}
	fields := &bytesutil.Fields{Left: b}
	p.seen = protocol.DecodeCompaction(fields)
	complete := fields.Uvarint()
	if fields.Left, took, err = f.receiveParts(ctx, fields.Left, took); err != nil {
		return p, err
	}
	p.size = len(fields.Left)
	p.changes = protocol.DecodeChanges(fields)
	if fields.Failed() || complete > uint64(n) || (complete == 0 && len(p.changes) == 0) {
		return p, fmt.Errorf("%s sent an invalid page of keys", f.from.link.Peer.Name)
	}
	p.remaining = ranges[complete:]
	if complete < uint64(n) {
		f.page.note(took, f.from.link.RoundTrip())
		if last := len(p.changes) - 1; last >= 0 && p.changes[last].Record.Key >= p.remaining[0].From {
			p.remaining[0] = p.remaining[0].After(&p.changes[last])
		}
	}
	return p, nil
}

// callWhileFollowing makes a call about ranges, and returns the response and the time that it took.
// Meanwhile it applies the upstream's updates, and does not return while more of them are waiting, unless
// a repair postpones those.
func (f *feedReader) callWhileFollowing(ctx context.Context, method uint8, req []byte) (response []byte, took time.Duration, err error) {
	ctx, cancel := context.WithCancel(ctx)
	began, done := time.Now(), make(chan struct{})
	go func() {
		defer close(done)
		response, err = f.from.link.Call(ctx, method, req, 0)
		took = time.Since(began)
	}()
	failure := f.followUntil(ctx, done)
	cancel()
	<-done
	if failure != nil {
		return nil, 0, failure
	}
	return response, took, err
}

// followUntil keeps up with the upstream until done is closed. While the edge patches its
// replica, it only keeps the upstream informed.
func (f *feedReader) followUntil(ctx context.Context, done <-chan struct{}) (err error) {
	if f.patching {
		<-done
		return f.sendReport(ctx)
	}
	for {
		for more := true; more; more = more && !f.syncing.postponesUpdates() {
			if more, err = f.advance(ctx, true); err != nil {
				return err
			}
		}
		select {
		case <-done:
			return nil
		case <-time.After(protocol.PageTime):
		}
	}
}
