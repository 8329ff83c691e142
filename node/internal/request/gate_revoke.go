package request

import (
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/fair"
	"github.com/holdfast-db/holdfast/node/groupcommit"
)

// revokeIfForeign turns w into a revocation if it destroys the session of another token, whose holder may not
// notice before its TTL has passed. That affects only a session that has used command.Lock, once all members can
// tell the difference. A session without a lock-delay has opted out.
func (wg *WriteGate) revokeIfForeign(w *groupcommit.Write) {
	destroy, ok := w.Command.(*command.SessionDestroy)
	caller := fair.UserOf(w.Author).Owner
	if !ok || destroy.Revoke || caller == 0 || w.Once != "" || wg.state.Level() < command.LevelFleets {
		return
	}
	s, creator, err := wg.state.SessionWithCreator(destroy.ID) // the state machine reports an unreadable session
	if owner := fair.UserOf(creator).Owner; err != nil || owner == 0 || owner == caller || s.LockDelay == 0 || s.Lifetime() == 0 {
		return
	}
	if p, _, err := command.DecodeProposal(w.Encoded); err == nil {
		p.Command = &command.SessionDestroy{ID: destroy.ID, Revoke: true, OnlyQueued: wg.state.Level() >= command.LevelLockRules}
		w.Encoded = command.AppendProposal(nil, &p)
		describe(w, p.Command)
	}
}
