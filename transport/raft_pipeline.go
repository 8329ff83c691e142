package transport

import (
	"fmt"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/holdfast-db/holdfast/internal/util/wake"
)

// maxInFlight is the number of pipelined requests that may await a response. With two, one request
// can be in transit while the peer writes the other to disk. With more, each request holds fewer
// entries and throughput drops.
const maxInFlight = 2

// A pipeline to another site may have one more request in flight for each wanSpacing of round-trip
// time, up to maxWANInFlight. Otherwise latency alone would limit the throughput.
const (
	wanSpacing     = 100 * time.Millisecond
	maxWANInFlight = 32
)

// pipeline implements raft.AppendPipeline. It sends replication requests without waiting for each
// response. Requests are written by the caller of AppendEntries, and a separate goroutine reads the
// responses.
type pipeline struct {
	t         *Transport
	rc        *raftConn
	queue     chan *appendFuture // sent requests, for the reader goroutine
	taken     chan struct{}      // signals that the reader has taken from queue
	responses chan raft.AppendFuture

	mu       wake.Mutex                // held while writing to rc; guards sent and lastSent
	sent     raft.AppendEntriesRequest // what the peer has been told; see emptyAfter
	lastSent time.Time                 // when the last request was sent, not counting commit notices
	// outstanding counts the requests with entries whose responses have not been passed to Raft
	// yet.
	outstanding atomic.Int32
}

// resendInterval is the minimum interval between pipelined requests that carry no new entries and
// no new commit index. Raft issues such a request at every commit interval, 30 times a second,
// which would account for most of an idle cluster's CPU time. Heartbeats already show that the
// leader is alive, so these requests only verify that the connection works.
//
// No request is suppressed while a peer at the same site has entries outstanding. During a
// leadership transfer, Raft sends requests in a tight loop until those entries are acknowledged,
// and only maxInFlight slows that loop down.
const resendInterval = 250 * time.Millisecond

// appendFuture implements raft.AppendFuture.
type appendFuture struct {
	start time.Time
	size  int64 // size of the request
	args  *raft.AppendEntriesRequest
	resp  *raft.AppendEntriesResponse
	done  chan struct{} // closed once err is set
	err   error
}

func (f *appendFuture) Error() error {
	<-f.done
	return f.err
}
func (f *appendFuture) Start() time.Time                      { return f.start }
func (f *appendFuture) Request() *raft.AppendEntriesRequest   { return f.args }
func (f *appendFuture) Response() *raft.AppendEntriesResponse { return f.resp }

func (f *appendFuture) respond(err error) {
	f.err = err
	close(f.done)
}

// AppendEntriesPipeline implements raft.Transport. Each pipeline has a dedicated connection. The
// connection is newly dialed, except that a pooled one is used for a distant peer, because dialing
// would interrupt replication for several round trips.
//
// The first call after a nearby peer was unreachable returns
// raft.ErrPipelineReplicationNotSupported. In pipeline mode, Raft sends only one message per new
// entry or commit interval, which is too slow for a peer that has missed many entries. Without a
// pipeline, Raft sends requests back to back until the peer has caught up, and then asks for a
// pipeline again.
func (t *Transport) AppendEntriesPipeline(id raft.ServerID, _ raft.ServerAddress) (raft.AppendPipeline, error) {
	peer := t.peer(string(id))
	var rc *raftConn
	var err error
	switch behind := peer.behind.Swap(false); {
	case peer.measuredRoundTrip() >= distantRoundTrip:
		rc, _, err = t.getConn(t.ctx, peer.id)
	case behind:
		err = raft.ErrPipelineReplicationNotSupported
	default:
		rc, err = t.dialRaft(t.ctx, peer.id)
	}
	if err != nil {
		return nil, err
	}
	depth := maxInFlight
	if rc.shaper != nil {
		depth = maxWANInFlight
	}
	p := &pipeline{
		t:         t,
		rc:        rc,
		queue:     make(chan *appendFuture, depth-2), // the reader and AppendEntries each hold one more
		taken:     make(chan struct{}, 1),
		responses: make(chan raft.AppendFuture, maxInFlight),
	}
	if last := peer.accepted.Load(); last != nil {
		p.sent = *last
	}
	if !t.spawn(p.read) || !t.spawn(p.announce) {
		rc.Close()
		return nil, raft.ErrTransportShutdown
	}
	return p, nil
}

// AppendEntries implements raft.AppendPipeline. Like Transport.AppendEntries, it may send fewer or
// more entries than it was given, and updates args to match. It blocks while too many requests are
// in flight. An error closes the pipeline.
//
// A redundant request is dropped, and its future never completes.
func (p *pipeline) AppendEntries(args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) (raft.AppendFuture, error) {
	f := &appendFuture{start: time.Now(), args: args, resp: resp, done: make(chan struct{})}
	p.mu.Lock()
	if p.redundant(args) {
		p.mu.Unlock()
		select {
		case <-p.rc.done:
			return nil, raft.ErrPipelineShutdown
		default:
			return f, nil
		}
	}
	size, err := p.writeLocked(p.t.prepareAppend(p.rc.peer, args), args)
	if err == nil {
		f.size, p.sent, p.lastSent = size, emptyAfter(args), f.start
		err = p.announceLocked() // the entries may have been committed since Raft built the request
	}
	p.mu.Unlock()
	if err != nil {
		p.fail(err)
		return nil, fmt.Errorf("replication to %s: %w", p.rc.remote.ID, err)
	}
	select {
	case p.queue <- f:
		if len(args.Entries) > 0 {
			p.outstanding.Add(1)
		}
		p.awaitRoom()
		p.delayBatch(len(args.Entries))
		return f, nil
	case <-p.rc.done:
		return nil, raft.ErrPipelineShutdown
	}
}

// writeLocked sends a message and returns its size. The caller holds p.mu.
func (p *pipeline) writeLocked(kind raftKind, args *raft.AppendEntriesRequest) (int64, error) {
	b, size, err := p.rc.encode(kind, args)
	if err != nil {
		return 0, err
	}
	if p.t.cfg.Node.Muted() {
		return 0, errMuted
	}
	p.rc.peer.progress.busy.Add(1)
	defer p.rc.peer.progress.busy.Add(-1)
	return int64(size), p.rc.write(b, kind, p.rc.stallLimit(int64(size)))
}

// fail records why the pipeline broke, and closes it.
func (p *pipeline) fail(err error) {
	p.rc.peer.progress.failed(err)
	p.rc.peer.slowStart()
	p.rc.abort()
}

// redundant reports whether a request carries nothing new, and is not yet needed to test the
// connection. See resendInterval and quietCheckInterval.
func (p *pipeline) redundant(args *raft.AppendEntriesRequest) bool {
	if len(args.Entries) > 0 || args.LeaderCommitIndex > p.sent.LeaderCommitIndex || (p.rc.shaper == nil && p.outstanding.Load() != 0) {
		return false
	}
	return time.Since(p.lastSent) < resendInterval || p.rc.peer.quiet.skips(p.lastSent)
}

// awaitRoom blocks until another request may be in flight, or the pipeline is closed. The limit on
// requests in flight grows with the round-trip time to the peer; see wanSpacing.
func (p *pipeline) awaitRoom() {
	for len(p.queue) > 0 && len(p.queue) > int(p.rc.peer.measuredRoundTrip()/wanSpacing) {
		select {
		case <-p.taken:
		case <-p.rc.done:
			return
		}
	}
}

// Consumer implements raft.AppendPipeline. It delivers only requests that got a response, because
// Raft treats everything on this channel as contact with the peer. A broken pipeline is reported by
// the next call to AppendEntries instead.
func (p *pipeline) Consumer() <-chan raft.AppendFuture { return p.responses }

// Close implements raft.AppendPipeline.
func (p *pipeline) Close() error {
	return p.rc.Close()
}

// read reads the responses in order, and closes the connection after the first rejection. Raft
// stops consuming responses at that point, but may still be about to send a request. If the
// connection stayed open, the sender and the reader would wait for each other forever while
// heartbeats continue (hashicorp/raft issue 612).
func (p *pipeline) read() {
	defer p.rc.Close()
	for {
		select {
		case f := <-p.queue:
			wake.TrySend(p.taken, struct{}{})
			p.rc.peer.progress.busy.Add(1)
			err := p.rc.receive(f.resp, f.size)
			p.rc.peer.progress.busy.Add(-1)
			if err == nil {
				p.rc.peer.recordAppend(f.args, f.resp, time.Since(f.start))
				p.rc.peer.progress.recordResponse(f.args, f.resp)
				err = p.t.awaitDurable(f.args, f.resp, p.rc.done)
			}
			f.respond(err)
			if err != nil {
				p.t.log.Debug("replication pipeline broke", "peer", p.rc.remote.ID, "error", err)
				p.fail(err)
				return
			}
			select {
			case p.responses <- f:
				if len(f.args.Entries) > 0 {
					p.outstanding.Add(-1)
				}
			case <-p.rc.done:
				return
			}
			if !f.resp.Success || f.resp.Term > f.args.Term {
				return
			}
		case <-p.rc.done:
			return
		}
	}
}

// fullBatch is the number of entries at which a message counts as full. More entries are probably
// waiting after a full message, so it is not followed by a delay.
const fullBatch = 32

// delayBatch blocks after a message with the given number of entries, so that further entries
// accumulate for the next message. It only delays replication to learners, and returns after
// Config.BatchDelay or when Hurry is called.
//
// Each message costs both nodes a dozen wake-ups and a disk sync, however many entries it holds.
// With one message per entry, two learners accounted for half of the cluster's cost of a write.
func (p *pipeline) delayBatch(entries int) {
	if entries == 0 || entries >= fullBatch || p.t.cfg.Node.Votes(p.rc.remote.ID) {
		return
	}
	pause := time.NewTimer(p.t.cfg.BatchDelay)
	defer pause.Stop()
	select {
	case <-pause.C:
	case <-p.rc.peer.hurry:
	case <-p.rc.done:
	}
}

// Hurry ends the current batch delay (see Config.BatchDelay) for a learner, so that pending entries
// are sent at once. It is called when a client request on that learner is waiting for those
// entries.
func (t *Transport) Hurry(id string) {
	wake.TrySend(t.peer(id).hurry, struct{}{})
}
