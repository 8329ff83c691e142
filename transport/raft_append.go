package transport

import (
	"math"
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

const (
	// distantRoundTrip is the round-trip time at or above which a peer at another site counts as
	// distant.
	distantRoundTrip = 20 * time.Millisecond
	// maxExtended is the maximum number of entries in a request that prepareAppend has extended.
	maxExtended = 4096
)

// ReadEntriesFrom gives the transport access to this node's log, so that it can add entries to
// requests for distant peers. hashicorp/raft puts only a few dozen entries into a request, and
// sends a lagging peer one request per round trip. Over a high-latency link, such a peer would
// never catch up.
func (t *Transport) ReadEntriesFrom(log raft.LogStore) { t.entries.Store(&log) }

// prepareAppend trims or extends args.Entries to suit the link to p, always keeping at least one
// entry. It returns the message kind. Changing args is safe because Raft reads args.Entries
// after the call to learn which entries were sent.
func (t *Transport) prepareAppend(p *peer, args *raft.AppendEntriesRequest) raftKind {
	if len(args.Entries) == 0 {
		return raftEmptyAppend
	}
	limit := p.appendLimit()
	bytes, trimmed := trimEntries(args, limit)
	log := t.entries.Load()
	if trimmed || log == nil || p.measuredRoundTrip() < distantRoundTrip {
		return raftAppend
	}
	// Add only committed entries. Uncommitted ones could be overwritten while they are being read,
	// if this node loses leadership.
	for next := lastIndex(args) + 1; next <= args.LeaderCommitIndex && len(args.Entries) < maxExtended && bytes < limit; next++ {
		e := new(raft.Log)
		if err := (*log).GetLog(next, e); err != nil || bytes+entryBytes(e) > limit {
			break // Raft hits the same error on its next request, and handles it
		}
		args.Entries, bytes = append(args.Entries, e), bytes+entryBytes(e)
	}
	return raftAppend
}

// trimEntries drops the entries that exceed limit bytes, but keeps at least one. It returns the size
// of the remaining entries.
func trimEntries(args *raft.AppendEntriesRequest, limit int) (bytes int, trimmed bool) {
	for i, e := range args.Entries {
		if bytes+entryBytes(e) > limit && i > 0 {
			args.Entries = args.Entries[:i]
			return bytes, true
		}
		bytes += entryBytes(e)
	}
	return bytes, false
}

// slowStart is called when replication to p has failed. If p is at another site, its requests start
// again at minAppendBytes, and grow by the bytes that it responds to. The measured rate may date from
// a much faster link, and only a completed request corrects it. A peer that restarts before such a
// request has arrived would otherwise never make progress.
func (p *peer) slowStart() {
	if !p.otherSite.Load() {
		return
	}
	p.window.expire()
	p.rate.mu.Lock()
	defer p.rate.mu.Unlock()
	p.rate.withheld = maxAppendBytes - minAppendBytes
}

func entryBytes(e *raft.Log) int { return len(e.Data) + len(e.Extensions) }

const (
	// requestTime is the target duration of one request on a slow link. It bounds the work that is
	// lost when a request fails, and the delay until the next request brings the peer a new commit
	// index.
	requestTime = 2 * time.Second
	// requestTrips exceeds the two round trips that a request needs while the windows are still growing.
	requestTrips = 3
	// lanRoundTrip is the round-trip time below which a peer counts as being on the local network,
	// even if it belongs to another site. Compression would only slow down replication to such a
	// peer.
	lanRoundTrip = time.Millisecond
	// minRateSample is the size of the smallest request that is used to measure the replication
	// rate. It is below minAppendBytes, so that a limit that has reached its minimum can rise again.
	minRateSample = minAppendBytes / 2
	// minAppendBytes is the lowest value of appendLimit. firstWANAppendBytes is the limit for a
	// peer at another site until its rate has been measured.
	minAppendBytes      = 32 << 10
	firstWANAppendBytes = 256 << 10
	// fastLinkRate is the rate in bytes per second above which replication is not compressed. It is
	// the same threshold as slowLinkCost, which state transfers use, expressed as a rate.
	fastLinkRate = float64(1<<20) / (float64(slowLinkCost) / float64(time.Second))
)

// replicationRate estimates how many bytes of entries per second a peer has recently received and
// acknowledged.
type replicationRate struct {
	mu        sync.Mutex
	perSecond float64 // 0 if unknown; mu guards this and the fields below
	// bytes and seconds are sums over past requests, with a weight that decays over time. A request
	// that finished quickly because the buffers were empty therefore counts less than a request
	// that took long.
	bytes, seconds float64
	sampled        time.Time // when the last of those requests was completed
	acked          uint64    // index of the last acknowledged entry
	at             time.Time
	last           time.Duration // duration of the last request
	withheld       int           // the part of maxAppendBytes that requests may not use yet; see slowStart
}

// rateDecay is the time constant with which the weight of a request decays.
const rateDecay = 4 * time.Second

// record updates the rate after the peer has responded to a request. The request carried the given
// number of bytes of entries, and took the duration d.
func (p *replicationRate) record(bytes int, d time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.withheld = max(p.withheld-bytes, 0)
	if bytes < minRateSample || d <= 0 {
		return
	}
	kept := math.Exp(-float64(d) / float64(rateDecay))
	p.bytes, p.seconds = p.bytes*kept+float64(bytes), p.seconds*kept+d.Seconds()
	p.perSecond, p.sampled = p.bytes/p.seconds, time.Now()
}

// advance notes that the peer acknowledged all entries up to index at the given time, in a request
// that took d.
func (p *replicationRate) advance(index uint64, at time.Time, d time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.acked, p.at, p.last = index, at, d
}

// estimate returns the last index that the peer has acknowledged, the replication rate in bytes per
// second, and an estimate of how many bytes of the next request have been delivered so far. The
// rate and the byte count are 0 if the next acknowledgment is long overdue.
func (p *replicationRate) estimate(now time.Time) (taken uint64, perSecond, underWay float64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	since := now.Sub(p.at)
	if since > 3*max(p.last, requestTime) {
		return p.acked, 0, 0
	}
	return p.acked, p.perSecond, p.perSecond * min(since, requestTime).Seconds()
}

// appendLimit returns how many bytes of entries one request may carry: as many as the peer accepts,
// at its measured rate, in requestTime plus requestTrips round trips. Those are added because the
// rate is measured from request to response, and so includes the latency. Otherwise requests on a
// high-latency link would shrink until they reach the minimum.
func (p *peer) appendLimit() int {
	roundTrip := min(p.minRTT.get(), p.measuredRoundTrip())
	p.rate.mu.Lock()
	perSecond, ceiling := p.rate.perSecond, maxAppendBytes-p.rate.withheld
	if p.otherSite.Load() && time.Since(p.rate.sampled) > speedLifetime+rampTrips*roundTrip {
		p.rate.bytes, p.rate.seconds = 0, 0 // the next sample replaces the outdated rate
		ceiling = min(ceiling, firstWANAppendBytes)
	}
	p.rate.mu.Unlock()
	switch far := p.otherSite.Load(); {
	case perSecond > 0:
		d := requestTime + requestTrips*roundTrip
		return int(min(max(perSecond*d.Seconds(), minAppendBytes), float64(ceiling)))
	case far:
		return min(firstWANAppendBytes, ceiling)
	}
	return maxAppendBytes
}

// fast reports whether the measured rate is so high that compression would slow replication down.
func (p *replicationRate) fast() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.perSecond > fastLinkRate
}
