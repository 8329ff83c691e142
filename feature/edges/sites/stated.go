package sites

import (
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/command/siterules"
)

// statesWrites reports whether change, which may be nil, says which keys the sites may change.
func statesWrites(change *command.SitePolicyChange) bool {
	return change.NamesWrites() || (change.NamesKeys() && !change.Replace)
}

// statesPolicy reports whether a change of labels names the policy that a site gets in place of was. The default policy
// holds the sites that no operator has vouched for, so a label does not state that a site leaves it.
func statesPolicy(change *command.LabelChange, site string, was, is *command.SitePolicy) bool {
	if was == nil || was.Site == "*" || is.Subset(site).Covers("") {
		return false
	}
	_, required := siterules.SplitSiteSelector(is.Site)
	for key := range change.Set {
		if required[key] != "" {
			return true
		}
	}
	return false
}

// statesGain reports whether change, which may be nil, names all that a site gains when its policy goes from was to is.
func statesGain(change *command.SitePolicyChange, site string, was, is *command.SitePolicy) bool {
	if change == nil { // Removing a policy states that its limits on writes end, but not which keys the site then gets.
		return was.Subset(site).Includes(is.Subset(site))
	}
	namesKeys := change.NamesKeys() && ((is != nil && is.Unrestricted) || !is.Subset(site).Covers(""))
	namesKeys = namesKeys || (change.NoKeys != nil && change.Site == site) // It gives that site its keys back.
	keys := namesKeys || was.Subset(site).Includes(is.Subset(site))
	writes := change.NamesWrites() || (namesKeys && !change.Replace) || was.Writable(site).Includes(is.Writable(site))
	history := change.HistoryAge != nil || was.HistoryLimit() == 0 || was.HistoryLimit() == is.HistoryLimit()
	return keys && writes && history
}
