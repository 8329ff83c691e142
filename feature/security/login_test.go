package security_test

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/testutil/agenttest"
)

func TestLogin_BindsTheTokenToItsSite(t *testing.T) {
	agenttest.Simulate(t, func(w *agenttest.World) {
		w.UseTLS()
		n1 := w.StartHomeWithACLs()
		n1.Put("key", "value")
		how := client.Login{AuthMethod: "tills", BearerToken: agenttest.Bearer(n1.AddAuthMethod(command.TokenScopeSite).JWT("till", nil))}
		east := w.StartLearner("east")
		hosts := slices.Concat([]*agenttest.Host{n1, east}, w.StartSite("shop", 2), []*agenttest.Host{w.StartEdge("depot")})
		for _, at := range hosts {
			token, _, err := at.As("").Login(w.Ctx, how)
			w.Must(err)
			if !slices.Equal(token.Sites, []string{at.Site}) {
				w.Errorf("a login at %s is bound to %q", at, token.Sites)
			}
			for _, h := range hosts {
				if _, _, err := h.As(token.SecretID).Put(w.Ctx, "key", nil); (err == nil) != (h.Site == at.Site) || (err != nil && !errors.Is(err, command.ErrForbidden)) {
					w.Errorf("with a token from %s, %s responds with %v", at, h, err)
				}
			}
		}
	})
}

func TestLogin_StaysAtItsSite(t *testing.T) {
	file := filepath.Join(t.TempDir(), "token")
	agenttest.Simulate(t, func(w *agenttest.World) {
		n1 := w.StartHomeWithACLs()
		n1.Put("key", "value")
		how := client.Login{AuthMethod: "tills", BearerToken: agenttest.Bearer(n1.AddAuthMethod(command.TokenScopeSite).JWT("till", nil)), FallbackTokenFile: file}
		e := w.StartEdge("shop")
		clients := map[string]*client.Client{}
		for name, site := range map[string]string{"known": "", "unknown": "", "named": "shop"} {
			c, err := client.New(client.Config{Addresses: []string{e.Config.HTTP, n1.Config.HTTP}, HTTP: w.HTTP, Login: &how, RootSite: site})
			w.Must(err)
			clients[name] = c
		}
		secret, err := clients["known"].Secret(w.Ctx)
		w.Must(err)
		time.Sleep(time.Minute)
		expect := func(name string, reads bool) {
			w.Helper()
			if token, _, err := clients[name].Login(w.Ctx, how); err == nil || errors.Is(err, command.ErrForbidden) {
				w.Errorf("%s site: got a token for %q and %v, want a temporary error", name, token.Sites, err)
			}
			if _, meta, err := clients[name].Get(w.Ctx, "key"); (err == nil) != reads || (reads && meta.Site != "shop") {
				w.Errorf("%s site: a read at %q returned %v", name, meta.Site, err)
			}
		}
		agenttest.Stop(e)
		for name := range clients {
			expect(name, false)
		}
		w.CutOff("shop")
		agenttest.Launch(e)
		time.Sleep(time.Minute)
		expect("known", true) // It has kept its token.
		w.Must(os.WriteFile(file, []byte(secret), 0o600))
		expect("unknown", true)
		expect("named", true)
	})
}

func TestTokens_FollowTheLabelsOfSites(t *testing.T) {
	agenttest.Simulate(t, func(w *agenttest.World) {
		n1 := w.StartHomeWithACLs()
		n1.Put("key", "value")
		hosts := []*agenttest.Host{w.StartEdge("shop1"), w.StartEdge("shop2"), w.StartLearner("east")}
		shops, north := n1.CreateToken("shops", "shop*"), n1.CreateToken("north", "region=north")
		expect := func(when string, token client.Token, valid ...*agenttest.Host) {
			w.Helper()
			time.Sleep(4 * agenttest.WANLatency)
			for _, h := range hosts {
				_, _, read := h.As(token.SecretID).Get(w.Ctx, "key", client.Stale())
				_, _, write := h.As(token.SecretID).Put(w.Ctx, "key", nil)
				if want := slices.Contains(valid, h); (read == nil) != want || (write == nil) != want {
					w.Errorf("%s, %s responds to a read with %v, and to a write with %v", when, h, read, write)
				}
			}
		}
		label := func(site, region string) {
			_, _, err := n1.KV().LabelSite(w.Ctx, site, command.LabelChange{Set: command.Labels{"region": region}, AllowTokenLoss: true})
			w.Must(err)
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
	agenttest.Simulate(t, func(w *agenttest.World) {
		n1 := w.StartHomeWithACLs()
		n1.Put("shop/key", "value")
		jwt := n1.AddAuthMethod(command.TokenScopeSite).JWT("till", nil)
		_, _, err := n1.KV().PutBindingRule(w.Ctx, client.BindingRule{AuthMethod: "tills", BindType: "root", BindName: "{site}/"})
		w.Must(err)
		e := w.StartEdge("shop")
		open := func(method, jwt string) *client.Client {
			c, err := client.New(client.Config{Addresses: []string{e.Config.HTTP}, HTTP: w.HTTP, Login: &client.Login{AuthMethod: method, BearerToken: agenttest.Bearer(jwt), FallbackTokenFile: file}})
			w.Must(err)
			return c
		}
		reads := func(c *client.Client) bool {
			_, _, err := c.Get(w.Ctx, "key")
			return err == nil
		}
		earlier, err := open("tills", jwt).Secret(w.Ctx)
		w.Must(errors.Join(err, os.WriteFile(file, []byte(earlier+"\n"), 0o600)))
		if reads(open("tills", "rejected")) {
			w.Errorf("the file made up for a rejected JWT")
		}
		time.Sleep(time.Minute)
		w.CutOff("shop")
		agenttest.Stop(e)
		agenttest.Launch(e)
		time.Sleep(time.Minute)
		if reads(open("other", jwt)) {
			w.Errorf("a token of another auth method was used")
		}
		c := open("tills", jwt)
		if !reads(c) {
			w.Fatalf("the earlier token was not used")
		}
		_, err = c.Logout(w.Ctx) // It must not try to delete the shared token.
		w.Must(err)
		w.Heal()
		w.Within(5*time.Minute, "the client logs in", func() bool {
			secret, err := c.Secret(w.Ctx)
			return err == nil && secret != earlier && reads(c)
		})
	})
}

func TestLogin_TakesItsSiteFromAnEarlierToken(t *testing.T) {
	file := filepath.Join(t.TempDir(), "token")
	agenttest.Simulate(t, func(w *agenttest.World) {
		n1 := w.StartHomeWithACLs()
		how := client.Login{AuthMethod: "tills", BearerToken: agenttest.Bearer(n1.AddAuthMethod(command.TokenScopeSite).JWT("till", nil)), FallbackTokenFile: file}
		shop := w.StartSite("shop", 2)
		login := func(earlier string, want ...string) uint64 {
			w.Helper()
			c, err := client.New(client.Config{Addresses: []string{shop[0].Config.HTTP, n1.Config.HTTP, shop[1].Config.HTTP}, HTTP: w.HTTP})
			w.Must(errors.Join(err, os.WriteFile(file, []byte(earlier), 0o600)))
			token, _, err := c.Login(w.Ctx, how)
			if !slices.Equal(token.Sites, want) {
				w.Errorf("after %q: got a token for %q and %v, want %q", earlier, token.Sites, err, want)
			}
			return token.CreateIndex
		}
		first := login("expired@depot", "shop") // The first address decides, because the file may be from a cloned disk.
		agenttest.Stop(shop[0])
		for range 10 {
			login("expired")
		}
		if last := login("expired@shop\n", "shop"); last >= first+10 {
			w.Errorf("refused logins have advanced the revision from %d to %d", first, last)
		}
	})
}
