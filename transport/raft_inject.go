package transport

import (
	"context"
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// injector passes commit indexes that this node has learned outside of replication to the local
// Raft instance.
type injector struct {
	mu      sync.Mutex
	pending *raft.AppendEntriesRequest // the highest commit index not yet delivered
	running bool
}

// InjectCommit tells the local Raft that the leader of term has committed the entry at index, whose
// term is indexTerm. It does so with an empty AppendEntries request that the leader could have
// sent, which Raft ignores if it does not match the local log.
//
// InjectCommit does not block. While a delivery is waiting for Raft, only the highest index of the
// newest term is kept for the next delivery.
func (t *Transport) InjectCommit(leaderID string, term, index, indexTerm uint64) {
	req := &raft.AppendEntriesRequest{
		RPCHeader:         headerOf(leaderID),
		Term:              term,
		PrevLogEntry:      index,
		PrevLogTerm:       indexTerm,
		LeaderCommitIndex: index,
	}
	in := &t.inject
	in.mu.Lock()
	defer in.mu.Unlock()
	if p := in.pending; p != nil && (p.Term > term || p.Term == term && p.LeaderCommitIndex >= index) {
		return
	}
	in.pending = req
	if !in.running {
		in.running = t.spawn(t.deliver)
	}
}

// deliver passes the injector's pending requests to Raft, and returns when there are none left.
func (t *Transport) deliver() {
	in := &t.inject
	for {
		in.mu.Lock()
		req := in.pending
		in.pending = nil
		in.running = req != nil
		in.mu.Unlock()
		if req == nil {
			return
		}
		response := make(chan raft.RPCResponse, 1)
		select {
		case t.consume <- raft.RPC{Command: req, RespChan: response}:
		case <-t.ctx.Done():
			return
		}
		// Wait with a timeout, because a Raft instance that is shutting down never responds. Later
		// requests must still reach the instance that replaces it.
		select {
		case <-response:
		case <-time.After(t.cfg.Timeout):
		case <-t.ctx.Done():
		}
	}
}

// InjectTimeoutNow makes the local Raft start an election immediately, as if the leader were
// transferring leadership to this node. It returns when Raft has handled the request or ctx is
// done. It returns an error if Node.MayStand returns false.
//
// Raft then requests votes from any state, and even from nodes that know of a leader. The caller
// must therefore have good reason to believe that there is no leader.
func (t *Transport) InjectTimeoutNow(ctx context.Context) error {
	if !t.cfg.Node.MayStand() {
		return errMayNotLead
	}
	return t.injectRequest(ctx, &raft.TimeoutNowRequest{RPCHeader: headerOf(t.self)})
}

// InjectTerm makes the local Raft advance to a later term, which the given voter has already
// reached. Any message from that term would have the same effect. InjectTerm uses a vote request
// that claims an empty log, so that Raft adopts the term without granting the vote. It returns when
// Raft has handled the request or ctx is done.
func (t *Transport) InjectTerm(ctx context.Context, voter string, term uint64) error {
	return t.injectRequest(ctx, &raft.RequestVoteRequest{RPCHeader: headerOf(voter), Term: term, LeadershipTransfer: true})
}

// headerOf returns the RPC header that identifies the server id as the sender.
func headerOf(id string) raft.RPCHeader {
	return raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte(id), Addr: []byte(id)}
}

// injectRequest passes a request to the local Raft and waits for the response.
func (t *Transport) injectRequest(ctx context.Context, req any) error {
	response := make(chan raft.RPCResponse, 1)
	select {
	case t.consume <- raft.RPC{Command: req, RespChan: response}:
	case <-ctx.Done():
		return ctx.Err()
	case <-t.ctx.Done():
		return raft.ErrTransportShutdown
	}
	select {
	case resp := <-response:
		return resp.Error
	case <-ctx.Done():
		return ctx.Err()
	case <-t.ctx.Done():
		return raft.ErrTransportShutdown
	}
}
