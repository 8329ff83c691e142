package sites

import "github.com/holdfast-db/holdfast/command"

// gains says in which ways a change of a policy lets sites do more.
type gains struct {
	wider bool // in any way
	// keys is set if a widened site gets more keys, and byLabel if a label selects its old or its new policy.
	keys, byLabel bool
	writes        bool // a rule for writes is lifted
	// exposes is set if the change gives a site the keys of another, and undoesNarrowing is as in gainMeter.
	exposes, undoesNarrowing bool
}

// needsForce reports whether an operator must allow the gains. Those that a change names need no permission, unless
// the cluster denies by default. change is nil for the removal of a policy.
func (g gains) needsForce(change *command.SitePolicyChange, deniesByDefault bool) bool {
	switch {
	case g.byLabel, g.exposes, g.undoesNarrowing:
		return true
	case g.wider && deniesByDefault:
		return true
	case g.keys && !change.NamesKeys():
		return true
	case g.writes && !change.NamesWrites():
		return !change.NamesKeys() || change.Replace
	}
	return false
}

// statesGain reports whether change, which may be nil, names all that a site gains when its policy goes from was to is.
func statesGain(change *command.SitePolicyChange, site string, was, is *command.SitePolicy) bool {
	if change == nil { // Removing a policy states that its limits on writes end, but not which keys the site then gets.
		return was.Subset(site).Includes(is.Subset(site))
	}
	namesKeys := change.NamesKeys() && ((is != nil && is.Unrestricted) || !is.Subset(site).Covers(""))
	keys := namesKeys || was.Subset(site).Includes(is.Subset(site))
	writes := change.NamesWrites() || (namesKeys && !change.Replace) || was.Writable(site).Includes(is.Writable(site))
	history := change.HistoryAge != nil || was.HistoryLimit() == 0 || was.HistoryLimit() == is.HistoryLimit()
	return keys && writes && history
}
