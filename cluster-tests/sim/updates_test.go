//go:build linux

package sim

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/cmd/holdfast/agent"
	"github.com/holdfast-db/holdfast/command"
)

// exchange is a request, and the status and a part of the body of its response. In the path and the
// bodies, @ stands for a prefix.
type exchange struct {
	request, body string
	status        int
	want          string
}

// exchange sends requests to a node in order, and checks their responses.
func (s *side) exchange(node, token, prefix string, all []exchange) {
	s.t.Helper()
	expand := strings.NewReplacer("@", prefix).Replace
	for _, x := range all {
		method, path, _ := strings.Cut(expand(x.request), " ")
		got, err := s.client(s.member(node)).Do(s.ctx, method, path, []byte(expand(x.body)), "X-Consul-Token", token, "Accept", "application/json")
		text := fmt.Sprint(string(got.Body), got.Header)
		if err != nil || got.Status != x.status || !strings.Contains(text, expand(x.want)) {
			s.t.Errorf("%s %s %s at %s: %d %s, %v; want %d and %s", method, path, x.body, node, got.Status, text, err, x.status, x.want)
		}
	}
}

func txnOf(ops ...string) string { return `[{"KV":{` + strings.Join(ops, `}},{"KV":{`) + `}}]` }

var updateExchanges = []exchange{
	{"PUT /v1/kv/@t?ttl=1h", "v", 200, "X-Holdfast-Ttl:[1h0m0s]"},
	{"GET /v1/kv/@t?consistent", "", 200, `"TTL":"1h0m0s"`},
	{"PUT /v1/kv/@t?renew", "", 200, "X-Holdfast-Expires"},
	{"PUT /v1/kv/@t?renew&ttl=2h", "", 200, "X-Holdfast-Ttl:[2h0m0s]"},
	{"PUT /v1/kv/@t?ttl=1m&cas=0", "w", 200, "false"},
	{"PUT /v1/kv/@t?ttl=999ms", "w", 400, "minimum"},
	{"PUT /v1/kv/@t?ttl=0s", "w", 400, "minimum"},
	{"PUT /v1/kv/@t?ttl=60", "w", 400, "Invalid ttl"},
	{"PUT /v1/kv/@t?ttl=", "w", 400, "ttl"},
	{"PUT /v1/kv/@t?ttl=100000h", "w", 400, "maximum"},
	{"PUT /v1/kv/@t?renew", "w", 400, "Unexpected body"},
	{"PUT /v1/kv/@t?renew=false", "", 400, "Invalid renew"},
	{"PUT /v1/kv/@t?renew&incr=1", "", 400, "Conflicting"},
	{"PUT /v1/kv/@t?incr=1", "", 409, "not_a_number"},
	{"DELETE /v1/kv/@t?ttl=1h", "", 400, "Unsupported"},
	{"GET /v1/kv/@t?consistent&raw", "", 200, "vmap["},
	{"PUT /v1/kv/@none?renew", "", 404, "not_found"},

	{"PUT /v1/kv/@n?incr=5&max=5", "", 200, "5"},
	{"PUT /v1/kv/@n?renew", "", 409, "no_ttl"},
	{"PUT /v1/kv/@n?incr=1&max=5", "", 409, "out_of_bounds"},
	{"PUT /v1/kv/@n?incr=-6&min=0", "", 409, "below the minimum"},
	{"PUT /v1/kv/@n?incr=9223372036854775807", "", 409, "overflows"},
	{"PUT /v1/kv/@n?incr=1.5", "", 400, "Invalid incr"},
	{"PUT /v1/kv/@n?incr=1&min=2&max=1", "", 400, "Invalid bounds"},
	{"PUT /v1/kv/@n?incr=1&cas=1", "", 400, "Conflicting"},
	{"PUT /v1/kv/@n?max=1", "", 400, "only apply to incr"},
	{"PUT /v1/kv/@n?incr=-12&ttl=1h", "", 200, "-7"},
	{"PUT /v1/kv/@n?incr=+7&ttl=2h", "", 200, "X-Holdfast-Ttl:[1h0m0s]"},

	{"PUT /v1/txn", txnOf(`"Verb":"incr","Key":"@n"`, `"Verb":"incr","Key":"@n","Delta":2`), 200, `"Value":"Mw=="`},
	{"PUT /v1/txn", txnOf(`"Verb":"incr","Key":"@n"`, `"Verb":"renew","Key":"@none"`), 409, "doesn't exist"},
	{"PUT /v1/txn", txnOf(`"Verb":"incr","Key":"@n","Max":3`), 409, "3+1 is above the maximum"},
	{"PUT /v1/txn", txnOf(`"Verb":"set","Key":"@s","TTL":"3h"`, `"Verb":"renew","Key":"@s"`), 200, `"TTL":"3h0m0s"`},
	{"PUT /v1/txn", txnOf(`"Verb":"set","Key":"@s","TTL":"1ms"`), 409, "minimum"},
	{"PUT /v1/txn", txnOf(`"Verb":"delete","Key":"@s","TTL":"1h"`), 409, "TTL"},
	{"PUT /v1/txn", txnOf(`"Verb":"set","Key":"@s","Delta":1`), 409, "Delta"},

	{"PUT /v1/copy", `{"From":"@t","To":"@a/t"}`, 200, `"Keys":1`},
	{"PUT /v1/copy", `{"From":"@n","To":"@a/t"}`, 409, "key_exists"},
	{"PUT /v1/copy", `{"From":"@none","To":"@a/t"}`, 404, "not_found"},
	{"PUT /v1/copy", `{"From":"@t","To":"@t"}`, 400, "the same"},
	{"PUT /v1/copy", `{"From":"@t","Target":"@u"}`, 400, "Target"},
	{"PUT /v1/move", `{"From":"@a/","To":"@b","Recurse":true}`, 400, "slash"},
	{"PUT /v1/move", `{"From":"@a/","To":"@b/","Recurse":true}`, 200, `"Total":1`},
	{"GET /v1/kv/@a/?consistent&keys", "", 404, ""},
	{"GET /v1/kv/@b/t?consistent", "", 200, `"TTL":"2h0m0s"`},
	{"PUT /v1/move", `{"From":"@n","To":"@b/t","Overwrite":true}`, 200, `"Replaced":1`},
	{"GET /v1/kv/@b/t?consistent&raw", "", 200, "3map["},
}

func TestUpdates_WorkAtEachRoleAndRespectPermissions(t *testing.T) {
	t.Parallel()
	guarded := withAllRoles // the default policy is allow, so that the test itself needs no token
	guarded.voters, guarded.edit = 1, func(c *agent.Config) { c.ACL = agent.ACL{Enabled: true, Allow: true} }
	withPair(t, guarded, plan{}, func(t *testing.T, a, _ *side) {
		limited := a.tokens()(`key_prefix "read/" { policy = "read" }  key "open/secret" { policy = "deny" }`)
		rooted, _, err := a.kv.PutToken(a.ctx, client.Token{Root: "team/"})
		a.must(err)
		a.write("open/k=1 open/secret=1")
		a.putExpiring("read/k", time.Hour)
		a.must(a.awaitInSync(recoverTime))
		for _, m := range a.members {
			a.exchange(m.Name, "", m.Name+"/", updateExchanges)
			a.exchange(m.Name, rooted.SecretID, m.Name+"/", updateExchanges)
			a.wantTTL("team/"+m.Name+"/b/t", time.Hour)
			a.exchange(m.Name, rooted.SecretID, m.Name+"/", []exchange{
				{"PUT /v1/copy", `{"From":"open/k","To":"@k"}`, 404, `\"open/k\"`},
				{"PUT /v1/kv/read/k?renew", "", 404, `\"read/k\"`},
				{"PUT /v1/kv/@t?incr=1", "", 409, `\"@t\"`},
			})
			a.exchange(m.Name, limited.SecretID, m.Name+"/", []exchange{
				{"PUT /v1/kv/read/k?renew", "", 403, ""},
				{"PUT /v1/kv/read/k?incr=1", "", 403, ""},
				{"PUT /v1/kv/open/secret?incr=0", "", 403, ""},
				{"PUT /v1/copy", `{"From":"open/secret","To":"@k"}`, 403, ""},
				{"PUT /v1/copy", `{"From":"open/","To":"@c/","Recurse":true}`, 403, "may not read all keys"},
				{"PUT /v1/copy", `{"From":"open/k","To":"read/new"}`, 403, ""},
				{"PUT /v1/copy", `{"From":"open/k","To":"open/secret"}`, 403, ""},
				{"PUT /v1/move", `{"From":"read/k","To":"@k"}`, 403, ""},
				{"GET /v1/kv/@k?consistent", "", 404, ""},
				{"PUT /v1/copy", `{"From":"read/","To":"@c/","Recurse":true}`, 200, `"Keys":1`},
			})
		}

		for _, p := range []command.SitePolicy{{Site: "east", WritePrefixes: []string{"a-e1/"}}, {Site: openSite, Prefixes: []string{"a-y1/"}, WritePrefixes: []string{"a-y1/", "open/secret"}}} {
			_, err := a.kv.SetSitePolicy(a.ctx, p)
			a.must(err)
		}
		a.await(func() string {
			_, _, err := a.only("a-y1", "").Get(a.ctx, "open/k")
			return unless(errors.Is(err, command.ErrOutsideSubset), "the edge still holds all keys: %v", err)
		})
		for _, name := range []string{"a-e1", "a-y1"} {
			a.exchange(name, "", name+"/", []exchange{
				{"PUT /v1/kv/@n?incr=1", "", 200, "1"},
				{"PUT /v1/move", `{"From":"@n","To":"@m"}`, 200, ""},
				{"PUT /v1/kv/read/k?renew", "", 403, "site policy"},
				{"PUT /v1/kv/open/k?ttl=1s", "", 403, "site policy"},
			})
		}
		a.exchange("a-e1", "", "a-e1/", []exchange{
			{"PUT /v1/kv/open/k?incr=1", "", 403, "site policy"},
			{"PUT /v1/move", `{"From":"open/k","To":"@k"}`, 403, "site policy"},
			{"PUT /v1/copy", `{"From":"@m","To":"open/new"}`, 403, "site policy"},
			{"PUT /v1/copy", `{"From":"open/k","To":"@k"}`, 200, ""},
		})
		// The edge may write open/secret, but must not learn its value.
		a.exchange("a-y1", "", "a-y1/", []exchange{
			{"PUT /v1/kv/open/secret?incr=0", "", http.StatusMisdirectedRequest, ""},
			{"PUT /v1/copy", `{"From":"open/secret","To":"@k"}`, http.StatusMisdirectedRequest, ""},
			{"PUT /v1/copy", `{"From":"open/","To":"@o/","Recurse":true}`, http.StatusMisdirectedRequest, ""},
		})
		a.awaitKeysUnder("open/", "map[open/k:1 open/secret:1]")
	})
}

func (s *side) awaitKeysUnder(prefix, want string) {
	s.t.Helper()
	s.await(func() string {
		got := fmt.Sprint(s.keys(prefix))
		return unless(got == want, "keys are %s, want %s", got, want)
	})
}

func TestClientUpdates_ReturnSentinelErrors(t *testing.T) {
	t.Parallel()
	withPair(t, withLearner, plan{}, func(t *testing.T, a, _ *side) {
		api := a.only("a-e1", "")
		for _, c := range []*client.Client{api, a.only("a-n1", "")} {
			if sum, _, err := c.Increment(a.ctx, "n", 5, client.IdempotencyKey("once")); sum != 5 || err != nil {
				t.Errorf("the sum is %d, %v", sum, err)
			}
		}
		session, _, err := api.CreateSession(a.ctx, client.Session{})
		a.must(err)
		_, _, err = api.Put(a.ctx, "locked", []byte("text"), client.Acquire(session))
		a.must(err)
		for _, c := range []struct{ got, want error }{
			{errorOf(api.Increment(a.ctx, "n", 1, client.Max(5))), command.ErrOutOfBounds},
			{errorOf(api.Increment(a.ctx, "n", -1, client.Min(5))), command.ErrOutOfBounds},
			{errorOf(api.Increment(a.ctx, "n", 6, client.IdempotencyKey("once"))), command.ErrKeyReused},
			{errorOf(api.Increment(a.ctx, "locked", 1)), command.ErrNotANumber},
			{errorOf(api.Renew(a.ctx, "n")), command.ErrNoTTL},
			{errorOf(api.Renew(a.ctx, "none")), command.ErrKeyNotFound},
			{errorOf(api.Copy(a.ctx, "none", "m", client.CopyOptions{})), command.ErrKeyNotFound},
			{errorOf(api.Copy(a.ctx, "locked", "n", client.CopyOptions{})), command.ErrKeyExists},
			{errorOf(api.Move(a.ctx, "locked", "m", client.CopyOptions{})), command.ErrKeyLocked},
		} {
			wantError(t, c.got, c.want, "")
		}
		a.awaitKeys("locked=text n=5")
	})
}

func errorOf[T any](_ T, _ client.Meta, err error) error { return err }

func TestMove_ResumesALargePrefixThroughALearner(t *testing.T) {
	t.Parallel()
	// The first step ends at the limit on keys, and the second at the limit on bytes.
	const small, large, largeSize = command.CopyStepKeys + 1, command.CopyStepBytes>>18 + 4, 256 << 10
	withPair(t, withLearner, plan{}, func(t *testing.T, a, _ *side) {
		want := map[string]string{}
		_, err := a.kv.Import(a.ctx, func(yield func(client.Pair, error) bool) {
			for i, more := 0, true; more && i < small+large; i++ {
				name := fmt.Sprintf("%05d", i)
				value := name
				if i >= small {
					value += strings.Repeat(".", largeSize)
				}
				want["new/"+name], more = value, yield(client.Pair{Key: "old/" + name, Value: []byte(value)}, nil)
			}
		}, client.ImportOptions{})
		a.must(err)
		api := a.only("a-e1", "")
		if _, _, err := api.Move(a.ctx, "old/", "new/", client.CopyOptions{Recurse: true, Atomic: true}); !strings.Contains(fmt.Sprint(err), "too large for one atomic step") {
			t.Fatalf("an atomic move: %v", err)
		}

		ctx, interrupt := context.WithCancel(a.ctx)
		defer interrupt()
		res, _, err := api.Move(ctx, "old/", "new/", client.CopyOptions{Recurse: true, Progress: func(client.CopyResult) { interrupt() }})
		if !errors.Is(err, context.Canceled) || res.Keys != command.CopyStepKeys || res.Total != small+large {
			t.Fatalf("the interrupted move: %+v, %v", res, err)
		}
		res, _, err = api.Move(a.ctx, "old/", "new/", client.CopyOptions{Recurse: true})
		if err != nil || res.Keys != small+large-command.CopyStepKeys || res.Steps != 2 {
			t.Fatalf("the resumed move: %+v, %v", res, err)
		}
		if got := a.keys(""); !maps.Equal(got, want) {
			t.Errorf("the cluster has %d keys, which differ from the %d that were moved", len(got), len(want))
		}
	})
}

func TestCopy_ReportsChangesThatItsStepsHaveMissed(t *testing.T) {
	t.Parallel()
	withPair(t, withLearner, plan{}, func(t *testing.T, a, _ *side) {
		put := func(key string) error { return errorOf(a.kv.Increment(a.ctx, key, 1)) }
		remove := func(key string) error { return errorOf(a.kv.Move(a.ctx, key, "away/"+key, client.CopyOptions{})) }
		const keys = command.CopyStepBytes>>19 + 1 // all but two fit into the first step
		value := make([]byte, 512<<10)
		for i, tt := range []struct {
			change     func(string) error
			key        string
			copy, move error
		}{
			{put, "-other", nil, nil},
			{put, "/0-behind", client.ErrSourceChanged, client.ErrSourceChanged},
			{put, "/9-ahead", client.ErrSourceChanged, nil},
			{remove, fmt.Sprint("/", keys-1), client.ErrSourceChanged, client.ErrSourceChanged},
		} {
			for name, want := range map[string]error{"copy": tt.copy, "move": tt.move} {
				from, run := fmt.Sprint(name, i), a.kv.Copy
				if name == "move" {
					run = a.kv.Move
				}
				for k := range keys {
					a.must(errorOf(a.kv.Put(a.ctx, fmt.Sprintf("%s/%02d", from, k), value)))
				}
				res, _, err := run(a.ctx, from+"/", "to/"+from+"/", client.CopyOptions{Recurse: true, Progress: func(r client.CopyResult) {
					if r.Steps == 1 {
						a.must(tt.change(from + tt.key))
					}
				}})
				if !errors.Is(err, want) || res.Steps != 2 {
					t.Errorf("a %s during a change of %s: %+v, %v; want the error %v", name, tt.key, res, err, want)
				}
			}
		}
	})
}
