package condition

import (
	"time"

	"github.com/holdfast-db/holdfast/command"
)

// reportable holds the codes that a node may report to another. The value is true if the subject is a third node or site.
var reportable = map[string]bool{}

func ofNode(k Kind) *Kind {
	reportable[k.Code] = false
	return declare(k)
}

func ofPeer(k Kind) *Kind {
	reportable[k.Code] = true
	return declare(k)
}

// The kinds that concern a node's host.
var (
	DiskFailed = ofNode(Kind{
		Code: "disk_failed", Severity: command.SeverityCritical, Area: "disks", Alert: "HoldfastDiskDown", For: time.Minute,
		Summary:     "the node's disk has failed or does not respond",
		Remedy:      "read the node's log and the kernel log, and repair the disk; a learner or an edge then recovers by itself; if you replace the disk, keep the old data directory, which may be the only copy of some data",
		ExplainedBy: []*Kind{ReplicaReplacing},
	})
	DiskFull = ofNode(Kind{
		Code: "disk_full", Severity: command.SeverityCritical, Area: "disks", Alert: "HoldfastDiskFull", For: time.Minute,
		Summary: "the node's disk is full",
		Remedy:  "free some space, or enlarge the disk",
	})
	DiskLow = ofNode(Kind{
		Code: "disk_low", Severity: command.SeverityWarning, Area: "disks", Alert: "HoldfastDiskFilling", For: 30 * time.Minute,
		Summary:     "the node is running out of disk space",
		Remedy:      "free some space, or enlarge the disk",
		ExplainedBy: []*Kind{DiskFull, DiskFailed, PrefixesTooLarge},
	})
	PrefixesTooLarge = ofNode(Kind{
		Code: "prefixes_too_large", Severity: command.SeverityWarning, Area: "disks", Alert: "HoldfastEdgeProblem", For: 10 * time.Minute, Private: true,
		Summary: "the edge has no room for the prefixes that its site has gained",
		Remedy:  "free some space, enlarge the disk, or narrow the site's policy",
	})
	DiskSlow = ofNode(Kind{
		Code: "disk_slow", Severity: command.SeverityWarning, Area: "disks", Alert: "HoldfastDiskSlow", For: 5 * time.Minute,
		Summary: "the node's disk is slow",
		Remedy:  "move the data directory to a faster or dedicated disk",
	})
	IdentityMissing = ofNode(Kind{
		Code: "identity_missing", Severity: command.SeverityWarning, Area: "disks", Alert: "HoldfastEdgeProblem", For: 10 * time.Minute,
		Summary:     "the edge's data directory has lost its identity file",
		Remedy:      "make sure that the data volume is mounted and writable, and restart the edge while it has a link",
		ExplainedBy: []*Kind{DiskFailed},
	})
	OpenFilesLow = ofNode(Kind{
		Code: "open_files_low", Severity: command.SeverityWarning, Area: "limits", Alert: "HoldfastFileDescriptorsLow", For: 5 * time.Minute,
		Summary: "the node may run out of file descriptors, and then rejects clients",
		Remedy:  "raise LimitNOFILE (ulimit -n), or find the client that leaves connections open",
	})
	AddressSpaceLow = ofNode(Kind{
		Code: "address_space_low", Severity: command.SeverityWarning, Area: "limits",
		Summary: "the node has little address space to map its state file",
		Remedy:  "set LimitAS (ulimit -v) to unlimited",
	})
	PortUnusable = ofNode(Kind{
		Code: "port_unusable", Severity: command.SeverityWarning, Area: "ports",
		Summary: "a port of the node does not work as configured",
		Remedy:  "bring the address up or repair the file on the node's host, or correct the flag and restart the node",
	})
	ClockWrong = ofNode(Kind{
		Code: "clock_wrong", Severity: command.SeverityWarning, Area: "clocks", Alert: "HoldfastClockSkew", For: 10 * time.Minute,
		Summary: "the node's clock disagrees with the cluster's",
		Remedy:  "set the clock that is wrong, and run NTP on its host",
	})
	CertificateInvalid = ofNode(Kind{
		Code: "certificate_invalid", Severity: command.SeverityCritical, Area: "certificates", Alert: "HoldfastCertificateExpiring", For: 15 * time.Minute,
		Summary: "the node's certificate has expired or is not yet valid, so other nodes reject it",
		Remedy:  "check the node's clock; if it is right, replace the certificate files, or with --tls auto run holdfast operator readmit at a voter",
	})
	CertificateExpiring = ofNode(Kind{
		Code: "certificate_expiring", Severity: command.SeverityWarning, Area: "certificates", Alert: "HoldfastCertificateExpiring", For: 15 * time.Minute,
		Summary:     "the node's certificate expires within a week",
		Remedy:      "replace the certificate files; with --tls auto, make sure that the node can reach a voter",
		ExplainedBy: []*Kind{ClockWrong},
	})
	CertificateNotRenewed = ofNode(Kind{
		Code: "certificate_not_renewed", Severity: command.SeverityWarning, Area: "certificates", Alert: "HoldfastCertificateNotRenewed", For: time.Hour,
		Summary:     "the node cannot obtain or renew its certificate",
		Remedy:      "check the node's cluster secret, join token or certificate files",
		ExplainedBy: []*Kind{CertificateExpiring, PortUnusable, DiskFailed, DiskFull},
	})
	SecretAtEdge = ofNode(Kind{
		Code: "secret_at_edge", Severity: command.SeverityWarning, Area: "certificates", Alert: "HoldfastEdgeProblem", For: 10 * time.Minute,
		Summary: "an edge holds the cluster secret",
		Remedy:  "restart the edge with a join token instead, and then replace the secret",
	})
	BackupNotResumed = declare(Kind{
		Code: "backup_not_resumed", Severity: command.SeverityWarning, Area: "backups",
		Summary: "the backup has not been set up again since the cluster was rebuilt",
		Remedy:  "run holdfast backup set --to NEW_LOCATION, and set initial-backup to it on each voter; to run without a backup, remove the initial-backup settings and restart the voters",
	})
	BackupOnDataDisk = declare(Kind{
		Code: "backup_on_data_disk", Severity: command.SeverityWarning, Area: "backups",
		Summary: "the backup would not survive the loss of the data disk",
		Remedy:  "check that the backup's volume is mounted, and run holdfast backup set --to LOCATION with a new location on other storage",
	})
)

// The kinds that concern a node's replica.
var (
	ReplicaDiverged = ofNode(Kind{
		Code: "replica_diverged", Severity: command.SeverityCritical, Area: "copies", Alert: "HoldfastCopyWrong", For: time.Minute,
		Summary: "the node's replica differs from the leader's",
		Remedy:  "wait for the node to repair itself with a full state transfer; unless the voters' disks were reverted, keep its log and report the bug",
	})
	ReplicaCorrupt = ofNode(Kind{
		Code: "replica_corrupt", Severity: command.SeverityCritical, Area: "copies", Alert: "HoldfastCopyWrong", For: time.Minute,
		Summary:     "the node's replica is corrupt, so reads of some keys may fail",
		Remedy:      "make sure that the node can reach another member to repair it, and check the disk",
		ExplainedBy: []*Kind{ReplicaReplacing},
	})
	ReplicaReplacing = ofNode(Kind{
		Code: "replica_replacing", Severity: command.SeverityCritical, Area: "copies", Alert: "HoldfastDiskDown", For: time.Minute,
		Summary: "the learner is replacing its corrupt or outdated replica, and gets no updates until then",
		Remedy:  "make sure that the learner can reach the voters and has room for a second copy; it then recovers by itself, so keep its data directory",
	})
	ReplicaRolledBack = ofNode(Kind{
		Code: "replica_rolled_back", Severity: command.SeverityWarning, Area: "copies", Alert: "HoldfastEdgeProblem", For: 10 * time.Minute,
		Summary:     "the edge is ahead of the recovered cluster",
		Remedy:      "keep the edge connected until it has synchronized",
		ExplainedBy: []*Kind{PrefixesLost, DiskFull, DiskFailed},
	})
	PrefixesLost = ofNode(Kind{
		Code: "prefixes_lost", Severity: command.SeverityWarning, Area: "lag", Alert: "HoldfastEdgeProblem", For: 10 * time.Minute, Private: true,
		Summary: "the edge serves stale keys, because a recovery lost their prefixes",
		Remedy:  "repeat the lost change of the site's policy",
	})
	ChangesSetAside = ofNode(Kind{
		Code: "changes_set_aside", Severity: command.SeverityWarning, Area: "copies",
		Summary: "the node has set aside changes that the cluster may have lost",
		Remedy:  "run holdfast recover to review and apply them, or holdfast recover --dismiss to give them up",
	})
	RevocationsUnsaved = ofNode(Kind{
		Code: "revocations_unsaved", Severity: command.SeverityWarning, Area: "access",
		Summary:     "the node has not stored some changes of tokens or policies",
		Remedy:      "restore the node's link, repair its disk, and resume it if it is paused",
		ExplainedBy: []*Kind{DiskFailed, DiskFull},
	})
	ACLsIgnored = declare(Kind{
		Code: "acls_ignored", Severity: command.SeverityCritical, Area: "access",
		Summary: "a node does not enforce the cluster's ACLs",
		Remedy:  "upgrade the node, or restart it with --acl",
	})
	ReplicationPaused = ofNode(Kind{
		Code: "replication_paused", Severity: command.SeverityWarning, Area: "lag", Alert: "HoldfastCopyStale", For: 2 * time.Minute,
		Summary: "replication to the node is paused",
		Remedy:  "run holdfast replica resume against the node when the pause is no longer needed",
	})
	NodeRefused = ofNode(Kind{
		Code: "node_refused", Severity: command.SeverityCritical, Area: "members",
		Summary:     "another node rejects this node",
		Remedy:      "read the logs of both nodes, because either may be at fault; meanwhile, keep this node's data",
		ExplainedBy: []*Kind{CertificateInvalid, ForeignNode, FencedNode, DroppedNode},
	})
	StartedWithoutData = ofNode(Kind{
		Code: "started_without_data", Severity: command.SeverityCritical, Area: "members", Alert: "HoldfastNodeNotReady", For: 5 * time.Minute,
		Summary: "the voter has started without its data, and waits for the cluster that has already formed",
		Remedy:  `mount its data volume and restart it, or start the voters that have data; if the data is lost, stop it and run holdfast recover`,
	})
	NodeProblem = ofNode(Kind{
		Code: "node_problem", Severity: command.SeverityWarning, Area: "copies", Alert: "HoldfastEdgeProblem", For: 10 * time.Minute, Private: true,
		Summary:     "a node that runs another version reports a problem",
		Remedy:      "read the node's log; holdfast nodes log NAME shows that of an edge",
		ExplainedBy: []*Kind{DiskFailed, DiskFull, ReplicaCorrupt},
	})
)

// outages returns the known reasons why a node does not follow the leader, followed by more.
func outages(more ...*Kind) []*Kind {
	return append([]*Kind{
		NoQuorum, VoterUnreachable, LearnerUnreachable, SiteUnreachable, EdgeUnreachable, NotJoined, LinkFaulty, ReplicationStalled,
		DiskFailed, DiskFull, CertificateInvalid, NodeRefused, FencedNode, StartedWithoutData,
		ReplicaDiverged, ReplicaCorrupt, ReplicaReplacing, ReplicationPaused, PrefixesLost,
	}, more...)
}

// The general symptoms, which are listed only if no cause is known.
var (
	NotReady = ofNode(Kind{
		Code: "node_not_ready", Severity: command.SeverityCritical, Area: "copies", Alert: "HoldfastNodeNotReady", For: 5 * time.Minute,
		Summary:     "the node is not ready to serve clients",
		Remedy:      "read the node's log; for a new node, start the other voters, and check --join and --bootstrap-expect",
		ExplainedBy: outages(),
	})
	ReplicaStale = ofNode(Kind{
		Code: "replica_stale", Severity: command.SeverityWarning, Area: "lag", Alert: "HoldfastCopyStale", For: 2 * time.Minute,
		Summary:     "the node's replica is stale",
		Remedy:      "check the node's link, --wan-rate and --catchup-rate",
		ExplainedBy: outages(NotReady, DiskSlow),
	})
	Degraded = ofNode(Kind{
		Code: "node_degraded", Severity: command.SeverityWarning, Area: "links",
		Summary:     "the node cannot commit writes or read the current state",
		Remedy:      "read the node's log; meanwhile, the node serves stale reads",
		ExplainedBy: outages(NotReady, DiskSlow, ReplicaStale),
	})
)

// The kinds that a member notices about nodes outside the cluster.
var (
	ForeignNode = ofPeer(Kind{
		Code: "foreign_node", Severity: command.SeverityCritical, Area: "members",
		Summary: "the node is " + command.ForeignNodeProblem,
		Remedy:  command.ForeignNodeRemedy,
	})
	DroppedNode = ofPeer(Kind{
		Code: "dropped_node", Severity: command.SeverityCritical, Area: "members",
		Summary: "the node is " + command.DroppedNodeProblem,
		Remedy:  command.DroppedNodeRemedy,
	})
	MemberCopied = ofPeer(Kind{
		Code: "member_copied", Severity: command.SeverityWarning, Area: "members",
		Summary: "two processes run with the node's identity, and one of them is rejected",
		Remedy:  "run the node at only one of the two addresses; to test a backup, use holdfast recover --drill",
	})
	FencedNode = ofPeer(Kind{
		Code: "fenced_node", Severity: command.SeverityWarning, Area: "members",
		Summary: "the node is from before a recovery, and may have the only copy of acknowledged writes",
		Remedy:  "run holdfast rejoin on the node, which saves those writes for holdfast recover --from; to give them up, stop the node and run holdfast recover --dismiss; to undo an unwanted rebuild, run holdfast recover --reclaim",
	})
	CompetingHome = ofPeer(Kind{
		Code: "rival_home", Severity: command.SeverityCritical, Area: "members",
		Summary: "two sites were promoted independently",
		Remedy:  "choose the site to keep, stop the nodes that follow the other, and run holdfast rejoin for each of them",
	})
)

// The kinds that concern locks after a recovery. Only the leader knows them.
var (
	LocksPaused = declare(Kind{
		Code: "locks_paused", Severity: command.SeverityWarning, Area: "locks",
		Summary: "locks are paused, because " + command.LockPauseReason,
		Remedy:  "stop the earlier holders, and run holdfast operator lock-pause end",
	})
	LocksWithheld = declare(Kind{
		Code: "locks_withheld", Severity: command.SeverityWarning, Area: "locks", Private: true,
		Summary: "some locks are paused until an operator ends the pause, because their earlier holders may still be running",
		Remedy:  "stop the earlier holders, and run holdfast operator lock-pause end",
	})
	LocksUnknown = declare(Kind{
		Code: "locks_unknown", Severity: command.SeverityWarning, Area: "locks",
		Summary: "the locks in some lost writes are unknown",
		Remedy:  command.UnknownLocksRemedy,
	})
	LocksUnprotected = declare(Kind{
		Code: "locks_unprotected", Severity: command.SeverityWarning, Area: "locks", Private: true,
		Summary: "some locks were acquired in lost writes and reported too late, so they may have two holders",
		Remedy:  "stop their earlier holders; this warning ends an hour after the report",
	})
	JournalsUnheard = declare(Kind{
		Code: "journals_unheard", Severity: command.SeverityWarning, Area: "locks",
		Summary: command.UnheardJournals,
		Remedy:  command.UnheardJournalsRemedy,
	})
	RevisionUnreached = declare(Kind{
		Code: "revision_unreached", Severity: command.SeverityCritical, Area: "locks",
		Summary: "a lost revision exceeds the limits for automatic jumps, so fencing tokens may go back",
		Remedy:  "run holdfast operator advance-revision --after-rev REVISION, or holdfast operator lock-pause end if the cluster never had that revision",
	})
)
