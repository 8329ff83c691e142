package client

import (
	"context"
	"net/http"

	"github.com/holdfast-db/holdfast/command"
)

// Self is what a server says of itself: the part of /v1/agent/self that
// Holdfast fills.
type Self struct {
	Config struct {
		Datacenter string
		NodeName   string
		NodeID     string
		Server     bool
		Version    string // of the Consul dialect; Holdfast's own is in Meta
	}
	Member struct {
		Name string
		Addr string
		Port int
		Tags map[string]string
	}
	// Stats are named groups of figures, "raft" and "holdfast" among them.
	Stats map[string]map[string]string
	// Meta has "holdfast-version", "holdfast-site" and others.
	Meta map[string]string
}

// Self asks the server that answers about itself.
func (c *Client) Self(ctx context.Context) (Self, Meta, error) {
	return call[Self](ctx, c, localRequest("/v1/agent/self"))
}

// Sites lists the sites and their servers. Every node knows them, also one
// that is cut off.
func (c *Client) Sites(ctx context.Context) ([]command.Site, Meta, error) {
	return call[[]command.Site](ctx, c, getRequest("/v1/sites"))
}

// Leader is the node-port address of the leader, empty when the server that
// answers knows none.
func (c *Client) Leader(ctx context.Context) (string, Meta, error) {
	return call[string](ctx, c, getRequest("/v1/status/leader"))
}

// Peers lists the node-port addresses of the voters.
func (c *Client) Peers(ctx context.Context) ([]string, Meta, error) {
	return call[[]string](ctx, c, getRequest("/v1/status/peers"))
}

// ReplicaStatus asks the server that answers for the state of its copy.
func (c *Client) ReplicaStatus(ctx context.Context) (command.ReplicaStatus, Meta, error) {
	return call[command.ReplicaStatus](ctx, c, localRequest("/v1/replica/status"))
}

// PauseReplica stops replication to the first server of Config.Addresses, which must be a learner
// (command.ErrNotLearner). No other server is tried. The learner keeps serving the data it has, also
// after a restart, until ResumeReplica. Both return the new status of the replica.
func (c *Client) PauseReplica(ctx context.Context) (command.ReplicaStatus, Meta, error) {
	return c.controlReplica(ctx, "pause")
}

// ResumeReplica resumes replication to the first server of Config.Addresses.
func (c *Client) ResumeReplica(ctx context.Context) (command.ReplicaStatus, Meta, error) {
	return c.controlReplica(ctx, "resume")
}

func (c *Client) controlReplica(ctx context.Context, action string) (command.ReplicaStatus, Meta, error) {
	return call[command.ReplicaStatus](ctx, c, request{method: http.MethodPut, path: "/v1/replica/" + action, write: true, scope: firstSeed})
}

// Replicas is how the leader sees each learner; any server may be asked.
func (c *Client) Replicas(ctx context.Context) ([]command.Replica, Meta, error) {
	return call[[]command.Replica](ctx, c, getRequest("/v1/replicas"))
}

// Ready reports whether the server that answers may serve. A nil error means
// yes; an *Error with status 503 says why not.
func (c *Client) Ready(ctx context.Context) error {
	_, err := c.doMeta(ctx, localRequest("/readyz"), exactText("ready"))
	return err
}

// Metrics returns those of the server that answers, in Prometheus' text format.
func (c *Client) Metrics(ctx context.Context) (string, Meta, error) {
	text, meta, err := call[plainText](ctx, c, localRequest("/metrics"))
	return string(text), meta, err
}
