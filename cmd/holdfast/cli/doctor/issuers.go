package doctor

import (
	"context"

	"golang.org/x/sync/errgroup"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/feature/security/login"
)

// issuerCheck is the result of fetching an auth method's signing keys from this host.
type issuerCheck struct {
	method string
	err    error
}

// checkIssuers checks the auth methods that the token may read. There are none without ACLs.
func checkIssuers(ctx context.Context, c *client.Client) []issuerCheck {
	methods, _, _ := c.AuthMethods(ctx)
	checks := make([]issuerCheck, len(methods))
	var g errgroup.Group
	g.SetLimit(nodesAtOnce)
	for i := range methods {
		g.Go(func() error {
			if m, _, err := c.AuthMethod(ctx, methods[i].Name); err == nil {
				checks[i] = issuerCheck{m.Name, login.CheckIssuer(ctx, m.Config)}
			}
			return nil
		})
	}
	_ = g.Wait() // errors are stored in the checks
	return checks
}

func (c Cluster) diagnoseIssuers(r *report) {
	for _, check := range c.issuers {
		if check.err != nil {
			r.add(issuerUnreachable, check.method, "%s", describe(check.err))
		}
	}
}
