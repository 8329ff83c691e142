package http

import (
	"bytes"
	"context"
	nethttp "net/http"
	"strings"
	"testing"

	"github.com/hashicorp/go-hclog"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/acl"
)

func TestOperatorActions_CoverEveryAuditedRoute(t *testing.T) {
	for _, rt := range routes() {
		switch audited := rt.method != nethttp.MethodGet && rt.audited(nethttp.StatusOK); {
		case audited && rt.Action == "":
			t.Errorf("%s %s has no action", rt.method, rt.path)
		case !audited && rt.Action != "":
			t.Errorf("%s %s is not an operator's route", rt.method, rt.path)
		}
	}
}

func TestOperatorActions_AreLoggedOnceIfTheySucceed(t *testing.T) {
	var log bytes.Buffer
	n := newFakeNode()
	s := &guarded{t: t, n: n, Server: newTestServer(t, n, func(c *Config) {
		c.ACL, c.Log = &ACL{Default: acl.Deny}, hclog.New(&hclog.LoggerOptions{Output: &log, Level: hclog.Info})
	})}
	var root tokenReply
	s.json(&root, "", "PUT", bootstrapPath, "")
	if got := log.String(); !strings.Contains(got, "bootstrapped ACLs") || strings.Contains(got, root.SecretID) {
		t.Errorf("bootstrap logged %q", got)
	}
	n.propose = func(_ context.Context, c command.Command) (command.Result, error) {
		if put, ok := c.(*command.SettingPut); ok && put.CAS {
			return command.Result{}, nil
		}
		return n.apply(c), nil
	}
	for _, c := range []struct{ method, target, body, want string }{
		{"PUT", "/v1/acl/policy", `{"Name":"web"}`, "created or updated an ACL policy"},
		{"PUT", "/v1/acl/policy", `{"Name":"web"}`, ""}, // the name is taken
		{"PUT", "/v1/acl/token", `{}`, "created or updated an ACL token"},
		{"PUT", "/v1/operator/autopilot/configuration", `{}`, "changed the autopilot configuration"},
		{"PUT", "/v1/operator/autopilot/configuration?cas=999", `{}`, ""}, // the condition fails
		{"DELETE", "/v1/kv/app/?recurse", "", "deleted a key prefix"},
		{"DELETE", "/v1/kv/app/a", "", ""},
		{"PUT", "/v1/kv/app/a", "1", ""},
	} {
		log.Reset()
		ask(t, s, c.method, c.target, c.body, "X-Consul-Token", root.SecretID)
		got := log.String()
		if (c.want == "" && got != "") ||
			(c.want != "" && (strings.Count(got, "\n") != 1 || !strings.Contains(got, "[INFO]  "+c.want) || !strings.Contains(got, "accessor="+root.AccessorID))) {
			t.Errorf("%s %s logged %q, want %q", c.method, c.target, got, c.want)
		}
	}
}

func TestLogs_HideAJoinTokenInAPath(t *testing.T) {
	var log bytes.Buffer
	s := newTestServer(t, newFakeNode(), func(c *Config) {
		c.ACL, c.Audit, c.Log = &ACL{Default: acl.Deny}, &log, hclog.New(&hclog.LoggerOptions{Output: &log, Level: hclog.Trace})
	})
	const secret = "QK4G0Uy4e2VGTWMy2J-a4A"
	ask(t, s, "DELETE", "/v1/kv/hfjoin_eyJjYSI6IndZWlNFRzAwZG1vZFJr."+secret, "")
	if got := log.String(); strings.Contains(got, secret) || !strings.Contains(got, `"status":403`) {
		t.Errorf("the logs have %s", got)
	}
}
