package doctor

import (
	"slices"
	"testing"

	"github.com/holdfast-db/holdfast/command"
)

func TestDiagnose_NamesNodesOfAnotherClusterInsteadOfTheirLinks(t *testing.T) {
	c := healthy()
	c.Nodes[0].Replica.ForeignNodes = []command.ForeignNode{{Site: "east", Name: "e1"}, {Site: "shop", Name: "till"}}
	unreachable := command.EdgeReport{State: command.EdgeUnreachable, TLS: true}
	c.Edges.All = []command.Edge{{Site: "off", Name: "off1", EdgeReport: unreachable}, {Site: "shop", Name: "till", EdgeReport: unreachable}}
	want := []string{"critical east/e1, shop/till: 2 nodes recently " + command.ForeignNodeProblem, "warning off: the edges of 1 site are all unreachable"}
	if got := summarize(Diagnose(Host{}, c)); !slices.Equal(got, want) {
		t.Errorf("got %q", got)
	}
}
