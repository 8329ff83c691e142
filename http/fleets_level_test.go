package http

import (
	"strings"
	"testing"

	"github.com/holdfast-db/holdfast/command"
)

func TestFleetSettings_AreRejectedWhileAMemberIsOlder(t *testing.T) {
	s := newLoginServer(t)
	const method = `{"TokenScope": "site", "Type": "jwt", "Config": {"JWKSURL": "https://issuer.test", "AllowAnyAudience": true}}`
	for _, c := range []struct{ path, body, reason string }{
		{"/v1/site-labels/shop-1", `{"Set": {"ring": "canary"}}`, "does not support site labels"},
		{"/v1/site-policies/ring=canary", `{"ReadOnly": true}`, "does not support site labels"},
		{"/v1/acl/token", `{"Sites": ["ring=canary"]}`, "does not support patterns and labels"},
		{"/v1/acl/auth-method/k8s", method, "does not support binding the tokens"},
		{"/v1/acl/binding-rule", `{"AuthMethod": "k8s", "BindType": "root", "BindName": "{site}/"}`, "does not support {site}"},
	} {
		s.n.level = command.LevelFleets - 1
		if w := ask(t, s, "PUT", c.path, c.body, "X-Consul-Token", s.root); w.Code == 200 || !strings.Contains(w.Body.String(), c.reason) {
			t.Errorf("PUT %s with an older member: %d %s", c.path, w.Code, w.Body)
		}
		s.n.level = command.LevelFleets
		if w := ask(t, s, "PUT", c.path, c.body, "X-Consul-Token", s.root); w.Code != 200 {
			t.Errorf("PUT %s after the upgrade: %d %s", c.path, w.Code, w.Body)
		}
	}
}
