package edge

import (
	"cmp"
	"context"
	"crypto/sha256"
	"hash"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/store/subset"
)

const (
	// minPage and maxPage bound the size of the changes in one response. A single change may be
	// larger.
	minPage = 8 << 10
	maxPage = 2 << 20
	// initialPage is the size of a response until the speed of a link is known.
	initialPage = 4 * minPage
	// maxServingPage bounds a response behind which revocations wait. A link can slow down at any time, so
	// only a number of bytes limits that wait. It takes about 5 s at 50 kB/s.
	maxServingPage = 256 << 10
	// maxRanges is the number of ranges in one request.
	maxRanges = command.MaxSubsetPrefixes
	// scanStep is the number of bytes that a scan reads before it closes its view and opens another.
	scanStep = 1 << 20
)

// scanFunc calls fn for the selected versions in one view, until fn returns false.
type scanFunc func(sel command.Versions, fn func(command.Change) bool) error

// scanInSteps is like scan, but uses a new view after every scanStep bytes, so that it may run for
// any length of time.
func scanInSteps(ctx context.Context, scan scanFunc, sel command.Versions, fn func(*command.Change) bool) error {
	for paused := true; paused; {
		if err := ctx.Err(); err != nil {
			return err
		}
		paused = false
		var size int64
		err := scan(sel, func(c command.Change) bool {
			if !fn(&c) {
				return false
			}
			if size += c.Record.Cost(); size >= scanStep {
				sel, paused = sel.After(&c), true
			}
			return !paused
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// rangeHash is the hash of the versions in a range of keys.
type rangeHash [16]byte

// hasher computes a rangeHash.
type hasher struct {
	sum     hash.Hash
	scratch []byte
	// anonymous leaves out the authors, which a snapshot file does not have. They would make all keys
	// differ after a restore. Nodes below command.LevelFleets include them.
	anonymous bool
}

func newHasher(anonymous bool) *hasher { return &hasher{sum: sha256.New(), anonymous: anonymous} }

// add hashes a version, and returns its encoded size. It leaves out the fields that a node forgets
// when it compacts older versions.
func (h *hasher) add(c *command.Change) int {
	stable := *c
	stable.Prev, stable.Wall = command.Position{}, time.Time{}
	if h.anonymous {
		stable.Author = nil
	}
	h.scratch = subset.AppendChange(h.scratch[:0], &stable)
	h.sum.Write(h.scratch)
	return len(h.scratch)
}

// take returns the hash of the versions that were added since the last call.
func (h *hasher) take() rangeHash {
	defer h.sum.Reset()
	return rangeHash(h.sum.Sum(nil))
}

// hashRange returns the hash of the selected versions.
func hashRange(ctx context.Context, h *hasher, scan scanFunc, sel command.Versions) (rangeHash, error) {
	err := scanInSteps(ctx, scan, sel, func(c *command.Change) bool { h.add(c); return true })
	return h.take(), err
}

// pageSize adapts the size of responses to the link, so that one takes about half a second. Larger
// responses would delay the other calls on the link. But the link is idle for a round trip after each
// response, so on a link with high latency one may take pageTrips round trips, up to maxPageTime.
type pageSize struct {
	bytes int
	// expires is when the last measurement becomes too old to justify more than initialPage.
	expires time.Time
}

const (
	pageTime    = 500 * time.Millisecond
	maxPageTime = 2 * time.Second
	pageTrips   = 8
	// pageIdleTime is the pause between large responses after which the speed of the link is unknown again.
	pageIdleTime = 2 * time.Second
)

func (p *pageSize) get() int {
	if time.Now().After(p.expires) {
		p.shrinkTo(initialPage)
	}
	return p.bytes
}

func (p *pageSize) shrinkTo(limit int) { p.bytes = min(cmp.Or(p.bytes, initialPage), limit) }

// renew keeps the current size valid until the next response is overdue.
func (p *pageSize) renew(roundTrip time.Duration) {
	p.bytes = p.get()
	p.expires = time.Now().Add(pageTimeFor(roundTrip) + 2*roundTrip + pageIdleTime)
}

func pageTimeFor(roundTrip time.Duration) time.Duration {
	return min(max(pageTime, pageTrips*roundTrip), maxPageTime)
}

// note records that a full response took the given time, including the link's round trip.
func (p *pageSize) note(took, roundTrip time.Duration) {
	p.renew(roundTrip)
	limit := pageTimeFor(roundTrip)
	switch took -= roundTrip; {
	case took < limit/2:
		p.bytes = min(2*p.get(), maxPage)
	case took > limit:
		p.bytes = max(p.get()/2, minPage)
	}
}
