package aclcmd

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/clitest"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
)

func TestCache_FollowsChangesOfItsRules(t *testing.T) {
	long.Skip(t)
	l, _ := clitest.StartBootstrapped(t)
	grant := func(key string) {
		clitest.WantParts(t, clitest.Run(t, fmt.Sprintf(`key %q { policy = "read" }`, key), "acl", "policy", "put", "team", "-", "--allow=expose"), 0)
	}
	clitest.Succeed(t, "kv", "put", "a", "v")
	clitest.Succeed(t, "kv", "put", "b", "v")
	grant("a")
	c, err := client.New(client.Config{Addresses: []string{l.Config.HTTP}, Token: clitest.TokenFrom(t, "acl", "token", "create", "--policy=team").SecretID})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
	defer cancel()
	cache, err := c.Cache(ctx, "", client.CacheOptions{Partial: true})
	if err != nil {
		t.Fatal(err)
	}
	defer cache.Close()
	view := cache.View()
	grant("b")
	if view, err = cache.Wait(ctx, view); err != nil {
		t.Fatal(err)
	}
	if _, ok := view.Get("b"); !ok || view.Len() != 1 {
		t.Errorf("the cache has %d keys; b is among them: %v", view.Len(), ok)
	}
}
