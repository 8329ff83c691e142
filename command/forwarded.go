package command

import (
	"context"
)

// Proof is what a client has shown to a node. The node passes it on with the client's request, so that the leader can
// authorize the request itself. It is never stored.
type Proof struct {
	// Secret is the secret of the client's token; empty if it has shown none.
	Secret string
	// Restore says that the request is part of the restore of a snapshot file.
	Restore bool
	// Operator says that the request is for a route that only operators may use.
	Operator bool
	// Checked says that the node runs with ACLs, and has authorized the request itself.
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
	// ActionRenew renews the session that Forwarded.Command, a SessionDestroy, names.
	ActionRenew
	// ActionOperate transfers leadership, removes a member, or changes lockouts or join tokens.
	ActionOperate
	// ActionJournal reports what a journal has on disk.
	ActionJournal
)

// Forwarded is a request that has reached the leader through another node.
type Forwarded struct {
	Action  Action
	Command Command
	// Author is who the node says has asked; nil if it names nobody.
	Author *Author
	// Proof is nil if the node has sent none.
	Proof *Proof
	// Node and Site are those of the node, as its connection shows them.
	Node, Site string
	// Voter is true for a node that may vote at the home site. It could lead, so there is no point in doubting its word.
	Voter bool
	// Lenient is true until all members forward proofs.
	Lenient bool
}
