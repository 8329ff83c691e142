package node

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/hashicorp/go-hclog"
	"go.opentelemetry.io/otel/trace"

	"github.com/holdfast-db/holdfast/command"
)

// Config says what a node is and how it behaves.
type Config struct {
	// Self is this member as it wants to be known. ID is fixed for the life of
	// the data directory; the other fields are announced when they change.
	Self command.Member
	// Home says that Self.Site is the home site. Only a node of the home site
	// can be a voter.
	Home bool
	// BootstrapExpect, when positive, is the number of first voters: a node
	// that has never met a cluster forms one as soon as that many voters with
	// the same number see each other. 0 never forms a cluster.
	BootstrapExpect int
	// Join lists node-port addresses at which to find the cluster or, before
	// there is one, the other first voters. Tried for ever.
	Join []string
	// Datacenter is the cluster's name in the Consul dialect; used when the
	// cluster is formed.
	Datacenter string

	// Heartbeat is Raft's heartbeat and election timeout, and the measure of how
	// long the voters wait before they find a silent leader dead themselves: three
	// tenths of it (leader_detector.go). Where they do not, a follower that heard nothing for
	// one to two of it asks for an election. A leader that reaches no majority for half
	// of it steps down. Shorter fails over faster and mistakes a
	// busy host for a dead one sooner.
	Heartbeat time.Duration
	// CommitInterval is how often an idle leader tells followers its commit
	// index. Reads do not wait for it: see Await.
	CommitInterval time.Duration
	// Wait bounds how long a request waits for a leader, and is also the
	// longest a write waits for its outcome. At a remote site it grows with the round trip.
	Wait time.Duration
	// Lease is how long after the beginning of a leadership round default
	// reads may ride on it. A read by a lease may miss writes that a new
	// leader acknowledged within this time.
	Lease time.Duration
	// RoundTimeout bounds a leadership round.
	RoundTimeout time.Duration
	// BuildPatience is how long a restore waits for voters that build the new state; for
	// each piece of the archive it waits a little longer.
	BuildPatience time.Duration
	// InFlight is how many entries the group keeps in Raft at once. More
	// overlaps disk and network; fewer makes larger groups.
	InFlight int
	// LogRetention is about how many bytes of log are kept after a snapshot, so
	// that a member that was away catches up by log.
	LogRetention uint64
	// LogOutage is the longest absence that is to be made good from the log: of
	// LogRetention, what is older is not kept.
	LogOutage time.Duration
	// History is how much history the cluster keeps, as long as this node leads
	// it; its zero value means the defaults.
	History command.Retention
	// AskLeader says that default reads at a learner need the leader, so that the learner is
	// not ready without it.
	AskLeader bool
	// MaxData is the size of keys and values in bytes from which on this node, as
	// the leader, refuses puts; 0 is no limit. What is under way when it is
	// reached still goes, so the data may end up a little above.
	MaxData uint64

	// LeaderPriority says how much this voter is to lead rather than others: a
	// leader with a lower one hands over to it, and of equally complete voters the one
	// with the highest follows a leader that died.
	LeaderPriority int
	// LeaderHoldOff is how long a voter of a higher priority must have been fit to
	// lead before this node, as the leader, hands over to it.
	LeaderHoldOff time.Duration

	// Incarnation names this run of the process, as in its introductions.
	Incarnation string

	// MayVote, when set, says why this node could not vote though it were asked to: its certificate allows it only to
	// learn.
	MayVote func() error
	// OwnCA says that certificates are issued by the holders of the cluster secret.
	OwnCA bool
	// JournalAcked, when set, is called on the leader for each acknowledgement of a journal.
	JournalAcked func(ctx context.Context, name string, ack *command.JournalAck)
	// Authorize, when set, is called on the leader for each request that another node forwards. It returns the verified
	// author, or command.ErrForbidden.
	Authorize func(ctx context.Context, f *command.Forwarded) (*command.Author, error)
	// Jobs, when set, answers AskJobs.
	Jobs func(ctx context.Context, question []byte) ([]byte, error)
	// Tracer, when set, records the way of writes whose context has a sampled span.
	Tracer trace.Tracer
	Clock  Clock
	Log    hclog.Logger
	// RaftLog takes what the library says; Log named "raft" when nil.
	RaftLog hclog.Logger
}

// Defaults for Config.
const (
	DefaultHeartbeat      = time.Second
	DefaultCommitInterval = 20 * time.Millisecond
	DefaultWait           = 7 * time.Second
	DefaultLease          = 100 * time.Millisecond
	DefaultRoundTimeout   = time.Second
	DefaultBuildPatience  = time.Minute
	DefaultInFlight       = 3
	DefaultLogRetention   = 512 << 20
	DefaultLeaderHoldOff  = 30 * time.Second
	DefaultLogOutage      = 24 * time.Hour
)

// DefaultHistory is the default of Config.History.
var DefaultHistory = command.Retention{Age: time.Hour, Changes: 1_000_000, Bytes: 1 << 30}

func (c *Config) validate() error {
	if c.Self.Role.MayVote() && !c.Home {
		return command.ErrNotHome.With("%s is started as a %s of site %s, which is not said to be the home site", c.Self.Name, c.Self.Role, c.Self.Site)
	}
	if c.BootstrapExpect > 0 && c.Self.Role != command.RoleVoter {
		return errors.New("only a voter can expect to form a cluster; drop --bootstrap-expect or start it with --role voter")
	}
	if c.BootstrapExpect > 1 && len(c.Join) == 0 {
		return fmt.Errorf("forming a cluster of %d voters needs their addresses; give --join", c.BootstrapExpect)
	}
	setDefault(&c.Heartbeat, DefaultHeartbeat)
	setDefault(&c.CommitInterval, DefaultCommitInterval)
	setDefault(&c.Wait, DefaultWait)
	setDefault(&c.Lease, DefaultLease)
	setDefault(&c.RoundTimeout, DefaultRoundTimeout)
	setDefault(&c.BuildPatience, DefaultBuildPatience)
	setDefault(&c.InFlight, DefaultInFlight)
	setDefault(&c.LogRetention, DefaultLogRetention)
	setDefault(&c.LeaderHoldOff, DefaultLeaderHoldOff)
	setDefault(&c.LogOutage, DefaultLogOutage)
	setDefault(&c.History, DefaultHistory)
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

// otherAddresses returns the addresses of Join other than this node's own.
func (c *Config) otherAddresses() []string {
	return slices.DeleteFunc(slices.Clone(c.Join), func(addr string) bool { return addr == c.Self.RaftAddr })
}

func setDefault[T comparable](v *T, d T) {
	var zero T
	if *v == zero {
		*v = d
	}
}
