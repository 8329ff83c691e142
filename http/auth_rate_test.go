package http

import (
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/holdfast-db/holdfast/command"
)

func TestTokenRate_LimitsOnlyItsTokenAndSparesRenewals(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newGuarded(t)
		s.n.renew = func(string) (command.Session, error) { return command.Session{}, nil }
		var token struct{ SecretID, AccessorID string }
		s.json(&token, s.root, "PUT", "/v1/acl/token", `{"RateLimit": 0.1, "Policies": [{"Name": "global-management"}]}`)
		s.json(new(any), s.root, "PUT", "/v1/acl/token/"+token.AccessorID, `{"Policies": [{"Name": "global-management"}]}`) // keeps the limit
		write := func(secret string) string {
			w := ask(t, s, "PUT", "/v1/kv/a", "v", "X-Consul-Token", secret)
			return fmt.Sprint(w.Code, " ", w.Header().Get("Retry-After"))
		}
		got := []string{write(token.SecretID), write(token.SecretID), write(s.root)}
		if w := ask(t, s, "PUT", "/v1/kv/k?renew", nil, "X-Consul-Token", token.SecretID); w.Code == 429 {
			t.Error("the renewal of a key was limited")
		}
		if w := ask(t, s, "PUT", "/v1/session/renew/"+NewUUID(), nil, "X-Consul-Token", token.SecretID); w.Code != 200 {
			t.Errorf("a renewal got %d %s", w.Code, w.Body)
		}
		time.Sleep(10 * time.Second)
		if got = append(got, write(token.SecretID)); !slices.Equal(got, []string{"200 ", "429 10", "200 ", "200 "}) {
			t.Errorf("got %q", got)
		}
		if w := ask(t, s, "PUT", "/v1/acl/token", `{"RateLimit": -1}`, "X-Consul-Token", s.root); w.Code != 400 {
			t.Errorf("a negative limit got %d %s", w.Code, w.Body)
		}
	})
}
