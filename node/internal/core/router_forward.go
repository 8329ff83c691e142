package core

import (
	"context"
	"encoding/binary"
	"slices"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/peerproto"
	"github.com/holdfast-db/holdfast/internal/provenance"
	"github.com/holdfast-db/holdfast/internal/util/bytesutil"
)

// A node that forwards a client's request wraps it in MethodOnBehalf, together with the client's
// credentials (a provenance.Proof):
//
//	method (1) | flags (1) | length of the secret (uvarint) | secret | request

const (
	proofRestore = 1 << iota
	proofChecked
	proofOperator
)

// onBehalfMethods lists the methods that may be wrapped.
var onBehalfMethods = []uint8{
	peerproto.MethodPropose, peerproto.MethodProposeTraced, peerproto.MethodRenew, peerproto.MethodHandover, peerproto.MethodRemove,
	peerproto.MethodRemoveEdge, peerproto.MethodAdmission, peerproto.MethodAckJournal, peerproto.MethodChangeRollout,
}

// CallMember sends a request to another member. If ctx has a client's credentials and the method is
// in onBehalfMethods, the request includes them. Likewise, it names the edge in ctx if the method is
// in forEdgeMethods.
func (rt *Router) CallMember(ctx context.Context, id string, method uint8, req []byte) ([]byte, error) {
	if edge := provenance.EdgeIn(ctx); edge != nil && slices.Contains(forEdgeMethods, method) {
		return rt.callForEdge(ctx, id, edge, method, req)
	}
	proof := provenance.ProofOf(ctx)
	if proof == nil || !slices.Contains(onBehalfMethods, method) {
		return rt.call(ctx, id, method, req)
	}
	wrapped := appendProof(make([]byte, 0, 2+binary.MaxVarintLen64+len(proof.Secret)+len(req)), method, proof)
	return rt.call(ctx, id, peerproto.MethodOnBehalf, bytesutil.AppendLarge(wrapped, req))
}

// appendProof appends the part of a MethodOnBehalf request that precedes the wrapped request.
func appendProof(b []byte, method uint8, proof *provenance.Proof) []byte {
	var flags byte
	if proof.Restore {
		flags |= proofRestore
	}
	if proof.Checked {
		flags |= proofChecked
	}
	if proof.Operator {
		flags |= proofOperator
	}
	return bytesutil.AppendText(append(b, method, flags), proof.Secret)
}

// UnwrapCall decodes a MethodOnBehalf request. The returned context has the client's credentials.
func UnwrapCall(ctx context.Context, wrapped []byte) (_ context.Context, method uint8, req []byte, err error) {
	size, n := binary.Uvarint(wrapped[min(2, len(wrapped)):])
	if n <= 0 || size > uint64(len(wrapped)-2-n) || !slices.Contains(onBehalfMethods, wrapped[0]) {
		return ctx, 0, nil, command.ErrInvalidCommand.With("malformed forwarded request of %d bytes", len(wrapped))
	}
	flags, rest := wrapped[1], wrapped[2+n:]
	proof := provenance.Proof{
		Secret:   string(rest[:size]),
		Restore:  flags&proofRestore != 0,
		Checked:  flags&proofChecked != 0,
		Operator: flags&proofOperator != 0,
	}
	return provenance.WithProof(ctx, proof), wrapped[0], rest[size:], nil
}
