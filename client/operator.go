package client

import (
	"context"
	"fmt"
	"net/http"
	"strconv"
	"time"

	"github.com/holdfast-db/holdfast/command"
)

// RaftServer is one server of the Raft configuration.
type RaftServer struct {
	ID      string
	Node    string // its name
	Address string // host:port of its node port
	Leader  bool
	Voter   bool
	// LastIndex is the last entry in its log, as the leader was told; 0 when it was
	// not.
	LastIndex uint64
}

// RaftConfiguration lists the servers, as the leader has them, or with Stale as
// the server that is asked has, which needs no leader.
func (c *Client) RaftConfiguration(ctx context.Context, opts ...ReadOption) ([]RaftServer, Meta, error) {
	v, meta, err := call[struct{ Servers []RaftServer }](ctx, c, read(opts).request("/v1/operator/raft/configuration"))
	return v.Servers, meta, err
}

// TransferLeader hands leadership to the voter with that ID or name, or to the most
// complete one when to is empty. Requests wait meanwhile and do not fail. When it
// returns nil there is a new leader; command.ErrNoTarget says that nothing changed.
func (c *Client) TransferLeader(ctx context.Context, to string) (Meta, error) {
	r := request{method: http.MethodPost, path: "/v1/operator/raft/transfer-leader", write: true}
	r.query.SetNonEmpty("id", to)
	return c.doMeta(ctx, r, new(struct{ Success bool }))
}

// PromoteSite asks what making a site the home would do, since the site that is home is
// lost for good; with the plan's Confirm as confirm, it has exactly that done, and the
// answer says Started. Nothing does it by itself. The seed carries it out after that,
// which Sites shows. With force it is done though some of the voters at home, no majority,
// are reached. Errors, after which nothing has changed: command.ErrHomeReachable,
// command.ErrPlanChanged, command.ErrNoTarget.
func (c *Client) PromoteSite(ctx context.Context, site, confirm string, force bool) (command.PromotionPlan, Meta, error) {
	r := request{method: http.MethodPost, path: "/v1/operator/promote-site", query: param("site", site), write: true}
	r.query.SetNonEmpty("confirm", confirm)
	if force {
		r.query.Set("force", "")
	}
	return call[command.PromotionPlan](ctx, c, r)
}

// RemovePeer takes the server with that ID out of the cluster for good: it cannot
// come back but as a new member, with an empty data directory. command.ErrNoTarget
// says that there is none, or that the others would be no majority.
func (c *Client) RemovePeer(ctx context.Context, id string) (Meta, error) {
	return c.doMeta(ctx, request{method: http.MethodDelete, path: "/v1/operator/raft/peer", query: param("id", id), write: true}, nil)
}

// Autopilot is the cluster's setting of that name.
type Autopilot struct {
	// CleanupDeadServers removes servers that have been dead for VoterCleanupTime,
	// voters and spares, or for LearnerCleanupTime; voters only down to MinQuorum, or to
	// three when that is 0.
	CleanupDeadServers bool
	// LastContactThreshold is how long a healthy server may be silent, beyond the
	// half second between its reports, and MaxTrailingLogs how many entries it may
	// lack.
	LastContactThreshold Duration
	MaxTrailingLogs      uint64
	MinQuorum            uint64
	// ServerStabilizationTime is how long a server must have been healthy before it
	// becomes a voter.
	ServerStabilizationTime Duration
	RedundancyZoneTag       string
	DisableUpgradeMigration bool
	UpgradeVersionTag       string
	// DeadServerTime is how long after its last report a voter is dead, and a spare
	// takes its place.
	DeadServerTime     Duration
	VoterCleanupTime   Duration
	LearnerCleanupTime Duration
	// ModifyIndex is the setting's revision, 0 while it was never set.
	CreateIndex uint64
	ModifyIndex uint64
}

// Duration is a time.Duration that is a string such as "200ms" in JSON.
type Duration time.Duration

// String implements fmt.Stringer.
func (d Duration) String() string { return time.Duration(d).String() }

// MarshalText implements encoding.TextMarshaler.
func (d Duration) MarshalText() ([]byte, error) { return []byte(d.String()), nil }

// UnmarshalText implements encoding.TextUnmarshaler.
func (d *Duration) UnmarshalText(b []byte) error {
	v, err := time.ParseDuration(string(b))
	*d = Duration(v)
	return err
}

// Autopilot returns the setting.
func (c *Client) Autopilot(ctx context.Context) (Autopilot, Meta, error) {
	return call[Autopilot](ctx, c, getRequest("/v1/operator/autopilot/configuration"))
}

// SetAutopilot changes the setting if its revision is still v.ModifyIndex, and
// reports whether it did.
func (c *Client) SetAutopilot(ctx context.Context, v Autopilot) (bool, Meta, error) {
	cas := param("cas", strconv.FormatUint(v.ModifyIndex, 10))
	return callJSON[bool](ctx, c, putRequest("/v1/operator/autopilot/configuration", cas), v)
}

// NodesNeedTLS says whether the nodes of the cluster need TLS: "required", "optional" or "undecided".
func (c *Client) NodesNeedTLS(ctx context.Context) (string, Meta, error) {
	v, meta, err := call[struct{ Nodes string }](ctx, c, getRequest("/v1/operator/tls"))
	return v.Nodes, meta, err
}

// RequireTLS has nodes without TLS refused, or allowed for a while.
func (c *Client) RequireTLS(ctx context.Context, required bool) (Meta, error) {
	r := putRequest("/v1/operator/tls", "")
	r.body = []byte(`{"Nodes": "optional"}`)
	if required {
		r.body = []byte(`{"Nodes": "required"}`)
	}
	return c.doMeta(ctx, r, new(bool))
}

// Health is how the leader sees the servers.
type Health struct {
	Healthy          bool
	FailureTolerance int // voters that may fail before there is no majority
	Servers          []ServerHealth
}

// ServerHealth is how the leader sees one server.
type ServerHealth struct {
	ID, Name, Address   string
	SerfStatus          string // "alive" or "failed"
	Leader, Voter       bool
	LastContact         string // a Go duration, or "never"
	LastTerm, LastIndex uint64
	Healthy             bool
	StableSince         time.Time // since when Healthy is what it is
	Role                string    // "voter", "spare" or "learner": what it asked to be
	UnhealthyBecause    string    // empty when it is healthy
}

// Health returns how the leader sees the servers; that they are not healthy is no
// error.
func (c *Client) Health(ctx context.Context) (Health, Meta, error) {
	v, meta, err := call[Health](ctx, c, request{method: http.MethodGet, path: "/v1/operator/autopilot/health", acceptStatus: http.StatusTooManyRequests})
	if err != nil {
		err = fmt.Errorf("health of the servers: %w", err)
	}
	return v, meta, err
}

// AutopilotState is what autopilot has come to about the servers.
type AutopilotState struct {
	Healthy          bool
	FailureTolerance int
	Leader           string   // id
	Voters           []string // ids
	Servers          map[string]ServerState
}

// ServerState is what autopilot has come to about one server.
type ServerState struct {
	ID, Name, Address   string
	NodeStatus          string // "alive" or "failed"
	Status              string // "leader", "voter" or "non-voter": what it is now
	NodeType            string // "voter", "spare" or "read-replica": what it is meant for
	LastContact         string // a Go duration, or "never"
	LastTerm, LastIndex uint64
	Healthy             bool
	StableSince         time.Time
	UnhealthyBecause    string
}

// AutopilotState returns what autopilot has come to about the servers.
func (c *Client) AutopilotState(ctx context.Context) (AutopilotState, Meta, error) {
	return call[AutopilotState](ctx, c, getRequest("/v1/operator/autopilot/state"))
}
