package client

import (
	"context"
	"time"
)

// returnIfDue switches back to the client's own site after a failover. In the background, it probes the servers that are listed
// before the one that sent m. A client that stayed at a distant site would see revisions that its own site lacks, so its default
// reads would fail in the next partition.
func (c *Client) returnIfDue(r *request, m Meta) {
	servers, at, last := *c.servers.Load(), int(c.current.Load()), c.settled.Load()
	isCurrent := at > 0 && at < len(servers) && servers[at].serverID == serverID{m.Address, m.nth}
	isDue := isCurrent && m.Site != "" && last != nil && time.Since(*last) >= checkInterval
	if !isDue || !c.settled.CompareAndSwap(last, new(time.Now())) {
		return
	}
	probe := heldProbe(*r)
	go func() {
		for _, s := range servers[:at] {
			ctx, cancel := context.WithTimeout(context.Background(), readyTimeout)
			other, _ := c.readHeaders(ctx, s, probe) // An error knows no leader.
			cancel()
			isFresh := other.KnownLeader && !other.isStale() && !other.stranded
			isReplaced := other.Applied+rebuildGap < c.seen.revision.Load() || c.cluster.skips(s) // as after a promotion
			if isFresh && !isReplaced && other.Site != m.Site {
				c.startAt(s)
				return
			}
		}
	}()
}
