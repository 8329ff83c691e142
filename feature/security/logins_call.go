package security

import (
	"context"
	"encoding/json"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/peerproto"
	"github.com/holdfast-db/holdfast/internal/provenance"
	"github.com/holdfast-db/holdfast/node"
)

// ForwardLogins serves peerproto.MethodLogin on n, and returns the function that passes a request to serve on
// the leader. Site policies do not apply: the request carries its own credentials, and the clients of a
// read-only site need tokens too.
func ForwardLogins(n *node.Node, serve LoginFunc) LoginFunc {
	answer := func(ctx context.Context, from command.Hello, l provenance.Login) (_ json.RawMessage, err error) {
		if l.Site, err = n.VerifySite(from, l.Site); err != nil {
			return nil, err
		}
		return serve(ctx, l)
	}
	n.Handle(peerproto.MethodLogin, node.JSON(answer))
	return func(ctx context.Context, l provenance.Login) (json.RawMessage, error) {
		return n.AskLeader(ctx, peerproto.MethodLogin, l, func(ctx context.Context, l provenance.Login) (json.RawMessage, error) {
			return answer(ctx, n.AsCaller(), l)
		})
	}
}
