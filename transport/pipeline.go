package transport

import (
	"fmt"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
)

// maxInFlight is how many requests of a pipeline may wait for their answers. Two
// let one travel while another is written to disk; with more, less gathers in
// each, and throughput falls.
const maxInFlight = 2

// A pipeline to another site may have one more request in flight for each farSpacing of the round
// trip, up to maxFarInFlight. Otherwise the distance alone would limit how many entries pass.
const (
	farSpacing     = 100 * time.Millisecond
	maxFarInFlight = 32
)

// pipeline sends replication without waiting for each answer. The caller of
// AppendEntries writes; one goroutine reads the answers.
type pipeline struct {
	t      *Transport
	rc     *raftConn
	queue  chan *appendFuture // to the reader, which takes one at a time
	taken  chan struct{}      // holds one token: the reader has taken from the queue
	answer chan raft.AppendFuture

	// What the peer was told last, and when. These belong to the caller of AppendEntries.
	commit uint64
	told   time.Time
	// unanswered is how many requests with entries Raft has no answer to yet.
	unanswered atomic.Int32
}

// tellAgain is how often a pipeline tells the peer what it has told it already. Raft asks
// for that at each commit interval, 30 times a second, which took most of the processor
// time of an idle cluster. That the leader lives is what heartbeats say; that the
// connection does is all that the peer's answer shows.
//
// While a peer at this site has not answered entries, nothing is left out: Raft may ask over and
// over until the answer is there, when it hands leadership over, and is slowed down only by
// maxInFlight.
const tellAgain = 250 * time.Millisecond

// appendFuture implements raft.AppendFuture.
type appendFuture struct {
	start time.Time
	size  int64 // of the request
	bytes int   // of the entries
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

// AppendEntriesPipeline implements raft.Transport. A pipeline has a connection
// of its own. That is a new one, except toward a distant peer, since replication would pause for
// the round trips that connecting takes.
//
// There is none right after a nearby peer was away. Raft sends one message into a
// pipeline per new entry, or per commit interval where there are none: too few
// for who has missed much. Without a pipeline it sends one after the other until
// the peer is level, and then asks for a pipeline again.
func (t *Transport) AppendEntriesPipeline(id raft.ServerID, _ raft.ServerAddress) (raft.AppendPipeline, error) {
	peer := t.peer(string(id))
	var rc *raftConn
	var err error
	switch behind := peer.behind.Swap(false); {
	case peer.measuredRoundTrip() >= distantRoundTrip:
		rc, _, err = t.borrow(t.ctx, peer.id)
	case behind:
		err = raft.ErrPipelineReplicationNotSupported
	default:
		rc, err = t.dialRaft(t.ctx, peer.id)
	}
	if err != nil {
		return nil, err
	}
	depth := maxInFlight
	if rc.far != nil {
		depth = maxFarInFlight
	}
	p := &pipeline{
		t:      t,
		rc:     rc,
		queue:  make(chan *appendFuture, depth-2), // one is at the reader, one in AppendEntries
		taken:  make(chan struct{}, 1),
		answer: make(chan raft.AppendFuture, maxInFlight),
	}
	if !t.spawn(p.read) {
		rc.Close()
		return nil, raft.ErrTransportShutdown
	}
	return p, nil
}

// AppendEntries implements raft.AppendPipeline. Like Transport.AppendEntries it
// may send fewer or more entries than it was given and change args to match. It blocks
// while too many requests wait for their answers. An error ends the pipeline. A request that
// has nothing new is not sent before tellAgain is over, and gets no answer.
func (p *pipeline) AppendEntries(args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) (raft.AppendFuture, error) {
	f := &appendFuture{start: time.Now(), args: args, resp: resp, done: make(chan struct{})}
	if len(args.Entries) == 0 && args.LeaderCommitIndex == p.commit && (p.rc.far != nil || p.unanswered.Load() == 0) && f.start.Sub(p.told) < tellAgain {
		select {
		case <-p.rc.done:
			return nil, raft.ErrPipelineShutdown
		default:
			return f, nil
		}
	}
	p.commit, p.told = args.LeaderCommitIndex, f.start
	kind, bytes := p.t.prepareAppend(p.rc.peer, args)
	f.bytes = bytes
	b, size, err := p.rc.encode(kind, args)
	if err == nil && p.t.muted() {
		err = errMuted
	}
	if err == nil {
		f.size = int64(size)
		p.rc.peer.progress.busy.Add(1)
		err = p.rc.write(b, kind, p.rc.stallLimit(f.size))
		p.rc.peer.progress.busy.Add(-1)
	}
	if err != nil {
		p.rc.peer.progress.failed(err)
		p.rc.abort()
		return nil, fmt.Errorf("replication to %s: %w", p.rc.remote.ID, err)
	}
	select {
	case p.queue <- f:
		if len(args.Entries) > 0 {
			p.unanswered.Add(1)
		}
		p.awaitRoom()
		p.delayBatch(len(args.Entries))
		return f, nil
	case <-p.rc.done:
		return nil, raft.ErrPipelineShutdown
	}
}

// awaitRoom returns when the round trip allows another request, or the pipeline has ended.
func (p *pipeline) awaitRoom() {
	for len(p.queue) > 0 && len(p.queue) > int(p.rc.peer.measuredRoundTrip()/farSpacing) {
		select {
		case <-p.taken:
		case <-p.rc.done:
			return
		}
	}
}

// Consumer implements raft.AppendPipeline. Only requests that were answered
// arrive: Raft takes whatever arrives for a sign of life of the peer. A pipeline
// that broke shows it at the next AppendEntries.
func (p *pipeline) Consumer() <-chan raft.AppendFuture { return p.answer }

// Close implements raft.AppendPipeline.
func (p *pipeline) Close() error {
	return p.rc.Close()
}

// read is the goroutine that takes the answers, in order, until one is a refusal. Raft
// reads no answer behind that one, and may still be about to send: with the connection
// open, sender and reader would wait for each other and for ever, while heartbeats go on
// (hashicorp/raft issue 612).
func (p *pipeline) read() {
	defer p.rc.Close()
	for {
		select {
		case f := <-p.queue:
			select {
			case p.taken <- struct{}{}:
			default:
			}
			p.rc.peer.progress.busy.Add(1)
			err := p.rc.receive(f.resp, f.size)
			p.rc.peer.progress.busy.Add(-1)
			if err == nil {
				p.rc.peer.answered(f.args, f.resp, f.bytes, time.Since(f.start))
				p.rc.peer.progress.answered(f.args, f.resp)
				err = p.t.holdAnswer(f.args, f.resp, p.rc.done)
			}
			f.respond(err)
			if err != nil {
				p.t.log.Debug("replication pipeline broke", "peer", p.rc.remote.ID, "error", err)
				p.rc.peer.progress.failed(err)
				p.rc.abort()
				return
			}
			select {
			case p.answer <- f:
				if len(f.args.Entries) > 0 {
					p.unanswered.Add(-1)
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
