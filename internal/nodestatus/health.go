package nodestatus

import (
	"time"

	"github.com/holdfast-db/holdfast/command"
)

// SilentAfter is the time without a liveness report after which the leader considers a member
// unreachable. Members report twice a second.
const SilentAfter = 3 * time.Second

// Health is the leader's view of the cluster's health.
type Health struct {
	// Healthy is true if every member is healthy. FailureTolerance is the number of voters that may
	// fail without losing a healthy majority.
	Healthy          bool
	FailureTolerance int
	Leader           string // the leader's ID
	// Configuration is the log index of the Raft configuration from which Members was built.
	Configuration uint64
	Members       []MemberHealth // ordered by name
}

// MemberHealth is the leader's view of one member's health.
type MemberHealth struct {
	ID, Name, Site, Address, Version string
	Role                             command.Role
	Voter, Leader                    bool
	// LastContact is the time since the member last reported to the leader. It is negative if the
	// member has not reported.
	LastContact time.Duration
	// RoundTrip is the round-trip time to a member at another site. The interval between its
	// reports is longer by that time.
	RoundTrip           time.Duration `json:",omitempty"`
	LastTerm, LastIndex uint64        // the last entry in its log
	Disk                command.DiskState
	Healthy             bool
	// StableSince is when Healthy last changed, as far as this leader has seen.
	StableSince time.Time
	// UnhealthyBecause is the reason why the member is unhealthy. It is empty for a healthy member.
	UnhealthyBecause string
}

// Autopilot configures how the leader promotes, replaces and removes members automatically.
type Autopilot struct {
	// CleanupDeadServers enables the removal of dead members: voters and spares after
	// VoterCleanupTime, and learners after LearnerCleanupTime. Voters are removed only down to
	// MinQuorum, or down to three if MinQuorum is 0. A removed member that returns joins again
	// automatically.
	CleanupDeadServers bool
	// LastContactThreshold is how long a healthy member may be silent, in addition to the half
	// second between its reports. MaxTrailingLogs is how many log entries it may lack.
	LastContactThreshold time.Duration
	MaxTrailingLogs      uint64
	MinQuorum            uint64
	// ServerStabilizationTime is how long a member must have been healthy before it
	// becomes a voter.
	ServerStabilizationTime time.Duration
	// The next three fields exist for compatibility with Consul, and have no effect.
	RedundancyZoneTag       string
	DisableUpgradeMigration bool
	UpgradeVersionTag       string
	// DeadServerTime is the time without a report after which a voter is considered dead, and a
	// spare replaces it.
	DeadServerTime     time.Duration
	VoterCleanupTime   time.Duration
	LearnerCleanupTime time.Duration
}

// DefaultAutopilot applies until the setting is first set. It does not remove dead members, so that
// a site that is cut off for days stays visible. If cleanup is enabled, the default times leave
// room to repair and restart a host.
var DefaultAutopilot = Autopilot{
	LastContactThreshold: 200 * time.Millisecond, MaxTrailingLogs: 250,
	DeadServerTime: 10 * time.Second, VoterCleanupTime: 15 * time.Minute, LearnerCleanupTime: 72 * time.Hour,
}
