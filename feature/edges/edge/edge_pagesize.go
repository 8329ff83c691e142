package edge

import (
	"cmp"
	"time"

	"github.com/holdfast-db/holdfast/feature/edges/protocol"
)

// pageSize adapts the size of responses to the link, so that one takes about half a second. Larger
// responses would delay the other calls on the link. But the link is idle for a round trip after each
// response, so on a link with high latency one may take protocol.PageTrips round trips, up to protocol.MaxPageTime.
type pageSize struct {
	bytes int
	// expires is when the last measurement becomes too old to justify more than protocol.InitialPage.
	expires time.Time
}

func (p *pageSize) get() int {
	if time.Now().After(p.expires) {
		p.shrinkTo(protocol.InitialPage)
	}
	return p.bytes
}

func (p *pageSize) shrinkTo(limit int) { p.bytes = min(cmp.Or(p.bytes, protocol.InitialPage), limit) }

// renew keeps the current size valid until the next response is overdue.
func (p *pageSize) renew(roundTrip time.Duration) {
	p.bytes = p.get()
	p.expires = time.Now().Add(pageTimeFor(roundTrip) + 2*roundTrip + protocol.PageIdleTime)
}

func pageTimeFor(roundTrip time.Duration) time.Duration {
	return min(max(protocol.PageTime, protocol.PageTrips*roundTrip), protocol.MaxPageTime)
}

// note records that a full response took the given time, including the link's round trip.
func (p *pageSize) note(took, roundTrip time.Duration) {
	p.renew(roundTrip)
	limit := pageTimeFor(roundTrip)
	switch took -= roundTrip; {
	case took < limit/2:
		p.bytes = min(2*p.get(), protocol.MaxPage)
	case took > limit:
		p.bytes = max(p.get()/2, protocol.MinPage)
	}
}
