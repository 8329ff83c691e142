package aclcmd

import (
	"strings"
	"testing"

	"github.com/holdfast-db/holdfast/command"
)

func TestACLMode_NamesNodesThatCannotStoreIt(t *testing.T) {
	sites := []command.Site{{Name: "east", Servers: []command.Server{{Name: "e1", Disk: command.DiskFailed}, {Name: "e2"}}}}
	var edge command.Edge
	edge.Site, edge.Name, edge.Problem = "shop", "till", command.EdgeCannotWrite+": read-only file system"
	if got := oldACLModeWarnings(sites, []command.Edge{edge}); len(got) != 1 || !strings.Contains(got[0], "east/e1, shop/till;") {
		t.Errorf("got the warnings %q", got)
	}
}

func TestACLMode_NeedsForceIfAnEdgeIgnoresIt(t *testing.T) {
	edges := make([]command.Edge, 1)
	edges[0].Site, edges[0].Name, edges[0].Problem = "shop", "till", command.IgnoresACLs+"; start it with --acl"
	var warning string
	warn := func(text string) { warning = text }
	if err := checkEdgesEnforce(edges, command.ACLOff, false, warn); err != nil || warning != "" {
		t.Errorf("off: %v, %q", err, warning)
	}
	if err := checkEdgesEnforce(edges, command.ACLDeny, false, warn); err == nil || !strings.Contains(err.Error(), "shop/till") {
		t.Errorf("deny: %v", err)
	}
	if err := checkEdgesEnforce(edges, command.ACLDeny, true, warn); err != nil || !strings.Contains(warning, "shop/till") {
		t.Errorf("deny with --force: %v, %q", err, warning)
	}
}
