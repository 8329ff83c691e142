package core

import (
	"context"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/provenance"
)

// NewLeader is the leader of the newest epoch, as a detached learner knows it.
type NewLeader struct {
	LeaderInTerm
	Addr string
}

// detachedWrite is the key of the context value that WithDetachedWrite sets.
type detachedWrite struct{}

// WithDetachedWrite reports whether this learner is detached and may forward c. If so, the router sends
// the requests with the returned context to the new leader.
//
// That leader must first know of the lost writes, so that it reuses none of their revisions and keeps their
// restrictions. Locks and sessions are never forwarded: a client that could renew its session would keep
// trusting a lock that only this replica has.
func (rt *Router) WithDetachedWrite(ctx context.Context, c command.Command) (context.Context, bool) {
	if rt.Facts.NewLeader.Load() == nil || !rt.Facts.LossReported.Load() || provenance.EdgeIn(ctx) != nil || len(AcquiredLocks(c)) > 0 {
		return ctx, false
	}
	switch WithoutOnce(c).(type) {
	case *command.Put, *command.PutMany, *command.Delete, *command.DeleteTree, *command.Txn, *command.Deploy, *command.DryRun:
		return context.WithValue(ctx, detachedWrite{}, true), true
	}
	return ctx, false
}

// newLeaderFor returns the new leader if ctx comes from WithDetachedWrite, and otherwise nil.
func (rt *Router) newLeaderFor(ctx context.Context) *NewLeader {
	if l := rt.Facts.NewLeader.Load(); l != nil && ctx.Value(detachedWrite{}) != nil {
		return l
	}
	return nil
}
