package agent

import (
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/store/disk"
)

// Config is the complete configuration of a node. The caller must have validated it as far as that
// is possible without the disk, the network or the cluster.
type Config struct {
	// Node is the node's name, which must be unique among the current members. The name is stored
	// in a new data directory, and the node rejects a directory that holds a different name.
	Node string
	// Site is the name of the node's site. Like Node, it is fixed for the data directory.
	Site string
	// Home reports whether Site is the home site. Only nodes there can vote. The cluster rejects a
	// node for which Home is wrong.
	Home bool
	// Role is the role that the node requests. Voters and spares must have Home set. An edge needs Join,
	// and ignores the settings of Raft, history, state transfers and disks other than ScrubPeriod.
	Role command.Role
	// DataDir is the absolute path of the data directory. It is created at the first start, and
	// belongs to this node permanently.
	DataDir string

	// HTTP and HTTPS are the listen addresses for clients, and Raft is the one for all traffic
	// between nodes. All three must differ. One of HTTP and HTTPS may be empty, and either may be a
	// Unix socket such as unix:///run/holdfast.sock.
	HTTP, HTTPS, Raft string
	// HTTP2 offers HTTP/2 to the clients of HTTPS.
	HTTP2 bool
	// TLS configures the encryption of connections.
	TLS TLS
	// Access restricts which clients and nodes can connect.
	Access Access
	// ACL configures the authorization of requests.
	ACL ACL
	// Guarded marks the ports that must authenticate their callers.
	Guarded Guarded
	// AuditLog, if set, is the absolute path of a file that gets one line for each rejected request
	// and each operator request.
	AuditLog string
	// AdvertiseHTTP and AdvertiseRaft are the host:port addresses at which clients and other nodes
	// reach this node.
	AdvertiseHTTP, AdvertiseRaft string

	// BootstrapExpect is the number of voters that form a new cluster together. It must be the same
	// on each of them, and 0 on other roles. A node with 0 never forms a cluster. It has no effect
	// once the node has joined a cluster.
	BootstrapExpect int
	// MarkerDirs lists the directories in which a node with ACL.Initial looks for the marker file
	// that shows that its cluster has formed. It writes the marker to the first.
	MarkerDirs []string
	// Join lists the Raft addresses of members, which the node retries forever. Without any, a node
	// can only form a one-node cluster or resume an existing membership.
	Join []string
	// Datacenter is the cluster's name in the Consul API. Requests for another datacenter are
	// rejected.
	Datacenter string

	// LogStore selects the storage for the Raft log. "wal" is several times faster, and "boltdb"
	// can be read by older tools. After a change, the next start converts the log.
	LogStore string
	// RaftMultiplier, from 1 to 10, scales all of Raft's timeouts. A higher value avoids needless
	// elections on slow hosts and networks, but replacing a dead leader takes that much longer.
	RaftMultiplier int
	// LeaderPriority, from 0 to 100, is this voter's preference for leadership. LeaderHoldOff is
	// how long a voter with a higher priority must have been healthy before this node, as the
	// leader, transfers leadership to it.
	LeaderPriority int
	LeaderHoldOff  time.Duration
	// MaxValue is the largest value, in bytes, that this node accepts from clients. Large values
	// delay all other writes while they are replicated.
	MaxValue int
	// MaxDataSize is the total size of keys and values, in bytes, at or above which this node
	// rejects puts while it is the leader. 0 means no limit. It should be the same on all voters.
	MaxDataSize uint64
	// History is how much history the cluster keeps while this node is the leader. The cluster
	// keeps enough to satisfy both Age and Changes, but no more than Bytes. It should be the same
	// on all voters.
	History command.Retention

	// AskLeader makes a learner handle reads without a consistency mode as a voter does, by
	// checking with the leader.
	AskLeader bool
	// StartAnyway overrides a refusal to start: the node forms or serves a new cluster at once, although the nodes of an earlier one may call.
	StartAnyway bool
	// SessionTTLMin is the shortest session TTL that this node accepts from clients. It should be
	// the same on all nodes.
	SessionTTLMin time.Duration
	// OnceRetention and OnceBytes limit, by time and by total size, how long the cluster remembers
	// the results of writes with idempotency keys that this node receives. They should be the same
	// on all nodes.
	OnceRetention time.Duration
	OnceBytes     int64
	// SessionBytes is the total size of sessions and lock waiters that tokens share.
	SessionBytes int64

	// LogRetention is the approximate number of bytes of Raft log that are kept, so that a node
	// that was offline can catch up from the log.
	LogRetention uint64
	// LogOutage is the longest outage after which a node should still be able to catch up from the
	// log.
	LogOutage time.Duration
	// CatchUpRate limits the bytes per second of all state transfers that this node sends. 0 means
	// no limit.
	CatchUpRate int64
	// WANRate limits the bytes per second that this node sends to each other site, for replication
	// and state transfers together. 0 means no limit.
	WANRate int64
	// ScrubPeriod is the duration of one pass of the background scan that checks all stored data
	// for corruption. 0 disables the scan.
	ScrubPeriod time.Duration

	// Disk holds the thresholds at which the disk counts as stalled, slow or full.
	Disk disk.Limits
	// StandbyDir, if set, is the absolute path of an empty directory on another disk. When the disk
	// of DataDir fails, or is stalled for StandbyAfter, the node switches to StandbyDir and joins
	// as a new member. From then on, StandbyDir is the data directory.
	StandbyDir   string
	StandbyAfter time.Duration

	LogLevel hclog.Level
	// LogJSON writes one JSON object per line instead of text.
	LogJSON bool

	// Version is the version of this binary.
	Version string
}
