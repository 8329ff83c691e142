package http

import (
	"context"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/feature/teams/share"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
)

// TeamsNode connects a fake node to the teams feature.
type TeamsNode interface {
	Quotas() ([]command.Quota, error)
	SetMeter(*share.Meter)
}

type fakeTeams struct {
	quotas []command.Quota
	meter  atomic.Pointer[share.Meter]
}

func (f *fakeTeams) Quotas() ([]command.Quota, error) { return f.quotas, nil }
func (f *fakeTeams) SetMeter(m *share.Meter)          { f.meter.Store(m) }

func TestQuotaError_ShowsUsageOnlyToTokensThatMaySeeTheQuota(t *testing.T) {
	long.Skip(t)
	s := newGuarded(t)
	const writesBelow = `key_prefix "a/x/" { policy = "write" }`
	operator, _ := s.token(writesBelow + ` operator = "read"`)
	owner, _ := s.token(`key_prefix "a/" { policy = "write" }`)
	tenant, _ := s.token(writesBelow)
	var rooted struct{ SecretID string }
	s.json(&rooted, s.root, "PUT", "/v1/acl/token", `{"Root": "a/x/", "Policies": [{"Name": "global-management"}]}`)
	s.n.propose = func(context.Context, command.Command) (command.Result, error) {
		q := command.Quota{Prefix: "a/", MaxKeys: 4711, Keys: 4711}
		return command.Result{Err: q.Refusal(command.QuotaUsage{Keys: 4712})}, nil
	}
	for name, c := range map[string]struct {
		secret string
		sees   bool
	}{"operator": {operator, true}, "owner": {owner, true}, "tenant": {tenant, false}, "rooted": {rooted.SecretID, false}} {
		w := ask(t, s, "PUT", "/v1/kv/a/x/k", "v", "X-Consul-Token", c.secret)
		if body := w.Body.String(); w.Code != 507 || !strings.Contains(body, `"a/"`) || strings.Contains(body, "4711") != c.sees {
			t.Errorf("%s: %d %s", name, w.Code, body)
		}
	}
	if w := ask(t, s, "GET", "/metrics", nil, "X-Consul-Token", s.root); !strings.Contains(w.Body.String(), "\nholdfast_http_quota_rejections_total 4\n") {
		t.Error("the metrics do not count the 4 rejections")
	}
}

// The rejection of an import that has already begun is in the last line of a response with status 200.
func TestQuotaError_CountsAsARejectionAndNotAsAFailure(t *testing.T) {
	n := newFakeNode()
	s := newTestServer(t, n)
	n.propose = func(_ context.Context, c command.Command) (command.Result, error) {
		for key := range command.NamedKeys(c) {
			if key == "full/k" {
				q := command.Quota{Prefix: "full/", MaxKeys: 1}
				return command.Result{Err: q.Refusal(command.QuotaUsage{Keys: 2})}, nil
			}
		}
		return n.apply(c), nil
	}
	if w := ask(t, s, "PUT", "/v1/kv/full/k", "v"); w.Code != 507 {
		t.Errorf("put: %d %s", w.Code, w.Body)
	}
	records := strings.Repeat(`{"key":"a"}`, chunkPairs) + `{"key":"full/k"}`
	if w := ask(t, s, "PUT", "/v1/bulk/", records); w.Code != 200 || !strings.Contains(w.Body.String(), `"status":507`) {
		t.Errorf("import: %d %s", w.Code, w.Body)
	}
	if rejected, failed := s.metrics.overQuota.Load(), s.traffic.errors.Load(); rejected != 2 || failed != 0 {
		t.Errorf("counted %d rejections and %d failures, want 2 and 0", rejected, failed)
	}
	// The alert for failing requests subtracts the rejections from the requests with status 5xx.
	const series = `holdfast_http_request_seconds_count{code="507",method="PUT",route="/v1/bulk/*prefix"} 1`
	if w := ask(t, s, "GET", "/metrics", nil); !strings.Contains(w.Body.String(), series) {
		t.Errorf("the metrics lack %s", series)
	}
}
