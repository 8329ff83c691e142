package store

import (
	"strings"

	"github.com/holdfast-db/holdfast/store/internal/schema"
)

// lookback finds the changes that were current at a past revision. It follows a key's chain of
// changes back from the newest. If that chain is long, it also walks the whole history backward
// from the revision, where a frequently changed key appears soon. A read of the past therefore
// costs about as much as the cheaper of the two searches.
type lookback struct {
	o   *overlay
	rev uint64
	// seen maps each key that the backward walk has met to its last change at or before rev.
	seen map[string]schema.Position
	// at is the position that the backward walk has reached. ended is set once it has reached the
	// start of the history.
	at    schema.Position
	ended bool
}

const (
	// The two searches alternate between chainSteps steps along a key's chain and walkSteps steps
	// of the backward walk.
	chainSteps = 16
	walkSteps  = 64
	// maxSeenKeys limits the memory of the backward walk. After this many keys, only chains are
	// followed.
	maxSeenKeys = 1 << 18
)

func (o *overlay) lookback(rev uint64) *lookback {
	return &lookback{o: o, rev: rev, at: schema.Position{Rev: rev + 1}}
}

// find returns the change of key that was current at the revision. l is the key's newest change. ok
// is false if the key did not exist then, or if its delete has been compacted.
func (h *lookback) find(key string, l located) (_ located, ok bool, err error) {
	for l.at.Rev > h.rev {
		if l, ok, err = h.o.follow(key, l, h.rev, chainSteps); err != nil || !ok || l.at.Rev <= h.rev {
			return l, ok, err
		}
		if at, met := h.seen[key]; met {
			var c schema.Change
			err := h.o.load(at, key, &c)
			return inFile(c.Pointer()), err == nil, err
		}
		if h.ended {
			return located{}, false, nil
		}
		if err := h.walk(); err != nil {
			return located{}, false, err
		}
	}
	return l, true, nil
}

// walk continues the backward walk for up to walkSteps changes.
func (h *lookback) walk() error {
	if len(h.seen) >= maxSeenKeys {
		return nil
	}
	if h.seen == nil {
		h.seen = map[string]schema.Position{}
	}
	left := walkSteps
	err := h.o.walkBack(h.at, func(c *schema.Change) bool {
		h.at = c.At
		if _, later := h.seen[c.Rec.Key]; !later && c.Table == schema.TableKV { // a member's ID may equal a key
			h.seen[strings.Clone(c.Rec.Key)] = c.At
		}
		left--
		return left > 0
	})
	h.ended = err == nil && left > 0
	return err
}
