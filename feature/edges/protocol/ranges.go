package protocol

import (
	"context"
	"crypto/sha256"
	"hash"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/command/siterules"
	"github.com/holdfast-db/holdfast/store/edgedb"
)

const (
	// MinPage and MaxPage bound the size of the changes in one response. A single change may be
	// larger.
	MinPage = 8 << 10
	MaxPage = 2 << 20
	// InitialPage is the size of a response until the speed of a link is known.
	InitialPage = 4 * MinPage
	// MaxServingPage bounds a response behind which revocations wait. A link can slow down at any time, so
	// only a number of bytes limits that wait. It takes about 5 s at 50 kB/s.
	MaxServingPage = 256 << 10
	// MaxRanges is the number of ranges in one request.
	MaxRanges = siterules.MaxSubsetPrefixes
	// scanStep is the number of bytes that a scan reads before it closes its view and opens another.
	scanStep = 1 << 20
)

// ScanFunc calls fn for the selected versions in one view, until fn returns false.
type ScanFunc func(sel command.Versions, fn func(command.Change) bool) error

// ScanInSteps is like scan, but uses a new view after every scanStep bytes, so that it may run for
// any length of time.
func ScanInSteps(ctx context.Context, scan ScanFunc, sel command.Versions, fn func(*command.Change) bool) error {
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

// RangeHash is the hash of the versions in a range of keys.
type RangeHash [16]byte

// Hasher computes a RangeHash.
type Hasher struct {
	sum     hash.Hash
	scratch []byte
}

// NewHasher returns a Hasher.
func NewHasher() *Hasher { return &Hasher{sum: sha256.New()} }

// Add hashes a version, and returns its encoded size. It leaves out the fields that a node forgets
// when it compacts older versions.
func (h *Hasher) Add(c *command.Change) int {
	stable := *c
	stable.Prev, stable.Wall = command.Position{}, time.Time{}
	stable.Author = nil // a snapshot file has no authors, so they would make all keys differ after a restore
	h.scratch = edgedb.AppendChange(h.scratch[:0], &stable)
	h.sum.Write(h.scratch)
	return len(h.scratch)
}

// Take returns the hash of the versions that were added since the last call.
func (h *Hasher) Take() RangeHash {
	defer h.sum.Reset()
	return RangeHash(h.sum.Sum(nil))
}

// HashRange returns the hash of the selected versions.
func HashRange(ctx context.Context, h *Hasher, scan ScanFunc, sel command.Versions) (RangeHash, error) {
	err := ScanInSteps(ctx, scan, sel, func(c *command.Change) bool { h.Add(c); return true })
	return h.Take(), err
}

const (
	PageTime    = 500 * time.Millisecond
	MaxPageTime = 2 * time.Second
	PageTrips   = 8
	// PageIdleTime is the pause between large responses after which the speed of the link is unknown again.
	PageIdleTime = 2 * time.Second
)

// MaxSpans is the number of spans that describe the skipped keys. Each costs the edge some round trips.
const MaxSpans = 8
