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

// progress is how far a peer has come with this node's log, by its answers to replication
// in one term.
type progress struct {
	busy atomic.Int32 // requests and copies that it is being sent, or is about to answer

	mu       sync.Mutex
	term     uint64      // guarded by mu, as all below
	index    uint64      // the last entry it is known to hold
	refusals int         // answers since then that refused what was sent
	failure  string      // why the last request since then was lost, if any was
	at       time.Time   // when it last came further
	moved    wake.Signal // when it comes further
}

// answered notes an answer to replication.
func (p *progress) answered(args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) {
	if isHeartbeat(args) || resp.Term > args.Term {
		return
	}
	held := args.PrevLogEntry
	if n := len(args.Entries); n > 0 {
		held = args.Entries[n-1].Index
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if args.Term > p.term {
		p.term, p.index, p.refusals, p.failure, p.at = args.Term, 0, 0, "", time.Now()
	}
	switch {
	case args.Term < p.term:
	case !resp.Success:
		p.refusals, p.failure = p.refusals+1, ""
	case held > p.index:
		p.index, p.refusals, p.failure, p.at = held, 0, "", time.Now()
		p.moved.Notify()
	default: // it has all that was sent
		p.failure = ""
	}
}

// failed notes a replication request that ended with an error, unless the peer has sent that
// error or this node has caused it.
func (p *progress) failed(err error) {
	var remote remoteError
	if errors.As(err, &remote) || errors.Is(err, errMuted) || errors.Is(err, errLogEnded) || errors.Is(err, net.ErrClosed) {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.failure = err.Error()
}

// copying notes that a peer is given a copy, since the log does not do.
func (p *progress) copying() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.refusals, p.failure = 0, ""
}

// wait gives a channel that is closed when the peer comes further, or nil when it holds the
// log of a term up to index.
func (p *progress) wait(term, index uint64) <-chan struct{} {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.term == term && p.index >= index {
		return nil
	}
	return p.moved.Wait()
}

// AwaitReplicated returns when a peer has answered, in a term in which this node leads, that
// it holds the log up to index.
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

// Replication tells how far a peer has come with this node's log.
func (t *Transport) Replication(id string) peerproto.Replication {
	p := &t.peer(id).progress
	p.mu.Lock()
	defer p.mu.Unlock()
	return peerproto.Replication{Term: p.term, Index: p.index, Refusals: p.refusals, Failure: p.failure, At: p.at, Busy: p.busy.Load() > 0}
}
