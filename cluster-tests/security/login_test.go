package security

import (
	"context"
	"errors"
	"fmt"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	consul "github.com/hashicorp/consul/api"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/cluster-tests/harness"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/security/login/logintest"
)

// Workloads log in at a voter, a learner and an edge with Consul's client, and then with the command
// line and the Go client.
func TestLogin_WorksAtEveryKindOfNode(t *testing.T) {
	t.Parallel()
	issuer := logintest.New("")
	server := httptest.NewUnstartedServer(issuer)
	issuer.URL = "http://" + server.Listener.Addr().String()
	server.Start()
	defer server.Close()

	c := harness.NewCluster(t, []harness.Spec{harness.Voters[0], {Name: "e1", Site: "east", Home: false, Role: command.RoleLearner}, {Name: "k1", Site: "shop", Home: false, Role: command.RoleEdge}})
	c.SkipFinalCheck = true // the harness has no token
	for _, n := range c.Nodes {
		n.Args = append(n.Args, "--acl")
		c.Start(n)
	}
	for _, n := range c.Nodes {
		c.WaitReady(n)
	}
	at := func(n *harness.Node, token string) *consul.Client {
		api, err := consul.NewClient(&consul.Config{Address: n.HTTP, Token: token})
		c.Must(err)
		return api
	}
	leader, learner := c.Nodes[0], c.Nodes[1]
	root, _, err := at(leader, "").ACL().Bootstrap()
	c.Must(err)
	manage := at(leader, root.SecretID).ACL()
	_, _, err = manage.PolicyCreate(&consul.ACLPolicy{Name: "team", Rules: `key_prefix "" { policy = "write" } session_prefix "" { policy = "write" }`}, nil)
	c.Must(err)
	config := consul.OIDCAuthMethodConfig{
		OIDCDiscoveryURL: issuer.URL, BoundAudiences: []string{logintest.Audience}, JWTSupportedAlgs: []string{"ES256"},
		ClaimMappings: map[string]string{"/kubernetes.io/namespace": "ns"},
	}
	_, _, err = manage.AuthMethodCreate(&consul.ACLAuthMethod{Name: "k8s", Type: "jwt", MaxTokenTTL: time.Minute, Config: config.RenderToConfig()}, nil)
	c.Must(err)
	_, _, err = manage.BindingRuleCreate(&consul.ACLBindingRule{AuthMethod: "k8s", BindType: consul.BindingRuleBindTypePolicy, BindName: "team"}, nil)
	c.Must(err)
	run := func(args ...string) string {
		t.Helper()
		out, errs, err := c.Run(20*time.Second, learner, args...)
		if err != nil {
			t.Fatalf("%v: %v: %s", args[:2], err, errs)
		}
		return strings.TrimSpace(out)
	}
	run("acl", "binding-rule", "create", "--method=k8s", "--bind-type=root", "--bind-name=${value.ns}/", "--token", root.SecretID)

	jwt := issuer.JWT("a", nil)
	for _, n := range c.Nodes {
		token, _, err := at(n, "").ACL().Login(&consul.ACLLoginParams{AuthMethod: "k8s", BearerToken: jwt}, nil)
		c.Must(err)
		api := at(n, token.SecretID)
		_, err = api.KV().Put(&consul.KVPair{Key: n.Name, Value: []byte("v")}, nil)
		c.Must(err)
		if listed, _, err := manage.TokenListFiltered(consul.ACLTokenFilterOptions{AuthMethod: "k8s"}, nil); err != nil || len(listed) != 1 || listed[0].AuthMethod != "k8s" {
			t.Errorf("%s: the method's tokens are %v, %v", n, listed, err)
		}
		_, err = api.ACL().Logout(nil)
		c.Must(err)
		if _, _, err := api.KV().Get(n.Name, nil); !strings.Contains(fmt.Sprint(err), "ACL not found") {
			t.Errorf("%s: after the logout: %v", n, err)
		}
		_, _, err = at(n, "").ACL().Login(&consul.ACLLoginParams{AuthMethod: "k8s", BearerToken: issuer.JWT("a", map[string]any{"aud": "other"})}, nil)
		if !strings.Contains(fmt.Sprint(err), "403") {
			t.Errorf("%s: the wrong audience: %v", n, err)
		}
	}

	file, sink := filepath.Join(c.Dir, "jwt"), filepath.Join(c.Dir, "sink")
	c.Must(os.WriteFile(file, []byte(jwt+"\n"), 0o600))
	if got := run("kv", "get", "n1", "--auth-method=k8s", "--bearer-token-file", file); got != "v" {
		t.Errorf("kv get printed %q", got)
	}
	c.Must(os.WriteFile(sink, nil, 0o644))
	run("login", "--method=k8s", "--bearer-token-file", file, "--token-sink-file", sink)
	secret, _ := os.ReadFile(sink)
	if info, err := os.Stat(sink); err != nil || info.Mode().Perm() != 0o600 {
		t.Errorf("the sink file is %v, %v", info, err)
	}
	run("logout", "--token", string(secret))

	// A watch, a cache and a lock outlive the token with which they began.
	run("acl", "auth-method", "update", "k8s", "--max-token-ttl=1s", "--token", root.SecretID)
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
	defer cancel()
	app, err := client.New(client.Config{Addresses: []string{learner.HTTP}, Login: &client.Login{AuthMethod: "k8s", BearerTokenFile: file}})
	c.Must(err)
	defer app.Close()
	first, err := app.Secret(ctx)
	c.Must(err)
	lock, err := app.Lock(ctx, "lock", client.LockOptions{})
	c.Must(err)
	cache, err := app.Cache(ctx, "", client.CacheOptions{})
	c.Must(err)
	defer cache.Close()
	errSeen, watched := errors.New("seen"), make(chan error, 1)
	go func() {
		watched <- app.Watch(ctx, "late", client.Start{From: 1}, func(client.Event) error { return errSeen })
	}()
	c.Wait(10*time.Second, "the first token to expire", func() bool {
		_, _, err := at(learner, first).ACL().TokenReadSelf(nil)
		return err != nil
	})
	_, _, err = app.Put(ctx, "late", []byte("v"))
	c.Must(err)
	if err := <-watched; err != errSeen {
		t.Errorf("the watch ended with %v", err)
	}
	c.Wait(10*time.Second, "the cache to get the key", func() bool { _, ok := cache.View().Get("late"); return ok })
	c.Must(lock.Context().Err())
	c.Must(lock.Unlock(ctx))
	cache.Close()
	_, err = app.Logout(ctx)
	c.Must(err)
	c.Must(os.WriteFile(file, []byte(issuer.JWT("b", nil)), 0o600))
	if self, _, err := app.Token(ctx, "self"); !strings.Contains(fmt.Sprint(err), `now gives the root prefix "b/"`) {
		t.Errorf("with another team's JWT, the token is %+v, %v", self, err)
	}

	issuer.Down.Store(true)
	_, _, err = manage.AuthMethodCreate(&consul.ACLAuthMethod{Name: "down", Type: "jwt", Config: config.RenderToConfig()}, nil)
	c.Must(err)
	if _, _, err := at(c.Nodes[2], "").ACL().Login(&consul.ACLLoginParams{AuthMethod: "down", BearerToken: jwt}, nil); !strings.Contains(fmt.Sprint(err), "502") {
		t.Errorf("while the issuer is down: %v", err)
	}
	_, err = manage.AuthMethodDelete("k8s", nil)
	c.Must(err)
	if m, _, err := manage.AuthMethodRead("k8s", nil); m != nil || err != nil {
		t.Errorf("the deleted method is %v, %v", m, err)
	}
	for _, n := range c.Nodes {
		if log, _ := os.ReadFile(n.Log); strings.Contains(string(log), jwt) || strings.Contains(string(log), first) {
			t.Errorf("%s has logged a credential", n)
		}
	}
}
