package command

import (
	"context"
	"iter"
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

type proofKey struct{}

// WithProof returns a context whose requests to the leader carry a proof.
func WithProof(ctx context.Context, p Proof) context.Context { return &proven{ctx, p} }

// proven is a context and its proof in one allocation.
type proven struct {
	context.Context
	proof Proof
}

// Value implements context.Context.
func (c *proven) Value(key any) any {
	if key == (proofKey{}) {
		return &c.proof
	}
	return c.Context.Value(key)
}

// ProofOf returns the proof that a context carries, or nil.
func ProofOf(ctx context.Context) *Proof {
	p, _ := ctx.Value(proofKey{}).(*Proof)
	return p
}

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

// IsData reports whether a command is a client's change of keys or sessions.
func IsData(c Command) bool {
	switch c := c.(type) {
	case *Put, *PutMany, *Delete, *DeleteTree, *Txn, *SessionCreate, *SessionDestroy, *Transfer:
		return true
	case *Once:
		return IsData(c.Command)
	}
	return false
}

// NamedKeys yields the keys and key prefixes that a command names, and whether it may change them.
func NamedKeys(c Command) iter.Seq2[string, bool] {
	return func(yield func(string, bool) bool) {
		switch c := c.(type) {
		case *Put:
			yield(c.Key, true)
		case *Delete:
			yield(c.Key, true)
		case *DeleteTree:
			yield(c.Prefix, true)
		case *PutMany:
			for i := 0; i < len(c.KVs) && yield(c.KVs[i].Key, true); i++ {
			}
		case *Txn:
			for i := 0; i < len(c.Ops) && yield(c.Ops[i].Key, c.Ops[i].Verb.Writes()); i++ {
			}
		case *Transfer:
			for i := 0; i < len(c.Writes) && yield(c.Writes[i].Key, true); i++ {
			}
		case *Once:
			NamedKeys(c.Command)(yield)
		}
	}
}
