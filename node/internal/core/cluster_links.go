package core

import (
	"math/bits"
	"slices"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/peerproto"
	"github.com/holdfast-db/holdfast/node/internal/linkmap"
)

// RoundTrip returns the measured round-trip time from this node to the home site. It is 0 for a
// node at the home site.
func (cv *ClusterView) RoundTrip() time.Duration { return time.Duration(cv.homeRoundTrip.Load()) }

// RemoteTimeout extends a timeout that suits the home site by the given number of round trips to it.
func (cv *ClusterView) RemoteTimeout(base time.Duration, trips int) time.Duration {
	return base + time.Duration(trips)*cv.RoundTrip()
}

// AnySiteTimeout extends a timeout so that a request can reach any other site, even over a new
// connection. That takes one round trip each for TCP, TLS, the node handshake and the request.
func AnySiteTimeout(t Caller, base time.Duration) time.Duration { return base + 4*t.RoundTrip("") }

// slowStartTrips estimates the extra round trips that TCP slow start needs to send the given number
// of bytes over an idle connection.
func slowStartTrips(bytes int) int { return bits.Len(uint(bytes / (14 << 10))) }

// SetRoundTrip records the measured round trip to the home site.
func (cv *ClusterView) SetRoundTrip(d time.Duration) { cv.homeRoundTrip.Store(int64(d)) }

// Links returns this node's current map of the links between voters.
func (cv *ClusterView) Links() linkmap.Map {
	return linkmap.Map{Voters: cv.AllVoters(), Probes: cv.transport.LinkProbes()}
}

// DescribeLinks converts failed probes to descriptions for operators, at most one for each
// direction of a link.
func (cv *ClusterView) DescribeLinks(faults []peerproto.LinkProbe) (links []command.FaultyLink) {
	for _, p := range faults {
		l := p.Describe(cv.NameOf)
		if !slices.ContainsFunc(links, func(o command.FaultyLink) bool { return o.From == l.From && o.To == l.To }) {
			links = append(links, l)
		}
	}
	return links
}
