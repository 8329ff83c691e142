package client

import (
	"context"

	"github.com/holdfast-db/holdfast/command"
)

// Survivors is one member's report on the nodes and files from which its cluster could be recovered.
type Survivors struct {
	// Node is the ID of the reporting member.
	Node string
	// Cluster, HomeSite and Epoch describe its replica. Cluster is empty if the node has not joined one.
	Cluster, HomeSite string
	Epoch             uint64
	// LatestEpoch is the latest epoch that the member has heard of.
	LatestEpoch uint64
	// Members describes all members, as far as they respond to this one.
	Members []command.Standing `json:",omitempty"`
	// ClientAddresses maps the IDs of the members to their advertised client ports.
	ClientAddresses map[string]string `json:",omitempty"`
	// Locations begins with the location in the backup's settings, or "". The rest are those that the writers of journals have named.
	Locations []string `json:",omitempty"`
	// Authorities lists the fingerprints of the trusted CAs, if they derive from a cluster secret. The first one signs.
	Authorities []string `json:",omitempty"`
}

// Survivors returns the responding member's report. It needs no leader.
func (c *Client) Survivors(ctx context.Context) (Survivors, Meta, error) {
	return call[Survivors](ctx, c, getRequest("/v1/operator/recovery"))
}

// SurvivorsAt returns the report of the member with the given ID, which the responding member fetches.
func (c *Client) SurvivorsAt(ctx context.Context, id string) (Survivors, Meta, error) {
	r := getRequest("/v1/operator/recovery")
	r.query = param("id", id)
	return call[Survivors](ctx, c, r)
}

// GiveSecret gives the contents of the cluster's secret file to the responding learner, so that it can be promoted. The learner
// restarts itself. The client must have only that learner's HTTPS address, and a management token.
func (c *Client) GiveSecret(ctx context.Context, secret []byte) (Meta, error) {
	r := putRequest("/v1/operator/recovery/secret", "")
	r.body = secret
	return c.doMeta(ctx, r, new(bool))
}

// Reclaim makes the responding voter continue the cluster after a successor has fenced it. The voter restarts itself. It must
// have the most complete log among a fenced majority, and the client must have only its address.
func (c *Client) Reclaim(ctx context.Context) (Meta, error) {
	return c.doMeta(ctx, putRequest("/v1/operator/recovery/reclaim", ""), new(bool))
}
