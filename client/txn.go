package client

import (
	"context"
	"encoding/json"
	"net/http"
	"slices"
	"time"

	"github.com/holdfast-db/holdfast/command"
)

// TxnOp is one operation of a transaction. The verbs are those of Consul's transaction API, plus
// [VerbIncr] and [VerbRenew]. Verb determines which other fields are used. Index is the expected ModifyRevision for the
// check-and-set verbs and [VerbCheckIndex]. Session is the session ID for the verbs that
// lock, unlock or check a session.
type TxnOp struct {
	Verb    command.Verb
	Key     string // a prefix for VerbGetTree and VerbDeleteTree
	Value   []byte
	Flags   uint64
	Index   uint64
	Session string
	// TTL is like the option [TTL], for the verbs that set a value, and for VerbIncr and VerbRenew.
	TTL time.Duration
	// Delta is the number that VerbIncr adds. Min and Max, unless they are nil, bound its result.
	Delta    int64
	Min, Max *int64
}

// TxnResult is the outcome of a transaction.
type TxnResult struct {
	// OK reports whether the transaction was applied. If it is false, no operation took effect, and
	// Errors lists the operations that failed.
	OK bool
	// Records holds the records that the operations returned, in order. An operation can return no
	// record or several. Only the verbs that read, and VerbIncr, include the Value.
	Records []command.Record
	Errors  []TxnError
}

// TxnError describes why one operation of a transaction failed. The What field holds the server's
// message.
type TxnError struct {
	OpIndex int // the operation's position in the transaction, starting at 0
	What    string
}

// wireOp is the JSON form of a TxnOp.
type wireOp struct {
	KV struct {
		Verb            string
		Key             string
		Value           []byte   `json:",omitempty"`
		Flags           uint64   `json:",omitempty"`
		Index           uint64   `json:",omitempty"`
		Session         string   `json:",omitempty"`
		TTL             duration `json:",omitzero"`
		Delta, Min, Max *int64   `json:",omitempty"`
	}
}

// Txn executes up to 128 operations atomically and in order. Each operation sees the effects of the
// earlier ones. If an operation fails, such as a check, nothing is written, and Txn returns a nil
// error and a result whose OK field is false.
//
// When a transaction succeeds, its writes are on disk on a majority of the voters. Like
// [Client.Put], a transaction that writes can fail with [ErrOutcomeUnknown].
// [ErrNotAnswered] means that the transaction was applied, but its results were too large
// to return. A read-only transaction has the consistency of a read without options.
func (c *Client) Txn(ctx context.Context, ops []TxnOp, opts ...WriteOption) (TxnResult, Meta, error) {
	return c.txn(ctx, ops, write(opts))
}

func (c *Client) txn(ctx context.Context, ops []TxnOp, o writeOptions) (TxnResult, Meta, error) {
	r, err := txnRequest(ops, o)
	if err != nil {
		return TxnResult{}, Meta{}, err
	}
	response, meta, err := call[txnResponse](ctx, c, r)
	if hasFailed(err) {
		return TxnResult{}, meta, err
	}
	return response.result(), meta, err
}

// txnRequest returns the request that executes ops.
func txnRequest(ops []TxnOp, o writeOptions) (request, error) {
	wire, writes := make([]wireOp, len(ops)), false
	for i, op := range ops {
		kv := &wire[i].KV
		kv.Verb, kv.Key, kv.Value, kv.Flags, kv.Index, kv.Session = op.Verb.String(), op.Key, op.Value, op.Flags, op.Index, op.Session
		kv.TTL, kv.Min, kv.Max = duration(op.TTL), op.Min, op.Max
		if op.Verb == command.VerbIncr || op.Delta != 0 {
			kv.Delta = &ops[i].Delta
		}
		writes = writes || op.Verb.Writes()
	}
	body, err := json.Marshal(wire)
	if err != nil {
		return request{}, err
	}
	r := o.request(http.MethodPut, body)
	r.path, r.contentType, r.write, r.acceptStatus = "/v1/txn", "application/json", writes, http.StatusConflict
	r.reads, r.defaultMode = !writes, !writes
	r.largeResponse = slices.ContainsFunc(ops, func(op TxnOp) bool { return op.Verb == command.VerbGetTree })
	return r, nil
}
