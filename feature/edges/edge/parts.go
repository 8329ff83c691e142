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
	// changes is the beginning of a revision, and parts the beginning of the changes that follow it.
	changes []command.Change
	parts   []byte
	// page is the beginning of the last page of versions that was interrupted.
	page   []byte
	pageAt protocol.ResumePoint
}

func (r *unfinished) isEmpty() bool { return len(r.changes)+len(r.parts)+len(r.page) == 0 }

// feedPoint returns the point at which the updates can be resumed.
func (r *unfinished) feedPoint() protocol.ResumePoint {
	var received []byte
	for i := range r.changes {
		received = edgedb.AppendChange(received, &r.changes[i])
	}
	return protocol.ResumePointOf(append(received, r.parts...))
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
func (f *follower) receiveParts(ctx context.Context, b []byte, took time.Duration) (page []byte, _ time.Duration, err error) {
	kept := &f.unfinished
	for err == nil {
		part := &bytesutil.Fields{Left: b}
		serial, offset, remaining := part.Uvarint(), part.Uvarint(), part.Uvarint()
		if page == nil && offset > 0 {
			page, kept.page, kept.pageAt = slices.Clip(kept.page), nil, protocol.ResumePoint{}
		}
		if part.Failed() || offset != uint64(len(page)) || remaining > 0 && len(part.Left) == 0 || len(page) > protocol.MaxParted {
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
