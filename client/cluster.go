package client

import (
	"context"
	"net/http"

	"github.com/holdfast-db/holdfast/command"
)

// Self describes one server. It holds the subset of Consul's /v1/agent/self response that Holdfast
// provides.
type Self struct {
	Config struct {
		Datacenter string
		NodeName   string
		NodeID     string
		Server     bool
		Version    string // the emulated Consul version; Holdfast's version is in Meta
	}
	Member struct {
		Name string
		Addr string
		Port int
		Tags map[string]string
	}
	// Stats holds statistics by group. The groups include "raft" and "holdfast".
	Stats map[string]map[string]string
	// Meta holds node metadata, such as "holdfast-version" and "holdfast-site".
	Meta map[string]string
}

// Self returns the configuration and statistics of the first server that responds.
func (c *Client) Self(ctx context.Context) (Self, Meta, error) {
	return call[Self](ctx, c, localRequest("/v1/agent/self"))
}

// Sites returns the cluster's sites and their servers. It works on any node, even one that cannot
// reach the leader.
func (c *Client) Sites(ctx context.Context) ([]command.Site, Meta, error) {
	return call[[]command.Site](ctx, c, getRequest("/v1/sites"))
}

// Leader returns the Raft address of the leader, or "" if the responding server knows of no leader.
func (c *Client) Leader(ctx context.Context) (string, Meta, error) {
	return call[string](ctx, c, getRequest("/v1/status/leader"))
}

// Peers returns the Raft addresses of the voters.
func (c *Client) Peers(ctx context.Context) ([]string, Meta, error) {
	return call[[]string](ctx, c, getRequest("/v1/status/peers"))
}

// ReplicaStatus returns the replication status of the first server that responds.
func (c *Client) ReplicaStatus(ctx context.Context) (command.ReplicaStatus, Meta, error) {
	return call[command.ReplicaStatus](ctx, c, localRequest("/v1/replica/status"))
}

// PauseReplica pauses replication to the first server in [Config].Addresses, and returns that
// server's new status. No other server is tried. The server must be a learner, or PauseReplica
// returns [ErrNotLearner].
//
// The learner keeps serving the data that it has. It stays paused, even across restarts, until
// [Client.ResumeReplica] is called.
func (c *Client) PauseReplica(ctx context.Context) (command.ReplicaStatus, Meta, error) {
	return c.controlReplica(ctx, "pause")
}

// ResumeReplica resumes replication to the first server in [Config].Addresses, and returns that
// server's new status. No other server is tried.
func (c *Client) ResumeReplica(ctx context.Context) (command.ReplicaStatus, Meta, error) {
	return c.controlReplica(ctx, "resume")
}

func (c *Client) controlReplica(ctx context.Context, action string) (command.ReplicaStatus, Meta, error) {
	return call[command.ReplicaStatus](ctx, c, request{method: http.MethodPut, path: "/v1/replica/" + action, write: true, scope: firstSeed})
}

// Replicas returns the status of each learner as the leader sees it. Any server can handle the
// request.
func (c *Client) Replicas(ctx context.Context) ([]command.Replica, Meta, error) {
	return call[[]command.Replica](ctx, c, getRequest("/v1/replicas"))
}

// Ready returns nil if the first server that responds is ready to serve requests. If that server is
// not ready, Ready returns an [*Error] with status 503 that gives the reason.
func (c *Client) Ready(ctx context.Context) error {
	_, err := c.doMeta(ctx, localRequest("/readyz"), exactText("ready"))
	return err
}

// ReadyStrict is like [Client.Ready], but also fails if the server cannot commit writes or read the current state.
func (c *Client) ReadyStrict(ctx context.Context) error {
	r := localRequest("/readyz")
	r.query = "strict="
	_, err := c.doMeta(ctx, r, exactText("ready"))
	return err
}

// Metrics returns the metrics of the first server that responds, in the Prometheus text format.
func (c *Client) Metrics(ctx context.Context) (string, Meta, error) {
	text, meta, err := call[plainText](ctx, c, localRequest("/metrics"))
	return string(text), meta, err
}
