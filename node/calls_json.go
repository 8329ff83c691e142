package node

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"

	"github.com/holdfast-db/holdfast/command"
)

// handler serves one method of the node protocol.
type handler = func(ctx context.Context, req []byte) ([]byte, error)

// encodeResult encodes the result of a call as JSON, unless the call failed.
func encodeResult[A any](answer A, err error) ([]byte, error) {
	if err != nil {
		return nil, err
	}
	return json.Marshal(answer)
}

// serve decodes a JSON request and passes it to fn.
func serve[T any](req []byte, fn func(T) ([]byte, error)) ([]byte, error) {
	var v T
	if err := json.Unmarshal(req, &v); err != nil {
		return nil, fmt.Errorf("decode request: %w", err)
	}
	return fn(v)
}

// answerWith decodes the JSON request req, passes it to the function do, and encodes the function's
// result as JSON.
func answerWith[Q, A any](ctx context.Context, req []byte, do func(context.Context, Q) (A, error)) ([]byte, error) {
	return serve(req, func(question Q) ([]byte, error) { return encodeResult(do(ctx, question)) })
}

// ask sends req as JSON to the node at addr, such as an address of Config.Join, and decodes the
// response.
func ask[T any](ctx context.Context, t Caller, addr string, method uint8, req any) (T, error) {
	return callJSON[T](addr, req, func(b []byte) ([]byte, error) {
		answer, err := t.CallAddr(ctx, addr, method, b)
		if errors.Is(err, command.ErrOutcomeUnknown) && ctx.Err() != nil { // that error's text is about writes
			err = fmt.Errorf("%s did not respond in time: %w", addr, ctx.Err())
		}
		return answer, err
	})
}

// askMember is like ask, but addresses a member by its ID.
func askMember[T any](ctx context.Context, t Caller, id string, method uint8, req any) (T, error) {
	return callJSON[T](id, req, func(b []byte) ([]byte, error) { return t.Call(ctx, id, method, b) })
}

// callJSON encodes req as JSON, sends it with the function call, and decodes the response. The whom
// argument is the peer's name for error messages.
func callJSON[T any](whom string, req any, call func([]byte) ([]byte, error)) (answer T, err error) {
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

// askLeader runs a request on the leader. If this node leads, it calls the function do directly.
// Otherwise it sends the request to the leader under the given method number. Node.answer must
// route that method to the same function, using answerWith.
func askLeader[Q, A any](ctx context.Context, rt *router, method uint8, question Q, do func(context.Context, Q) (A, error)) (A, error) {
	return callJSON[A]("the leader", question, func(req []byte) ([]byte, error) {
		return rt.atLeader(ctx, method, req, func(ctx context.Context, req []byte) ([]byte, error) { return answerWith(ctx, req, do) })
	})
}

// fanOut calls fn for all items concurrently. The returned channel delivers one result per item, in
// the order of completion. It is buffered, so the caller may stop receiving early.
func fanOut[I, R any](items []I, fn func(I) R) <-chan R {
	results := make(chan R, len(items))
	for _, item := range items {
		go func() { results <- fn(item) }()
	}
	return results
}

// queryLeader is like askLeader, for a method whose request is empty.
func queryLeader[A any](ctx context.Context, rt *router, method uint8, do func() (A, error)) (answer A, err error) {
	b, err := rt.atLeader(ctx, method, nil, func(context.Context, []byte) ([]byte, error) { return encodeResult(do()) })
	if err == nil {
		err = json.Unmarshal(b, &answer)
	}
	return answer, err
}
