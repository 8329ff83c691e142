package command

import (
	"context"
)

// Proof holds the credentials that a client presented to a node. The node forwards it with the
// client's request, so that the leader can authorize the request itself. It is never stored.
type Proof struct {
	// Secret is the secret of the client's token, or empty if the client presented none.
	Secret string
	// Restore is true if the request is part of restoring a snapshot file.
	Restore bool
	// Operator is true if the request is for a route that only operators may use.
	Operator bool
	// Checked is true if the forwarding node runs with ACLs and has authorized the request itself.
	Checked bool
}

// WithProof returns a context whose requests to the leader carry a proof.
func WithProof(ctx context.Context, p Proof) context.Context { return &valueContext[Proof]{ctx, p} }

// ProofOf returns the proof that a context carries, or nil.
func ProofOf(ctx context.Context) *Proof { return valueIn[Proof](ctx) }

// Action is a kind of request that a node forwards to the leader.
type Action uint8

// The actions.
const (
	// ActionWrite proposes Forwarded.Command.
	ActionWrite Action = iota
	// ActionRenew renews a session. Forwarded.Command is a SessionDestroy that only serves to name
	// the session.
	ActionRenew
	// ActionOperate transfers leadership, removes a member, or changes lockouts or join tokens.
	ActionOperate
	// ActionJournal reports which revisions a journal has on disk.
	ActionJournal
)

// Forwarded is a request that has reached the leader through another node.
type Forwarded struct {
	Action  Action
	Command Command
	// Author is the identity of the original client, as reported by the forwarding node. It is nil
	// if that node did not report one.
	Author *Author
	// Proof is nil if the forwarding node sent none.
	Proof *Proof
	// Node and Site identify the forwarding node. They are taken from its connection. If that
	// node acts for an edge, they identify the edge, and Voter and Lenient are false.
	Node, Site string
	// Voter is true if the forwarding node may vote at the home site. Such a node could become the
	// leader itself, so the leader trusts its claims.
	Voter bool
	// Lenient is true until all members run a version that forwards proofs.
	Lenient bool
}
