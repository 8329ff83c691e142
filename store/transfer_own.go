package store

import (
	"errors"
	"slices"

	"github.com/holdfast-db/holdfast/store/internal/schema"
	"github.com/holdfast-db/holdfast/store/internal/transfer"
)

// A learner that is corrupt, or has fallen behind the history, still has most records of a full transfer in
// its own state. It offers them in its request, and receives abridged pages (see transfer_reuse.go).
//
// The learner does not read its state before it makes the offer. If it cannot restore a page, it withdraws
// a part of the offer, ends the stream, and resumes at that page.

// maxOfferGaps limits the gaps in an offer, because each costs a request. The offer ends at the next one.
const maxOfferGaps = 64

var errOfferReduced = errors.New("some local records cannot be reused, and will be downloaded")

// ownState returns the state whose records a full transfer reuses.
func (s *State) ownState() *State {
	if s.cfg.Replaces != nil && s.Revision() == 0 {
		return s.cfg.Replaces
	}
	return s
}

// offer returns the records that the next request offers. A voter offers none, because its link is
// faster than deriving the pointers.
func (s *State) offer() transfer.Offer {
	ver := s.ownState().current.Load()
	if !s.cfg.PresentFirst || ver.meta.Revision == 0 {
		return transfer.Offer{}
	}
	o := transfer.Offer{Before: schema.Position{Rev: ver.meta.Revision + 1}}
	if reduced := s.transfers.reduced.Load(); reduced != nil {
		o = *reduced
	}
	o.Floor = ver.file.Floor(ver.meta.Oldest)
	return o
}

// reduceOffer withdraws the records that have kept a page from being restored. It returns false if they
// were not offered, so that a new request would not help.
func (s *State) reduceOffer(m *transfer.PageMismatch) bool {
	o := s.offer()
	switch {
	case !m.First.Less(o.Before):
		return false
	case m.Unreadable && len(o.Gaps) < maxOfferGaps:
		o.Gaps = append(slices.Clone(o.Gaps), [2]schema.Position{m.First, m.Last})
	default: // once two histories differ, all their later revisions do
		o.Before = m.First
	}
	s.transfers.reduced.Store(&o)
	return true
}

// openRecords opens a view. get returns the record at a position, or nil if it is missing or unreadable.
func (s *State) openRecords() (get func(schema.Position) []byte, done func()) {
	v, err := s.view()
	if err != nil {
		return func(schema.Position) []byte { return nil }, func() {}
	}
	return func(at schema.Position) []byte {
		var c schema.Change
		if ok, err := v.lookup(at, "", &c); !ok || err != nil {
			return nil
		}
		return c.Enc
	}, v.Close
}
