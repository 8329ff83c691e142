package transport

import (
	"context"

	"github.com/hashicorp/raft"
)

// injectEmpty passes the local Raft a request without entries or indexes from the leader of term, which
// is a heartbeat. It does not block, and does nothing while an earlier one is waiting for Raft.
func (t *Transport) injectEmpty(leaderID string, term uint64) {
	if t.injecting.Swap(true) {
		return
	}
	t.spawn(func() {
		defer t.injecting.Store(false)
		ctx, cancel := context.WithTimeout(t.ctx, t.cfg.Timeout) // a Raft instance that is shutting down never responds
		defer cancel()
		req := &raft.AppendEntriesRequest{RPCHeader: headerOf(leaderID), Term: term}
		_ = t.injectRequest(ctx, req) // the leader's next request has the same effect
	})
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
