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
