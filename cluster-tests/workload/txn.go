package workload

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
)

// txnOp is one operation of PUT /v1/txn.
type txnOp struct {
	Verb, Key string
	Value     []byte `json:",omitempty"`
	Session   string `json:",omitempty"`
	Index     uint64 `json:",omitempty"`

	Delta, Min, Max *int64 `json:",omitempty"`
}

// txnBody returns the request body for PUT /v1/txn.
func txnBody(ops ...txnOp) []byte {
	type element struct{ KV txnOp }
	elements := make([]element, len(ops))
	for i, op := range ops {
		elements[i].KV = op
	}
	body, err := json.Marshal(elements)
	if err != nil {
		panic(err) // strings, bytes and numbers always marshal
	}
	return body
}

// txn sends a transaction. mode is one of readModes, and matters only for a read-only transaction.
func (n *Node) txn(ctx context.Context, mode string, ops []txnOp) (Response, error) {
	path := "/v1/txn"
	if mode != byDefault {
		path += "?" + mode
	}
	return n.Do(ctx, http.MethodPut, path, txnBody(ops...))
}

// The read modes, as query parameters. Without a parameter, a voter returns the latest state,
// and a learner returns its local state.
const (
	byDefault  = ""
	consistent = "consistent"
	stale      = "stale"
)

var readModes = []string{byDefault, consistent, stale}

// results parses the entries in the response to a transaction.
func (a Response) results() ([]Entry, error) {
	var reply struct {
		Results []struct{ KV *Entry }
		Errors  []struct{ What string }
	}
	if err := json.Unmarshal(a.Body, &reply); err != nil {
		return nil, fmt.Errorf("body %.100q: %w", a.Body, err)
	}
	if len(reply.Errors) > 0 {
		return nil, fmt.Errorf("status %d with errors: %.200q", a.Status, a.Body)
	}
	entries := make([]Entry, len(reply.Results))
	for i, r := range reply.Results {
		if r.KV == nil {
			return nil, fmt.Errorf("result %d is no entry: %.200q", i, a.Body)
		}
		entries[i] = *r.KV
	}
	return entries, nil
}
