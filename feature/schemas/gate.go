package schemas

import (
	"context"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/schemas/valueschema"
	"github.com/holdfast-db/holdfast/node"
)

// Gate is the leader's admission step for schemas. The node runs it when State has all schemas that precede the
// write in the log, and again if they change before the write is appended.
type Gate struct {
	State       node.State
	HasResultOf func(onceKey string) bool // see node.Node.HasResultOf

	compiled valueschema.Cache
	current  node.SettingsCache[*valueschema.Set]
}

// Admit refuses a write that violates a schema. A write to a document gets a hold, for which the next one waits.
func (g *Gate) Admit(ctx context.Context, w node.Write) (node.Write, node.Hold, error) {
	schemas, err := g.current.Get(g.State, func(v command.View) (*valueschema.Set, error) { return g.compiled.Read(v) })
	if err != nil || (!coversAny(schemas, w.Command) && !schemas.ChangesDocuments(w.Command)) {
		return w, nil, err
	}
	ctx, cancel := w.UntilExpiry(ctx)
	defer cancel()
	unlock, err := schemas.LockDocuments(ctx, w.Command)
	if err != nil {
		return w, nil, err
	}
	violations, err := validation{g.State, schemas}.checkWrite(ctx, &w)
	if err == nil && len(violations) == 0 {
		return w, unlocker(unlock), nil
	}
	unlock()
	if err == nil && !g.HasResultOf(w.Once) { // a repetition writes nothing, and must get the original result
		err = node.Refuse(violations...)
	}
	return w, nil, err
}

type unlocker func()

// Release implements node.Hold.
func (unlock unlocker) Release(error) { unlock() }

// coversAny reports whether a schema applies to an operation of c.
func coversAny(schemas *valueschema.Set, c command.Command) bool {
	for _, op := range command.ValidatedOps(c) {
		if schemas.Covers(op.Key) {
			return true
		}
	}
	return false
}
