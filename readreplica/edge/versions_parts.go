package edge

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/holdfast-db/holdfast/internal/util/bytesutil"
)

// A page of versions holds at least one change, and so can be many times as large as the edge has
// asked for. On a slow link, it would then hold up updates and revocations for minutes. From
// command.LevelFleets on, such a page is therefore sent in parts, and the edge fetches updates between
// them. Each response to methodVersions and methodNextPart is
//
//	serial number of the page (uvarint) | bytes that remain after this part (uvarint) | part
//
// and the request of methodNextPart is
//
//	page size in KiB (uvarint) | serial number of the page (uvarint)

// maxParted bounds the size of a page that an edge puts together. It is well above a full page and a
// change with the largest possible value.
const maxParted = 128 << 20

// unsentParts holds what an edge has yet to fetch of its latest page. It is safe for concurrent use.
type unsentParts struct {
	mu     sync.Mutex
	serial uint64 // guarded by mu
	rest   []byte // guarded by mu
}

// first replaces the page, and returns the response with its first part.
func (u *unsentParts) first(page []byte, maxBytes int) []byte {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.serial, u.rest = u.serial+1, page
	return u.take(maxBytes)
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
	return u.take(maxBytes), nil
}

// take returns the response with the next part. An ordinary page, which exceeds maxBytes by one small
// change, is not divided. The caller holds u.mu.
func (u *unsentParts) take(maxBytes int) []byte {
	part := u.rest
	if u.rest = nil; len(part) > 2*maxBytes {
		part, u.rest = part[:maxBytes], part[maxBytes:]
	}
	return append(binary.AppendUvarint(binary.AppendUvarint(nil, u.serial), uint64(len(u.rest))), part...)
}

// receivePage calls methodVersions, and returns the whole page. It adapts the page size to the time
// that each part takes, except the last, whose time it returns.
func (f *follower) receivePage(ctx context.Context, req *rangeRequest) (page []byte, took time.Duration, err error) {
	b, took, err := f.callWhileFollowing(ctx, methodVersions, req.encode())
	if !f.from.interleaves() {
		return b, took, err
	}
	for err == nil {
		part := &bytesutil.Fields{Left: b}
		serial, remaining := part.Uvarint(), part.Uvarint()
		if page = append(page, part.Left...); part.Failed() || len(part.Left) == 0 || len(page) > maxParted {
			return nil, 0, fmt.Errorf("%s sent an invalid part of a page of keys", f.from.link.Peer.Name)
		}
		if remaining == 0 {
			return page, took, nil
		}
		f.page.note(took - f.from.link.RoundTrip())
		b, took, err = f.callWhileFollowing(ctx, methodNextPart, binary.AppendUvarint(binary.AppendUvarint(nil, uint64(f.page.get()>>10)), serial))
	}
	return nil, 0, err
}
