package core

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/hashicorp/go-hclog"
	"go.opentelemetry.io/otel/trace"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/provenance"
)

// Config holds a node's identity and settings.
type Config struct {
	// Self is this node's member record. Its ID is fixed for the life of the data directory. The
	// node announces changes of the other fields to the cluster.
	Self command.Member
	// Home is true if Self.Site is the home site. Only nodes at the home site can be voters.
	Home bool
	// BootstrapExpect is the number of initial voters. A node that has never been part of a cluster
	// forms one as soon as that many voters, all with the same value, have found each other. A node
	// with the value 0 never forms a cluster.
	BootstrapExpect int
	// Join lists the node-port addresses of cluster members or, before the cluster is formed, of
	// the other initial voters. The node retries them indefinitely.
	Join []string
	// Datacenter is the cluster's name in the Consul-compatible API. It is recorded when the
	// cluster is formed.
	Datacenter string

	// Heartbeat is Raft's heartbeat timeout and election timeout. The other failover timeouts
	// derive from it:
	//
	//   - The voters declare a silent leader dead after three tenths of it (see
	//     failover/detector.go).
	//   - Failing that, a follower starts an election after one to two times this duration.
	//   - A leader that cannot reach a majority steps down after half of it.
	//
	// A shorter value makes failover faster, but is more likely to mistake a busy host for a dead
	// one.
	Heartbeat time.Duration
	// CommitInterval is Raft's CommitTimeout. Only members that get no commit notices wait for it; see
	// RaftControl.AnnounceCommit.
	CommitInterval time.Duration
	// Wait is the maximum time that a request waits for a leader, and that a write waits for its
	// outcome. At a remote site it is extended by a few round trips.
	Wait time.Duration
	// RoundTimeout is the timeout for one round in which the voters confirm the leader.
	RoundTimeout time.Duration
	// BuildTimeout is how long a restore waits for the voters to build the restored state. It is
	// extended slightly for each chunk of the snapshot file.
	BuildTimeout time.Duration
	// InFlight is the maximum number of entries that group commit has in Raft at a time. A higher
	// value overlaps disk and network work, and a lower value puts more writes into each entry.
	InFlight int
	// LogRetention is the approximate number of bytes of Raft log to keep, so that a member that
	// was offline can catch up from the log.
	LogRetention uint64
	// LogOutage is the longest outage after which a member should be able to catch up from the log.
	// Older entries are dropped even if they fit in LogRetention.
	LogOutage time.Duration
	// History is how much history the cluster keeps while this node is the leader. The zero value
	// means DefaultHistory.
	History command.Retention
	// AskLeader is true if default reads at a learner go through the leader. Such a learner is not
	// ready while it has no leader.
	AskLeader bool
	// StartAnyway overrides a refusal to start: the node forms or serves a new cluster at once, although the nodes of an earlier one may call.
	StartAnyway bool
	// MaxData is the total size of keys and values, in bytes, at or above which this node rejects
	// puts while it is the leader. 0 means no limit. Writes that are already in flight are still
	// applied, so the data may slightly exceed the limit.
	MaxData uint64

	// LeaderPriority is this voter's preference for being the leader. A leader transfers leadership
	// to a voter with a higher priority. After a leader fails, the priority breaks ties between
	// voters whose logs are equally complete.
	LeaderPriority int
	// LeaderHoldOff is how long a voter with a higher priority must have been eligible to lead
	// before this node transfers leadership to it.
	LeaderHoldOff time.Duration

	// Incarnation identifies this run of the process. It must match the value in the node's
	// handshakes.
	Incarnation string

	// MayVote, if set, returns an error if this node cannot become a voter because it has a
	// learner's certificate.
	MayVote func() error
	// CheckSeed, if set, returns an error if this node would stop after its restart as the seed of a promotion.
	CheckSeed func() error
	// OwnCA is true if certificates are issued by the nodes that hold the cluster secret.
	OwnCA bool
	// TrustedCAs returns the fingerprints of the CAs that this node trusts. It must be set if OwnCA is true.
	TrustedCAs func() []string
	// RepeatDeletions, when set, returns the changes that delete ACL tokens again after a recovery. See acl.RepeatDeletions.
	RepeatDeletions func(v command.View, hashes []string, common uint64) ([]command.SettingChange, error)
	// Authorize, when set, is called on the leader for each request that another node forwards. It returns the verified
	// author, or command.ErrForbidden.
	Authorize func(ctx context.Context, f *provenance.Forwarded) (*command.Author, error)
	// CheckTokens serves Node.CheckTokens on the leader, from the view v.
	CheckTokens func(v command.View, req []byte) ([]byte, error)
	// Problem, if set, returns the text for command.Server.Problem.
	Problem func() string
	// SetAside, if set, saves the changes after a revision before a diverged state is replaced.
	SetAside func(ctx context.Context, after uint64) error
	// Conditions, if set, returns the cluster's problems while this node leads. If passive is set, it must not contact other sites.
	Conditions func(ctx context.Context, passive bool) []command.Condition
	// Rejected, if set, is called when this leader rejects a new node's request to join.
	Rejected func(name, site string, err error)
	// Tracer, if set, records spans for the writes whose context has a sampled span.
	Tracer trace.Tracer
	Clock  Clock
	Log    hclog.Logger
	// RaftLog is the logger for hashicorp/raft. The default is Log with the name "raft".
	RaftLog hclog.Logger
}

// These are the defaults for the fields of Config.
const (
	DefaultHeartbeat      = time.Second
	defaultCommitInterval = 20 * time.Millisecond
	DefaultWait           = 7 * time.Second
	defaultRoundTimeout   = time.Second
	defaultBuildTimeout   = time.Minute
	defaultInFlight       = 3
	DefaultLogRetention   = 512 << 20
	DefaultLeaderHoldOff  = 30 * time.Second
	DefaultLogOutage      = 24 * time.Hour
)

// DefaultHistory is the default of Config.History.
var DefaultHistory = command.Retention{Age: time.Hour, Changes: 1_000_000, Bytes: 1 << 30}

// Validate rejects contradictory settings, and fills in the defaults.
func (c *Config) Validate() error {
	if c.Self.Role.MayVote() && !c.Home {
		return command.ErrNotHome.With("%s was started as a %s at site %s without --home", c.Self.Name, c.Self.Role, c.Self.Site)
	}
	if c.BootstrapExpect > 0 && c.Self.Role != command.RoleVoter {
		return errors.New("only voters can form a cluster; remove --bootstrap-expect, or start the node with --role voter")
	}
	if c.BootstrapExpect > 1 && len(c.Join) == 0 {
		return fmt.Errorf("cannot form a cluster of %d voters without their addresses; list them in --join", c.BootstrapExpect)
	}
	c.Heartbeat = cmp.Or(c.Heartbeat, DefaultHeartbeat)
	c.CommitInterval = cmp.Or(c.CommitInterval, defaultCommitInterval)
	c.Wait = cmp.Or(c.Wait, DefaultWait)
	c.RoundTimeout = cmp.Or(c.RoundTimeout, defaultRoundTimeout)
	c.BuildTimeout = cmp.Or(c.BuildTimeout, defaultBuildTimeout)
	c.InFlight = cmp.Or(c.InFlight, defaultInFlight)
	c.LogRetention = cmp.Or(c.LogRetention, DefaultLogRetention)
	c.LeaderHoldOff = cmp.Or(c.LeaderHoldOff, DefaultLeaderHoldOff)
	c.LogOutage = cmp.Or(c.LogOutage, DefaultLogOutage)
	c.History = cmp.Or(c.History, DefaultHistory)
	if c.Clock == nil {
		c.Clock = SystemClock{}
	}
	if c.Log == nil {
		c.Log = hclog.NewNullLogger()
	}
	if c.RaftLog == nil {
		c.RaftLog = c.Log.Named("raft")
	}
	return nil
}

// OtherAddresses returns the addresses of Join other than this node's own.
func (c *Config) OtherAddresses() []string {
	return slices.DeleteFunc(slices.Clone(c.Join), func(addr string) bool { return addr == c.Self.RaftAddr })
}

// DiffersFrom reports whether members lists this node with other settings, as it does after a downgrade
// or on a copy of the data directory.
func (c *Config) DiffersFrom(members []command.Member) bool {
	return slices.ContainsFunc(members, func(m command.Member) bool { return m.ID == c.Self.ID && m != c.Self })
}
