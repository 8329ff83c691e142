package command

import "time"

// Hello is the handshake message that each node sends on every connection to another node. The
// dialing node also names the node that it expects. Either side rejects the connection if the
// cluster, the epoch or the identity does not match.
type Hello struct {
	ClusterID string `json:"cluster_id"` // empty if the node has never joined a cluster
	Epoch     uint64 `json:"epoch"`
	ID        string `json:"id"`
	Name      string `json:"name"`
	Site      string `json:"site"`
	RaftAddr  string `json:"raft_addr"` // the address that other nodes dial
	// Revision is the revision of the node's state, or 0 if the state is not open yet.
	Revision uint64 `json:"revision,omitempty"`
	// Starts counts how often a node has started with this data directory. It is 0 while the node
	// only queries its peers and has not opened the directory.
	Starts uint64 `json:"starts"`
	// Incarnation is a random value that each process generates. Two connections with the same
	// value come from the same process.
	Incarnation string `json:"incarnation"`
	// LastIndex is the last Raft index that the node has stored durably.
	LastIndex uint64 `json:"last_index"`
	// Applied is the highest Raft index that the node's state machine has seen. That entry is
	// committed, so LastIndex must never drop below it.
	Applied uint64 `json:"applied"`
	// Expects is set by an edge to the ID of the member that its replica lists at the dialed address.
	Expects string `json:"expects,omitempty"`
	// Level is the node's protocol version. Some nodes of version 10, and all earlier ones, leave it out.
	Level uint32 `json:"level,omitempty"`
	// Leads is true if the node is the leader of its cluster.
	Leads bool `json:"leads,omitempty"`
	// TLS is true if the node has a certificate. It then uses plaintext only with peers that have
	// none.
	TLS bool `json:"tls,omitempty"`
	// MayOnlyLearn is true if the node's certificate does not allow it to vote or lead. It is not
	// sent; the receiver derives it from the certificate.
	MayOnlyLearn bool `json:"-"`
}

// Site is one location and its servers, as /v1/sites returns it.
type Site struct {
	Name    string
	Home    bool
	Leader  bool // the leader is at this site
	Servers []Server
	// Policy is the site policy that applies to the site, or nil.
	Policy *SitePolicy `json:",omitempty"`
	Labels Labels      `json:",omitempty"`
	// DroppedNodes is the leader's ReplicaStatus.DroppedNodes. It is set for the leader's site, because the
	// sites of those nodes may have no members.
	DroppedNodes []string `json:",omitempty"`
}

// Server is the status of one member, as far as the responding node knows it.
type Server struct {
	ID      string
	Name    string
	Address string // host:port of the node port
	HTTP    string // host:port for clients
	Role    Role
	Voter   bool
	Leader  bool
	// Priority is the voter's preference for becoming the leader; higher values are preferred. It
	// is 0 if the responding node does not know it.
	Priority int
	// State is one of:
	//
	//   - "leader", "voter" or "learner".
	//   - "spare": a spare that does not currently vote.
	//   - "catching-up", "unreachable" or "paused".
	//   - "diverged": see ErrDiverged.
	//   - "failed": its disk has failed, or it is a learner that needs a new copy of the data.
	//   - "stalled": its disk does not respond.
	//   - "fenced": see ErrFenced. Only the node itself reports this state.
	//   - "unknown": the responding node has no report from a leader, or the leader has none from
	//     the server yet.
	State string
	// Disk is the state of the server's disk, as it last reported.
	Disk DiskState
	// DiskFree is the free space on that disk in bytes, or 0 if the server has not reported it.
	DiskFree uint64 `json:",omitempty"`
	// TLS says whether the server uses TLS between nodes. It is empty if the leader runs an older release.
	TLS TLSUse `json:",omitempty"`
	// Degraded is the reason, as the server last reported it, why it cannot commit writes or read
	// the current state.
	Degraded string `json:",omitempty"`
	// Problem is the ReplicaStatus.Problem that the server last reported. It also mentions unrepaired corruption.
	Problem string `json:",omitempty"`
	// Health is the server's last report on itself, or nil. Clients get it through /v1/conditions.
	Health *NodeHealth `json:",omitempty"`
	// Applied is the revision the server last reported.
	Applied uint64
	Lineage string // in hex, at Applied; empty if the server has not reported
	Lag     Lag
	// LastContact is the time since the leader last heard from the server, in Go duration syntax,
	// or "never".
	LastContact string
	Version     string
	// Level is the highest protocol version that the server's binary supports. The cluster uses only
	// commands that all of its members support.
	Level uint32
}

// Lag describes how far a replica is behind the leader.
type Lag struct {
	Entries uint64
	Bytes   uint64
	// Seconds is an upper bound on the age of the replica, or -1 if the lag is unknown.
	Seconds float64
	// ETA is the estimated number of seconds until the replica has caught up, or -1 if it is
	// unknown.
	ETA float64
	// Stalled is the number of seconds for which the replica has made no progress although its node
	// responds. It is 0 until that has lasted a while.
	Stalled float64 `json:",omitempty"`
}

// The states of a replica, as in ReplicaStatus.Status, Replica.Status and Server.State.
const (
	ReplicaCaughtUp   = "level"
	ReplicaCatchingUp = "catching-up"
	ReplicaPaused     = "paused"
	ReplicaDiverged   = "diverged"
	ReplicaStalled    = "stalled" // its disk does not respond
	ReplicaFailed     = "failed"

	// Only the node itself reports these.
	ReplicaStarting = "starting"
	ReplicaCutOff   = "cut-off"
	ReplicaDamaged  = "damaged"
	ReplicaFenced   = "fenced" // another site was promoted to home site

	// Only other nodes report these.
	ReplicaUnreachable = "unreachable"
	ReplicaUnknown     = "unknown"
)

// ReplicaStatus is a node's own report on its replica, as /v1/replica/status returns it.
type ReplicaStatus struct {
	// Running is true if the replica follows the leader whenever the leader is reachable. It is
	// false if replication is paused or the node no longer takes part in the cluster.
	Running bool
	// Mode is "voter", "learner", "leader" or "edge".
	Mode string
	// Status is "level" (caught up), "catching-up", "cut-off", "starting", "paused", "diverged",
	// "damaged", "stalled" (its disk does not respond), "fenced" (another site was promoted to home
	// site) or "failed".
	Status string
	// FailedRequests counts consecutive failed freshness probes.
	FailedRequests uint64
	// SecondsSinceLastSuccess is the time since the last successful probe, or -1 if none has
	// succeeded.
	SecondsSinceLastSuccess int64
	Applied                 uint64 // revision
	AppliedIndex            uint64 // Raft index
	Lineage                 string // in hex, at Applied
	// Staleness is an upper bound on the age of the replica in milliseconds, or -1 if it is
	// unknown.
	Staleness int64
	// FreshAsOf is the wall-clock time (RFC 3339) of the last freshness proof, which is the
	// leader's confirmation that the replica was up to date. It is empty if there has been none.
	FreshAsOf   string
	LastCatchUp CatchUp
	// HistoryFrom is set while a new replica is still fetching older history. The replica has all
	// of history at and above this revision. Otherwise it is 0.
	HistoryFrom uint64
	// Diverged is the first revision at which the data differs from the leader's, or 0 if it does
	// not differ.
	Diverged uint64
	// Damaged lists the corruption that was detected and has not been repaired yet.
	Damaged []Corruption
	// Disk is the state of the node's disk.
	Disk DiskState
	// Unguarded is true if the cluster uses ACL tokens but this node does not enforce them. Only
	// earlier versions set it.
	Unguarded bool `json:",omitempty"`
	// Safeguards says for each flag that protects a member's ports whether it is set. It is nil for
	// edges and earlier versions.
	Safeguards map[string]bool `json:",omitempty"`
	// Rival is set if this member has met a node of a second home site in the last 90 seconds.
	Rival *Rival `json:",omitempty"`
	// ForeignNodes lists the nodes of other clusters that this member has rejected in the last 90 seconds.
	ForeignNodes []ForeignNode `json:",omitempty"`
	// FencedNodes lists the former members that may have writes which a recovery has lost, until they rejoin or are dismissed.
	// A name that a member has too begins with FormerNode.
	FencedNodes []string `json:",omitempty"`
	// DroppedNodes lists, as "site/name", the nodes that keep contacting this voter although they are no longer members.
	DroppedNodes []string `json:",omitempty"`
	// Refused is the reason why another node recently rejected this node's connection, or empty.
	Refused string `json:",omitempty"`
	// Degraded is the reason why the node cannot commit writes or read the current state. It is
	// empty if the node can do both.
	Degraded string `json:",omitempty"`
	// FaultyLinks lists the node's links that do not carry full-size messages.
	FaultyLinks []FaultyLink `json:",omitempty"`
	// LocksPaused is for how many more milliseconds no locks are granted. Only the leader sets it.
	LocksPaused int64 `json:",omitempty"`
	// LocksUnknown is LockPause.Unknown. Only the leader sets it.
	LocksUnknown bool `json:",omitempty"`
	// LocksWithheld is set by the leader if some locks, but not all, are paused indefinitely.
	LocksWithheld bool `json:",omitempty"`
	// WithheldKeys is the leader's LockPause.DescribeWithheld.
	WithheldKeys string `json:",omitempty"`
	// UnprotectedKeys names the first lost locks that this leader has lately been told of, too late to pause them.
	UnprotectedKeys string `json:",omitempty"`
	// UnheardJournals names the backup and the journals whose positions this leader has not learned since it started.
	UnheardJournals string `json:",omitempty"`
	// UnreachedRevision is LockPause.Unreached, while the cluster is below it. Only the leader sets it.
	UnreachedRevision uint64 `json:",omitempty"`
	// ClockProblem says how the clock of a learner or an edge is wrong or suspicious.
	ClockProblem string `json:",omitempty"`
	// Problem describes a fault that does not affect replication: an address on which a learner or an
	// edge cannot listen, a --client-ca file that it cannot load, or revocations that a learner has lost
	// or cannot record.
	Problem string `json:",omitempty"`
	// TLS is the status of the node's certificate, or nil if it has none.
	TLS *TLSState `json:",omitempty"`
	// Health is the node's report on itself. Clients get it through /v1/conditions.
	Health *NodeHealth `json:",omitempty"`
	// Edge is set if the node is an edge.
	Edge *EdgeState `json:",omitempty"`
}

// EdgeState is the part of a ReplicaStatus that only an edge has.
type EdgeState struct {
	// Subset holds the prefixes that the edge serves now. A single empty prefix means all keys.
	Subset Subset
	// Fetching holds the prefixes of the site's policy that the edge does not serve yet.
	Fetching []string `json:",omitempty"`
	// Path names the nodes through which changes arrive, from the edge's upstream to a member. It is
	// empty while the edge has no connection to a member.
	Path []string
	// ConnectError is the error of the last attempt to reach a member, while Path is empty.
	ConnectError string `json:",omitempty"`
	// Feeds names the edges that are connected to this one.
	Feeds []string `json:",omitempty"`
	// Verified is when the data was last found equal to the upstream's. It is zero if the data has
	// not been compared since the edge started.
	Verified time.Time `json:",omitzero"`
}

// CatchUp describes how a member last caught up with the leader.
type CatchUp struct {
	Kind    string // CatchUpLog or a Copy constant; empty if the member never had to catch up
	Records uint64 // log entries for CatchUpLog, otherwise changes of history
	Bytes   uint64
	Seconds float64
}

// The ways in which a member catches up: from the leader's log, or by one of three kinds of state
// transfer.
const (
	CatchUpLog = "log"
	CopyDelta  = "delta" // incremental: the changes since the member's revision
	CopyRange  = "range" // repair: only the corrupt ranges
	CopyFull   = "full"  // the whole state
)

// Replica is the leader's view of one learner, as /v1/replicas returns it. The counters cover the
// time since the current leader's process started.
type Replica struct {
	ID, Name, Site string
	// Status is "level" (caught up), "catching-up", "paused", "diverged" or "unreachable".
	Status string
	// LastSeenTimestamp is when data last arrived from the learner (RFC 3339), or empty if none
	// has. LastRequest is the kind of its last request: "probe", "read", "write", "renew", "join",
	// "compare" or "copy".
	LastSeenTimestamp string
	LastRequest       string
	// RemoteAddress and RemotePort are the learner's end of the newest connection.
	RemoteAddress string
	RemotePort    int
	// TransferredEntries counts the log entries that the learner has accepted. TransferredBytes
	// counts all bytes that were sent to it over the network.
	TransferredEntries, TransferredBytes uint64
	// SnapshotsSent and DeltasSent count full and incremental state transfers.
	SnapshotsSent, DeltasSent uint64
	// Applied is the revision that the learner last reported, or 0 if it has not reported.
	// AppliedIndex is the last Raft index that it is known to have applied.
	Applied, AppliedIndex uint64
	// HistoryFrom is the last reported value of [ReplicaStatus.HistoryFrom].
	HistoryFrom uint64
	// In Lag, Seconds and ETA are -1 if they are unknown.
	Lag Lag
	Log LogPlace
}

// LogPlace describes a member's position in the leader's log.
type LogPlace struct {
	// First is the index of the first entry in the log. Distance is the number of entries from
	// there to the next entry that the member needs. A negative Distance means that the log no
	// longer has the needed entry, so the member needs a state transfer.
	First    uint64
	Distance int64
	// Used is the member's lag as a fraction of how much the log retains. It is measured both in
	// bytes and in time, and the greater fraction counts. When it reaches 1, the member needs a
	// state transfer. ExpiresIn is the estimated number of seconds until that happens, or -1 if it
	// is not expected to happen.
	Used      float64
	ExpiresIn float64
	// Warning is true if Used is 0.8 or more.
	Warning bool
}

// FaultyLink is a link between two nodes that does not carry full-size messages.
type FaultyLink struct {
	// From and To are the names of the nodes, in the direction that fails.
	From, To string
	// Problem describes the fault in a sentence that names both nodes.
	Problem string
}

// A ForeignNode is a node that has tried to connect with the data of another cluster, as the learners
// and edges of a lost cluster do after a rebuild. It is only a report, and must never grant anything.
type ForeignNode struct {
	Site, Name, ClusterID string
	// Votes is set if the node has tried to send Raft messages, so its cluster may still grant locks.
	Votes bool `json:"-"`
}

// DivergedReason is the reason that a diverged member gives for being degraded.
const DivergedReason = "its replica has diverged from the leader's"

// ForeignNodeProblem and ForeignNodeRemedy describe a ForeignNode to the operator.
const (
	ForeignNodeProblem = "rejected for belonging to another cluster; such a node keeps serving that cluster's data, and accepts tokens that were deleted here"
	ForeignNodeRemedy  = "if this cluster replaces that one, move the node's data directory away (keep it, as it may have later writes) " +
		"and restart the node, with a new join token if it used one; otherwise correct its --join"
)

// String returns the node's site and name.
func (n ForeignNode) String() string { return n.Site + "/" + n.Name }

// DroppedNodeProblem and DroppedNodeRemedy describe an entry of ReplicaStatus.DroppedNodes to the operator.
const (
	DroppedNodeProblem = "still running after being dropped from the cluster; such a node serves old data until it can rejoin"
	DroppedNodeRemedy  = "run holdfast status on the node to see why it cannot rejoin, or stop it with holdfast operator lockout add --site SITE --node NAME --force"
)

// Rival describes a node of this cluster that follows another promotion to the same epoch.
type Rival struct {
	// Node is the node's name, and Revision the revision that it has reached.
	Node     string
	Revision uint64
	// Home is the site that the node takes for the home site, and Promoted is the time of that promotion.
	Home     string
	Promoted time.Time
}
