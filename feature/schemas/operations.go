package schemas

import (
	"bytes"
	"context"
	"errors"
	"strings"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/schemas/valueschema"
	"github.com/holdfast-db/holdfast/internal/provenance"
	"github.com/holdfast-db/holdfast/node"
)

// validation applies schemas to the operations of a write, some of which depend on the current state.
type validation struct {
	state   node.State
	schemas *valueschema.Set
}

// checkWrite returns the first invalid operation or document of w, or all of them in a dry run. It amends increments, and
// releases without a value, so that they cannot store an invalid value.
func (va validation) checkWrite(ctx context.Context, w *node.Write) (violations []error, _ error) {
	ctx = provenance.WithAuthor(ctx, w.Author)
	var failure error
	stops := func(err error) bool {
		v, invalid := err.(*command.Violation)
		if !invalid {
			failure = err
			return err != nil
		}
		violations = append(violations, v.Unwrap())
		return w.DryRun == nil || len(violations) == command.MaxRefusals
	}
	amended := map[int]command.TxnOp{}
	for i, op := range command.ValidatedOps(w.Command) {
		if !va.schemas.Covers(op.Key) && !va.schemas.InDocument(op.Key) {
			continue
		}
		if changed, err := va.checkOp(ctx, w.Command, i, &op); stops(err) {
			return violations, failure
		} else if changed && w.DryRun == nil {
			amended[i] = op
		}
	}
	if err := amend(w, amended); err != nil || !va.schemas.ChangesDocuments(w.Command) {
		return violations, err
	}
	view, err := va.state.View()
	if err != nil {
		return nil, err
	}
	documents, err := va.schemas.DocumentsAfter(view, w.Command)
	view.Close()
	if stops(err) {
		return violations, failure
	}
	for _, d := range documents {
		if stops(va.schemas.ValidateDocuments(ctx, d)) {
			break
		}
	}
	return violations, failure
}

// checkOp validates op, which is operation i of c, and reports whether it has changed op.
func (va validation) checkOp(ctx context.Context, c command.Command, i int, op *command.TxnOp) (changed bool, err error) {
	if op.Verb == command.VerbCAS && va.listsHolders(op.Key) {
		return false, nil // a semaphore is released in this way
	}
	if (op.Verb == command.VerbSet || op.Verb == command.VerbCAS) && op.TTL == 0 {
		return false, va.schemas.Validate(ctx, op.Key, op.Value)
	}
	rec, err := node.ReadRecord(va.state, op.Key)
	if err != nil {
		return false, err
	}
	exists := rec.ModifyRevision != 0
	switch lock, _ := c.(*command.Lock); {
	case op.Verb == command.VerbIncr:
		return true, va.boundIncrement(ctx, op, &rec, !followsWrite(c, i, op.Key))
	case exists && lock != nil && lock.Keep:
		return false, nil
	case exists && bytes.Equal(op.Value, rec.Value): // a heartbeat or a lock continues with a value that is older than its schema
		return false, nil
	case op.Verb == command.VerbUnlock && len(op.Value) == 0 && !followsWrite(c, i, op.Key):
		op.Value = rec.Value
		return true, nil
	}
	return false, va.schemas.Validate(ctx, op.Key, op.Value)
}

// boundIncrement narrows the bounds of op to those of the schemas, which the state machine thus enforces under
// any concurrency. If op will probably apply to rec, it first validates the sum, to give the usual error.
func (va validation) boundIncrement(ctx context.Context, op *command.TxnOp, rec *command.Record, predictable bool) error {
	least, most, err := va.schemas.CounterRange(ctx, op.Key)
	if err != nil {
		return err
	}
	if sum, failure := op.Incr.Add(op.Key, rec, rec.ModifyRevision != 0); predictable && failure == "" {
		if err := va.schemas.Validate(ctx, op.Key, sum); err != nil {
			return err
		}
	}
	op.Incr = &command.Increment{Delta: op.Incr.Delta, Min: max(op.Incr.Min, least), Max: min(op.Incr.Max, most)}
	if op.Incr.Min > op.Incr.Max {
		return &command.Violation{Key: op.Key, Reason: "the schema allows no value within the bounds of the increment"}
	}
	return nil
}

// listsHolders reports whether key lists the holders of a semaphore that is in use.
func (va validation) listsHolders(key string) bool {
	if !strings.HasSuffix(key, command.SemaphoreSuffix) {
		return false
	}
	view, err := va.state.View()
	if err != nil {
		return false
	}
	defer view.Close()
	return errors.Is(command.CheckSemaphoreIdle(view, key), command.ErrKeyLocked)
}

// followsWrite reports whether one of the first n operations of c may change the value of key.
func followsWrite(c command.Command, n int, key string) bool {
	for op := range command.Ops(c) {
		if n--; n < 0 {
			break
		}
		changesValues := op.Verb.Puts() || op.Verb.Deletes()
		if changesValues && (op.Key == key || (op.Verb.IsTree() && strings.HasPrefix(key, op.Key))) {
			return true
		}
	}
	return false
}

// amend replaces the operations of w at the given positions. It does not modify the caller's command.
func amend(w *node.Write, ops map[int]command.TxnOp) error {
	if len(ops) == 0 {
		return nil
	}
	p, _, err := command.DecodeProposal(w.Encoded)
	if err != nil {
		return command.ErrInvalidCommand.With("%v", err)
	}
	c := p.Command
	if once, ok := c.(*command.Once); ok {
		c = once.Command
	}
	switch c := c.(type) {
	case *command.Put:
		c.Value = ops[0].Value
	case *command.Txn:
		for i, op := range ops {
			c.Ops[i] = op
		}
	default:
		return command.ErrInvalidCommand.With("schemas cannot be applied to a %T", c)
	}
	node.Amend(w, &p)
	return nil
}
