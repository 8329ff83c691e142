package doctor

import (
	"fmt"
	"strings"
	"testing"

	"github.com/holdfast-db/holdfast/command"
)

func TestAccess_ReportsLiftedRestrictions(t *testing.T) {
	for remedy, access := range map[string]Access{
		"acl mode deny": {ACLStatus: command.ACLStatus{Mode: "off", Assumed: true}},
		"set the mode":  {ACLStatus: command.ACLStatus{Mode: "off", LostMode: "deny"}},
		"sites set":     {ACLStatus: command.ACLStatus{Mode: "deny", NarrowedSites: 1}},
		"lost-security": {Lost: command.LostSecurity{Records: []command.LostRecord{{Description: "lockout shop"}}}},
	} {
		var got []Finding
		Cluster{Access: access}.diagnoseAccess(reporter{all: &got})
		if len(got) != 1 || !strings.Contains(got[0].Remedy, remedy) {
			t.Errorf("%+v: got %+v", access, got)
		}
	}
}

func TestAccess_NamesEdgesThatIgnoreACLs(t *testing.T) {
	c := Cluster{Edges: Edges{All: make([]command.Edge, 1)}}
	c.Edges.All[0].Name, c.Edges.All[0].Problem = "till", command.IgnoresACLs
	for mode, want := range map[command.ACLMode]int{command.ACLDeny: 1, command.ACLOff: 0} {
		var got []Finding
		c.Access.Mode = mode
		if c.diagnoseAccess(reporter{all: &got}); len(got) != want || want > 0 && got[0].Severity != Critical {
			t.Errorf("%s: got %+v", mode, got)
		}
	}
}

func TestDiagnose_NamesEdgesWithoutTLS(t *testing.T) {
	for tls, want := range map[bool]int{false: 1, true: 0} {
		var got []Finding
		c := Cluster{Edges: Edges{All: []command.Edge{{Name: "till", EdgeReport: command.EdgeReport{State: command.EdgeLevel, TLS: tls}}}}}
		c.Nodes = make([]Node, 1)
		c.Nodes[0].Replica.TLS = &command.TLSState{}
		if c.diagnosePlainMembers(reporter{all: &got}); len(got) != want {
			t.Errorf("with TLS %v: got %+v", tls, got)
		}
	}
}

func TestDiagnose_DescribesKeptPrefixesAndRetiredSecrets(t *testing.T) {
	var got []Finding
	c := Cluster{Edges: Edges{WithoutSubset: []string{"shop"}}, Nodes: make([]Node, 1)}
	c.Access.Lost.KeyLimited = []string{"shop"}
	c.Nodes[0].Replica.TLS = &command.TLSState{Problem: command.RetiredSecret}
	c.diagnose(reporter{all: &got})
	c.Nodes[0].diagnoseCertificate(reporter{all: &got})
	if text := fmt.Sprint(got); strings.Contains(text, "hold all keys") || strings.Contains(text, "cannot renew") || !strings.Contains(text, command.RetiredSecret) {
		t.Errorf("got %s", text)
	}
}
