package goclient

import (
	"context"
	"fmt"
	"reflect"
	"sync/atomic"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/internal/testutil/agenttest"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
	"github.com/holdfast-db/holdfast/internal/util/retry"
)

// followed runs Follow, and returns a function that waits until its last listing equals a new one.
func followed(r *routes, c *client.Client, token string) (await func() *client.Listing) {
	var last atomic.Pointer[client.Listing]
	go c.Follow(r.ctx, "app/", func(l *client.Listing) error {
		if err := l.Confirm(r.ctx); err != nil {
			return client.ErrListAgain
		}
		last.Store(l)
		return nil
	})
	return func() *client.Listing {
		want, meta, err := r.Voters[0].As(token).List(r.ctx, "app/")
		r.Must(err)
		r.Within(20*time.Second, "the listing is current", func() bool {
			l := last.Load()
			return l != nil && l.Meta.Index == meta.Index && l.Meta.Filtered == meta.Filtered && reflect.DeepEqual(l.Records, want)
		})
		return last.Load()
	}
}

func TestFollow_TransfersOnlyTheChanges(t *testing.T) {
	long.Skip(t)
	atVotersAndEdges(t, "list", func(r *routes) {
		const keys, size = 200, 1000
		home := r.Voters[0]
		home.Fill("app/", keys, size)
		await := followed(r, r.connect("list", nil), "")
		await()
		_, before := r.app.WANTraffic()
		for i := range 3 {
			home.Put("other", fmt.Sprint(i))
			retry.Sleep(r.ctx, 20*time.Second)
			home.Put("app/new", fmt.Sprint(i), client.Flags(7))
			await()
		}
		_, _, err := home.KV().Delete(r.ctx, "app/new")
		r.Must(err)
		if !await().Incremental {
			r.Errorf("the prefix was listed again")
		}
		if _, after := r.app.WANTraffic(); before < keys*size/2 || after-before > before/2 {
			r.Errorf("the start took %d bytes, and a minute with four changes %d", before, after-before)
		}
	})
}

func TestFollow_ListsAgainAfterAChangeOfRights(t *testing.T) {
	agenttest.Simulate(t, func(w *agenttest.World) {
		home := w.StartHomeWithACLs()
		withRoutes(w, "", w.Voters, func(r *routes) {
			policy := client.Policy{Name: "app"}
			allow := func(rules string) {
				var err error
				policy.Rules = rules
				policy, _, err = home.KV().PutPolicy(r.ctx, policy)
				r.Must(err)
			}
			const a, b = `key "app/a" { policy = "read" }` + "\n", `key "app/b" { policy = "read" }` + "\n"
			for _, key := range []string{"app/a", "app/b", "app/c"} {
				home.Put(key, "v")
			}
			allow(a)
			token, _, err := home.KV().PutToken(r.ctx, client.Token{Policies: []client.Link{{ID: policy.ID}}})
			r.Must(err)
			await := followed(r, home.As(token.SecretID), token.SecretID)
			await()
			for _, rules := range []string{a + b, b, `key_prefix "app/" { policy = "read" }`, a} {
				allow(rules)
				if await().Incremental {
					r.Errorf("the listing for %s claims to show only changes of keys", rules)
				}
				home.Put("app/a", rules)
				if !await().Incremental {
					r.Errorf("with %s, the prefix was listed again", rules)
				}
			}
		})
	})
}

func TestFollowAndCache_GiveTheTrueExpiry(t *testing.T) {
	agenttest.Simulate(t, func(w *agenttest.World) {
		c, ctx := w.StartHome(1).KV(), w.Ctx
		cache, err := c.Cache(ctx, "app/", client.CacheOptions{})
		w.Must(err)
		defer cache.Close()
		var last atomic.Pointer[client.Listing]
		following, stop := context.WithCancel(ctx)
		defer stop()
		go c.Follow(following, "app/", func(l *client.Listing) error { last.Store(l); return nil })
		wantExpiry := func(after time.Duration) {
			retry.Sleep(ctx, after)
			want, _, err := c.Get(ctx, "app/k")
			w.Must(err)
			cached, _ := cache.View().Get("app/k")
			for _, got := range []time.Time{cached.Expires, last.Load().Records[0].Expires} {
				if got.Sub(want.Expires).Abs() > 10*time.Millisecond {
					t.Errorf("after %v, the key expires at %v, want %v", after, got, want.Expires)
				}
			}
		}
		retry.Sleep(ctx, time.Second)
		_, _, err = c.Put(ctx, "app/k", nil, client.TTL(time.Hour))
		w.Must(err)
		wantExpiry(time.Second)
		_, _, err = c.Renew(ctx, "app/k")
		w.Must(err)
		wantExpiry(16 * time.Second)
	})
}
