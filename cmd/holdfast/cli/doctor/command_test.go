package doctor

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/internal/httpwire/route"
)

func TestMemberAddress_KeepsTokenOffPlainLinks(t *testing.T) {
	for _, c := range []struct {
		given, member  string
		token, allowed bool
	}{
		{"127.0.0.1:8500", "192.0.2.2:8500", true, false},
		{"unix:///run/holdfast.sock", "192.0.2.2:8500", true, false},
		{"https://192.0.2.1:8501", "192.0.2.2:8500", true, false},
		{"127.0.0.1:8500", "https://192.0.2.2:8501", true, true},
		{"localhost:8500", "127.0.0.1:8510", true, true},
		{"192.0.2.1:8500", "192.0.2.2:8500", true, true},
		{"127.0.0.1:8500", "192.0.2.2:8500", false, true},
	} {
		if _, err := memberAddress(c.member, route.Given{Addresses: []string{c.given}}, c.token); (err == nil) != c.allowed {
			t.Errorf("%+v: %v", c, err)
		}
	}
}

func TestDiagnose_SkippedPlainPortIsNotAStoppedNode(t *testing.T) {
	for given, want := range map[string]string{"https://192.0.2.1:8501": "--advertise-http https://", "127.0.0.1:8500": "to send the token anyway"} {
		dial := func(address string) (*client.Client, error) {
			_, err := memberAddress(address, route.Given{Addresses: []string{given}}, true)
			return nil, err
		}
		findings := Diagnose(Host{}, Examine(t.Context(), []string{"192.0.2.2:8500"}, dial, withholdsNothing, time.Second))
		i := slices.IndexFunc(findings, func(f Finding) bool { return strings.Contains(f.Problem, "without TLS") })
		if i < 0 || !strings.Contains(findings[i].Remedy, want) || strings.Contains(findings[i].Remedy, "start the node;") {
			t.Errorf("through %s: %+v", given, findings)
		}
	}
}
