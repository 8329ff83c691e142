package http

import (
	"bytes"
	"context"
	"strings"
	"testing"

	"github.com/holdfast-db/holdfast/command"
)

// WillingLockouts is a Lockouts that accepts every change.
type WillingLockouts struct{}

func (WillingLockouts) LockOut(_ context.Context, r command.LockoutRequest) (command.LockoutResult, error) {
	return command.LockoutResult{Site: r.Site, Node: r.Node}, nil
}
func (WillingLockouts) LiftLockout(context.Context, string) error                      { return nil }
func (WillingLockouts) RecordJoinToken(context.Context, command.JoinTokenRecord) error { return nil }
func (WillingLockouts) RevokeJoinToken(context.Context, string) error                  { return nil }
func (WillingLockouts) CancelReadmission(context.Context, string) error                { return nil }
func (WillingLockouts) Readmit(_ context.Context, r command.ReadmissionRequest) (command.Readmission, error) {
	return command.Readmission{Site: r.Site, Node: r.Node}, nil
}

const joinTokenFields = `"Role":"learner","Expires":"2030-01-01T00:00:00Z"`

func TestLockoutRoutes_NameTheInvalidField(t *testing.T) {
	s := newTestServer(t, newFakeNode())
	long := strings.Repeat("x", 64)
	for _, c := range []struct{ path, body, want string }{
		{lockoutsPath, `{}`, "Site, Node or both"},
		{readmissionsPath, `{}`, "Site, Node or both"},
		{readmissionsPath, `{"Site":"east","TTL":"721h"}`, "Invalid TTL"},
		{lockoutsPath, `{"Site":"` + long + `","Force":true}`, "Invalid Site"},
		{lockoutsPath, `{"Site":"east","Node":"e 1"}`, "Invalid Node"},
		{joinTokensPath, `{"ID":"T","Site":"` + long + `",` + joinTokenFields + `}`, "ID, Site, Role and Expires"},
		{joinTokensPath, `{"ID":"` + long + long + `","Site":"east",` + joinTokenFields + `}`, "ID, Site, Role and Expires"},
	} {
		if w := ask(t, s, "PUT", c.path, c.body); w.Code != 400 || !strings.Contains(w.Body.String(), c.want) {
			t.Errorf("%s: %d %s", c.body, w.Code, w.Body)
		}
	}
}

func TestAuditLog_RecordsWhatLockoutsJoinTokensAndQuotasChanged(t *testing.T) {
	var audit bytes.Buffer
	n := newFakeNode()
	n.propose = func(context.Context, command.Command) (command.Result, error) { return command.Result{OK: true}, nil }
	s := newTestServer(t, n, func(c *Config) {
		c.Audit = &audit
		n.quotas = []command.Quota{{Prefix: "a/", MaxKeys: 5}}
	})
	for _, c := range []struct{ method, path, body, want string }{
		{"PUT", lockoutsPath, `{"Site":"east","Node":"e1"}`, `{"what":"lockout","from":null,"to":{"Site":"east","Node":"e1"`},
		{"DELETE", lockoutsPath + "/east/e1", "", `{"what":"lockout","from":"east/e1","to":null}`},
		{"PUT", joinTokensPath, `{"ID":"T","Site":"east",` + joinTokenFields + `}`, `{"what":"join token","from":null,"to":{"ID":"T","Site":"east"`},
		{"DELETE", joinTokensPath + "/T", "", `{"what":"join token","from":"T","to":null}`},
		{"PUT", quotasPath + "/a/", `{"MaxKeys":7}`, `{"what":"quota","from":{"MaxKeys":5,"MaxBytes":0},"to":{"MaxKeys":7,"MaxBytes":0}}`},
		{"PUT", quotasPath + "/b/", `{"MaxKeys":7}`, `{"what":"quota","from":null,"to":{"MaxKeys":7,"MaxBytes":0}}`},
		{"DELETE", quotasPath + "/a/", "", `{"what":"quota","from":{"MaxKeys":5,"MaxBytes":0},"to":null}`},
	} {
		audit.Reset()
		if w := ask(t, s, c.method, c.path, c.body); w.Code != 200 || !strings.Contains(audit.String(), c.want) {
			t.Errorf("%s %s: status %d, and the log has %s", c.method, c.path, w.Code, &audit)
		}
	}
}
