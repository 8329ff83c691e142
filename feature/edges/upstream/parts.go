package upstream

import (
	"bytes"
	"encoding/binary"
	"errors"
	"sync"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/edges/protocol"
	"github.com/holdfast-db/holdfast/internal/util/bytesutil"
)

// cutPart divides encoded changes into the next part and the rest. An ordinary page, which exceeds
// maxBytes by one small change, is not divided.
func cutPart(encoded []byte, maxBytes int) (part, rest []byte) {
	if len(encoded) > 2*maxBytes {
		return encoded[:maxBytes], encoded[maxBytes:]
	}
	return encoded, nil
}

// resume moves the feed past the changes that the edge has received after its head, and reports whether
// it has.
func (f *feed) resume(o *Offer, p protocol.ResumePoint) bool {
	if p.Size <= 0 {
		return false
	}
	if f.resumeWith(o, p, shortcut{}) || f.resumeWith(o, p, f.findShortcut(o, protocol.MinPage)) {
		return true
	}
	f.wasted = p.Size
	return false
}

// resumeWith is like resume, for an edge that has received its changes by way of the given shortcut.
func (f *feed) resumeWith(o *Offer, p protocol.ResumePoint, s shortcut) bool {
	s.inherit(o, f.sent)
	// A revision can be larger than a relay's memory, so it is hashed in pages.
	var received protocol.Received
	for reached, left := f.sent, p.Size; reached.Before(command.EndOf(o.Head.Revision)); {
		b := batch{maxBytes: min(left, protocol.MaxPage), held: o.Subset, omits: s.omits}
		var err error
		if reached, err = collect(o, reached, &b); err != nil {
			return false
		}
		n := min(left, len(b.encoded))
		received, left = received.With(b.encoded[:n]), left-n
		if left > 0 {
			continue
		}
		matches := bytes.Equal(received.Point().Hash, p.Hash)
		if matches {
			f.sent, f.unsent, f.shortcut = reached, b.encoded[n:], s
		}
		return matches
	}
	return false
}

// unsentParts holds what an edge has yet to fetch of its latest page of versions. It is safe for
// concurrent use. The changes in a response to protocol.MethodVersions, and a whole response to protocol.MethodNextPart, are
//
//	serial number of the page | offset of the part | bytes that remain after it | part
//
// and the request of protocol.MethodNextPart is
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
func (u *unsentParts) appendFirst(b, page []byte, req *protocol.RangeRequest) []byte {
	offset := 0
	if req.Resume.IsWithin(page) {
		offset = req.Resume.Size
	}
	u.mu.Lock()
	defer u.mu.Unlock()
	u.serial, u.offset, u.rest = u.serial+1, offset, page[offset:]
	return u.appendPartLocked(b, req.MaxBytes)
}

// next serves protocol.MethodNextPart.
func (u *unsentParts) next(req []byte) ([]byte, error) {
	f := &bytesutil.Fields{Left: req}
	maxBytes, serial := protocol.DecodePageSize(f), f.Uvarint()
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
