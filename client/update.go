package client

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strconv"
	"strings"

	"github.com/holdfast-db/holdfast/command"
)

// Increment atomically adds delta, which may be negative, to the decimal number that key holds, and
// returns the sum. A key that does not exist counts as 0. The key keeps its flags and its TTL. The
// option [TTL] applies only if the key has no TTL yet, so that the counter covers a fixed period.
//
// Increment returns [ErrNotANumber] if the value is not a 64-bit decimal integer, and
// [ErrOutOfBounds] if the sum would overflow or violate [Min] or [Max]. The key is then
// unchanged. Use [Once] to count exactly once even if a node fails.
func (c *Client) Increment(ctx context.Context, key string, delta int64, opts ...WriteOption) (int64, Meta, error) {
	rec, meta, err := c.update(ctx, TxnOp{Verb: command.VerbIncr, Key: key, Delta: delta}, write(opts))
	if hasFailed(err) {
		return 0, meta, err
	}
	sum, invalid := strconv.ParseInt(string(rec.Value), 10, 64)
	if invalid != nil {
		return 0, meta, fmt.Errorf("%s sent an invalid counter: %w", meta.Address, invalid)
	}
	return sum, meta, err
}

// Renew restarts the TTL of key, and returns its record without the value. A renewal is not a change
// of the key, so it wakes no watcher. With the option [TTL], Renew also sets a new TTL. That is a
// change, unless the key has this TTL already.
//
// Renew returns [ErrKeyNotFound] if the key has expired or does not exist, and
// [ErrNoTTL] if it has no TTL and none is given.
func (c *Client) Renew(ctx context.Context, key string, opts ...WriteOption) (command.Record, Meta, error) {
	return c.update(ctx, TxnOp{Verb: command.VerbRenew, Key: key}, write(opts))
}

// update runs op as a transaction.
func (c *Client) update(ctx context.Context, op TxnOp, o writeOptions) (command.Record, Meta, error) {
	if strings.HasPrefix(op.Key, "/") {
		return command.Record{}, Meta{}, leadingSlashError("key", op.Key)
	}
	op.TTL, op.Min, op.Max = o.ttl, o.least, o.most
	for _, name := range []string{"ttl", "min", "max"} {
		o.query.Del(name)
	}
	res, meta, err := c.txn(ctx, []TxnOp{op}, o)
	switch {
	case hasFailed(err):
		return command.Record{}, meta, err
	case !res.OK:
		return command.Record{}, meta, updateError(meta, res.Errors[0].What)
	case len(res.Records) != 1:
		return command.Record{}, meta, errors.New(meta.Address + " sent no record")
	}
	return res.Records[0], meta, err
}

// updateError returns the error for the reason why an update has failed.
func updateError(meta Meta, what string) error {
	e := &Error{Address: meta.Address, Status: http.StatusConflict, Code: "bad_request", Message: what}
	if meta.Index > 0 { // the state machine has evaluated it
		known := command.TxnError{What: what}.Err()
		e.Code, e.Hint, e.sentinel = known.Code, known.Hint, known
	}
	return e
}
