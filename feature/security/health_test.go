package security

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/condition"
)

var now = time.Date(2026, 5, 1, 12, 0, 0, 0, time.UTC)

// expect compares the leading conditions with want, which lists them as code:subject.
func expect(t *testing.T, name string, all []command.Condition, want string) {
	t.Helper()
	var got []string
	for _, c := range condition.Leading(all) {
		got = append(got, c.Code+":"+c.Subject)
		if strings.Contains(c.Cause, "%!") {
			t.Errorf("%s: malformed cause %q", name, c.Cause)
		}
	}
	if strings.Join(got, " ") != want {
		t.Errorf("%s: got %q, want %q", name, got, want)
	}
}

func TestRestrictions_NameTheirSubject(t *testing.T) {
	mode := func(s command.ACLStatus) []command.Condition { return Restrictions(s, command.LostSecurity{}) }
	for i, c := range []struct {
		got  []command.Condition
		want string
	}{
		{mode(command.ACLStatus{Mode: command.ACLOff}), ""},
		{mode(command.ACLStatus{Assumed: true}), "acls_assumed_off:cluster"},
		{mode(command.ACLStatus{DenyingNodes: []string{"n1"}}), "acl_modes_differ:cluster"},
		{mode(command.ACLStatus{LostMode: command.ACLDeny}), "acl_mode_lost:cluster"},
		{Restrictions(command.ACLStatus{}, command.LostSecurity{Truncated: true, KeyLimited: []string{"shop"}}), "security_changes_lost:cluster site_policy_lost:shop"},
	} {
		expect(t, fmt.Sprint("row ", i), c.got, c.want)
	}
}

func TestTrust_ComparesNodes(t *testing.T) {
	var (
		f          Trust
		n1, n2, e1 *command.NodeHealth
	)
	report := func(lifetime string) *command.NodeHealth {
		return &command.NodeHealth{Safeguards: map[string]bool{"https": true}, TLS: &command.TLSState{Lifetime: lifetime, Authorities: []string{"ca"}}}
	}
	rotate := func() { n1.TLS.Authorities = []string{"ca", "old"} }
	remove := func() {
		f.Now, f.CAs = time.Now(), command.Authorities{Trusted: []string{"ca"}, Removed: []string{"old"}}
		n1.TLS.Name, n2.TLS.Name, e1.TLS.Name = "n1", "n2", "e1"
	}
	for _, c := range []struct {
		name, want string
		change     func()
	}{
		{"healthy", "", func() {}},
		{"no TLS", "", func() { n1.TLS, n2.TLS, e1.TLS, f.Edges.Edges[0].TLS = nil, nil, nil, false }},
		{"no report yet", "", func() { f.Sites[0].Servers[1].Health = nil }},
		{"plain member", "tls_unused:n2", func() { n2.TLS = nil }},
		{"plain older member", "tls_unused:n2", func() { f.Sites[0].Servers[1] = command.Server{Name: "n2", TLS: command.TLSUnused} }},
		{"plain edge", "tls_unused:e1", func() { f.Edges.Edges[0].TLS = false }},
		{"safeguard", "safeguards_differ:n2", func() { n2.Safeguards["https"] = false }},
		{"confined voter", "site_unconfined:n2", func() { n2.TLS.Name, f.Sites[0].Policy = "spiffe://c/voter/n2", &command.SitePolicy{ReadOnly: true} }},
		{"lifetimes", "certificate_lifetimes_differ:cluster", func() { n2.TLS.Lifetime = "1h" }},
		{"default lifetime", "", func() { n1.TLS.DefaultLifetime = true }},
		{"default lifetime with HTTPS", "certificate_lifetime_short:cluster", func() { n1.TLS.DefaultLifetime, f.Edges.Edges[0].HTTP = true, "https://e1" }},
		{"rotated", "rotation_ready:cluster", rotate},
		{"old CA", "rotation_pending:cluster", func() { rotate(); e1.TLS.Authorities = []string{"old", "ca"} }},
		{"unknown CA", "rotation_pending:cluster", func() { rotate(); f.Edges.Edges[0].Health = nil }},
		{"edges not surveyed", "", func() { rotate(); f.HasEdges, f.Edges.Edges = true, nil }},
		{"election during a rotation", "", func() { rotate(); f.Sites[0].Servers[1].Health = nil }},
		{"silent during a rotation", "rotation_pending:cluster", func() { rotate(); f.Leading, f.Sites[0].Servers[1].Health = time.Minute, nil }},
		{"removed CA", "rotation_unfinished:e1", func() { remove(); e1.TLS.Authorities = []string{"ca", "old"} }},
		{"removed CA and an older edge", "rotation_unfinished:e1", func() { remove(); e1.TLS.Name = "" }},
		{"finished rotation", "rotation_finished:cluster", func() { remove(); f.CAs.Finished, f.Edges.Edges[0].Health = f.Now, nil }},
		{"rotation of last week", "", func() { remove(); f.CAs.Finished = f.Now.Add(-7 * 24 * time.Hour) }},
		{"retired CA", "ca_retired:e2", func() { n2.TLS.WithRetiredCA = []string{"e2"} }},
		{"retired CA of a node that is back", "", func() { n2.TLS.WithRetiredCA = []string{"e1"} }},
		{"lockout", "", func() { f.Lockouts = []command.Lockout{{Site: "shop", ExposedCAs: []string{"old"}}} }},
		{"exposed secret", "lockout_ineffective:shop", func() { f.Lockouts = []command.Lockout{{Site: "shop", ExposedCAs: []string{"ca"}}} }},
		{"expired", "readmission_needed:shop", func() { f.Expired = []command.ExpiredNode{{Name: "e1", Site: "shop"}} }},
	} {
		f, n1, n2, e1 = Trust{}, report("720h"), report("720h"), report("")
		f.Sites = []command.Site{{Name: "hq", Servers: []command.Server{{Name: "n1", Health: n1}, {Name: "n2", Health: n2}}}}
		f.Edges.Edges = []command.Edge{{Name: "e1", Site: "shop", State: command.EdgeLevel, TLS: true, Health: e1}}
		c.change()
		for _, h := range []*command.NodeHealth{n1, n2, e1} {
			*h = *condition.Compact(h) // the leader gets no more than this
		}
		expect(t, c.name, f.Conditions(), c.want)
	}
}
