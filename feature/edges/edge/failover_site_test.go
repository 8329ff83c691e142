package edge_test

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/testutil/agenttest"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
)

// byAdvertisedAddress lets a client reach each host at the HTTP address that it advertises.
type byAdvertisedAddress []*agenttest.Host

func (hosts byAdvertisedAddress) RoundTrip(r *http.Request) (*http.Response, error) {
	r = r.Clone(r.Context())
	for _, h := range hosts {
		if h.Config.AdvertiseHTTP == r.URL.Host {
			r.URL.Host = h.Config.HTTP
		}
	}
	return hosts[0].World.HTTP.Transport.RoundTrip(r)
}

// failoverOperations each call outage once, and then return nil if they can use the current keys under
// prefix. If outage is their first step, the client has never reached its first address.
var failoverOperations = map[string]func(ctx context.Context, c *client.Client, prefix, id string, outage func()) error{
	"start": func(ctx context.Context, c *client.Client, prefix, _ string, outage func()) error {
		outage()
		_, _, err := c.Get(ctx, prefix+"app/v", client.Consistent())
		return err
	},
	"write": func(ctx context.Context, c *client.Client, prefix, id string, outage func()) error {
		_, _, before := c.Put(ctx, prefix+id, nil)
		outage()
		_, _, after := c.Put(ctx, prefix+id, nil)
		return errors.Join(before, after)
	},
	"cache": func(ctx context.Context, c *client.Client, prefix, _ string, outage func()) error {
		cache, err := c.Cache(ctx, prefix+"app/", client.CacheOptions{})
		if err != nil {
			return err
		}
		defer cache.Close()
		outage()
		for r := range cache.View().List("") {
			if string(r.Value) == "new" {
				return nil
			}
		}
		return errors.New("the cache has missed the change")
	},
	"lock": func(ctx context.Context, c *client.Client, prefix, id string, outage func()) error {
		l, err := c.Lock(ctx, prefix+id, client.LockOptions{TTL: 15 * time.Second})
		if err != nil {
			return err
		}
		outage()
		return errors.Join(context.Cause(l.Context()), l.Unlock(ctx))
	},
}

func TestClient_FailsOverUnlessTheResultDependsOnTheSite(t *testing.T) {
	long.Skip(t)
	long.LeaveToSoak(t)
	for state, fail := range map[string]func(*agenttest.Host){
		"dead": (*agenttest.Host).KillProcess,
		"cut off": func(h *agenttest.Host) {
			h.World.Cut([]*agenttest.Host{h}, append(h.World.At("home"), h.World.At("shop")[1]))
		},
		"paused": func(h *agenttest.Host) { _, _, err := h.KV().PauseReplica(h.World.Ctx); h.World.Must(err) },
	} {
		t.Run(state, func(t *testing.T) { agenttest.Simulate(t, func(w *agenttest.World) { checkSiteFailover(w, fail) }) })
	}
}

func checkSiteFailover(w *agenttest.World, fail func(*agenttest.Host)) {
	n1 := w.StartHomeWithACLs()
	putAll := func(value string) {
		for _, prefix := range []string{"config/", "shops/shop/", "shops/depot/", "shops/" + n1.Site + "/"} {
			n1.Put(prefix+"app/v", value)
		}
	}
	putAll("old")
	const shared = `key_prefix "config/" { policy = "write" } session_prefix "" { policy = "write" } `
	token := func(name, root, rules string) client.Config {
		_, _, err := n1.KV().PutPolicy(w.Ctx, client.Policy{Name: name, Rules: shared + rules})
		w.Must(err)
		t, _, err := n1.KV().PutToken(w.Ctx, client.Token{Root: root, Policies: []client.Link{{Name: name}}})
		w.Must(err)
		return client.Config{Token: t.SecretID}
	}
	const own = `key_prefix "shops/{site}/" { policy = "write" }`
	byPolicy := token("policy", "", own)
	login := &client.Login{AuthMethod: "tills", BearerToken: agenttest.Bearer(n1.AddAuthMethod(command.TokenScopeSite).JWT("till", nil))}
	_, _, err := n1.KV().PutBindingRule(w.Ctx, client.BindingRule{AuthMethod: "tills", BindType: "policy", BindName: "policy"})
	w.Must(err)
	kinds := map[string]struct {
		cfg        client.Config
		prefix     string
		everywhere bool
	}{
		"plain token":        {token("plain", "", ""), "config/", true},
		"policy, shared key": {byPolicy, "config/", true},
		"policy, named site": {client.Config{Token: byPolicy.Token, RootSite: "shop"}, "config/", true},
		"policy, own key":    {byPolicy, "shops/shop/", false},
		"root":               {token("root", "shops/{site}/", own), "", false},
		"site-bound login":   {client.Config{Login: login}, "config/", false},
	}
	hosts := append(w.AddEdges("shop", 2), w.AddEdges("depot", 1)...)
	for i, h := range hosts {
		h.Config.AdvertiseHTTP = fmt.Sprintf("10.0.1.%d:8500", i+1)
	}
	w.Start(hosts...)
	hosts = append(hosts, n1)
	time.Sleep(time.Minute)

	for _, h := range hosts[2:] {
		c, err := client.New(client.Config{Addresses: []string{h.Config.HTTP}, HTTP: w.HTTP, Token: byPolicy.Token, RootSite: "shop"})
		w.Must(err)
		if _, _, err := c.Put(w.Ctx, "shops/"+h.Site+"/a", nil); !errors.Is(err, command.ErrForbidden) {
			w.Errorf("a write to the keys of %s: got %v", h.Site, err)
		}
	}
	var clients sync.WaitGroup
	ctx, cancel := context.WithTimeout(w.Ctx, 3*time.Minute)
	defer cancel()
	failed := make(chan struct{})
	for kind, k := range kinds {
		for _, second := range hosts[1:] {
			for operation, run := range failoverOperations {
				k.cfg.Addresses = []string{hosts[0].Config.AdvertiseHTTP, second.Config.AdvertiseHTTP}
				k.cfg.HTTP = &http.Client{Transport: byAdvertisedAddress(hosts)}
				c, err := client.New(k.cfg)
				w.Must(err)
				clients.Go(func() {
					id, began := strings.Join([]string{kind, second.Site, operation}, "/"), false
					err := run(ctx, c, k.prefix, id, func() { began = true; <-failed })
					// An edge renews only the sessions of its own site, whatever the token.
					moves := k.everywhere && (operation != "lock" || second == n1)
					if want := moves || second.Site == "shop"; !began || (err == nil) != want {
						w.Errorf("%s: got %v, want success: %v", id, err, want)
					}
				})
			}
		}
	}
	time.Sleep(10 * time.Second)
	fail(hosts[0])
	time.Sleep(time.Second)
	putAll("new")
	time.Sleep(time.Minute)
	close(failed)
	clients.Wait()

	// Reading shared keys at home must not keep a client from following its own keys at an edge that is up.
	if _, _, err := hosts[0].KV().Get(w.Ctx, "config/app/v", client.Stale()); err == nil {
		byPolicy.Addresses, byPolicy.HTTP = []string{hosts[0].Config.HTTP, n1.Config.HTTP}, w.HTTP
		c, err := client.New(byPolicy)
		w.Must(err)
		ctx, cancel := context.WithTimeout(w.Ctx, time.Minute)
		defer cancel()
		for _, prefix := range []string{"config/", "shops/shop/"} {
			cache, err := c.Cache(ctx, prefix, client.CacheOptions{})
			w.Must(err)
			cache.Close()
		}
	}
}
