// Package provenance carries a request's author, credentials and edge to the leader, which authorizes the
// request.
package provenance

import (
	"context"

	"github.com/holdfast-db/holdfast/command"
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
	// ActionRenew renews a session. Forwarded.Command is a command.SessionDestroy that only serves to name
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
	Command command.Command
	// Author is the identity of the original client, as reported by the forwarding node. It is nil
	// if that node did not report one.
	Author *command.Author
	// Proof is nil if the forwarding node sent none.
	Proof *Proof
	// Node and Site identify the forwarding node. They are taken from its connection. If that
	// node acts for an edge, they identify the edge, and Voter is false.
	Node, Site string
	// Voter is true if the forwarding node may vote at the home site. Such a node could become the
	// leader itself, so the leader trusts its claims.
	Voter bool
}

// Login is a request to log in or out. Every node passes it to the leader, which verifies the
// credentials itself, because learners and edges are not trusted to create or delete tokens. It is
// never stored or logged.
type Login struct {
	// AuthMethod names the auth method that verifies BearerToken, which is a JWT.
	AuthMethod, BearerToken string `json:",omitempty"`
	// Meta is added to the description of the new token.
	Meta map[string]string `json:",omitempty"`
	// Logout, if not empty, is the secret of the token to delete. The other fields are then ignored.
	Logout string `json:",omitempty"`
	// Site is the site of the node that received the login. A member sets it only for an edge that it
	// feeds, from the edge's link. The leader verifies that, and otherwise sets it to the member's site.
	Site string `json:",omitempty"`
	// RefusesSiteRoot is set if the client has not named the receiving node's site as its own. The leader then
	// creates no token with {site} in its root prefix. It only describes the token, so that the node can explain the refusal.
	RefusesSiteRoot bool `json:",omitempty"`
	// RefusesSiteScope does the same for a token that would be bound to the site. It is set if the client
	// has named another site, or has failed over before it learned its own.
	RefusesSiteScope bool `json:",omitempty"`
}
