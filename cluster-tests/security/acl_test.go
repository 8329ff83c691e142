package security

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	consul "github.com/hashicorp/consul/api"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/cluster-tests/harness"
)

// Tokens and policies created at one site apply at every site, including a site that is cut off.
// Changes made during the partition apply there once the site reconnects. The test uses Consul's Go
// client to create and use the tokens.
func TestACL_EnforcedAtEverySite(t *testing.T) {
	t.Parallel()
	c := harness.NewCluster(t, harness.ThreeSites)
	for _, n := range c.Nodes {
		// The default policy is allow, so that the test harness needs no token.
		n.Args = append(n.Args, "--acl", "--acl-default", "allow")
		c.Start(n)
	}
	for _, n := range c.Nodes {
		c.WaitReady(n)
	}
	leader, east := c.WaitLeader(), c.Learners()[0]
	at := func(n *harness.Node, token string) *consul.Client {
		api, err := consul.NewClient(&consul.Config{Address: n.HTTP, Token: token})
		c.Must(err)
		return api
	}
	root, _, err := at(leader, "").ACL().Bootstrap()
	c.Must(err)
	if _, _, err := at(east, "").ACL().Bootstrap(); err == nil || !strings.Contains(err.Error(), "ACL bootstrap no longer allowed") {
		t.Errorf("a second first token: %v", err)
	}
	manage := at(leader, root.SecretID).ACL()
	policy, _, err := manage.PolicyCreate(&consul.ACLPolicy{
		Name: "team", Rules: `key_prefix "" { policy = "deny" } key_prefix "team/" { policy = "write" } session_prefix "" { policy = "write" }`,
	}, nil)
	c.Must(err)
	newToken := func() *consul.ACLToken {
		t.Helper()
		token, _, err := manage.TokenCreate(&consul.ACLToken{Policies: []*consul.ACLTokenPolicyLink{{ID: policy.ID}}}, nil)
		c.Must(err)
		return token
	}
	// refused returns the error text for a read of key with token, or "" if the read succeeds.
	refused := func(n *harness.Node, token, key string) string {
		_, _, err := at(n, token).KV().Get(key, &consul.QueryOptions{AllowStale: true})
		if err == nil {
			return ""
		}
		return err.Error()
	}
	team, lost := newToken(), newToken()
	// A node that has not replicated a token yet looks it up at the leader.
	for _, n := range c.Nodes {
		if why := refused(n, team.SecretID, "team/a"); why != "" {
			t.Errorf("%s: %s", n, why)
		}
		if why := refused(n, team.SecretID, "other"); !strings.Contains(why, "lacks permission 'key:read' on \"other\"") {
			t.Errorf("%s: %q", n, why)
		}
	}

	// Consul's lock helper works with a token, within the token's rules.
	lock, err := at(east, team.SecretID).LockKey("team/lock")
	c.Must(err)
	_, err = lock.Lock(nil)
	c.Must(err)
	c.Must(lock.Unlock())
	if _, err := at(east, team.SecretID).KV().Put(&consul.KVPair{Key: "other"}, nil); err == nil {
		t.Error("a write of another team's key is taken")
	}

	// A change stream shows only the keys that its token may read, and closes when the token is
	// deleted.
	feed, err := client.New(client.Config{Addresses: []string{east.HTTP}, Token: team.SecretID})
	c.Must(err)
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()

	// History records the author of a write, even if another site forwarded the write.
	past, _, err := feed.History(ctx, "team/lock", client.Span{}, client.Consistent())
	c.Must(err)
	for _, ch := range past {
		if ch.Author == nil || ch.Author.Accessor.String() != team.AccessorID || !ch.Author.Address.IsLoopback() {
			t.Errorf("revision %d was made by %+v", ch.Index, ch.Author)
		}
	}
	heard := make(chan string, 100)
	ended := make(chan error, 1)
	go func() {
		ended <- feed.Watch(ctx, "", client.Start{Init: true}, func(e client.Event) error { heard <- e.Record.Key; return nil })
	}()
	c.Must(harness.Put(leader, "other/secret", "x", "").Err)
	c.Must(harness.Put(leader, "team/news", "x", "").Err)
	for news := false; !news; {
		select {
		case e := <-heard:
			if strings.Contains(e, "other") {
				t.Errorf("the stream tells of %s", e)
			}
			news = strings.Contains(e, "team/news")
		case <-ctx.Done():
			t.Fatal("the stream tells nothing of its own keys")
		}
	}

	c.CutOff("east")
	_, err = manage.TokenDelete(lost.AccessorID, nil)
	c.Must(err)
	late := newToken()
	if why := refused(east, team.SecretID, "team/a"); why != "" {
		t.Errorf("cut off, a known token is refused: %s", why)
	}
	if why := refused(east, late.SecretID, "team/a"); why == "" || strings.Contains(why, "ACL not found") {
		t.Errorf("cut off, a node cannot know whether there is a token that it does not have: %q", why)
	}
	c.Heal()
	soon(c, "the site knows of the changes", func() bool {
		return refused(east, late.SecretID, "team/a") == "" && strings.Contains(refused(east, lost.SecretID, "team/a"), "ACL not found")
	})
	lost = newToken()
	locked, running := make(chan string, 1), filepath.Join(c.Dir, "running")
	go func() {
		_, errs, _ := c.Run(time.Minute, leader, "lock", "team/deploy", "--ttl", "10s", "--token", lost.SecretID, "--", "sh", "-c", `touch "$0"; exec sleep 50`, running)
		locked <- errs
	}()
	soon(c, "the command runs under the lock", func() bool {
		_, err := os.Stat(running)
		return err == nil
	})
	_, err = manage.TokenDelete(lost.AccessorID, nil)
	c.Must(err)
	if errs := <-locked; !strings.Contains(errs, "lock on team/deploy was lost") || !strings.Contains(errs, "ACL not found") {
		t.Errorf("without its token, holdfast lock says %s", errs)
	}
	_, err = manage.TokenDelete(team.AccessorID, nil)
	c.Must(err)
	select {
	case err := <-ended:
		if err == nil || !strings.Contains(err.Error(), "ACL not found") {
			t.Errorf("the stream ends with %v", err)
		}
	case <-ctx.Done():
		t.Error("a stream goes on without its token")
	}
}
