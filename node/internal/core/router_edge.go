package core

import (
	"context"
	"encoding/binary"
	"errors"
	"slices"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/peerproto"
	"github.com/holdfast-db/holdfast/internal/provenance"
	"github.com/holdfast-db/holdfast/internal/util/bytesutil"
)

// A member that forwards the request of an edge wraps it in MethodForEdge:
//
//	length (uvarint) | name of the edge | length (uvarint) | site | method (1) | request
//
// The request may in turn be wrapped in MethodOnBehalf. A leader that does not support edges
// rejects the outer method, so it cannot mistake the request for one of the member's own.

// forEdgeMethods lists the methods that a member may call for an edge.
var forEdgeMethods = []uint8{peerproto.MethodPropose, peerproto.MethodProposeTraced, peerproto.MethodRenew}

// callForEdge sends a request to the leader on behalf of an edge, with the client's credentials if
// ctx has any.
func (rt *Router) callForEdge(ctx context.Context, leader string, edge *provenance.EdgeOrigin, method uint8, req []byte) ([]byte, error) {
	wrapped := bytesutil.AppendText(bytesutil.AppendText(nil, edge.Node), edge.Site)
	if proof := provenance.ProofOf(ctx); proof != nil {
		wrapped = appendProof(append(wrapped, peerproto.MethodOnBehalf), method, proof)
	} else {
		wrapped = append(wrapped, method)
	}
	answer, err := rt.transport.Call(ctx, leader, peerproto.MethodForEdge, bytesutil.AppendLarge(wrapped, req))
	return answer, ExplainEdgeCall(err)
}

// UnwrapForEdge decodes a MethodForEdge request. The returned context names the edge, and has the
// client's credentials if there are any.
func UnwrapForEdge(ctx context.Context, wrapped []byte) (_ context.Context, method uint8, req []byte, err error) {
	var edge provenance.EdgeOrigin
	req = wrapped
	for _, name := range []*string{&edge.Node, &edge.Site} {
		size, n := binary.Uvarint(req)
		if n <= 0 || size >= uint64(len(req)-n) { // at least the method must follow
			return ctx, 0, nil, command.ErrInvalidCommand.With("malformed request of %d bytes for an edge", len(wrapped))
		}
		*name, req = string(req[n:][:size]), req[n:][size:]
	}
	if method, req = req[0], req[1:]; method == peerproto.MethodOnBehalf {
		if ctx, method, req, err = UnwrapCall(ctx, req); err != nil {
			return ctx, 0, nil, err
		}
	}
	if !slices.Contains(forEdgeMethods, method) {
		return ctx, 0, nil, command.ErrNotOnEdge
	}
	return provenance.WithEdge(ctx, edge), method, req, nil
}

// ExplainEdgeCall translates the error of a call to the leader that concerns an edge.
func ExplainEdgeCall(err error) error {
	if errors.As(err, new(interface{ OfPeer() bool })) {
		// The handshake between this node and the leader was rejected. Hide that error, or the edge
		// would conclude that it was rejected itself.
		return command.ErrNoLeader.With("%v", err)
	}
	return err
}
