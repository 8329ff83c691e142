//go:build linux

package sim

import (
	"errors"
	"fmt"
	"slices"
	"testing"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/cmd/holdfast/agent"
	"github.com/holdfast-db/holdfast/command"
)

// pipeline returns a client of m with a new token that may read the releases, and write one shop.
func (c *shopCluster) pipeline(m *member, name, site string) *client.Client {
	rules := fmt.Sprintf(`key_prefix "release/" { policy = "read" } key_prefix "shops/%s/" { policy = "write" }`, site)
	_, _, err := c.home.PutPolicy(c.ctx, client.Policy{Name: name, Rules: rules})
	c.must(err)
	with := *c
	with.token, _, err = c.home.PutToken(c.ctx, client.Token{Policies: []client.Link{{Name: name}}})
	c.must(err)
	return with.connect(m)
}

func TestRollout_NeedsOnlyTheRightsToItsKeysAtAnyMember(t *testing.T) {
	withShops(t, 1, agent.ACL{Enabled: true}, func(c *shopCluster) {
		forbidden := func(_ command.Rollout, err error) {
			c.t.Helper()
			if !errors.Is(err, command.ErrForbidden) {
				c.t.Errorf("got %v, want a denial", err)
			}
		}
		allowed := func(_ command.Rollout, err error) { c.t.Helper(); c.must(err) }
		for _, m := range c.members[:3] {
			id := m.Name
			own, next, other := c.pipeline(m, id+"-own", "shop-1"), c.pipeline(m, id+"-next", "shop-1"), c.pipeline(m, id+"-other", "shop-2")
			spec := command.RolloutSpec{ID: id, From: "release/good/", To: "shops/{site}/", Sites: []string{"shop-1"}, Waves: []string{"1"}, Bake: "1h", Force: true}
			unreadable := spec
			unreadable.From = "shops/shop-2/"
			forbidden(own.StartRollout(c.ctx, unreadable))
			forbidden(other.PlanRollout(c.ctx, spec))
			forbidden(other.StartRollout(c.ctx, spec))
			allowed(own.PlanRollout(c.ctx, spec))
			allowed(own.StartRollout(c.ctx, spec))
			c.await(id, func(r command.Rollout) bool { return r.Targets[0].Index != 0 })
			allowed(own.Rollout(c.ctx, id))
			forbidden(other.Rollout(c.ctx, id))
			for _, api := range []*client.Client{own, other} {
				all, err := api.Rollouts(c.ctx)
				if err != nil || slices.ContainsFunc(all, func(r command.Rollout) bool { return r.ID == id }) != (api == own) {
					c.t.Errorf("the list is %+v, %v", all, err)
				}
			}
			for _, action := range []command.RolloutAction{command.RolloutPause, command.RolloutResume, command.RolloutApprove, command.RolloutRollBack} {
				force := action == command.RolloutApprove
				forbidden(other.ControlRollout(c.ctx, id, action, force))
				allowed(next.ControlRollout(c.ctx, id, action, force))
			}
			c.await(id, func(r command.Rollout) bool { return r.State == command.RolloutRolledBack })
			forbidden(command.Rollout{}, other.DeleteRollout(c.ctx, id))
			c.must(own.DeleteRollout(c.ctx, id))
		}
	})
}
