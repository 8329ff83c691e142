package http

import "github.com/holdfast-db/holdfast/command"

// isLeaderIgnoringTokens reports the leader's answer to askLeaderAboutTokens. Until it has one, it uses the
// answer from before the restart, so that a site that is cut off keeps serving.
func (s *Server) isLeaderIgnoringTokens() bool {
	answer, notes := s.enforcement.ofLeader.Load(), s.cfg.ACL.Notes
	return answer == leaderIgnoresTokens || answer == 0 && notes != nil && notes.ACLNote() == command.ACLsIgnored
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
