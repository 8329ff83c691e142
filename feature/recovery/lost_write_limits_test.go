package recovery_test

import (
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/testutil/agenttest"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
)

func TestDiskRevert_KeepsWriteLimitsThatAChangeDoesNotName(t *testing.T) {
	long.Skip(t)
	long.LeaveToSoak(t)
	type change = command.SitePolicyChange
	keys, other := &[]string{"key", "other"}, &[]string{"other"}
	for limit, lost := range map[string]change{"read-only": {ReadOnly: new(true)}, "write prefixes": {WritePrefixes: other}} {
		t.Run(limit, func(t *testing.T) {
			agenttest.Simulate(t, func(w *agenttest.World) {
				n1 := w.StartHomeForRecovery("")
				for _, name := range []string{"s*", "sh*", "tier=a"} {
					n1.Limit(name, *keys...)
				}
				shop := w.StartEdge("shop", n1)
				revertDisks(w, n1, func() { changePolicy(n1, "sh*", lost) })
				w.Heal()
				time.Sleep(2 * time.Minute)
				send := func(method, path, body string, accepted, writable bool) {
					w.Helper()
					if status, text := n1.Request(method, "/v1/site-"+path, body, "", ""); (status == http.StatusOK) != accepted {
						w.Fatalf("%s %s %s: got %d %s", method, path, body, status, text)
					}
					time.Sleep(10 * time.Second)
					if status, text := shop.Request(http.MethodPut, "/v1/kv/key", "value", "", ""); (status == http.StatusOK) != writable {
						w.Fatalf("a write after %s %s %s: got %d %s", method, path, body, status, text)
					}
				}
				const prefixes = `{"Prefixes":["key","other"]}`
				for _, name := range []string{"shop", "sho*", "sh*", "*"} {
					path := "policies/" + name
					for _, part := range []string{prefixes, `{"HistoryAge":"10m"}`, `{"NoKeys":true}`} {
						send(http.MethodPut, path+"?force", part, true, false)
						send(http.MethodPut, path+"?force", `{"Prefixes":["key","other"],"HistoryAge":""}`, true, false)
						send(http.MethodPut, path, `{"Prefixes":["key","other"],"Replace":true}`, name == "*", false)
						if name != "*" {
							send(http.MethodDelete, path, "", name != "sh*", false)
						}
					}
				}
				send(http.MethodPut, "labels/shop", `{"Set":{"tier":"b"}}`, true, false)
				send(http.MethodPut, "labels/shop", `{"Set":{"tier":"a"}}`, false, false)
				for part, lifts := range map[string]bool{`{"ReadOnly":false,"Prefixes":["key","other"]}`: lost.ReadOnly != nil, `{"WritePrefixes":[]}`: lost.ReadOnly == nil, `{"WritePrefixes":["key"]}`: true, `{"Unrestricted":true}`: true} {
					send(http.MethodPut, "policies/shop?allow=expose", part, true, lifts)
					send(http.MethodDelete, "policies/shop", "", true, false)
				}
				if _, list := n1.Request(http.MethodGet, "/v1/operator/lost-security", "", "", ""); !strings.Contains(list, `"WriteLimited":["shop"]`) {
					w.Errorf("the list does not name the site: %s", list)
				}
			})
		})
	}
}

func TestDiskRevert_KeepsWriteLimitsUnderAPolicyThatPrecedesTheReport(t *testing.T) {
	long.Skip(t)
	long.LeaveToSoak(t)
	type change = command.SitePolicyChange
	key, other := &[]string{"key"}, &[]string{"other"}
	for name, c := range map[string]struct {
		lost, early, lift change
	}{
		"read-only":       {change{ReadOnly: new(true)}, change{Prefixes: key}, change{ReadOnly: new(false)}},
		"prefixes":        {change{Prefixes: other}, change{HistoryAge: new("10m")}, change{Prefixes: key}},
		"explicit writes": {lost: change{ReadOnly: new(true)}, early: change{WritePrefixes: key}},
		"no new policy":   {lost: change{Prefixes: other}, lift: change{WritePrefixes: key}},
	} {
		t.Run(name, func(t *testing.T) {
			agenttest.Simulate(t, func(w *agenttest.World) {
				n1 := w.StartHomeForRecovery("")
				n1.Limit("sh*", "key", "other")
				shop := w.StartEdge("shop", n1)
				revertDisks(w, n1, func() { changePolicy(n1, "sh*", c.lost) })
				if c.early != (change{}) {
					changePolicy(n1, "shop", c.early)
				}
				w.Heal()
				time.Sleep(2 * time.Minute)
				if c.lift != (change{}) {
					expectReadOnly(shop, true)
					if _, list := n1.Request(http.MethodGet, "/v1/operator/lost-security", "", "", ""); strings.Contains(list, `"KeyLimited":["shop"]`) != (c.lost.Prefixes != nil) {
						w.Errorf("got the list %s", list)
					}
					changePolicy(n1, "shop", c.lift)
					time.Sleep(time.Minute)
				}
				expectReadOnly(shop, false)
			})
		})
	}
}
