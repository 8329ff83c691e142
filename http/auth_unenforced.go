package http

import (
	"cmp"
	"context"
	"io"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/http/internal/guard"
)

// untilEnforced is the Store of the requests that begin while ACLs are off. They can neither read nor write
// once ACLs are on, for example because a new node has received its first state while they were waiting.
// It does not embed the Store, so a new method does not compile until it is handled here.
type untilEnforced struct {
	store guard.Store
	s     *Server
}

// errIfEnforcing returns the error for such a request, or nil if ACLs are still off.
func (s *Server) errIfEnforcing() error {
	if s.ChecksTokens() {
		return command.ErrNotReady.With("it has begun to enforce ACLs, so repeat the request")
	}
	return nil
}

// Propose implements guard.Store.
func (u *untilEnforced) Propose(ctx context.Context, c command.Command) (command.Result, error) {
	if err := u.s.errIfEnforcing(); err != nil {
		return command.Result{}, err
	}
	return u.store.Propose(ctx, c)
}

// Read implements guard.Store.
func (u *untilEnforced) Read(ctx context.Context, o command.ReadOptions, fn func(command.View) error) (command.ReadInfo, error) {
	info, err := u.store.Read(ctx, o, fn)
	return info, cmp.Or(u.s.errIfEnforcing(), err)
}

// WriteSnapshot implements guard.Store.
func (u *untilEnforced) WriteSnapshot(ctx context.Context, begin func(revision uint64) io.Writer) error {
	var refused error
	err := u.store.WriteSnapshot(ctx, func(revision uint64) io.Writer {
		if refused = u.s.errIfEnforcing(); refused != nil {
			return io.Discard
		}
		return begin(revision)
	})
	return cmp.Or(refused, err)
}

// Export implements guard.Store.
func (u *untilEnforced) Export(ctx context.Context, prefix string, revision uint64, fn func(command.Record) error) error {
	return u.store.Export(ctx, prefix, revision, func(rec command.Record) error {
		if err := u.s.errIfEnforcing(); err != nil {
			return err
		}
		return fn(rec)
	})
}

// Restore implements guard.Store. uploadBody repeats the check while the file arrives, and the node afterwards.
func (u *untilEnforced) Restore(ctx context.Context, snapshotFile io.Reader) (uint64, error) {
	if err := u.s.errIfEnforcing(); err != nil {
		return 0, err
	}
	return u.store.Restore(ctx, snapshotFile)
}

// RenewSession implements guard.Store.
func (u *untilEnforced) RenewSession(ctx context.Context, id string) (command.Session, error) {
	if err := u.s.errIfEnforcing(); err != nil {
		return command.Session{}, err
	}
	return u.store.RenewSession(ctx, id)
}

// Waiters implements guard.Store.
func (u *untilEnforced) Waiters(ctx context.Context) command.Waiters {
	all := u.store.Waiters(ctx)
	if u.s.ChecksTokens() {
		all.ByKey = nil
	}
	return all
}

// AwaitWrite implements guard.Store. Like Watch and NoteWaiter, it neither reveals nor changes data.
func (u *untilEnforced) AwaitWrite(ctx context.Context, res command.Result) bool {
	return u.store.AwaitWrite(ctx, res)
}

// Watch implements guard.Store.
func (u *untilEnforced) Watch(t command.Target) (changed <-chan struct{}, stop func()) {
	return u.store.Watch(t)
}

// NoteWaiter implements guard.Store.
func (u *untilEnforced) NoteWaiter(key string, w command.Waiter) func(time.Duration) {
	return u.store.NoteWaiter(key, w)
}
