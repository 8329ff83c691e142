package node_test

import (
	"context"
	"encoding/json"
	"errors"
	"testing"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/security"
	"github.com/holdfast-db/holdfast/internal/peerproto"
	"github.com/holdfast-db/holdfast/internal/provenance"
	"github.com/holdfast-db/holdfast/node"
)

func TestLogin_LeaderVerifiesTheSite(t *testing.T) {
	simulated(t, func(t *testing.T) {
		addLogins := func(n *node.Node) {
			security.ForwardLogins(n, func(_ context.Context, l provenance.Login) (json.RawMessage, error) { return json.Marshal(l.Site) })
		}
		c := newClusterOf(t, nil, func(m *member) { m.addFeatures = addLogins })
		east, west := c.add("e1", "east", command.RoleLearner).n.Load(), c.add("w1", "west", command.RoleLearner).n.Load()
		c.setPolicy(command.SitePolicy{Site: "west", ReadOnly: true})
		for _, test := range []struct {
			at            *node.Node
			claimed, want string // want is empty if the leader must reject the claim
		}{
			{east, "", `"east"`}, {west, "", `"west"`}, {east, "shop", `"shop"`}, {east, "west", ""}, {west, "shop", ""},
		} {
			got, err := test.at.AskLeader[provenance.Login, json.RawMessage](t.Context(), peerproto.MethodLogin, provenance.Login{Site: test.claimed}, nil)
			if string(got) != test.want || errors.Is(err, command.ErrForbidden) != (test.want == "") {
				t.Errorf("a login at %s for the site %q gets %s, %v", test.at.Self().Name, test.claimed, got, err)
			}
		}
	})
}
