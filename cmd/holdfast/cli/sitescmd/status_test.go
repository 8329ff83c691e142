package sitescmd

import (
	"encoding/json"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"

	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/clitest"
	"github.com/holdfast-db/holdfast/command"
)

func TestProtocolOf_NamesNodesAtLowestProtocol(t *testing.T) {
	sites := func(protocols map[string]uint32) []command.Site {
		home, east := command.Site{Name: "home"}, command.Site{Name: "east"}
		for _, name := range []string{"n1", "n2", "n3"} {
			home.Servers = append(home.Servers, command.Server{Name: name, Level: protocols[name]})
		}
		east.Servers = append(east.Servers, command.Server{Name: "e1", Level: protocols["e1"]})
		return []command.Site{home, east}
	}
	for _, c := range []struct {
		protocols map[string]uint32
		protocol  uint32
		by        []string
	}{
		{map[string]uint32{"n1": 11, "n2": 11, "n3": 11, "e1": 11}, 11, nil},
		{map[string]uint32{"n1": 12, "n2": 11, "n3": 12, "e1": 11}, 11, []string{"n2", "e1"}},
		{map[string]uint32{"n1": 11, "n2": 11, "n3": 11, "e1": 7}, 11, nil},
		{map[string]uint32{"n1": 12, "n2": 12, "n3": 12, "e1": 7}, 11, []string{"e1"}},
	} {
		if protocol, by := protocolOf(sites(c.protocols)); protocol != c.protocol || !slices.Equal(by, c.by) {
			t.Errorf("%v: protocol version %d, held back by %v", c.protocols, protocol, by)
		}
	}
}

func TestNodesAndStatus_PrintTablesAndJSON(t *testing.T) {
	notReady, conditions := false, `{"Conditions":[]}`
	replica := `{"Running":true,"Mode":"learner","Status":"cut-off","FailedRequests":3,"SecondsSinceLastSuccess":8,"Applied":7,"AppliedIndex":70,"Lineage":"abc","Staleness":8200,"LastCatchUp":{"Kind":"log","Records":2,"Bytes":0,"Seconds":0.1},"Diverged":0,"Damaged":[]}`
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch r.URL.Path {
		case "/v1/sites":
			_, _ = io.WriteString(w, `[{"Name":"home","Home":true,"Leader":true,"Servers":[{"ID":"n1-0","Name":"n1","Role":"voter","State":"leader","Disk":"slow","Address":"h:8300","HTTP":"h:8500","Applied":9,"Lineage":"00112233445566778899aabbccddeeff","LastContact":"0s","Version":"1.0.0"}]},
				{"Name":"east","Servers":[{"ID":"e1-0","Name":"e1","Role":"learner","State":"catching-up","Address":"e:8300","HTTP":"e:8500","Applied":7,"LastContact":"3ms","Version":"1.0.0","Lag":{"Entries":1200,"Bytes":2048,"Seconds":1.5,"ETA":2}},
				{"ID":"e2-0","Name":"e2","Role":"learner","State":"learner","Address":"f:8300","HTTP":"f:8500","Applied":7,"LastContact":"0s","Version":"1.0.0","Lag":{"Seconds":-1,"ETA":-1}}]}]`)
		case "/v1/conditions":
			if conditions == "" {
				w.WriteHeader(http.StatusForbidden)
			}
			_, _ = io.WriteString(w, conditions)
		case "/v1/edges":
			_, _ = io.WriteString(w, `{"Edges":[]}`)
		case "/v1/replica/status":
			_, _ = io.WriteString(w, replica)
		case "/v1/agent/self":
			_, _ = io.WriteString(w, `{"Config":{"NodeName":"e1","NodeID":"e1-0","Datacenter":"dc1"},"Stats":{"holdfast":{"leader":"n1"}},"Meta":{"holdfast-site":"east","holdfast-version":"1.0.0"}}`)
		case "/v1/status/leader":
			_, _ = io.WriteString(w, `"h:8300"`)
		case "/readyz":
			if notReady {
				w.WriteHeader(http.StatusServiceUnavailable)
				_, _ = io.WriteString(w, `{"error":"not_ready","message":"node has no complete copy yet","hint":"wait"}`)
				return
			}
			_, _ = io.WriteString(w, "ready\n")
		}
	}))
	defer s.Close()
	t.Setenv("HOLDFAST_HTTP_ADDR", "127.0.0.1:1,"+s.URL)
	wantNodes(t, "--wide", 0, "0s h:8500 h:8300 none slow 001122334455 unknown", "3ms e:8500 e:8300 1,200 entries, 2.0 KiB, 1.5s, in sync in 2.0s")
	clitest.Run(t, "", "status").WantOutput(t, ""+
		"Problem        the reporting node reaches no leader, so writes there fail\n"+
		"Node           e1 at east ("+s.URL+")\n"+
		"Role           learner\n"+
		"Status         cut-off\n"+
		"Ready          yes\n"+
		"Leader         n1 (h:8300)\n"+
		"Datacenter     dc1\n"+
		"Revision       7 (Raft index 70)\n"+
		"Lineage        abc\n"+
		"Staleness      at most 8.2s\n"+
		"Last probe     8s ago, 3 failed since\n"+
		"Last catch-up  by log: 2 log entries, 100ms\n"+
		"Version        1.0.0\n")
	var report nodeReport
	if r := clitest.Run(t, "", "status", "--json"); json.Unmarshal([]byte(r.Out), &report) != nil || report.Replica.AppliedIndex != 70 || !report.Ready || report.LeaderName != "n1" {
		t.Errorf("%+v", r)
	}
	clitest.Run(t, "", "status", "--ready").WantOutput(t, "")
	notReady = true
	clitest.Run(t, "", "status", "--ready").WantError(t, "node has no complete copy yet; wait")
	if r := clitest.Run(t, "", "status"); !strings.Contains(r.Out, "no: node has no complete copy yet") {
		t.Errorf("%+v", r)
	}
	conditions = `{"Conditions":[{"Code":"disk_slow","Subject":"n9","Summary":"SUMMARY","Cause":"CAUSE","Remedy":"REMEDY"}]}`
	for _, line := range []string{"status", "status --json", "nodes", "nodes --json"} {
		clitest.WantParts(t, clitest.Run(t, "", strings.Fields(line)...), 0, "disk_slow", "n9", "SUMMARY", "CAUSE", "REMEDY")
	}
	if r := clitest.Run(t, "", "nodes"); strings.Contains(r.Out, "disk_slow") {
		t.Errorf("the table that scripts parse has other lines: %s", r.Out)
	}
	conditions, replica = "", `{"Status":"damaged","Damaged":[{"Table":"keys"}]}`
	clitest.WantParts(t, clitest.Run(t, "", "status"), 0, "replica_corrupt")
}
