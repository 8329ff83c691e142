package doctor

import (
	"context"
	"errors"
	"fmt"

	"golang.org/x/sync/errgroup"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/internal/cli/cliutil"
	"github.com/holdfast-db/holdfast/internal/security/login"
)

// Logins describes the auth methods and binding rules that cannot work, and the access that needs no login.
type Logins struct {
	// AnonymousManagement is set if clients without a token may manage ACLs.
	AnonymousManagement bool `json:",omitempty"`
	// Unexamined is the reason why some of them could not be checked.
	Unexamined string `json:",omitempty"`
	// Issuers describes each auth method whose keys this host cannot fetch, and Rules each binding
	// rule whose role or policy does not exist.
	Issuers, Rules []string `json:",omitempty"`
}

func (l *Logins) fetch(ctx context.Context, c *client.Client) error {
	// A failure would also affect the next request, which reports it.
	decisions, _, _ := c.Authorize(ctx, client.Anonymous, client.Permission{Resource: "acl", Access: "write"})
	l.AnonymousManagement = len(decisions) == 1 && decisions[0].Allow
	methods, _, err := c.AuthMethods(ctx)
	if e, ok := errors.AsType[*client.Error](err); ok && e.Status/100 == 4 {
		return nil // ACLs are off, the node is too old, or Placeholders reports that the token lacks the right
	}
	if err != nil || len(methods) == 0 {
		return err
	}
	rules, _, err := c.BindingRules(ctx, "")
	if err != nil {
		return err
	}
	if l.Rules, err = cliutil.MissingBindings(ctx, c, rules...); err != nil {
		return err
	}
	var g errgroup.Group
	g.SetLimit(nodesAtOnce)
	failures := make([]error, len(methods))
	for i := range methods {
		g.Go(func() error {
			m, _, err := c.AuthMethod(ctx, methods[i].Name)
			if err == nil {
				failures[i] = login.CheckIssuer(ctx, m.Config)
			}
			return err
		})
	}
	err = g.Wait()
	for i, failure := range failures {
		if failure != nil {
			l.Issuers = append(l.Issuers, cliutil.Plain(fmt.Sprintf("auth method %s: %v", methods[i].Name, failure)))
		}
	}
	return err
}

func (l Logins) diagnose(r reporter) {
	if l.AnonymousManagement {
		r.add(Critical, "access", "give it narrower policies and roles with holdfast acl token update anonymous, and then review holdfast acl token list",
			`the anonymous token has acl = "write", so any client can create tokens and read every key`)
	}
	if l.Unexamined != "" {
		r.add(Note, "access", unexaminedRemedy(false), "cannot check all auth methods: %s", l.Unexamined)
	}
	for _, failure := range l.Issuers {
		r.add(Warning, "access", "check the issuer and its URL; logins fail if a new leader cannot fetch the keys either", "this host cannot fetch the signing keys of %s", failure)
	}
	for _, missing := range l.Rules {
		r.add(Warning, "access", "create it, or correct the rule with holdfast acl binding-rule update", "%s", missing)
	}
}
