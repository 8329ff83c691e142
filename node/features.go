package node

import (
	"context"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/node/internal/core"
)

// This file has the ways in which a feature extends a node. Go and Handle must be called before Start.

// Go adds a background task, whose context ends when the node stops.
func (n *Node) Go(task func(context.Context)) { n.tasks = append(n.tasks, task) }

// CallHandler serves a call from another node, which has passed the checks that all calls share.
type CallHandler func(ctx context.Context, from command.Hello, req []byte) ([]byte, error)

// Handle serves a method of the protocol between nodes.
func (n *Node) Handle(method uint8, serve CallHandler) { n.handlers[method] = serve }

// JSON returns the handler of a method whose request and response are JSON.
func JSON[Q, A any](serve func(context.Context, command.Hello, Q) (A, error)) CallHandler {
	return func(ctx context.Context, from command.Hello, req []byte) ([]byte, error) {
		return core.Serve(req, func(q Q) ([]byte, error) { return core.EncodeResult(serve(ctx, from, q)) })
	}
}

// AskLeader calls a JSON method on the leader. If this node leads, it calls local instead.
func AskLeader[Q, A any](ctx context.Context, n *Node, method uint8, q Q, local func(context.Context, Q) (A, error)) (A, error) {
	return core.AskLeader(ctx, &n.stack.Router, method, q, local)
}

// AsCaller identifies this node as the sender of a call that it serves itself.
func (n *Node) AsCaller() command.Hello { return n.env.Self() }

// Tenure identifies one term in which this node leads.
type Tenure = core.ClusterTime
