package http

import (
	"cmp"
	"context"
	"io"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/http/internal/guard"
)

// untilEnforced is the Store of the requests that begin while ACLs are off. They can neither read nor write
// once ACLs are on, for example because a new node has received its first state while they were waiting.
type untilEnforced struct {
	guard.Store
	s *Server
}

// errIfEnforcing returns the error for such a request, or nil if ACLs are still off.
func (s *Server) errIfEnforcing() error {
	if s.checksTokens() {
		return command.ErrNotReady.With("it has begun to enforce ACLs, so repeat the request")
	}
	return nil
}

// Propose implements guard.Store.
func (u *untilEnforced) Propose(ctx context.Context, c command.Command) (command.Result, error) {
	if err := u.s.errIfEnforcing(); err != nil {
		return command.Result{}, err
	}
	return u.Store.Propose(ctx, c)
}

// Read implements guard.Store.
func (u *untilEnforced) Read(ctx context.Context, o command.ReadOptions, fn func(command.View) error) (command.ReadInfo, error) {
	info, err := u.Store.Read(ctx, o, fn)
	return info, cmp.Or(u.s.errIfEnforcing(), err)
}

// WriteSnapshot implements guard.Store. Export needs no such check, because its revision comes from a Read.
func (u *untilEnforced) WriteSnapshot(ctx context.Context, begin func(revision uint64) io.Writer) error {
	var refused error
	err := u.Store.WriteSnapshot(ctx, func(revision uint64) io.Writer {
		if refused = u.s.errIfEnforcing(); refused != nil {
			return io.Discard
		}
		return begin(revision)
	})
	return cmp.Or(refused, err)
}
