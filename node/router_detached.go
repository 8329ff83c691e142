package node

import (
	"context"

	"github.com/holdfast-db/holdfast/command"
)

// newLeader is the leader of the newest epoch, as a detached learner knows it.
type newLeader struct {
	leaderInTerm
	addr string
}

// detachedWrite is the key of the context value that withDetachedWrite sets.
type detachedWrite struct{}

// withDetachedWrite reports whether this learner is detached and may forward c. If so, the router sends
// the requests with the returned context to the new leader.
//
// That leader must first know of the lost writes, so that it reuses none of their revisions and keeps their
// restrictions. Locks and sessions are never forwarded: a client that could renew its session would keep
// trusting a lock that only this replica has.
func (rt *router) withDetachedWrite(ctx context.Context, c command.Command) (context.Context, bool) {
	if rt.facts.newLeader.Load() == nil || !rt.facts.lossSettled.Load() || command.EdgeIn(ctx) != nil || len(acquiredLocks(c)) > 0 {
		return ctx, false
	}
	switch withoutOnce(c).(type) {
	case *command.Put, *command.PutMany, *command.Delete, *command.DeleteTree, *command.Txn:
		return context.WithValue(ctx, detachedWrite{}, true), true
	}
	return ctx, false
}

// newLeaderFor returns the new leader if ctx comes from withDetachedWrite, and otherwise nil.
func (rt *router) newLeaderFor(ctx context.Context) *newLeader {
	if l := rt.facts.newLeader.Load(); l != nil && ctx.Value(detachedWrite{}) != nil {
		return l
	}
	return nil
}
