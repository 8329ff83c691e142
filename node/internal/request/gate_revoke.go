package request

import (
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/fair"
)

// revokeIfForeign turns a write into a revocation if it destroys the session of another token, whose holder may not
// notice before its TTL has passed. That affects only a session that has used command.Lock, once all members can
// tell the difference. A session without a lock-delay has opted out.
func (a *admission) revokeIfForeign() error {
	w := &a.w
	destroy, ok := w.Command.(*command.SessionDestroy)
	caller := fair.UserOf(w.Author).Owner
	plainDestroy := ok && !destroy.Revoke
	if !plainDestroy || caller == 0 || w.Once != "" {
		return nil
	}
	s, creator, err := a.state.SessionWithCreator(destroy.ID) // the state machine reports an unreadable session
	owner := fair.UserOf(creator).Owner
	foreign := owner != 0 && owner != caller
	if err != nil || !foreign || s.LockDelay == 0 || s.Lifetime() == 0 {
		return nil
	}
	if p, _, err := command.DecodeProposal(w.Encoded); err == nil {
		p.Command = &command.SessionDestroy{ID: destroy.ID, Revoke: true, OnlyQueued: true}
		Amend(w, &p)
	}
	return nil
}
