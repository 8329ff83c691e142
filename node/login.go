package node

import (
	"context"
	"encoding/json"

	"github.com/holdfast-db/holdfast/command"
)

// Login passes a login or a logout to Config.Login on the leader, and returns its response.
func (n *Node) Login(ctx context.Context, l command.Login) (json.RawMessage, error) {
	return askLeader(ctx, n.writes.router, methodLogin, l, n.authorizer.answerLogin)
}

// answerLogin serves methodLogin. Site policies do not apply: the request carries its own
// credentials, and the clients of a read-only site need tokens too.
func (az *authorizer) answerLogin(ctx context.Context, l command.Login) (json.RawMessage, error) {
	if _, err := az.leaderRules(); err != nil {
		return nil, err
	}
	if az.cfg.Login == nil {
		return nil, command.ErrNotReady.With("the leader does not serve logins")
	}
	return az.cfg.Login(ctx, l)
}
