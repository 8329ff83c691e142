package request

import "github.com/holdfast-db/holdfast/command"

// rememberIfEarly applies command.UnlockEarly to the release of a lock whose session does not exist. A session that
// exists needs no such record, because the one request that creates it has already been applied.
func (a *admission) rememberIfEarly() error {
	unlock, ok := a.w.Command.(*command.Unlock)
	if !ok || a.w.Once != "" || a.state.HasSession(unlock.Session) {
		return nil
	}
	p, _, err := command.DecodeProposal(a.w.Encoded)
	if err == nil {
		p.Command = command.UnlockEarly(unlock)
		Amend(&a.w, &p)
	}
	return err
}
