package doctor

import (
	"context"
	"slices"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/cli/cliutil"
)

// Lockouts describes the hosts and sites that are locked out.
type Lockouts struct {
	// Unexamined is the reason why the lockouts could not be listed.
	Unexamined string            `json:",omitempty"`
	All        []command.Lockout `json:",omitempty"`
}

func (l *Lockouts) fetch(ctx context.Context, c *client.Client) (err error) {
	l.All, _, err = c.Lockouts(ctx)
	return err
}

func (l Lockouts) diagnose(r reporter, nodes []Node) {
	if l.Unexamined != "" {
		r.add(Note, "certificates", "run holdfast operator lockout list", "cannot check whether a locked-out host has the cluster secret: %s", l.Unexamined)
	}
	for _, lockout := range l.All {
		var names []string
		for _, n := range nodes {
			if tls := n.Replica.TLS; tls != nil && slices.ContainsFunc(tls.Authorities, lockout.Exposes) {
				names = append(names, n.Name)
			}
		}
		if len(names) > 0 {
			r.at(cliutil.Some(names, maxNamed)).add(Critical, "certificates", "replace the secret on all nodes, without keeping the old one, and give the nodes that have no secret a new join token",
				"%s is locked out, but can still get in, because it held a cluster secret that is still trusted", lockout.Name())
		}
	}
}
