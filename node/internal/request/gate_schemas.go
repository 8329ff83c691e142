package request

import (
	"errors"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/util/retry"
)

// A write must satisfy the schemas that precede it in the log. Steps.Schemas validates it without stopping changes of schemas.
// Instead, the write carries the WriteGate.schemaVersion at which it began, and is validated again if that has
// changed by the time group commit takes it.

// maxSchemaPoll is the longest pause between two checks of whether the schemas are known.
const maxSchemaPoll = 16 * time.Millisecond

var errSchemasChanging error = command.ErrBusy.With("a schema is being changed, and nothing was written")

// awaitSchemas waits until the state has all schemas that are in the log, and notes their version in the write.
// That takes a commit at a new leader and during a change. It binds the write to the term for which the result holds.
// A change of schemas instead makes the version even, and waits for the writes in flight.
func (a *admission) awaitSchemas() error {
	w, changes := &a.w, command.ChangesSchemas(a.w.Command)
	if !changes && !needsSchemas(w.Command) {
		return nil
	}
	if w.Term == 0 {
		w.Term = a.cluster.CurrentTerm()
	}
	for pause := time.Millisecond; ; pause = min(2*pause, maxSchemaPoll) {
		err := errSchemasChanging
		switch version := a.schemaVersion.Load(); {
		case !a.cluster.Leads(w.Term):
			err = command.ErrNotLeader
			if !a.cluster.IsLeader() || a.cluster.CurrentTerm() != w.Term {
				return err
			}
		case version%2 == 0: // another change is in flight
		case !changes:
			w.SchemaVersion = version
			return nil
		case a.schemaVersion.CompareAndSwap(version, version+1):
			a.changesSchemas = true
			return a.group.Drain(a.ctx)
		}
		if w.HasExpired() || !retry.Sleep(a.ctx, pause) {
			return err
		}
	}
}

// needsSchemas reports whether c has an operation to which a schema can apply.
func needsSchemas(c command.Command) bool {
	for range command.DocumentOps(c) {
		return true
	}
	return false
}

// whenDecided calls fn once the write that has ended with err is applied, or can no longer be.
func (wg *WriteGate) whenDecided(err error, fn func()) {
	if !errors.Is(err, command.ErrOutcomeUnknown) {
		fn()
		return
	}
	go func() { // exits once the write is decided, or the node stops
		if wg.group.Drain(wg.Ctx) == nil {
			fn()
		}
	}()
}
