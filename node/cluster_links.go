package node

import (
	"math/bits"
	"slices"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/peerproto"
	"github.com/holdfast-db/holdfast/node/internal/linkmap"
)

// RoundTrip implements [Node.RoundTrip].
func (cv *clusterView) RoundTrip() time.Duration { return time.Duration(cv.homeRoundTrip.Load()) }

// remoteTimeout extends a timeout that suits the home site by the given number of round trips to it.
func (cv *clusterView) remoteTimeout(base time.Duration, trips int) time.Duration {
	return base + time.Duration(trips)*cv.RoundTrip()
}

// anySiteTimeout extends a timeout so that a request can reach any other site, even over a new
// connection. That takes one round trip each for TCP, TLS, the node handshake and the request.
func anySiteTimeout(t Caller, base time.Duration) time.Duration { return base + 4*t.RoundTrip("") }

// slowStartTrips estimates the extra round trips that TCP slow start needs to send the given number
// of bytes over an idle connection.
func slowStartTrips(bytes int) int { return bits.Len(uint(bytes / (14 << 10))) }

// setRoundTrip records the measured round trip to the home site.
func (cv *clusterView) setRoundTrip(d time.Duration) { cv.homeRoundTrip.Store(int64(d)) }

// links returns this node's current map of the links between voters.
func (cv *clusterView) links() linkmap.Map {
	return linkmap.Map{Voters: cv.allVoters(), Probes: cv.transport.LinkProbes()}
}

// describeLinks converts failed probes to descriptions for operators, at most one for each
// direction of a link.
func (cv *clusterView) describeLinks(faults []peerproto.LinkProbe) (links []command.FaultyLink) {
	for _, p := range faults {
		l := p.Describe(cv.nameOf)
		if !slices.ContainsFunc(links, func(o command.FaultyLink) bool { return o.From == l.From && o.To == l.To }) {
			links = append(links, l)
		}
	}
	return links
}
