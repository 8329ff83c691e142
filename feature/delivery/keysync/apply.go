package keysync

import (
	"cmp"
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/copying/keyplan"
)

// The limits of a transaction in the HTTP API.
const (
	MaxTxnOps   = 128
	MaxTxnBytes = 512 << 10
)

// opOverhead is an upper bound on the JSON of an operation without its key and value.
const opOverhead = 112

// Writer is the part of *client.Client that Apply uses.
type Writer interface {
	Txn(ctx context.Context, ops []client.TxnOp, opts ...client.WriteOption) (client.TxnResult, client.Meta, error)
	Put(ctx context.Context, key string, value []byte, opts ...client.WriteOption) (bool, client.Meta, error)
}

// ConflictError reports that a key was changed after the plan was made.
type ConflictError struct{ Key string }

func (e *ConflictError) Error() string { return fmt.Sprintf("another client has changed %q", e.Key) }

// step is one atomic write. A step that exceeds MaxTxnBytes has one operation, and is sent as a put.
type step struct {
	ops     []client.TxnOp
	size    keyplan.Size
	changes int
}

// add appends op if it fits, and reports whether it did.
func (s *step) add(op command.TxnOp) bool {
	key, _ := json.Marshal(op.Key) // a string always marshals
	size := opOverhead + len(key) + base64.StdEncoding.EncodedLen(len(op.Value))
	if !s.size.Fits(size, keyplan.Size{Keys: MaxTxnOps, Bytes: MaxTxnBytes}) {
		return false
	}
	s.ops = append(s.ops, client.TxnOp{Verb: op.Verb, Key: op.Key, Value: op.Value, Flags: op.Flags, Index: op.Index})
	s.size.Add(size)
	if op.Verb.Writes() {
		s.changes++
	}
	return true
}

// Steps returns the number of writes that Apply makes. The plan is atomic if that is at most 1.
func (p *Plan) Steps() int { return len(p.steps()) }

func (p *Plan) steps() []step {
	var puts, deletes, markers []command.TxnOp
	for _, c := range p.Changes {
		desired := &c.New
		if c.Action == Delete {
			desired = nil
		}
		op := keyplan.Write(c.Key, &c.Old, desired)
		switch {
		case c.Action != Create && strings.HasSuffix(c.Key, "/"):
			markers = append(markers, op)
		case c.Action == Delete:
			deletes = append(deletes, op)
		default:
			puts = append(puts, op)
		}
	}
	// Only the nodes know their limit on values. The largest value goes first, so that they reject it
	// before anything has changed. Deletes follow the puts, so that an interrupted rename loses nothing.
	slices.SortStableFunc(puts, func(a, b command.TxnOp) int { return cmp.Compare(len(b.Value), len(a.Value)) })
	// A key that ends in a slash describes the keys below it, for example as a list. It changes after
	// them, so that the plan that follows an interruption still knows what they are.
	slices.Reverse(markers)
	var steps []step
	for _, op := range slices.Concat(puts, deletes, markers) {
		if len(steps) == 0 || !steps[len(steps)-1].add(op) {
			steps = append(steps, step{})
			steps[len(steps)-1].add(op)
		}
	}
	// Two concurrent plans that change different keys would leave a state that neither desired, so the
	// room that remains is used to check the other keys.
	for _, r := range p.Unchanged {
		if len(steps) == 0 || !steps[len(steps)-1].add(keyplan.Check(&r)) {
			break
		}
	}
	return steps
}

// Apply makes the plan's changes, each on the condition that its key is as the plan found it. It
// returns the number of changes that are known to be applied, even if it fails, and the metadata of
// the last write. The options apply to the last write only.
func (p *Plan) Apply(ctx context.Context, w Writer, last ...client.WriteOption) (applied int, meta client.Meta, err error) {
	steps := p.steps()
	for i, s := range steps {
		opts := []client.WriteOption{client.Once()}
		if i == len(steps)-1 {
			opts = append(opts, last...)
		}
		if meta, err = s.apply(ctx, w, opts); err != nil {
			if errors.Is(err, command.ErrNotJournaled) { // the step is committed
				applied += s.changes
			}
			return applied, meta, err
		}
		applied += s.changes
	}
	return applied, meta, nil
}

func (s *step) apply(ctx context.Context, w Writer, opts []client.WriteOption) (client.Meta, error) {
	op := s.ops[0]
	if s.size.Bytes > MaxTxnBytes {
		ok, meta, err := w.Put(ctx, op.Key, op.Value, append(opts, client.CAS(op.Index), client.Flags(op.Flags))...)
		if err == nil && !ok {
			err = &ConflictError{Key: op.Key}
		}
		return meta, err
	}
	result, meta, err := w.Txn(ctx, s.ops, opts...)
	if err != nil || result.OK {
		return meta, err
	}
	if len(result.Errors) == 0 || result.Errors[0].OpIndex < 0 || result.Errors[0].OpIndex >= len(s.ops) {
		return meta, fmt.Errorf("%s rolled the transaction back without naming an operation", meta.Address)
	}
	first := result.Errors[0]
	if !failedCondition.MatchString(first.What) {
		return meta, fmt.Errorf("cannot change %q: %s", s.ops[first.OpIndex].Key, first.What)
	}
	return meta, &ConflictError{Key: s.ops[first.OpIndex].Key}
}

// failedCondition matches the messages of failed conditions. They are Consul's, and do not change.
var failedCondition = regexp.MustCompile(`index is stale|failed index check|doesn't exist`)
