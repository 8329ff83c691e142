package client

import (
	"context"
	"fmt"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/holdfast-db/holdfast/command"
)

// RaftServer describes one server in the Raft configuration.
type RaftServer struct {
	ID      string
	Node    string // the node's name
	Address string // the Raft address, as host:port
	Leader  bool
	Voter   bool
	// LastIndex is the index of the server's last log entry as reported to the leader, or 0 if it
	// is unknown.
	LastIndex uint64
}

// RaftConfiguration returns the servers in the leader's Raft configuration. With [Stale], it
// returns the responding server's configuration, which works without a leader.
func (c *Client) RaftConfiguration(ctx context.Context, opts ...ReadOption) ([]RaftServer, Meta, error) {
	v, meta, err := call[struct{ Servers []RaftServer }](ctx, c, read(opts).request("/v1/operator/raft/configuration"))
	return v.Servers, meta, err
}

// TransferLeader transfers leadership to the voter whose ID or name is to. If to is empty, it
// chooses the most up-to-date voter. Other requests are delayed during the transfer, but do not
// fail.
//
// A nil error means that the new leader has taken over. [ErrNoTarget] means that there is
// no suitable voter and nothing has changed.
func (c *Client) TransferLeader(ctx context.Context, to string) (Meta, error) {
	r := request{method: http.MethodPost, path: "/v1/operator/raft/transfer-leader", write: true}
	r.query.SetNonEmpty("id", to)
	return c.doMeta(ctx, r, new(struct{ Success bool }))
}

// PromoteSite makes site the home site after the current home site has been permanently lost. The
// cluster never does this automatically, because recent writes may be lost.
//
// Promotion takes two calls. If confirm is empty, PromoteSite changes nothing and returns a plan.
// Call it again with the plan's Confirm value to execute exactly that plan; the result then has
// Started set. The plan's seed node completes the promotion in the background, and [Client.Sites]
// shows the outcome. If force is true, the promotion proceeds even if a minority of the old home
// site's voters is reachable.
//
// Nothing has changed if the error is [ErrHomeReachable], [ErrPlanChanged] or
// [ErrNoTarget].
func (c *Client) PromoteSite(ctx context.Context, site, confirm string, force bool) (command.PromotionPlan, Meta, error) {
	r := request{method: http.MethodPost, path: "/v1/operator/promote-site", query: param("site", site), write: true}
	r.query.SetNonEmpty("confirm", confirm)
	if confirm != "" {
		r.wait = time.Hour // the seed first reads its whole replica
	}
	if force {
		r.query.Set("force", "")
	}
	return call[command.PromotionPlan](ctx, c, r)
}

// Compaction is the result of [Client.Compact].
type Compaction = command.Compaction

// Compact drops the history before a revision on every member and edge, or all history if revision is 0. The cluster
// refuses if a site or a journal still needs that history, unless the context accepts that effect; see [AllowEffects].
func (c *Client) Compact(ctx context.Context, revision uint64) (Compaction, Meta, error) {
	r := request{method: http.MethodPost, path: "/v1/operator/compact", write: true, wait: 20 * time.Second} // the node waits for sites and journals
	r.query.SetNonZero("rev", revision)
	return call[Compaction](ctx, c, r)
}

// AdvanceRevision makes revisions, and thereby fencing tokens, jump far above both the current revision
// and after, which may be 0. It returns the new revision. Use it after the disks of all voters were rolled
// back. Keys and history are kept, and no locks are granted until an operator ends the pause; see [Client.SetLockPause].
func (c *Client) AdvanceRevision(ctx context.Context, after uint64) (uint64, Meta, error) {
	r := request{method: http.MethodPost, path: "/v1/operator/advance-revision", write: true}
	if after > 0 {
		r.query.Set("after", strconv.FormatUint(after, 10))
	}
	v, meta, err := call[struct{ Revision uint64 }](ctx, c, r)
	return v.Revision, meta, err
}

// SetLockPause makes the cluster grant no locks for the given time, starting now. It replaces any current pause
// of all locks, such as the one after a recovery. [command.IndefinitePause] lasts until the next call.
//
// A length of 0 ends all pauses, including those of individual keys. End or shorten a pause only if the
// clients that held locks before the recovery have stopped.
func (c *Client) SetLockPause(ctx context.Context, length time.Duration) (Meta, error) {
	text := length.String()
	if command.IsIndefinite(length) {
		text = "indefinite"
	}
	r := request{method: http.MethodPost, path: "/v1/operator/lock-pause", write: true, body: []byte(`{"Length": "` + text + `"}`)}
	return c.doMeta(ctx, r, new(bool))
}

// DismissFenced gives up the lost writes of a fenced node, and ends the cluster's warning. name is the subject of that condition.
func (c *Client) DismissFenced(ctx context.Context, name string) (Meta, error) {
	if strings.Contains(name, "/") { // a remote node may have chosen it
		return Meta{}, command.ErrNoTarget.With("%q is not the name of a node", name)
	}
	return c.delete(ctx, "/v1/operator/fenced/"+name)
}

// RemovePeer permanently removes the server with the given ID from the cluster. The server can
// rejoin only as a new member with an empty data directory. RemovePeer returns
// [ErrNoTarget] if there is no such server, or if the remaining voters would not have a
// quorum.
func (c *Client) RemovePeer(ctx context.Context, id string) (Meta, error) {
	return c.doMeta(ctx, request{method: http.MethodDelete, path: "/v1/operator/raft/peer", query: param("id", id), write: true}, nil)
}

// Autopilot is the configuration of autopilot, which monitors the health of servers, replaces
// failed voters with spares, and removes dead servers. A spare is a non-voting server that stands
// by to become a voter.
//
// RedundancyZoneTag, DisableUpgradeMigration and UpgradeVersionTag are stored for compatibility
// with Consul and have no effect.
type Autopilot struct {
	// CleanupDeadServers enables the removal of voters and spares that have been dead for
	// VoterCleanupTime, and of learners that have been dead for LearnerCleanupTime. It never
	// reduces the number of voters below MinQuorum, or below three if MinQuorum is 0.
	CleanupDeadServers bool
	// LastContactThreshold is how long a server may be silent, in addition to the half second
	// between its reports, and still count as healthy. MaxTrailingLogs is the number of log entries
	// by which a healthy server may lag.
	LastContactThreshold Duration
	MaxTrailingLogs      uint64
	MinQuorum            uint64
	// ServerStabilizationTime is how long a server must have been healthy before it
	// becomes a voter.
	ServerStabilizationTime Duration
	RedundancyZoneTag       string
	DisableUpgradeMigration bool
	UpgradeVersionTag       string
	// DeadServerTime is the time after a voter's last report at which it is considered dead and a
	// spare replaces it.
	DeadServerTime     Duration
	VoterCleanupTime   Duration
	LearnerCleanupTime Duration
	// CreateIndex and ModifyIndex are the revisions at which the configuration was first and last
	// set. They are 0 if it was never set.
	CreateIndex uint64
	ModifyIndex uint64
}

// Duration is a [time.Duration] that is encoded in JSON as a string, such as "200ms".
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

// Autopilot returns the autopilot configuration.
func (c *Client) Autopilot(ctx context.Context) (Autopilot, Meta, error) {
	return call[Autopilot](ctx, c, getRequest("/v1/operator/autopilot/configuration"))
}

// SetAutopilot replaces the autopilot configuration with v, and reports whether it did. The update
// is a check-and-set: it returns false and a nil error unless v.ModifyIndex is the current revision
// of the configuration. Obtain v from [Client.Autopilot].
func (c *Client) SetAutopilot(ctx context.Context, v Autopilot) (bool, Meta, error) {
	cas := param("cas", strconv.FormatUint(v.ModifyIndex, 10))
	return callJSON[bool](ctx, c, putRequest("/v1/operator/autopilot/configuration", cas), v)
}

// NodesNeedTLS returns the cluster's policy on TLS between nodes: "required", "optional" or
// "undecided".
func (c *Client) NodesNeedTLS(ctx context.Context) (string, Meta, error) {
	v, meta, err := call[struct{ Nodes string }](ctx, c, getRequest("/v1/operator/tls"))
	return v.Nodes, meta, err
}

// RequireTLS sets the cluster's policy on TLS between nodes. If required is true, nodes without TLS
// are rejected. If it is false, they are temporarily allowed.
func (c *Client) RequireTLS(ctx context.Context, required bool) (Meta, error) {
	r := putRequest("/v1/operator/tls", "")
	r.body = []byte(`{"Nodes": "optional"}`)
	if required {
		r.body = []byte(`{"Nodes": "required"}`)
	}
	return c.doMeta(ctx, r, new(bool))
}

// Health describes the health of the cluster as the leader sees it.
type Health struct {
	Healthy          bool
	FailureTolerance int // the number of voters that can fail without loss of quorum
	Servers          []ServerHealth
}

// ServerHealth describes the health of one server as the leader sees it.
type ServerHealth struct {
	ID, Name, Address   string
	SerfStatus          string // "alive" or "failed"
	Leader, Voter       bool
	LastContact         string // a Go duration, or "never"
	LastTerm, LastIndex uint64
	Healthy             bool
	StableSince         time.Time // when Healthy last changed
	Role                string    // the configured role: "voter", "spare" or "learner"
	UnhealthyBecause    string    // empty if the server is healthy
}

// Health returns the health of the cluster and its servers. An unhealthy cluster is not an error,
// so check the Healthy field.
func (c *Client) Health(ctx context.Context) (Health, Meta, error) {
	v, meta, err := call[Health](ctx, c, request{method: http.MethodGet, path: "/v1/operator/autopilot/health", acceptStatus: http.StatusTooManyRequests})
	if err != nil {
		err = fmt.Errorf("get cluster health: %w", err)
	}
	return v, meta, err
}

// AutopilotState is autopilot's view of the cluster.
type AutopilotState struct {
	Healthy          bool
	FailureTolerance int
	Leader           string   // server ID
	Voters           []string // server IDs
	Servers          map[string]ServerState
}

// ServerState is autopilot's view of one server.
type ServerState struct {
	ID, Name, Address   string
	NodeStatus          string // "alive" or "failed"
	Status              string // the current role: "leader", "voter" or "non-voter"
	NodeType            string // the configured role: "voter", "spare" or "read-replica"
	LastContact         string // a Go duration, or "never"
	LastTerm, LastIndex uint64
	Healthy             bool
	StableSince         time.Time
	UnhealthyBecause    string
}

// AutopilotState returns autopilot's current view of the cluster.
func (c *Client) AutopilotState(ctx context.Context) (AutopilotState, Meta, error) {
	return call[AutopilotState](ctx, c, getRequest("/v1/operator/autopilot/state"))
}

// ExtendLockPause makes the cluster grant no locks for at least the given time, up to [command.MaxLockPause]. It
// never shortens a pause. The locks on the withheld keys stay paused until [Client.SetLockPause] ends the pause.
// The call has no effect if it repeats the last cause that was not empty.
func (c *Client) ExtendLockPause(ctx context.Context, cause string, length time.Duration, withheld ...string) (Meta, error) {
	keys := make([][]byte, len(withheld))
	for i, key := range withheld {
		keys[i] = []byte(key)
	}
	r := request{method: http.MethodPost, path: "/v1/operator/lock-pause", write: true}
	_, meta, err := callJSON[bool](ctx, c, r, map[string]any{"Length": length.String(), "Extend": true, "Cause": cause, "Withhold": keys})
	return meta, err
}

// WithholdLocks makes the cluster grant no locks under prefix until [Client.SetLockPause] ends the pause.
func (c *Client) WithholdLocks(ctx context.Context, prefix string) (Meta, error) {
	r := request{method: http.MethodPost, path: "/v1/operator/lock-pause", write: true}
	_, meta, err := callJSON[bool](ctx, c, r, map[string]any{"Length": "0s", "Extend": true, "Prefixes": true, "Withhold": [][]byte{[]byte(prefix)}})
	return meta, err
}
