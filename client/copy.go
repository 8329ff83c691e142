package client

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"net/http"

	"github.com/holdfast-db/holdfast/command"
)

// ErrSourceChanged means that a copy or a move has taken all of its steps, but that the source changed
// between them. The target may then lack keys, or have outdated values.
var ErrSourceChanged = errors.New("the source changed between the steps")

// CopyOptions configures [Client.Copy] and [Client.Move].
type CopyOptions struct {
	// Recurse treats the source and the target as prefixes. Both or neither must end with a slash.
	Recurse bool
	// Overwrite allows replacing target keys that have different contents.
	Overwrite bool
	// Atomic rejects a prefix that is too large for one step, instead of taking several steps.
	Atomic bool
	// Strict makes a copy at an edge fail with [ErrKeyLocked] instead of setting CopyResult.MaybeEphemeral.
	Strict bool
	// WaitFor holds Journaled and Await options, which apply to each step. Other options are rejected.
	WaitFor []WriteOption
	// Progress, if not nil, is called after each step with the totals so far.
	Progress func(CopyResult)
}

// CopyResult reports the progress of a copy or a move.
type CopyResult struct {
	// Keys is the number of source keys that have been handled, and Bytes is the size of these keys
	// and their values. Replaced counts those that have overwritten a different key.
	Keys, Bytes, Replaced uint64
	// Ephemeral counts the handled keys that were left out because they end with their session.
	Ephemeral uint64 `json:",omitempty"`
	// MaybeEphemeral is the first key that has got a permanent copy, although it may end with its session.
	MaybeEphemeral string `json:",omitempty"`
	// Total is the number of source keys at the start.
	Total uint64
	// Steps is the number of atomic steps that were taken.
	Steps int
}

// Copy copies a key, or with o.Recurse all keys under a prefix, within the cluster. Copies have the
// value, the flags and the TTL of their source. The TTL starts again, and locks are not copied. A key
// that ends with its session is left out of a prefix, and causes [ErrKeyLocked] on its own.
//
// Up to [command.CopyStepKeys] keys and [command.CopyStepBytes] bytes are copied atomically. A
// larger prefix takes several steps, which readers see one at a time. If such a copy fails, the
// result reports its progress, and calling Copy again resumes it. The returned Meta describes the
// last step.
//
// Copy returns [ErrKeyNotFound] if there is no source key, and [ErrKeyExists] if a
// target key has different contents and o.Overwrite is not set. It returns [ErrSourceChanged] if it
// took several steps, and a source key was written, was deleted or expired between them.
func (c *Client) Copy(ctx context.Context, from, to string, o CopyOptions) (CopyResult, Meta, error) {
	return c.copyKeys(ctx, "/v1/copy", from, to, o)
}

// Move is like [Client.Copy], but also deletes each source key, in the step that writes its target.
// It returns [ErrKeyLocked] if a session holds a source key. It returns [ErrSourceChanged]
// if source keys disappeared between the steps, or if new ones remain at the source.
func (c *Client) Move(ctx context.Context, from, to string, o CopyOptions) (CopyResult, Meta, error) {
	return c.copyKeys(ctx, "/v1/move", from, to, o)
}

func (c *Client) copyKeys(ctx context.Context, path, from, to string, o CopyOptions) (sum CopyResult, meta Meta, err error) {
	for _, key := range []string{from, to} {
		if _, err := keyPath("", "key", key); err != nil {
			return sum, meta, err
		}
	}
	waits, err := onlyWaits(o.WaitFor)
	if err != nil {
		return sum, meta, err
	}
	req := command.CopyRequest{From: from, To: to, Recurse: o.Recurse, Overwrite: o.Overwrite, InSteps: o.Recurse && !o.Atomic}
	for {
		body, err := json.Marshal(req)
		if err != nil {
			return sum, meta, err
		}
		r := waits.request(http.MethodPut, body)
		r.path, r.contentType, r.keepTTLs = path, "application/json", o.Strict
		var step command.CopyResult
		if meta, err = c.doMeta(ctx, r, &step); hasFailed(err) { // the wait of the last step covers the others
			return sum, meta, err
		}
		sum.Keys, sum.Bytes, sum.Replaced = sum.Keys+step.Keys, sum.Bytes+step.Bytes, sum.Replaced+step.Replaced
		sum.Ephemeral += step.Ephemeral
		sum.MaybeEphemeral = cmp.Or(sum.MaybeEphemeral, step.MaybeEphemeral)
		sum.Total, sum.Steps = max(sum.Total, step.Total), sum.Steps+1
		if o.Progress != nil {
			o.Progress(sum)
		}
		switch req.After, req.Progress = step.After, step.Progress; {
		case req.After != "":
		case step.SourceChanged:
			return sum, meta, ErrSourceChanged
		default:
			return sum, meta, err
		}
	}
}
