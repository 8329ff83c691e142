package core

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"iter"
	"slices"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/peerproto"
	"github.com/holdfast-db/holdfast/internal/util/netdial"
)

// handler serves one method of the node protocol.
type handler = func(ctx context.Context, req []byte) ([]byte, error)

// EncodeResult encodes the result of a call as JSON, unless the call failed.
func EncodeResult[A any](answer A, err error) ([]byte, error) {
	if err != nil {
		return nil, err
	}
	return json.Marshal(answer)
}

// Serve decodes a JSON request and passes it to fn.
func Serve[T any](req []byte, fn func(T) ([]byte, error)) ([]byte, error) {
	var v T
	if err := json.Unmarshal(req, &v); err != nil {
		return nil, fmt.Errorf("decode request: %w", err)
	}
	return fn(v)
}

// AnswerWith decodes the JSON request req, passes it to the function do, and encodes the function's
// result as JSON.
func AnswerWith[Q, A any](ctx context.Context, req []byte, do func(context.Context, Q) (A, error)) ([]byte, error) {
	return Serve(req, func(question Q) ([]byte, error) { return EncodeResult(do(ctx, question)) })
}

// Ask sends req as JSON to the node at addr, such as an address of Config.Join, and decodes the
// response.
func Ask[T any](ctx context.Context, t Caller, addr string, method uint8, req any) (T, error) {
	return CallJSON[T](addr, req, func(b []byte) ([]byte, error) {
		answer, err := t.CallAddr(ctx, addr, method, b)
		if errors.Is(err, command.ErrOutcomeUnknown) && ctx.Err() != nil { // that error's text is about writes
			err = fmt.Errorf("%s did not respond in time: %w", addr, ctx.Err())
		}
		return answer, err
	})
}

// AskMember is like Ask, but addresses a member by its ID.
func AskMember[T any](ctx context.Context, t Caller, id string, method uint8, req any) (T, error) {
	return CallJSON[T](id, req, func(b []byte) ([]byte, error) { return t.Call(ctx, id, method, b) })
}

// CallJSON encodes req as JSON, sends it with the function call, and decodes the response. The whom
// argument is the peer's name for error messages.
func CallJSON[T any](whom string, req any, call func([]byte) ([]byte, error)) (answer T, err error) {
	b, err := json.Marshal(req)
	if err != nil {
		return answer, err
	}
	if b, err = call(b); err != nil {
		return answer, err
	}
	if err := json.Unmarshal(b, &answer); err != nil {
		return answer, fmt.Errorf("decode the response of %s: %w", whom, err)
	}
	return answer, nil
}

// AskLeader runs a request on the leader. If this node leads, it calls the function do directly.
// Otherwise it sends the request to the leader under the given method number. Node.answer must
// route that method to the same function, using AnswerWith.
func (rt *Router) AskLeader[Q, A any](ctx context.Context, method uint8, question Q, do func(context.Context, Q) (A, error)) (A, error) {
	return CallJSON[A]("the leader", question, func(req []byte) ([]byte, error) {
		return rt.AtLeader(ctx, method, req, func(ctx context.Context, req []byte) ([]byte, error) { return AnswerWith(ctx, req, do) })
	})
}

// QueryLeader is like AskLeader, for a method whose request is empty.
func (rt *Router) QueryLeader[A any](ctx context.Context, method uint8, do func() (A, error)) (answer A, err error) {
	b, err := rt.AtLeader(ctx, method, nil, func(context.Context, []byte) ([]byte, error) { return EncodeResult(do()) })
	if err == nil {
		err = json.Unmarshal(b, &answer)
	}
	return answer, err
}

// FanOut calls fn for all items concurrently. The returned channel delivers one result per item, in
// the order of completion. It is buffered, so the caller may stop receiving early.
func FanOut[I, R any](items []I, fn func(I) R) <-chan R {
	results := make(chan R, len(items))
	for _, item := range items {
		go func() { results <- fn(item) }()
	}
	return results
}

// LiveFirst yields the addresses in their order, except that those of dead or slow hosts give way to the others.
func LiveFirst(ctx context.Context, t Caller, addresses []string) iter.Seq[string] {
	if len(addresses) < 2 {
		return slices.Values(addresses)
	}
	ping := func(ctx context.Context, addr string) (Pong, error) {
		ctx, cancel := context.WithTimeout(ctx, AnySiteTimeout(t, time.Second))
		defer cancel()
		return Ask[Pong](ctx, t, addr, peerproto.MethodPing, Inquiry{})
	}
	return func(yield func(string) bool) {
		for a := range netdial.InTurn(ctx, addresses, netdial.Preference, ping, nil) {
			if !yield(a.Address) {
				return
			}
		}
	}
}
