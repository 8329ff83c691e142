package store

import (
	"errors"
	"slices"

	"github.com/holdfast-db/holdfast/store/internal/schema"
)

// A learner that is corrupt, or has fallen behind the history, still has most records of a full transfer in
// its own state. It offers them in its request, and receives abridged pages (see transfer_reuse.go).
//
// The learner does not read its state before it makes the offer. If it cannot restore a page, it withdraws
// a part of the offer, ends the stream, and resumes at that page.

// maxOfferGaps limits the gaps in an offer, because each costs a request. The offer ends at the next one.
const maxOfferGaps = 64

var errOfferReduced = errors.New("some local records cannot be reused, and will be downloaded")

// recordOffer describes the records in the receiver's own state. The zero value offers none.
type recordOffer struct {
	// Before is the position at which the records end.
	Before schema.Position `json:"before"`
	// Floor is the first revision of the complete history. Earlier records are held if they were current then.
	Floor uint64 `json:"floor"`
	// Gaps has the first and the last position of each range that must be sent anyway.
	Gaps [][2]schema.Position `json:"gaps,omitempty"`
}

func (o *recordOffer) inGap(at schema.Position) bool {
	return slices.ContainsFunc(o.Gaps, func(g [2]schema.Position) bool { return !at.Less(g[0]) && !g[1].Less(at) })
}

// ownState returns the state whose records a full transfer reuses.
func (s *State) ownState() *State {
	if s.cfg.Replaces != nil && s.Revision() == 0 {
		return s.cfg.Replaces
	}
	return s
}

// offer returns the records that the next request offers. A voter offers none, because its link is
// faster than deriving the pointers.
func (s *State) offer() recordOffer {
	ver := s.ownState().current.Load()
	if !s.cfg.PresentFirst || ver.meta.Revision == 0 {
		return recordOffer{}
	}
	o := recordOffer{Before: schema.Position{Rev: ver.meta.Revision + 1}}
	if reduced := s.transfers.reduced.Load(); reduced != nil {
		o = *reduced
	}
	o.Floor = ver.file.floor(ver.meta.Oldest)
	return o
}

// reduceOffer withdraws the records that have kept a page from being restored. It returns false if they
// were not offered, so that a new request would not help.
func (s *State) reduceOffer(m *pageMismatch) bool {
	o := s.offer()
	switch {
	case !m.first.Less(o.Before):
		return false
	case m.unreadable && len(o.Gaps) < maxOfferGaps:
		o.Gaps = append(slices.Clone(o.Gaps), [2]schema.Position{m.first, m.last})
	default: // once two histories differ, all their later revisions do
		o.Before = m.first
	}
	s.transfers.reduced.Store(&o)
	return true
}

// ownRecord returns the record at a position, or nil if it is missing or corrupt. v may be nil.
func ownRecord(v *View, at schema.Position) []byte {
	if v == nil {
		return nil
	}
	var c schema.Change
	if ok, err := v.lookup(at, "", &c); !ok || err != nil {
		return nil
	}
	return c.Enc
}
