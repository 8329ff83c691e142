package http

import (
	"context"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/provenance"
)

func (a *ACL) isGuarded() bool { return a != nil && a.Guarded }

// ConfirmACLMode returns the mode that follows from the node's flags and the cluster's current state, regardless of
// ACL.Guarded. It returns "" if it cannot tell yet.
func (s *Server) ConfirmACLMode(ctx context.Context) command.ACLMode {
	if _, err := s.unguarded.Read(ctx, command.ReadOptions{Mode: command.ReadConsistent}, func(command.View) error { return nil }); err != nil {
		return ""
	}
	mode := s.configuredACLMode()
	if mode == command.ACLOff { // a new cluster records its mode only with its first token or key
		_, err := s.unguarded.RenewSession(provenance.WithProof(ctx, provenance.Proof{Secret: NewUUID()}), NewUUID())
		if !ignoresToken(err) {
			return ""
		}
	}
	return mode
}
