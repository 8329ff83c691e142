package edge_test

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/security/login/logintest"
)

// addAuthMethod creates the auth method "tills", whose tokens may write all keys, and returns the
// issuer of its JWTs.
func (h *host) addAuthMethod(scope string) *logintest.Issuer {
	h.w.Helper()
	issuer, c := logintest.New("https://issuer.test"), h.kv()
	_, _, err := c.PutPolicy(h.w.ctx, client.Policy{Name: "till", Rules: `key_prefix "" { policy = "write" }`})
	h.w.must(err)
	_, _, err = c.CreateAuthMethod(h.w.ctx, client.AuthMethod{Name: "tills", Type: "jwt", TokenScope: scope, Config: map[string]any{
		"JWTValidationPubKeys": []string{issuer.PublicKey()}, "JWTSupportedAlgs": []string{"ES256"}, "BoundAudiences": []string{logintest.Audience},
	}})
	h.w.must(err)
	_, _, err = c.PutBindingRule(h.w.ctx, client.BindingRule{AuthMethod: "tills", BindType: "policy", BindName: "till"})
	h.w.must(err)
	return issuer
}

func bearer(jwt string) func(context.Context) (string, error) {
	return func(context.Context) (string, error) { return jwt, nil }
}

func TestLogin_BindsTheTokenToItsSite(t *testing.T) {
	simulate(t, func(w *world) {
		w.useTLS()
		n1 := w.startHomeWithACLs()
		n1.put("key", "value")
		how := client.Login{AuthMethod: "tills", BearerToken: bearer(n1.addAuthMethod(command.TokenScopeSite).JWT("till", nil))}
		east := w.startLearner("east")
		hosts := slices.Concat([]*host{n1, east}, w.startSite("shop", 2), []*host{w.startEdge("depot")})
		for _, at := range hosts {
			token, _, err := at.as("").Login(w.ctx, how)
			if w.must(err); !slices.Equal(token.Sites, []string{at.Site}) {
				w.Errorf("a login at %s is bound to %q", at, token.Sites)
			}
			for _, h := range hosts {
				if _, _, err := h.as(token.SecretID).Put(w.ctx, "key", nil); (err == nil) != (h.Site == at.Site) || err != nil && !errors.Is(err, command.ErrForbidden) {
					w.Errorf("with a token from %s, %s responds with %v", at, h, err)
				}
			}
		}
	})
}

func TestLogin_StaysAtItsSite(t *testing.T) {
	file := filepath.Join(t.TempDir(), "token")
	simulate(t, func(w *world) {
		n1 := w.startHomeWithACLs()
		n1.put("key", "value")
		how := client.Login{AuthMethod: "tills", BearerToken: bearer(n1.addAuthMethod(command.TokenScopeSite).JWT("till", nil)), FallbackTokenFile: file}
		e := w.startEdge("shop")
		clients := map[string]*client.Client{}
		for name, site := range map[string]string{"known": "", "unknown": "", "named": "shop"} {
			c, err := client.New(client.Config{Addresses: []string{e.cfg.HTTP, n1.cfg.HTTP}, HTTP: w.http, Login: &how, RootSite: site})
			w.must(err)
			clients[name] = c
		}
		secret, err := clients["known"].Secret(w.ctx)
		w.must(err)
		time.Sleep(time.Minute)
		expect := func(name string, reads bool) {
			w.Helper()
			if token, _, err := clients[name].Login(w.ctx, how); err == nil || errors.Is(err, command.ErrForbidden) {
				w.Errorf("%s site: got a token for %q and %v, want a temporary error", name, token.Sites, err)
			}
			if _, meta, err := clients[name].Get(w.ctx, "key"); (err == nil) != reads || reads && meta.Site != "shop" {
				w.Errorf("%s site: a read at %q returned %v", name, meta.Site, err)
			}
		}
		stop(e)
		for name := range clients {
			expect(name, false)
		}
		w.cutOff("shop")
		launch(e)
		time.Sleep(time.Minute)
		expect("known", true) // It has kept its token.
		w.must(os.WriteFile(file, []byte(secret), 0o600))
		expect("unknown", true)
		expect("named", true)
	})
}

func TestTokens_FollowTheLabelsOfSites(t *testing.T) {
	simulate(t, func(w *world) {
		n1 := w.startHomeWithACLs()
		n1.put("key", "value")
		hosts := []*host{w.startEdge("shop1"), w.startEdge("shop2"), w.startLearner("east")}
		shops, north := n1.createToken("shops", "shop*"), n1.createToken("north", "region=north")
		expect := func(when string, token client.Token, valid ...*host) {
			w.Helper()
			time.Sleep(4 * wanLatency)
			for _, h := range hosts {
				_, _, read := h.as(token.SecretID).Get(w.ctx, "key", client.Stale())
				_, _, write := h.as(token.SecretID).Put(w.ctx, "key", nil)
				if want := slices.Contains(valid, h); (read == nil) != want || (write == nil) != want {
					w.Errorf("%s, %s responds to a read with %v, and to a write with %v", when, h, read, write)
				}
			}
		}
		label := func(site, region string) {
			_, _, err := n1.kv().LabelSite(w.ctx, site, command.LabelChange{Set: command.Labels{"region": region}, AllowTokenLoss: true})
			w.must(err)
		}
		expect("with a pattern", shops, hosts[0], hosts[1])
		expect("without labels", north)
		label("shop1", "north")
		label("east", "north")
		expect("after two sites were labeled", north, hosts[0], hosts[2])
		label("shop1", "south")
		label("shop2", "north")
		label("east", "south")
		expect("after the labels were changed", north, hosts[1])
	})
}

func TestLogin_FallsBackToAnEarlierTokenAtASiteThatIsCutOff(t *testing.T) {
	file := filepath.Join(t.TempDir(), "token")
	simulate(t, func(w *world) {
		n1 := w.startHomeWithACLs()
		n1.put("shop/key", "value")
		jwt := n1.addAuthMethod(command.TokenScopeSite).JWT("till", nil)
		_, _, err := n1.kv().PutBindingRule(w.ctx, client.BindingRule{AuthMethod: "tills", BindType: "root", BindName: "{site}/"})
		w.must(err)
		e := w.startEdge("shop")
		open := func(method, jwt string) *client.Client {
			c, err := client.New(client.Config{Addresses: []string{e.cfg.HTTP}, HTTP: w.http, Login: &client.Login{AuthMethod: method, BearerToken: bearer(jwt), FallbackTokenFile: file}})
			w.must(err)
			return c
		}
		reads := func(c *client.Client) bool {
			_, _, err := c.Get(w.ctx, "key")
			return err == nil
		}
		earlier, err := open("tills", jwt).Secret(w.ctx)
		w.must(errors.Join(err, os.WriteFile(file, []byte(earlier+"\n"), 0o600)))
		if reads(open("tills", "rejected")) {
			w.Errorf("the file made up for a rejected JWT")
		}
		time.Sleep(time.Minute)
		w.cutOff("shop")
		stop(e)
		launch(e)
		time.Sleep(time.Minute)
		if reads(open("other", jwt)) {
			w.Errorf("a token of another auth method was used")
		}
		c := open("tills", jwt)
		if !reads(c) {
			w.Fatalf("the earlier token was not used")
		}
		_, err = c.Logout(w.ctx) // It must not try to delete the shared token.
		w.must(err)
		w.heal()
		w.within(5*time.Minute, "the client logs in", func() bool {
			secret, err := c.Secret(w.ctx)
			return err == nil && secret != earlier && reads(c)
		})
	})
}

func TestLogin_TakesItsSiteFromAnEarlierToken(t *testing.T) {
	file := filepath.Join(t.TempDir(), "token")
	simulate(t, func(w *world) {
		n1 := w.startHomeWithACLs()
		how := client.Login{AuthMethod: "tills", BearerToken: bearer(n1.addAuthMethod(command.TokenScopeSite).JWT("till", nil)), FallbackTokenFile: file}
		shop := w.startSite("shop", 2)
		login := func(earlier string, want ...string) uint64 {
			w.Helper()
			c, err := client.New(client.Config{Addresses: []string{shop[0].cfg.HTTP, n1.cfg.HTTP, shop[1].cfg.HTTP}, HTTP: w.http})
			w.must(errors.Join(err, os.WriteFile(file, []byte(earlier), 0o600)))
			token, _, err := c.Login(w.ctx, how)
			if !slices.Equal(token.Sites, want) {
				w.Errorf("after %q: got a token for %q and %v, want %q", earlier, token.Sites, err, want)
			}
			return token.CreateIndex
		}
		first := login("expired@depot", "shop") // The first address decides, because the file may be from a cloned disk.
		stop(shop[0])
		for range 10 {
			login("expired")
		}
		if last := login("expired@shop\n", "shop"); last >= first+10 {
			w.Errorf("refused logins have advanced the revision from %d to %d", first, last)
		}
	})
}
