package request

import (
	"context"
	"errors"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/feature/schemas/valueschema"
	"github.com/holdfast-db/holdfast/internal/util/retry"
	"github.com/holdfast-db/holdfast/node/groupcommit"
	"github.com/holdfast-db/holdfast/node/internal/core"
)

// maxSchemaPoll is the longest pause between two checks of whether the schemas are known.
const maxSchemaPoll = 16 * time.Millisecond

var errSchemasChanging error = command.ErrBusy.With("a schema is being changed, and nothing was written")

// SchemaGate runs on the leader, and admits a write only if it satisfies the schemas that precede it in the log.
//
// Validation holds no lock. Instead, a write carries the WriteGate.schemaVersion at which it began, and is
// validated again if that has changed by the time group commit takes it.
type SchemaGate struct {
	*core.Env
	state   core.StateReader
	cluster *core.ClusterView
	gate    *WriteGate

	compiled valueschema.Cache
	current  core.SettingsCache[*valueschema.Set]
}

// submit commits a client's write. A violation is returned as the write's result, which all releases treat as final.
func (sg *SchemaGate) submit(ctx context.Context, w groupcommit.Write) (command.Result, error) {
	changes := command.ChangesSchemas(w.Command)
	if !changes && !putsAny(w.Command, func(string) bool { return true }) {
		return sg.gate.submit(ctx, w)
	}
	for {
		version, err := sg.awaitKnown(ctx, &w)
		if err != nil {
			return command.Result{}, err
		}
		if !changes {
			if res, err := sg.submitIfValid(ctx, w, version); err != errSchemasChanging {
				return res, err
			}
		} else if sg.gate.schemaVersion.CompareAndSwap(version, version+1) {
			return sg.submitChange(ctx, w)
		}
	}
}

// putsAny reports whether c has a validated operation on a key for which selects returns true.
func putsAny(c command.Command, selects func(key string) bool) bool {
	for _, op := range command.ValidatedOps(c) {
		if selects(op.Key) {
			return true
		}
	}
	return false
}

// awaitKnown waits until the state has all schemas that are in the log, and returns their version. That takes a
// commit at a new leader and during a change. It binds w to the term for which the result holds.
func (sg *SchemaGate) awaitKnown(ctx context.Context, w *groupcommit.Write) (version uint64, err error) {
	if w.Term == 0 {
		w.Term = sg.cluster.CurrentTerm()
	}
	for pause := time.Millisecond; ; pause = min(2*pause, maxSchemaPoll) {
		switch version, err = sg.gate.schemaVersion.Load(), command.ErrNotLeader; {
		case sg.cluster.Leads(w.Term):
			if version%2 == 1 {
				return version, nil
			}
			err = errSchemasChanging
		case !sg.cluster.IsLeader() || sg.cluster.CurrentTerm() != w.Term:
			return 0, err
		}
		if !w.Expires.IsZero() && time.Now().After(w.Expires) || !retry.Sleep(ctx, pause) {
			return 0, err
		}
	}
}

// submitChange commits a change of schemas after the writes in flight, and then makes the version odd again.
func (sg *SchemaGate) submitChange(ctx context.Context, w groupcommit.Write) (res command.Result, err error) {
	if err = sg.gate.group.Drain(ctx); err == nil {
		res, err = sg.gate.submit(ctx, w)
	}
	if !errors.Is(err, command.ErrOutcomeUnknown) {
		sg.gate.schemaVersion.Add(1)
		return res, err
	}
	go func() { // exits once the change is decided, or the node stops
		if sg.gate.group.Drain(sg.Ctx) == nil {
			sg.gate.schemaVersion.Add(1)
		}
	}()
	return res, err
}

// submitIfValid validates and commits w. It returns errSchemasChanging if version is outdated.
func (sg *SchemaGate) submitIfValid(ctx context.Context, w groupcommit.Write, version uint64) (command.Result, error) {
	schemas, err := sg.current.Get(sg.state, func(v command.View) (*valueschema.Set, error) { return sg.compiled.Read(v) })
	if err == nil && putsAny(w.Command, schemas.Covers) {
		err = validation{sg.state, schemas}.checkWrite(ctx, &w)
	}
	if v, ok := err.(*command.Violation); ok {
		if !core.HasResultOf(sg.state, w.Once) { // a repetition writes nothing, and must get the original result
			return command.Result{Err: v.Unwrap()}, nil
		}
	} else if err != nil {
		return command.Result{}, err
	}
	w.SchemaVersion = version
	return sg.gate.submit(ctx, w)
}
