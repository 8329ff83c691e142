package doctor

import (
	"context"
	"slices"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/cli/cliutil"
	"github.com/holdfast-db/holdfast/internal/util/units"
)

// maxEdgeInspections is the number of edges that are asked for their status at a time.
const maxEdgeInspections = 8

// Rotation describes a rotation of the cluster secret.
type Rotation struct {
	// NewCA is the fingerprint of the signing CA. It is empty unless a member has several secrets.
	NewCA string `json:",omitempty"`
	// Pending lists the members and edges that were not seen with that CA.
	Pending []string `json:",omitempty"`
}

func (o Rotation) hasReached(s command.ReplicaStatus) bool {
	return s.TLS != nil && slices.Index(s.TLS.Authorities, o.NewCA) == 0 && !strings.Contains(s.TLS.Problem, command.CertificateNotSaved)
}

// examineRotation finds the nodes that the removal of an old secret could cut off.
func (c *Cluster) examineRotation(ctx context.Context, dial Dial, timeout time.Duration) {
	i := slices.IndexFunc(c.Nodes, func(n Node) bool {
		tls := n.Replica.TLS
		return !n.isEdge() && tls != nil && tls.Lifetime != "" && len(tls.Authorities) > 1
	})
	if i < 0 {
		return
	}
	o := Rotation{NewCA: c.Nodes[i].Replica.TLS.Authorities[0]}
	for _, s := range c.servers() {
		if !slices.ContainsFunc(c.Nodes, func(n Node) bool { return n.Name == s.Name && o.hasReached(n.Replica) }) {
			o.Pending = append(o.Pending, s.Name)
		}
	}
	reached := make([]bool, len(c.Edges.All))
	if member, err := dial(c.Nodes[i].Address); err == nil {
		defer member.Close()
		var g errgroup.Group
		g.SetLimit(maxEdgeInspections)
		for j, e := range c.Edges.All {
			if !e.Connected() {
				continue
			}
			g.Go(func() error {
				ctx, cancel := context.WithTimeout(ctx, 2*timeout)
				defer cancel()
				s, _, err := member.EdgeStatus(ctx, e.Name)
				reached[j] = err == nil && o.hasReached(s.Replica)
				return nil
			})
		}
		_ = g.Wait() // an edge that does not respond stays pending
	}
	for j, e := range c.Edges.All {
		if !reached[j] {
			o.Pending = append(o.Pending, e.Name)
		}
	}
	c.Rotation = o
}

func (c Cluster) diagnoseRotation(r reporter) {
	if pending := c.Rotation.Pending; len(pending) > 0 {
		r.at(cliutil.Some(pending, maxNamed)).add(Warning, "certificates", "unless the old secret was stolen, keep it as the second line until these nodes have the new CA",
			"%s did not respond with the new CA, and may be cut off if the old cluster secret is removed", units.Plural(len(pending), "node"))
	} else if c.Rotation.NewCA != "" && hasLeader(c.Sites) && c.Edges.Unexamined == "" {
		r.add(Note, "certificates", "if the first line has the new secret, remove the other lines once clients and mirrors have its CA too", "all members and edges use the first secret's CA")
	}
	var stranded []string
	for _, n := range c.Nodes {
		if n.Replica.TLS != nil {
			stranded = append(stranded, n.Replica.TLS.WithRetiredCA...)
		}
	}
	if stranded = slices.Compact(slices.Sorted(slices.Values(stranded))); len(stranded) > 0 {
		r.at(cliutil.Some(stranded, maxNamed)).add(Critical, "certificates", command.RetiredCARemedy, "%s cannot connect: %s", units.Plural(len(stranded), "node"), command.RetiredCA)
	}
}
