package http

import (
	"context"
	"errors"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/provenance"
)

// isLeaderIgnoringTokens reports the leader's answer to askLeaderAboutTokens. Until it has one, it uses the
// answer from before the restart, so that a site that is cut off keeps serving.
func (s *Server) isLeaderIgnoringTokens() bool {
	answer, notes := s.enforcement.ofLeader.Load(), s.cfg.ACL.Notes
	return answer == leaderIgnoresTokens || (answer == 0 && notes != nil && notes.ACLNote() == command.ACLsIgnored)
}

// updateACLNote rules out a downgrade that would expose this node's keys even with unchanged flags. It also
// rules out any downgrade of a member once ACLs are settled, because a member that lost its flag could lead.
func (s *Server) updateACLNote() error {
	last, notes := s.enforcement.cached.Load(), s.cfg.ACL.Notes
	var note command.ACLNote
	switch {
	case last == nil || notes == nil:
		return nil
	case last.mode == "" && s.isLeaderIgnoringTokens():
		note = command.ACLsIgnored
	case last.mode == "" && s.enforcement.ofLeader.Load() == 0:
		return nil
	case last.mode.Compare(s.cfg.ACL.flags()) > 0, last.settled && !s.IsEdge():
		note = command.ACLsRequired
	}
	if note == notes.ACLNote() {
		return nil
	}
	return notes.SetACLNote(note)
}

// The values of enforcement.ofLeader.
const (
	leaderChecksTokens = iota + 1
	leaderIgnoresTokens
)

// RefreshACLMode tries to learn the mode if it is unknown, and notes it for the next start. It needs ACL.View.
func (s *Server) RefreshACLMode(ctx context.Context) {
	s.ACLMode() // logs a change, even if no request arrives
	if last := s.enforcement.cached.Load(); last != nil && last.mode == "" {
		s.askLeaderAboutTokens(ctx)
	}
	if err := s.updateACLNote(); err != nil {
		s.log.Debug("cannot note the state of ACLs in the data directory", "error", err)
	}
}

// LeaderChecksTokens reports whether the leader enforces ACLs, if RefreshACLMode has found that out.
func (s *Server) LeaderChecksTokens() (checks, known bool) {
	answer := s.enforcement.ofLeader.Load()
	return answer == leaderChecksTokens, answer != 0 || s.isLeaderIgnoringTokens()
}

// askLeaderAboutTokens finds out whether the leader checks tokens, because the state of an earlier version
// does not say whether ACLs are on. It tries to renew a random session with a random token. A leader
// that checks tokens rejects the token, and any other does not find the session.
func (s *Server) askLeaderAboutTokens(ctx context.Context) {
	leads := func() bool { return s.status.Status().State == "Leader" }
	if s.enforcement.ofLeader.Load() != 0 || leads() {
		return
	}
	_, err := s.unguarded.RenewSession(provenance.WithProof(ctx, provenance.Proof{Secret: NewUUID()}), NewUUID())
	switch {
	case command.ReasonOf(err) == command.ReasonUnknownToken:
		s.enforcement.ofLeader.Store(leaderChecksTokens)
		s.log.Warn("the cluster enforces ACLs, so this node serves only requests with a token until the voters have recorded the ACL mode")
	case ignoresToken(err) && !leads():
		s.enforcement.ofLeader.Store(leaderIgnoresTokens)
		s.log.Warn("the cluster has ACL tokens, but its leader does not enforce them, so neither does this node")
	}
}

// ignoresToken reports whether the result of renewing a random session with a random token shows that the leader checks no tokens.
func ignoresToken(err error) bool {
	isRefusal := errors.Is(err, command.ErrSessionNotFound) || errors.Is(err, command.ErrForbidden)
	return isRefusal && command.ReasonOf(err) != command.ReasonUnknownToken
}
