package agent_test

import (
	"context"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/cmd/holdfast/agent"
	"github.com/holdfast-db/holdfast/internal/testutil/agenttest"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
)

// These tests replay the requests of Spring Cloud Consul Config and of Vault's storage backend, with their default settings.

// consulClient sends requests to one node.
type consulClient struct {
	*agenttest.Host
	token string
}

type consulResponse struct {
	status      int
	index, body string
}

// send returns status 0 if there was no response.
func (c consulClient) send(ctx context.Context, method, target, body string) consulResponse {
	req, _ := http.NewRequestWithContext(ctx, method, "http://"+c.Config.HTTP+target, strings.NewReader(body))
	if c.token != "" {
		req.Header.Set("X-Consul-Token", c.token)
	}
	res, err := c.World.HTTP.Do(req)
	if err != nil {
		return consulResponse{body: err.Error()}
	}
	defer res.Body.Close()
	b, _ := io.ReadAll(res.Body)
	return consulResponse{res.StatusCode, res.Header.Get("X-Consul-Index"), string(b)}
}

// expect fails the test unless the response has the status, and its body contains the text.
func (c consulClient) expect(status int, text, method, target, body string) consulResponse {
	c.World.Helper()
	r := c.send(c.World.Ctx, method, target, body)
	if r.status != status || !strings.Contains(r.body, text) {
		c.World.Fatalf("%s %s at %s: got %d %.200q, want %d %.200q", method, target, c.Name, r.status, r.body, status, text)
	}
	return r
}

// atEachRole runs a test at a voter, a learner and an edge, with a token that has only the given rules.
func atEachRole(t *testing.T, rules string, configure func(*agent.Config), test func(w *agenttest.World, c consulClient)) {
	for role, start := range map[string]func(*agenttest.World) *agenttest.Host{
		"voter":   func(w *agenttest.World) *agenttest.Host { return w.Voters[0] },
		"learner": func(w *agenttest.World) *agenttest.Host { return w.StartLearner("east") },
		"edge":    func(w *agenttest.World) *agenttest.Host { return w.StartEdge("shop") },
	} {
		t.Run(role, func(t *testing.T) {
			agenttest.Simulate(t, func(w *agenttest.World) {
				w.Configure = configure
				home := w.StartHomeWithACLs().KV()
				policy, _, err := home.PutPolicy(w.Ctx, client.Policy{Name: "app", Rules: rules})
				w.Must(err)
				token, _, err := home.PutToken(w.Ctx, client.Token{Policies: []client.Link{{ID: policy.ID}}})
				w.Must(err)
				test(w, consulClient{start(w), token.SecretID})
			})
		})
	}
}

// springRules hide the prefixes of profiles, which Spring watches nevertheless.
const springRules = `key_prefix "config/application/" { policy = "read" } key_prefix "config/shop/" { policy = "read" }`

var springPrefixes = []string{"config/application/", "config/application,default/", "config/shop/", "config/shop,default/"}

func TestSpring_IsHealthyWithoutAToken(t *testing.T) {
	atEachRole(t, springRules, nil, func(w *agenttest.World, c consulClient) {
		w.Leader()
		c.token = ""
		c.expect(403, "", "PUT", "/v1/kv/config/shop/colour", "red")
		c.expect(200, "n1:8300", "GET", "/v1/status/leader", "")
		index := c.expect(200, "{}", "GET", "/v1/catalog/services", "").index

		w.Voters[0].Put("other", "v")
		began := time.Now()
		c.expect(200, "{}", "GET", "/v1/catalog/services?wait=2s&index="+index, "")
		if took := time.Since(began); took < 2*time.Second {
			w.Errorf("a watch of the catalog returned after %v", took)
		}
	})
}

func TestSpring_SeesChangesWithinASecond(t *testing.T) {
	long.Skip(t)
	atEachRole(t, springRules, nil, func(w *agenttest.World, c consulClient) {
		w.Voters[0].Put("config/shop/colour", "red")
		w.AwaitValue(time.Second, "config/shop/colour", "red", c.Host)
		indexes := map[string]string{}
		for _, prefix := range springPrefixes {
			indexes[prefix] = c.send(w.Ctx, "GET", "/v1/kv/"+prefix+"?recurse", "").index
		}

		// Spring asks for one prefix after the other, and keeps the index of one that gets 404.
		refreshed := make(chan struct{}, 1)
		ctx, stop := context.WithCancel(w.Ctx)
		defer stop()
		go func() {
			for ; ctx.Err() == nil; time.Sleep(time.Second) {
				for _, prefix := range springPrefixes {
					r := c.send(ctx, "GET", "/v1/kv/"+prefix+"?recurse&wait=55s&index="+indexes[prefix], "")
					if r.status == 200 && r.index != indexes[prefix] {
						indexes[prefix] = r.index
						refreshed <- struct{}{}
					}
				}
			}
		}()

		// Until the first write, the indexes are current, and Spring looks like any other client.
		for i, limit := range []time.Duration{2 * time.Minute, 1500 * time.Millisecond, 1500 * time.Millisecond} {
			time.Sleep(20 * time.Second)
			w.Voters[0].Put("config/shop/colour", fmt.Sprint(i))
			select {
			case <-refreshed:
			case <-time.After(limit):
				w.Fatalf("change %d did not arrive within %v", i, limit)
			}
		}
	})
}

func TestBlockingQuery_HoldsAClientThatAdvancesTheIndexOfSomethingMissing(t *testing.T) {
	long.Skip(t)
	atEachRole(t, `key_prefix "app/" { policy = "read" }`, nil, func(w *agenttest.World, c consulClient) {
		ctx, stop := context.WithCancel(w.Ctx)
		defer stop()
		go func(home *client.Client) {
			for ; ctx.Err() == nil; time.Sleep(500 * time.Millisecond) {
				_, _, _ = home.Put(ctx, "hidden/beat", []byte(time.Now().String()))
			}
		}(w.Voters[0].KV())
		time.Sleep(10 * time.Second)

		for _, target := range []string{"/v1/kv/app/none?", "/v1/kv/app/?recurse&", "/v1/kv/hidden/?keys&"} {
			index := c.expect(404, "", "GET", target, "").index
			for range 2 {
				time.Sleep(2 * time.Second)
				began := time.Now()
				next := c.expect(404, "", "GET", target+"wait=10s&index="+index, "").index
				if took := time.Since(began); took < 10*time.Second || next == index {
					w.Fatalf("%s with index %s got index %s after %v", target, index, next, took)
				}
				index = next
			}
		}
	})
}

const vaultRules = `key_prefix "vault/" { policy = "write" } session_prefix "" { policy = "write" } agent_prefix "" { policy = "read" }`

// vaultOp returns an operation of a transaction as Consul's Go client encodes it.
func vaultOp(verb, key, value, session string) string {
	return fmt.Sprintf(`{"KV":{"Verb":%q,"Key":"vault/%s","Value":"%s","Flags":0,"Index":0,"Session":%q,"Namespace":""},"Node":null,"Service":null,"Check":null}`,
		verb, key, base64.StdEncoding.EncodeToString([]byte(value)), session)
}

func (c consulClient) expectTxn(status int, text string, ops ...string) {
	c.World.Helper()
	c.expect(status, text, "PUT", "/v1/txn", "["+strings.Join(ops, ",")+"]")
}

func TestVault_StoresEntriesUnderItsLock(t *testing.T) {
	atEachRole(t, vaultRules, nil, func(w *agenttest.World, c consulClient) {
		c.expect(200, `"Addr":"`, "GET", "/v1/agent/self", "")
		c.expectTxn(200, `"Errors":null`, strings.Repeat(vaultOp("get-or-empty", "none", "", "")+",", 127)+vaultOp("get-or-empty", "none", "", ""))
		c.expect(404, "", "GET", "/v1/kv/vault/core/keyring", "")
		c.expectTxn(200, "", vaultOp("set", "core/keyring", "keys", ""))

		var session struct{ ID string }
		w.Must(json.Unmarshal([]byte(c.expect(200, "", "PUT", "/v1/session/create", `{"Name":"Vault Lock","TTL":"15s"}`).body), &session))
		const lock = "/v1/kv/vault/core/lock?flags=3304740253564472344&"
		c.expect(404, "", "GET", "/v1/kv/vault/core/lock?wait=15000ms", "")
		c.expect(200, "true", "PUT", lock+"acquire="+session.ID, "leader")
		c.expect(200, session.ID, "GET", "/v1/kv/vault/core/lock?consistent=", "")
		c.expect(200, session.ID, "PUT", "/v1/session/renew/"+session.ID, "")

		fence := vaultOp("check-session", "core/lock", "", session.ID)
		c.expectTxn(200, "", fence, vaultOp("set", "logical/a/b", "secret", ""))
		c.expectTxn(200, `"Value":"a2V5cw=="`, fence, vaultOp("get-or-empty", "core/keyring", "", ""), vaultOp("delete", "core/keyring", "", ""))
		c.expect(200, `["vault/logical/a/"]`, "GET", "/v1/kv/vault/logical/?keys=&separator=%2F", "")
		c.expectTxn(413, "is too large", fence, vaultOp("set", "large", strings.Repeat("v", 400<<10), ""))

		c.expect(200, "true", "PUT", lock+"release="+session.ID, "leader")
		c.expectTxn(409, `"OpIndex":0`, fence, vaultOp("set", "logical/a/b", "late", ""))
	})
}

func TestVault_StoresEntriesUpToMaxValue(t *testing.T) {
	long.Skip(t)
	const maxValue = 2 << 20
	atEachRole(t, vaultRules, func(cfg *agent.Config) { cfg.MaxValue = maxValue }, func(w *agenttest.World, c consulClient) {
		entry := w.Noise(maxValue)
		c.expectTxn(200, "", vaultOp("check-not-exists", "large", "", ""), vaultOp("set", "large", entry, ""))
		w.AwaitValue(agenttest.SettleTime, "vault/large", entry, w.Hosts...)
		c.expectTxn(413, `Value for key "vault/large" is too large`, vaultOp("set", "large", entry+"x", ""))
		c.expectTxn(413, "Transaction is too large", vaultOp("set", "a", entry, ""), vaultOp("set", "b", entry[:100<<10], ""))
	})
}
