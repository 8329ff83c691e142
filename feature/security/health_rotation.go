package security

import (
	"slices"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/condition"
)

// finishedNote is how long the end of a rotation is reported.
const finishedNote = 24 * time.Hour

// awaitsReports reports whether some members may not have had the time to report to a new leader.
func (t Trust) awaitsReports(members []peer) bool {
	return t.Leading < reportTime && slices.ContainsFunc(members, func(p peer) bool { return !p.reported })
}

func (t Trust) hasAllEdges() bool { return !t.HasEdges || len(t.Edges.Edges) > 0 }

// addRotation finds the nodes that the removal of an old cluster secret could cut off. A node without a
// report is among them.
func (t Trust) addRotation(l *condition.List, members, all []peer) {
	i := slices.IndexFunc(members, func(p peer) bool { return p.hasSecret() && len(p.Authorities) > 1 })
	if i < 0 || t.awaitsReports(members) {
		return
	}
	pending := namesOf(all, func(p peer) bool {
		return slices.Index(p.Authorities, members[i].Authorities[0]) != 0
	})
	l.AddFor(pending, condition.RotationPending, condition.Cluster, "%s")
	if pending == nil && t.hasAllEdges() {
		l.Add(condition.RotationReady, condition.Cluster, "")
	}
}

// addJoinTokens names the join tokens that the removal of an old cluster secret will void.
func (t Trust) addJoinTokens(l *condition.List) {
	for _, token := range t.JoinTokens {
		if token.IsUsable(t.Now) && token.Authority != t.CAs.Trusted[0] {
			l.Add(condition.JoinTokenOutdated, condition.Named(token.ID), "the token is for a new %s at site %s", token.Role, token.Site)
		}
	}
}

// hasListedCAs reports whether p has reported all its CAs. An edge of an earlier release reports only the first, and no name.
func (p peer) hasListedCAs() bool { return p.Name != "" }

func (t Trust) trustsRemovedCA(p peer) bool {
	return slices.ContainsFunc(p.Authorities, t.CAs.HasRemoved)
}

// isRotationFinished reports whether a CA was removed, and every node has reported that it does not trust it.
func (t Trust) isRotationFinished() bool {
	_, all := t.peers()
	inDoubt := func(p peer) bool { return !p.hasListedCAs() || t.trustsRemovedCA(p) }
	return len(t.CAs.Removed) > 0 && t.hasAllEdges() && !slices.ContainsFunc(all, inDoubt)
}

// addRemoval names the nodes that may still trust a removed CA, or else reports the end of the rotation.
func (t Trust) addRemoval(l *condition.List, members, all []peer) {
	if len(t.CAs.Removed) == 0 {
		return
	}
	inDoubt := t.CAs.Finished.IsZero() && !t.awaitsReports(members)
	for _, p := range all {
		switch {
		case t.trustsRemovedCA(p):
			l.Add(condition.RotationUnfinished, p.node, "by its last report, the node trusts a removed CA")
		case inDoubt && !p.hasListedCAs() && p.connected:
			l.Add(condition.RotationUnfinished, p.node, "the node cannot be asked, because it or its upstream runs an earlier release")
		case inDoubt && !p.hasListedCAs():
			l.Add(condition.RotationUnfinished, p.node, "the node cannot be asked, because it is not connected")
		}
	}
	isRecent := !t.CAs.Finished.IsZero() && t.Now.Sub(t.CAs.Finished) < finishedNote
	isExposed := func(l command.Lockout) bool { return slices.ContainsFunc(t.CAs.Trusted, l.Exposes) }
	isNeededAgain := len(t.CAs.Trusted) > 1 || slices.ContainsFunc(t.Lockouts, isExposed)
	if isRecent && !isNeededAgain && !slices.ContainsFunc(all, t.trustsRemovedCA) {
		l.Add(condition.RotationFinished, condition.Cluster, "")
	}
}
