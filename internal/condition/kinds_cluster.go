package condition

import (
	"time"

	"github.com/holdfast-db/holdfast/command"
)

// The kinds that concern the members, the edges and the links between them.
var (
	NoQuorum = declare(Kind{
		Code: "no_quorum", Severity: command.SeverityCritical, Area: "quorum", Alert: "HoldfastNoLeader", For: 30 * time.Second,
		Summary: "the reporting node reaches no leader, so writes there fail",
		Remedy:  "ask another voter; if none has a leader, start a majority of the voters, or repair the network between them; if the home site is lost for good, run holdfast recover",
	})
	WritesFail = declare(Kind{
		Code: "writes_fail", Severity: command.SeverityCritical, Area: "quorum", Alert: "HoldfastWritesFail", For: 30 * time.Second,
		Summary:     "writes fail, because too few voters can store them",
		Remedy:      "start the voters that are down, and free some space on full disks or repair failed ones, until a majority works",
		ExplainedBy: []*Kind{NoQuorum},
	})
	VoterUnreachable = declare(Kind{
		Code: "voter_unreachable", Severity: command.SeverityCritical, Area: "members", Alert: "HoldfastVoterMissing", For: 2 * time.Minute,
		Summary:     "the voter is down or cut off",
		Remedy:      "start the node or repair its network link; if its host or disk is lost for good, replace the node",
		ExplainedBy: []*Kind{NoQuorum},
	})
	LearnerUnreachable = declare(Kind{
		Code: "learner_unreachable", Severity: command.SeverityWarning, Area: "members", Alert: "HoldfastLearnerUnreachable", For: 5 * time.Minute,
		Summary:     "the learner has no contact with a leader",
		Remedy:      "check that the learner and the voters are running, and repair the link between them, or its MTU if the peer port is open; meanwhile, only stale reads work there",
		ExplainedBy: []*Kind{NoQuorum, SiteUnreachable, ForeignNode, ReadmissionNeeded, CertificateInvalid, NodeRefused},
	})
	SiteUnreachable = declare(Kind{
		Code: "site_unreachable", Severity: command.SeverityWarning, Area: "links", Alert: "HoldfastEdgeSiteUnreachable", For: 10 * time.Minute,
		Summary:     "the site's edges have no contact with the cluster",
		Remedy:      "start the site's edges, or repair its link, or the link's MTU if the peer port is open; meanwhile, only stale reads work there",
		ExplainedBy: []*Kind{NoQuorum, ForeignNode, ReadmissionNeeded, NodeRefused},
	})
	EdgeUnreachable = declare(Kind{
		Code: "edge_unreachable", Severity: command.SeverityWarning, Area: "members", Alert: "HoldfastEdgeUnreachable", For: 30 * time.Minute,
		Summary:     "the edge is down or cut off, although other edges of its site are connected",
		Remedy:      "start the edge, or remove it with holdfast nodes remove",
		ExplainedBy: []*Kind{NoQuorum, SiteUnreachable, ForeignNode, ReadmissionNeeded},
	})
	EdgeCloned = declare(Kind{
		Code: "edge_cloned", Severity: command.SeverityCritical, Area: "members", Alert: "HoldfastEdgeCloned", For: time.Minute, Private: true,
		Summary: "two running hosts use the edge's identity, so no write can be confirmed at its site",
		Remedy:  "stop one of the hosts, or add it as a new edge with a name of its own",
	})
	SiteSplit = declare(Kind{
		Code: "site_split", Severity: command.SeverityWarning, Area: "links",
		Summary: "several edges of the site fetch from members, which multiplies its WAN traffic",
		Remedy:  "check that the site's edges can reach each other at their --advertise-raft addresses",
	})
	LinkFaulty = declare(Kind{
		Code: "link_faulty", Severity: command.SeverityWarning, Area: "links", Alert: "HoldfastLinkFaulty", For: 5 * time.Minute,
		Summary:     "a link to another running member loses messages",
		Remedy:      "check the network and the firewalls between the two nodes",
		ExplainedBy: []*Kind{NoQuorum, VoterUnreachable, LearnerUnreachable, ReplicationPaused, DiskFailed},
	})
	ReplicationStalled = declare(Kind{
		Code: "replication_stalled", Severity: command.SeverityCritical, Area: "lag", Alert: "HoldfastReplicationStalled", For: time.Minute,
		Summary:     "the node responds, but its Raft log does not advance",
		Remedy:      "read the logs of the leader and the node",
		ExplainedBy: []*Kind{NoQuorum, LinkFaulty, DiskFailed, DiskFull},
	})
	NotJoined = declare(Kind{
		Code: "not_joined", Severity: command.SeverityCritical, Area: "members", Alert: "HoldfastNodeNotReady", For: 5 * time.Minute,
		Summary:     "the node has not joined a cluster yet",
		Remedy:      "start the voters, and check the node's --join, --bootstrap-expect and data volume",
		ExplainedBy: []*Kind{StartedWithoutData, CertificateInvalid, NodeRefused},
	})
	JoinRejected = ofPeer(Kind{
		Code: "join_rejected", Severity: command.SeverityWarning, Area: "members",
		Summary: "a new node has tried to join, and was rejected",
		Remedy:  "correct the node's flags or join token and start it again, or stop it",
	})
	VersionsDiffer = declare(Kind{
		Code: "versions_differ", Severity: command.SeverityWarning, Area: "versions", Alert: "HoldfastVersionsDiffer", For: time.Hour,
		Summary: "the members run different versions",
		Remedy:  "finish the rolling upgrade",
	})
	CheckFailed = declare(Kind{
		Code: "check_failed", Severity: command.SeverityWarning, Area: "members", Private: true,
		Summary:     "a health check could not run, so problems may be missing from this list",
		Remedy:      "try again; if the check keeps failing, read the leader's log",
		ExplainedBy: []*Kind{NoQuorum},
	})
)

// StopsWrites reports whether c says that writes fail.
func StopsWrites(c command.Condition) bool {
	return NoQuorum.Is(c) || WritesFail.Is(c) || DataFull.Is(c)
}

// IsUnreachable reports whether c says that a node is down or cut off.
func IsUnreachable(c command.Condition) bool {
	return VoterUnreachable.Is(c) || LearnerUnreachable.Is(c) || EdgeUnreachable.Is(c)
}
