package siterules

import (
	"slices"

	"github.com/holdfast-db/holdfast/command/keyrecord"
)

// SiteGain describes what a site could hold or change under the policy next that it cannot under
// the policy now, or returns "" if it would gain nothing. Both policies may be nil.
func SiteGain(site string, now, next *SitePolicy) string {
	exceeds := func(s, limit keyrecord.Subset) bool {
		return slices.ContainsFunc(s, func(prefix string) bool { return !limit.Covers(prefix) })
	}
	switch {
	case exceeds(next.Subset(site), now.Subset(site)):
		return "hold more keys"
	case exceeds(next.Writable(site), now.Writable(site)):
		return "change more keys"
	case now.HistoryLimit() > 0 && (next.HistoryLimit() == 0 || next.HistoryLimit() > now.HistoryLimit()):
		return "hold more history"
	}
	return ""
}

// Writable returns the keys that a site may change under the policy, which may be nil.
func (p *SitePolicy) Writable(site string) keyrecord.Subset {
	switch {
	case p != nil && p.ReadOnly:
		return nil
	case p != nil && len(p.WritePrefixes) > 0:
		return (&SitePolicy{Prefixes: p.WritePrefixes}).Subset(site)
	}
	return p.Subset(site)
}
