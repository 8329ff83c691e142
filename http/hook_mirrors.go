package http

import (
	"context"

	"github.com/holdfast-db/holdfast/command"
)

// Mirrors is the part of the copying feature that the core's routes use.
type Mirrors interface {
	// Forward sends a write that failed with command.ErrMirrored to the cluster that owns the key. It returns
	// rejection if the write cannot be forwarded.
	Forward(x *Exchange, c command.Command, rejection error) error
	// Forwards reports whether Forward would try to send c.
	Forwards(x *Exchange, c command.Command) bool
	// Jobs lists the cluster's jobs, whatever the client may see.
	Jobs(ctx context.Context) ([]command.Job, error)
}

// SetMirrors must be called before Serve. Without it, there are no jobs, and no write is forwarded.
func (s *Server) SetMirrors(m Mirrors) { s.mirrors = m }

// Jobs returns the result of Mirrors.Jobs. It takes a round trip to the leader.
func (s *Server) Jobs(ctx context.Context) ([]command.Job, error) {
	if s.mirrors == nil {
		return nil, nil
	}
	return s.mirrors.Jobs(ctx)
}
