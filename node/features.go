package node

import (
	"context"
	"slices"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/node/groupcommit"
	"github.com/holdfast-db/holdfast/node/internal/core"
	"github.com/holdfast-db/holdfast/node/internal/request"
)

// This file has the ways in which a feature extends a node. Go, Handle and Steps must be called before Start.

// Go adds a background task, whose context ends when the node stops. It also runs on a read-only node.
func (n *Node) Go(task func(context.Context)) { n.tasks = append(n.tasks, task) }

// Steps returns the places of the features in the leader's admission of writes, for a feature to fill its own.
func (n *Node) Steps() *Steps { return &n.stack.Gate.Steps }

type (
	// Steps holds the steps that features add to the admission of writes.
	Steps = request.Steps
	// Write is a write that the leader is about to add to the log.
	Write = groupcommit.Write
	// Hold is a step's reservation for a write in flight.
	Hold = request.Hold
	// SettingsCache holds a value that is derived from the cluster's settings.
	SettingsCache[T any] = core.SettingsCache[T]
)

// Refuse returns the error of a step that refuses a write for good. The sender gets the first reason as command.Result.Err.
func Refuse(reasons ...error) error { return request.Refuse(reasons...) }

// Amend replaces the proposal in w.
func Amend(w *Write, p *command.Proposal) { request.Amend(w, p) }

// ReadRecord returns the record of a key, or the zero value if the key does not exist.
func ReadRecord(state State, key string) (command.Record, error) { return core.ReadRecord(state, key) }

// HasResultOf reports whether a write with the given idempotency key has already been applied.
func (n *Node) HasResultOf(onceKey string) bool { return core.HasResultOf(n.parts.State, onceKey) }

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

// Config returns the node's settings, with their defaults filled in.
func (n *Node) Config() Config { return n.env.Cfg }

// SubmitOwn commits a command that the leader itself issues. It passes no steps, and is admitted even if the disk is full.
func (n *Node) SubmitOwn(c command.Command) error { return n.stack.Gate.SubmitOwn(c) }

// AskOthers calls a JSON method without a request on all other members at once. It returns their responses, and the
// names of those that failed or took too long.
func AskOthers[A any](ctx context.Context, n *Node, method uint8) (answers []A, missing []string) {
	ctx, cancel := context.WithTimeout(ctx, core.SurveyTimeout+n.parts.Transport.RoundTrip(""))
	defer cancel()
	type result struct {
		name   string
		answer A
		err    error
	}
	others := slices.DeleteFunc(slices.Clone(n.parts.State.Members()), func(m command.Member) bool { return m.ID == n.env.ID })
	results := core.FanOut(others, func(m command.Member) result {
		answer, err := core.AskMember[A](ctx, n.parts.Transport, m.ID, method, nil)
		return result{m.Name, answer, err}
	})
	for range others {
		if r := <-results; r.err != nil {
			missing = append(missing, r.name)
		} else {
			answers = append(answers, r.answer)
		}
	}
	return answers, missing
}

// AskLeader calls a JSON method on the leader. If this node leads, it calls local instead.
func (n *Node) AskLeader[Q, A any](ctx context.Context, method uint8, q Q, local func(context.Context, Q) (A, error)) (A, error) {
	return n.stack.Router.AskLeader(ctx, method, q, local)
}

// AskMember calls a method on the member with the given ID, which may be this node. Handle must have added the method.
func (n *Node) AskMember(ctx context.Context, member string, method uint8, req []byte) ([]byte, error) {
	return n.stack.Router.CallOn(ctx, member, method, req, func(ctx context.Context, req []byte) ([]byte, error) {
		return n.handlers[method](ctx, n.AsCaller(), req)
	})
}

// OnJournalAck sets the function that the leader calls for each acknowledgement of a journal. Call it before Start.
func (n *Node) OnJournalAck(fn func(ctx context.Context, name string, ack *command.JournalAck)) {
	n.stack.Journals.OnAck = fn
}

// AsCaller identifies this node as the sender of a call that it serves itself.
func (n *Node) AsCaller() command.Hello { return n.env.Self() }

// Tenure identifies one term in which this node leads.
type Tenure = core.ClusterTime

// MemberStatuses asks the given members for their replica status and log position, from which a recovery is planned.
// It also returns the latest epoch that this node knows of.
func (n *Node) MemberStatuses(ctx context.Context, members []command.Member) ([]command.Standing, uint64) {
	return n.stack.Promotion.MemberStatuses(ctx, members)
}
