package transport

import (
	"context"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
	"golang.org/x/time/rate"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/nodestatus"
	"github.com/holdfast-db/holdfast/internal/util/wake"
)

// PeerInfo holds this node's connection state and traffic statistics for one peer.
type PeerInfo struct {
	// Connected is true if at least one connection to or from the peer is open. Encrypted is true
	// if, in addition, all open connections use certificates.
	Connected, Encrypted bool
	// LastContact is when data last arrived from the peer, or zero if none has.
	LastContact time.Time
	// RTT is the smoothed round-trip time of pings, or zero if it is not known yet.
	RTT time.Duration
	// RemoteAddr is the remote host:port of the newest connection.
	RemoteAddr string
	// BytesSent and BytesReceived count the traffic on all connections, excluding handshakes, since
	// the process started or Disconnect was last called for the peer.
	BytesSent     uint64
	BytesReceived uint64
	// CopiesSent and CopiesReceived count the state transfers to and from the peer.
	CopiesSent     CopyCount
	CopiesReceived CopyCount
	// EntriesSent counts the log entries that the peer has accepted from this node as leader.
	EntriesSent uint64
	// Paused is true if the peer has told this node, as leader, that its replication is paused.
	Paused bool
	// Compressed counts the compressed replication requests sent to the peer.
	Packed CompressionCount
	// Hello is the identity from the peer's latest handshake.
	Hello command.Hello
}

// peer holds all of the transport's state for one other node, identified by its Raft server ID.
type peer struct {
	id     string
	ctx    context.Context // canceled by Disconnect, which fails operations waiting for the peer
	cancel context.CancelFunc

	sent, received atomic.Uint64
	transfers      transferCounters
	contact        atomic.Int64 // unix nanoseconds
	rtt            atomic.Int64 // nanoseconds, smoothed
	latestRTT      atomic.Int64 // nanoseconds
	bandwidth      bandwidthMeter
	minRTT         minRTT      // lowest recent round-trip time
	otherSite      atomic.Bool // the peer is at another site
	entries        atomic.Uint64
	paused         atomic.Bool // according to its last response to replication
	compressed     compressionCounter
	backoff        compressBackoff
	rate           replicationRate
	progress       progress
	quiet          quietLink
	traffic        [purposeWatch + 1]traffic // indexed by purpose
	window         window                    // limits bulk data in flight to another site
	behind         atomic.Bool               // replication was held, and no pipeline was requested since
	interrupted    atomic.Bool               // the last request that could be continued got no response
	hurry          chan struct{}             // buffers one call to Hurry
	reconnected    wake.Signal               // notified when the peer connects to this node
	// accepted follows the last request that the peer accepted outside a pipeline; see emptyAfter.
	accepted atomic.Pointer[raft.AppendEntriesRequest]

	mu     sync.Mutex // guards the fields below; lock order: Transport.mu first
	hello  command.Hello
	remote string
	conns  map[*conn]struct{}
	idle   []*raftConn // pooled Raft connections, most recently used last

	contactAtPrune int64 // the value of contact at the previous Prune, plus 1
}

// traffic holds statistics that the prober needs about this node's outgoing connections of one
// purpose to a peer.
type traffic struct {
	largest     atomic.Int64                // size of the largest write since the last probe
	dialFailure atomic.Pointer[dialFailure] // nil if the last attempt succeeded
}

type dialFailure struct {
	err error
	at  time.Time
}

// dialFailureMemory is how long Link keeps reporting a failed connection attempt.
const dialFailureMemory = 30 * time.Second

func newPeer(ctx context.Context, id string) *peer {
	p := &peer{id: id, conns: make(map[*conn]struct{}), hurry: make(chan struct{}, 1)}
	p.ctx, p.cancel = context.WithCancel(ctx)
	return p
}

// staleConnsLocked returns the connections that lead to an earlier process of a peer that has
// restarted. The parameter now is the identity that the peer has just sent in a handshake. The
// caller holds p.mu.
//
// A process that died during a partition could not close its connections, so requests on them would
// wait for their timeouts although the peer is back. If the peer reports more starts than before at
// the same address, the earlier process must have exited. At a different address this proves
// nothing, because a clone of the data directory may be running next to the original.
func (p *peer) staleConnsLocked(now command.Hello) (conns []*conn) {
	for c := range p.conns {
		if c.remote.Starts > 0 && c.remote.Starts < now.Starts && c.remote.RaftAddr == now.RaftAddr {
			conns = append(conns, c)
		}
	}
	return conns
}

func (p *peer) info() PeerInfo {
	p.mu.Lock()
	defer p.mu.Unlock()
	i := PeerInfo{
		Connected:      len(p.conns) > 0,
		Encrypted:      len(p.conns) > 0,
		RTT:            time.Duration(p.rtt.Load()),
		RemoteAddr:     p.remote,
		BytesSent:      p.sent.Load(),
		BytesReceived:  p.received.Load(),
		EntriesSent:    p.entries.Load(),
		Paused:         p.paused.Load(),
		Packed:         p.compressed.count(),
		Hello:          p.hello,
		CopiesSent:     p.transfers.sent.count(),
		CopiesReceived: p.transfers.received.count(),
	}
	for c := range p.conns {
		i.Encrypted = i.Encrypted && IsEncrypted(c.Conn)
	}
	if at := p.contact.Load(); at != 0 {
		i.LastContact = time.Unix(0, at)
	}
	return i
}

// Peers returns information about every node that this node has been in contact with or has tried
// to reach, keyed by Raft server ID.
func (t *Transport) Peers() map[string]PeerInfo {
	t.mu.Lock()
	defer t.mu.Unlock()
	all := make(map[string]PeerInfo, len(t.peers))
	for id, p := range t.peers {
		all[id] = p.info()
	}
	return all
}

// Link returns the state of the link to the given node.
func (t *Transport) Link(id string) nodestatus.Link {
	t.mu.Lock()
	p, ok := t.peers[id]
	t.mu.Unlock()
	if !ok {
		return nodestatus.Link{}
	}
	i := p.info()
	l := nodestatus.Link{
		Connected: i.Connected, Encrypted: i.Encrypted, LastContact: i.LastContact, RemoteAddr: i.RemoteAddr,
		BytesSent: i.BytesSent, EntriesSent: i.EntriesSent, Paused: i.Paused,
	}
	l.Taken, l.Pace, l.UnderWay = p.rate.estimate(time.Now())
	if l.Pace > 0 {
		l.Bandwidth = p.bandwidth.perSecond(p.measuredRoundTrip())
	}
	if f := p.traffic[purposeTransfer].dialFailure.Load(); f != nil && time.Since(f.at) < dialFailureMemory {
		l.TransferError = f.err.Error()
	}
	return l
}

// peer returns the state for the given node, creating it if necessary.
func (t *Transport) peer(id string) *peer {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.peerLocked(id)
}

func (t *Transport) peerLocked(id string) *peer {
	p, ok := t.peers[id]
	if !ok {
		p = newPeer(t.ctx, id)
		t.peers[id] = p
	}
	return p
}

// Learn records an address at which a node may be reachable. The address is used if Node.Resolve
// does not know the ID, or if dialing the resolved address fails. Every handshake also records the
// peer's advertised address in this way.
func (t *Transport) Learn(id, addr string) {
	if id == "" || addr == "" {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.hints[id] = addr
}

// addresses returns the known addresses of a node, in the order in which to try them.
func (t *Transport) addresses(id string) []string {
	var addrs []string
	if a, ok := t.cfg.Node.Resolve(id); ok && a != "" {
		addrs = append(addrs, a)
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if a, ok := t.hints[id]; ok && (len(addrs) == 0 || addrs[0] != a) {
		addrs = append(addrs, a)
	}
	return addrs
}

// Prune forgets each node that is not a member, has no open connection, and has had no contact with
// this node since the previous call to Prune. Without pruning, the transport would keep every
// identity that has ever connected.
func (t *Transport) Prune(isMember func(id string) bool) {
	t.searches.Clear()
	t.mu.Lock()
	for id := range t.hints {
		t.peerLocked(id)
	}
	var gone []string
	sites := map[string]bool{}
	for id, p := range t.peers {
		p.mu.Lock()
		contact := p.contact.Load() + 1 // so that it differs from the zero value
		if !isMember(id) && len(p.conns) == 0 && contact == p.contactAtPrune {
			gone = append(gone, id)
		} else {
			sites[p.hello.Site] = true
		}
		p.contactAtPrune = contact
		p.mu.Unlock()
	}
	maps.DeleteFunc(t.wan, func(site string, _ *rate.Limiter) bool { return !sites[site] })
	t.mu.Unlock()
	for _, id := range gone {
		t.Disconnect(id)
	}
	t.callersMu.Lock()
	defer t.callersMu.Unlock()
	maps.DeleteFunc(t.callers, func(_ destination, c *caller) bool {
		c.mu.Lock()
		defer c.mu.Unlock()
		return c.live.Load() == nil && c.dial == nil
	})
}

// Disconnect forgets a peer that was removed from the cluster. It closes all connections to and
// from the peer, and fails the calls and held replication requests that are waiting for it.
// Node.Check decides whether the peer may connect again.
func (t *Transport) Disconnect(id string) {
	t.mu.Lock()
	p, ok := t.peers[id]
	delete(t.peers, id)
	delete(t.hints, id)
	t.mu.Unlock()
	if !ok {
		return
	}
	p.cancel()
	p.mu.Lock()
	conns := slices.Collect(maps.Keys(p.conns))
	p.mu.Unlock()
	for _, c := range conns {
		c.Close()
	}
}
