package edge

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/bytesutil"
	"github.com/holdfast-db/holdfast/store/subset"
)

// An update or a page of versions holds at least one change, and so can be many times as large as the
// edge has asked for. On a slow link it would hold up revocations for minutes, and on a link that keeps
// breaking it would never arrive. From command.LevelFleets on, its encoded changes are therefore sent in
// parts. The edge keeps the parts when a link breaks, and the next upstream continues after them if it
// would have sent the same bytes.

// maxParted bounds the size of the changes that an edge puts together from parts. It is well above a
// full page and a change with the largest possible value.
const maxParted = 128 << 20

// cutPart divides encoded changes into the next part and the rest. An ordinary page, which exceeds
// maxBytes by one small change, is not divided.
func cutPart(encoded []byte, maxBytes int) (part, rest []byte) {
	if len(encoded) > 2*maxBytes {
		return encoded[:maxBytes], encoded[maxBytes:]
	}
	return encoded, nil
}

// resumePoint identifies the bytes that an edge has received on an earlier link. The zero value means none.
type resumePoint struct {
	Size int
	Hash []byte
}

func resumePointOf(received []byte) resumePoint {
	if len(received) == 0 {
		return resumePoint{}
	}
	sum := sha256.Sum256(received)
	return resumePoint{len(received), sum[:len(rangeHash{})]}
}

// isWithin reports whether encoded begins with the bytes that the edge has.
func (p resumePoint) isWithin(encoded []byte) bool {
	return p.Size > 0 && p.Size <= len(encoded) && bytes.Equal(p.Hash, resumePointOf(encoded[:p.Size]).Hash)
}

// unfinished holds what an edge has received but cannot store yet. It outlasts a link. Only the goroutine
// that follows uses it.
type unfinished struct {
	// changes is the beginning of a revision, and parts the beginning of the changes that follow it.
	changes []command.Change
	parts   []byte
	// page is the beginning of the last page of versions that was interrupted.
	page   []byte
	pageAt resumePoint
}

func (r *unfinished) isEmpty() bool { return len(r.changes)+len(r.parts)+len(r.page) == 0 }

// feedPoint returns the point at which the updates can be resumed.
func (r *unfinished) feedPoint() resumePoint {
	var received []byte
	for i := range r.changes {
		received = subset.AppendChange(received, &r.changes[i])
	}
	return resumePointOf(append(received, r.parts...))
}

// join adds the encoded changes of an update to the earlier parts. If that was the last part, it sets u.changes.
func (r *unfinished) join(u *update) error {
	f := &bytesutil.Fields{Left: u.encoded}
	if len(r.parts) > 0 {
		f.Left, r.parts = append(r.parts, u.encoded...), nil
	}
	switch {
	case len(f.Left) > maxParted:
		return errors.New("the parts of an update are too long")
	case u.continued:
		r.parts = f.Left
		return nil
	}
	u.changes = decodeChanges(f)
	return f.Err()
}

// resume moves the feed past the changes that the edge has received after its head, and reports whether
// it has.
func (f *feed) resume(o *offer, p resumePoint) bool {
	if p.Size <= 0 || p.Size > maxParted {
		return false
	}
	if f.resumeWith(o, p, shortcut{}) || f.resumeWith(o, p, f.findShortcut(o, minPage)) {
		return true
	}
	f.wasted = p.Size
	return false
}

// resumeWith is like resume, for an edge that has received its changes by way of the given shortcut.
func (f *feed) resumeWith(o *offer, p resumePoint, s shortcut) bool {
	s.inherit(o, f.sent)
	b := batch{maxBytes: p.Size, held: o.subset, omits: s.omits}
	reached, err := collect(o, f.sent, &b)
	if err != nil || !p.isWithin(b.encoded) {
		return false
	}
	f.sent, f.unsent, f.shortcut = reached, b.encoded[p.Size:], s
	return true
}

// unsentParts holds what an edge has yet to fetch of its latest page of versions. It is safe for
// concurrent use. The changes in a response to methodVersions, and a whole response to methodNextPart, are
//
//	serial number of the page | offset of the part | bytes that remain after it | part
//
// and the request of methodNextPart is
//
//	page size in KiB | serial number of the page
//
// The numbers are uvarints.
type unsentParts struct {
	mu     sync.Mutex
	serial uint64 // guarded by mu
	offset int    // guarded by mu
	rest   []byte // guarded by mu
}

// appendFirst replaces the page, and appends to b the first part that the edge lacks.
func (u *unsentParts) appendFirst(b, page []byte, req *rangeRequest) []byte {
	offset := 0
	if req.resume.isWithin(page) {
		offset = req.resume.Size
	}
	u.mu.Lock()
	defer u.mu.Unlock()
	u.serial, u.offset, u.rest = u.serial+1, offset, page[offset:]
	return u.appendPartLocked(b, req.maxBytes)
}

// next serves methodNextPart.
func (u *unsentParts) next(req []byte) ([]byte, error) {
	f := &bytesutil.Fields{Left: req}
	maxBytes, serial := decodePageSize(f), f.Uvarint()
	u.mu.Lock()
	defer u.mu.Unlock()
	if f.Failed() || serial != u.serial || len(u.rest) == 0 {
		return nil, errors.New("the requested page of keys is no longer available")
	}
	return u.appendPartLocked(nil, maxBytes), nil
}

func (u *unsentParts) appendPartLocked(b []byte, maxBytes int) []byte {
	part, rest := cutPart(u.rest, maxBytes)
	for _, n := range [...]uint64{u.serial, uint64(u.offset), uint64(len(rest))} {
		b = binary.AppendUvarint(b, n)
	}
	u.offset, u.rest = u.offset+len(part), rest
	return append(b, part...)
}

// receiveParts returns the encoded changes of a page, given its first part and the time that it took. It
// adapts the page size to the time that each part takes, except the last, whose time it returns.
func (f *follower) receiveParts(ctx context.Context, b []byte, took time.Duration) (page []byte, _ time.Duration, err error) {
	kept := &f.unfinished
	for err == nil {
		part := &bytesutil.Fields{Left: b}
		serial, offset, remaining := part.Uvarint(), part.Uvarint(), part.Uvarint()
		if page == nil && offset > 0 {
			page, kept.page, kept.pageAt = slices.Clip(kept.page), nil, resumePoint{}
		}
		if part.Failed() || offset != uint64(len(page)) || remaining > 0 && len(part.Left) == 0 || len(page) > maxParted {
			return nil, 0, fmt.Errorf("%s sent an invalid part of a page of keys", f.from.link.Peer.Name)
		}
		if page = append(page, part.Left...); remaining == 0 {
			return page, took, nil
		}
		f.page.note(took, f.from.link.RoundTrip())
		b, took, err = f.callWhileFollowing(ctx, methodNextPart, binary.AppendUvarint(binary.AppendUvarint(nil, uint64(f.pageBytes()>>10)), serial))
	}
	kept.page, kept.pageAt = page, resumePointOf(page)
	return nil, 0, err
}
