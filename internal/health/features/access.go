package features

import (
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/condition"
)

// Restrictions returns the conditions of the restrictions that an upgrade or a recovery may have lifted.
func Restrictions(status command.ACLStatus, lost command.LostSecurity) []command.Condition {
	var l condition.List
	if status.Assumed {
		l.Add(condition.ACLsAssumedOff, condition.Cluster, "")
	}
	l.AddFor(status.DenyingNodes, condition.ACLModesDiffer, condition.Cluster, "the cluster's ACL mode is allow, so clients need a token only at %s")
	if status.LostMode != "" {
		l.Add(condition.ACLModeLost, condition.Cluster, "the nodes that had the mode %s keep it, but the others are in the mode %s", status.LostMode, status.Mode)
	}
	var records []string
	for _, r := range lost.Records {
		records = append(records, r.Description)
	}
	if lost.Truncated {
		records = append(records, "records that the leader has logged")
	}
	l.AddFor(records, condition.SecurityChangesLost, condition.Cluster, "%s")
	for _, site := range lost.KeyLimited {
		l.Add(condition.SitePolicyLost, condition.Site(site), "")
	}
	return l
}
