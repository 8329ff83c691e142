package condition

import (
	"time"

	"github.com/holdfast-db/holdfast/command"
)

// The kinds that concern the members, the edges and the links between them.
var (
	NoQuorum = declare(Kind{
		Code: "no_quorum", Severity: command.SeverityCritical, Area: "quorum", Alert: "HoldfastNoLeader", For: 30 * time.Second,
		Summary: "the voters have no leader, so writes fail",
		Remedy:  "start a majority of the voters, or repair the network between them",
	})
	VoterUnreachable = declare(Kind{
		Code: "voter_unreachable", Severity: command.SeverityCritical, Area: "members", Alert: "HoldfastVoterMissing", For: 5 * time.Minute,
		Summary:     "the voter is down or cut off",
		Remedy:      "start the node or repair its network link; if its host or disk is lost for good, replace the node",
		ExplainedBy: []*Kind{NoQuorum},
	})
	LearnerUnreachable = declare(Kind{
		Code: "learner_unreachable", Severity: command.SeverityWarning, Area: "members", Alert: "HoldfastLearnerUnreachable", For: 5 * time.Minute,
		Summary:     "the learner has no contact with a leader",
		Remedy:      "start the node, or repair its link to the voters; meanwhile, only stale reads work there",
		ExplainedBy: []*Kind{NoQuorum},
	})
	SiteUnreachable = declare(Kind{
		Code: "site_unreachable", Severity: command.SeverityWarning, Area: "links", Alert: "HoldfastEdgeSiteUnreachable", For: 10 * time.Minute,
		Summary:     "the site's edges have no contact with the cluster",
		Remedy:      "repair the site's link, or start its edges; meanwhile, only stale reads work there",
		ExplainedBy: []*Kind{NoQuorum},
	})
)
