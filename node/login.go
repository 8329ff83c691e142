package node

import (
	"context"
	"encoding/json"

	"github.com/holdfast-db/holdfast/command"
)

// Login passes a login or a logout to Config.Login on the leader, and returns its response.
func (n *Node) Login(ctx context.Context, l command.Login) (json.RawMessage, error) {
	return askLeader(ctx, n.writes.router, methodLogin, l, func(ctx context.Context, l command.Login) (json.RawMessage, error) {
		return n.authorizer.answerLogin(ctx, command.Hello{ID: n.authorizer.id, Name: n.authorizer.cfg.Self.Name, Site: n.authorizer.cfg.Self.Site}, l)
	})
}

// answerLogin serves methodLogin. Site policies do not apply: the request carries its own
// credentials, and the clients of a read-only site need tokens too.
func (az *authorizer) answerLogin(ctx context.Context, from command.Hello, l command.Login) (json.RawMessage, error) {
	rules, err := az.leaderRules()
	if err != nil {
		return nil, err
	}
	if l.Site == "" {
		_, l.Site = az.nameAndSite(from)
	} else if err := az.checkFeeder(rules, from, l.Site); err != nil {
		return nil, err
	}
	if az.cfg.Login == nil {
		return nil, command.ErrNotReady.With("the leader does not serve logins")
	}
	return az.cfg.Login(ctx, l)
}
