package doctor

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"path"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/client"
	"github.com/holdfast-db/holdfast/command"
)

func TestExamineRotation_NamesTheNodesWithoutTheNewCA(t *testing.T) {
	member := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		fmt.Fprintf(w, `{"Replica":{"TLS":{"Authorities":[%q]}}}`, path.Base(path.Dir(r.URL.Path))) // each edge is named after its CA
	}))
	defer member.Close()
	c := healthy()
	c.Nodes[0].Replica.TLS = &command.TLSState{Lifetime: "720h", Authorities: []string{"new", "old"}, WithRetiredCA: []string{"older"}}
	level := command.EdgeReport{State: command.EdgeLevel}
	c.Edges.All = []command.Edge{{Name: "new", EdgeReport: level}, {Name: "old", EdgeReport: level}, {Name: "off", EdgeReport: command.EdgeReport{State: command.EdgeUnreachable}}}
	c.examineRotation(t.Context(), func(string) (*client.Client, error) {
		return client.New(client.Config{Addresses: []string{member.URL}})
	}, time.Minute)
	got := strings.Join(summarize(Diagnose(Host{}, c)), "\n")
	for _, want := range []string{"warning n2, n3, old, off: 4 nodes did not respond with the new CA", "critical older: 1 node cannot connect"} {
		if !strings.Contains(got, want) {
			t.Errorf("the findings lack %q:\n%s", want, got)
		}
	}
}
