package transport

import (
	"context"
	"maps"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/time/rate"

	"github.com/holdfast-db/holdfast/command"
)

// PeerInfo is what this node has seen of one peer on the wire.
type PeerInfo struct {
	// Connected: at least one connection to or from the peer is open. Encrypted: all that are open have certificates.
	Connected, Encrypted bool
	// LastContact is when bytes of the peer last arrived; zero when never.
	LastContact time.Time
	// RTT is the smoothed round trip of pings; zero when not known yet.
	RTT time.Duration
	// RemoteAddr is the far end of the newest connection, host:port.
	RemoteAddr string
	// BytesSent and BytesReceived count all purposes since this process started
	// or the peer was disconnected, without introductions.
	BytesSent     uint64
	BytesReceived uint64
	// CopiesSent and CopiesReceived count the copy streams exchanged with the peer.
	CopiesSent     CopyCount
	CopiesReceived CopyCount
	// EntriesSent counts the log entries the peer has taken of this node as leader.
	EntriesSent uint64
	// Paused: the peer has told this node as leader that it takes no replication.
	Paused bool
	// Packed counts what of the replication sent to it was compressed.
	Packed PackCount
	// Hello is how the peer last introduced itself.
	Hello command.Hello
}

// peer is all that is kept about one node, under its Raft server id.
type peer struct {
	id     string
	ctx    context.Context // ends with Disconnect: what waits for this peer gives up
	forget context.CancelFunc

	sent, received atomic.Uint64
	copies         copyCounters
	contact        atomic.Int64 // unix nanoseconds
	rtt            atomic.Int64 // nanoseconds, smoothed
	latestRTT      atomic.Int64 // nanoseconds
	shortest       shortest     // round trip
	far            atomic.Bool  // the peer is at another site
	entries        atomic.Uint64
	paused         atomic.Bool // by its last answer to replication
	packs          packCounter
	shrinkage      shrinkage
	pace           replicationPace
	progress       progress
	traffic        [purposeWatch + 1]traffic // by purpose
	window         window                    // of bulk on its way, when it is at another site
	behind         atomic.Bool               // replication was held for it, and no pipeline was asked for since
	hurry          chan struct{}             // holds one call of Hurry

	mu     sync.Mutex // guards what follows; taken after Transport.mu, never before
	hello  command.Hello
	remote string
	conns  map[*conn]struct{}
	idle   []*raftConn   // Raft connections nobody uses now, the warmest last
	back   chan struct{} // closed and replaced when the peer connects

	contactAtPrune int64 // what Prune last saw of contact
}

// traffic is what probes need to know about the connections of one purpose that this node makes to
// a peer.
type traffic struct {
	largest     atomic.Int64                // bytes of the largest write since the last probe
	dialFailure atomic.Pointer[dialFailure] // nil if the last attempt succeeded
}

type dialFailure struct {
	err error
	at  time.Time
}

// dialFailureMemory is for how long a failed attempt to connect is reported.
const dialFailureMemory = 30 * time.Second

func newPeer(ctx context.Context, id string) *peer {
	p := &peer{id: id, conns: make(map[*conn]struct{}), back: make(chan struct{}), hurry: make(chan struct{}, 1)}
	p.ctx, p.forget = context.WithCancel(ctx)
	return p
}

// announce tells those who hold replication for a peer that it is back.
func (p *peer) announce() {
	p.mu.Lock()
	defer p.mu.Unlock()
	close(p.back)
	p.back = make(chan struct{})
}

// returned gives a channel that is closed when the peer next connects to this
// node.
func (p *peer) returned() <-chan struct{} {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.back
}

// outlivedLocked lists the connections to earlier runs of a peer that has introduced itself
// now. Who died behind a cut could not hang up: what waits there would wait until it is given
// up, though the peer is back. A later start at the same address shows that the earlier run is
// over; at another address it may be a copy of the data directory, beside the original.
func (p *peer) outlivedLocked(now command.Hello) (conns []*conn) {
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
		Packed:         p.packs.count(),
		Hello:          p.hello,
		CopiesSent:     p.copies.sent.count(),
		CopiesReceived: p.copies.received.count(),
	}
	for c := range p.conns {
		i.Encrypted = i.Encrypted && isEncrypted(c.Conn)
	}
	if at := p.contact.Load(); at != 0 {
		i.LastContact = time.Unix(0, at)
	}
	return i
}

// Peers tells, by Raft server id, what is known of every node this one has met
// or was asked to reach.
func (t *Transport) Peers() map[string]PeerInfo {
	t.mu.Lock()
	defer t.mu.Unlock()
	all := make(map[string]PeerInfo, len(t.peers))
	for id, p := range t.peers {
		all[id] = p.info()
	}
	return all
}

// Link tells what is known of the way to one node.
func (t *Transport) Link(id string) command.Link {
	t.mu.Lock()
	p, ok := t.peers[id]
	t.mu.Unlock()
	if !ok {
		return command.Link{}
	}
	i := p.info()
	l := command.Link{
		Connected: i.Connected, LastContact: i.LastContact, RemoteAddr: i.RemoteAddr,
		BytesSent: i.BytesSent, EntriesSent: i.EntriesSent, Paused: i.Paused,
	}
	l.Taken, l.Pace, l.UnderWay = p.pace.moving(time.Now())
	if f := p.traffic[purposeCopy].dialFailure.Load(); f != nil && time.Since(f.at) < dialFailureMemory {
		l.TransferError = f.err.Error()
	}
	return l
}

// peer returns the record of a node, making it when it is new.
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

// Learn notes where a node may be reached. The hint is used when Resolve does
// not know the id, and when what Resolve says fails. Every introduction leaves
// one too.
func (t *Transport) Learn(id, addr string) {
	if id == "" || addr == "" {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.hints[id] = addr
}

// addresses lists where to look for a node, the best first.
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

// Prune forgets the nodes that are not members, have no connection, and were not in use at the
// previous call either. Without it, every identity that has ever connected would be kept.
func (t *Transport) Prune(isMember func(id string) bool) {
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

// Disconnect forgets a peer that was removed: its connections in both
// directions are closed, and calls and replication held for it fail. Whether it
// may connect again is for Node.Check to say.
func (t *Transport) Disconnect(id string) {
	t.mu.Lock()
	p, ok := t.peers[id]
	delete(t.peers, id)
	delete(t.hints, id)
	t.mu.Unlock()
	if !ok {
		return
	}
	p.forget()
	p.mu.Lock()
	conns := make([]*conn, 0, len(p.conns))
	for c := range p.conns {
		conns = append(conns, c)
	}
	p.mu.Unlock()
	for _, c := range conns {
		c.Close()
	}
}
