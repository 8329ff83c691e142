package edge

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/edges/protocol"
	"github.com/holdfast-db/holdfast/internal/util/bytesutil"
	"github.com/holdfast-db/holdfast/store/edgedb"
)

// unfinished holds what an edge has received but cannot store yet. It outlasts a link. Only the goroutine
// that follows uses it.
type unfinished struct {
	// staged is the position of the last change that the replica has staged, or zero, and stagedBytes stands for their encoding.
	staged      command.Position
	stagedBytes protocol.Received
	// changes is the rest of the beginning of a revision, and parts the beginning of the changes that follow it.
	changes []command.Change
	parts   []byte
	// page is the beginning of the last page of versions that was interrupted.
	page   []byte
	pageAt protocol.ResumePoint
}

func (r *unfinished) isEmpty() bool {
	return len(r.changes)+len(r.parts)+len(r.page) == 0 && r.staged.Revision == 0
}

// dropChanges forgets the unfinished revision.
func (r *unfinished) dropChanges() { *r = unfinished{page: r.page, pageAt: r.pageAt} }

// feedPoint returns the point at which the updates can be resumed.
func (r *unfinished) feedPoint() protocol.ResumePoint {
	return r.stagedBytes.With(r.encodedChanges()).With(r.parts).Point()
}

func (r *unfinished) encodedChanges() (encoded []byte) {
	for i := range r.changes {
		encoded = edgedb.AppendChange(encoded, &r.changes[i])
	}
	return encoded
}

// maxUnstaged is the size, as a sum of Record.Cost, at which the beginning of a revision moves from memory to the disk.
const maxUnstaged = 1 << 20

// step is what an update adds to a replica.
type step struct {
	head edgedb.Head
	// changes follow the position staged. They reach the head, unless they are only to be staged.
	changes []command.Change
	staged  command.Position
	stages  bool
}

// take returns the step for an update to a replica with the head old. It keeps the changes that are not part of it for the next call.
func (r *unfinished) take(old edgedb.Head, u *protocol.Update) step {
	s := step{head: old}
	if u.Head != nil {
		s.head = *u.Head
		protocol.Compaction{Oldest: old.Oldest, Buried: old.Buried}.ApplyTo(&s.head)
	}
	all := append(r.changes, u.Changes...)
	r.changes = all

	if s.head.Revision > old.Revision {
		whole := len(all)
		for whole > 0 && all[whole-1].At.Revision > s.head.Revision {
			whole--
		}
		s.staged, s.changes, r.changes = r.staged, all[:whole], slices.Clone(all[whole:])
		if r.staged.Revision <= s.head.Revision {
			r.staged, r.stagedBytes = command.Position{}, protocol.Received{}
		}
		return s
	}

	var cost int64
	for i := range all {
		cost += all[i].Record.Cost()
	}
	if cost >= maxUnstaged {
		s.staged, s.changes, s.stages = r.staged, all, true
		r.staged, r.stagedBytes = all[len(all)-1].At, r.stagedBytes.With(r.encodedChanges())
		r.changes = nil
	}
	return s
}

// join adds the encoded changes of an update to the earlier parts. If that was the last part, it sets u.changes.
func (r *unfinished) join(u *protocol.Update) error {
	f := &bytesutil.Fields{Left: u.Encoded}
	if len(r.parts) > 0 {
		f.Left, r.parts = append(r.parts, u.Encoded...), nil
	}
	switch {
	case len(f.Left) > protocol.MaxParted:
		return errors.New("the parts of an update are too long")
	case u.Continued:
		r.parts = f.Left
		return nil
	}
	u.Changes = protocol.DecodeChanges(f)
	return f.Err()
}

// receiveParts returns the encoded changes of a page, given its first part and the time that it took. It
// adapts the page size to the time that each part takes, except the last, whose time it returns.
func (f *feedReader) receiveParts(ctx context.Context, b []byte, took time.Duration) (page []byte, _ time.Duration, err error) {
	kept := &f.unfinished
	for err == nil {
		part := &bytesutil.Fields{Left: b}
		serial, offset, remaining := part.Uvarint(), part.Uvarint(), part.Uvarint()
		if page == nil && offset > 0 {
			page, kept.page, kept.pageAt = slices.Clip(kept.page), nil, protocol.ResumePoint{}
		}
		noProgress := remaining > 0 && len(part.Left) == 0
		if part.Failed() || offset != uint64(len(page)) || noProgress || len(page) > protocol.MaxParted {
			return nil, 0, fmt.Errorf("%s sent an invalid part of a page of keys", f.from.link.Peer.Name)
		}
		page = append(page, part.Left...)
		if remaining == 0 {
			return page, took, nil
		}
		f.page.note(took, f.from.link.RoundTrip())
		b, took, err = f.callWhileFollowing(ctx, protocol.MethodNextPart, binary.AppendUvarint(binary.AppendUvarint(nil, uint64(f.pageBytes()>>10)), serial))
	}
	kept.page, kept.pageAt = page, protocol.ResumePointOf(page)
	return nil, 0, err
}
