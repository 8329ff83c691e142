package transport

import (
	"context"
	"errors"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/holdfast-db/holdfast/internal/peerproto"
	"github.com/holdfast-db/holdfast/internal/util/wake"
)

// progress tracks how much of this node's log a peer holds, based on the peer's responses to
// replication in one term.
type progress struct {
	busy atomic.Int32 // requests and snapshot installations in progress

	mu         sync.Mutex
	term       uint64      // mu guards this and the fields below
	index      uint64      // last entry that the peer is known to hold
	rejections int         // rejected requests since index last advanced
	failure    string      // error of the last request, if it got no response
	at         time.Time   // when index last advanced
	advanced   wake.Signal // notified when index advances
}

// recordResponse updates the progress from a response to AppendEntries.
func (p *progress) recordResponse(args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) {
	if isHeartbeat(args) || resp.Term > args.Term {
		return
	}
	held := lastIndex(args)
	p.mu.Lock()
	defer p.mu.Unlock()
	if args.Term > p.term {
		p.term, p.index, p.rejections, p.failure, p.at = args.Term, 0, 0, "", time.Now()
	}
	switch {
	case args.Term < p.term:
	case !resp.Success:
		p.rejections, p.failure = p.rejections+1, ""
	case held > p.index:
		p.index, p.rejections, p.failure, p.at = held, 0, "", time.Now()
		p.advanced.Notify()
	default: // the peer already had all of these entries
		p.failure = ""
	}
}

// failed records the error of a replication request, unless the peer sent that error or this node
// caused it.
func (p *progress) failed(err error) {
	if isRemote(err) || errors.Is(err, errMuted) || errors.Is(err, errLogEnded) || errors.Is(err, net.ErrClosed) {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.failure = err.Error()
}

// startTransfer clears the recorded failures when the peer starts to catch up by state transfer
// instead of through the log.
func (p *progress) startTransfer() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.rejections, p.failure = 0, ""
}

// wait returns nil if the peer holds the log up to index in the given term. Otherwise it returns a
// channel that is closed when the peer next makes progress.
func (p *progress) wait(term, index uint64) <-chan struct{} {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.term == term && p.index >= index {
		return nil
	}
	return p.advanced.Wait()
}

// AwaitReplicated blocks until a peer has acknowledged the log up to index in the given term, in
// which this node is the leader, or until ctx is done.
func (t *Transport) AwaitReplicated(ctx context.Context, id string, term, index uint64) error {
	for {
		moved := t.peer(id).progress.wait(term, index)
		if moved == nil {
			return nil
		}
		select {
		case <-moved:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// Replication returns the progress of replication from this node to a peer.
func (t *Transport) Replication(id string) peerproto.Replication {
	p := &t.peer(id).progress
	p.mu.Lock()
	defer p.mu.Unlock()
	return peerproto.Replication{Term: p.term, Index: p.index, Refusals: p.rejections, Failure: p.failure, At: p.at, Busy: p.busy.Load() > 0}
}
