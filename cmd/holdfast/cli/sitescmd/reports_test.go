package sitescmd

import (
	"net/http"
	"testing"

	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/clitest"
)

func TestSitesReports_FiltersBySiteAndEscapesReasons(t *testing.T) {
	clitest.ServeFixed(t, http.StatusOK, nil, `[
		{"Site":"shop-1","Node":"a","Prefix":"app/","Index":7,"State":"applied","Age":1,"FailedIndex":9,"Failure":"bad\u001b[2J"},
		{"Site":"depot","Node":"b","Prefix":"app/","Index":9,"State":"silent"}]`)
	clitest.WantParts(t, clitest.Run(t, "", "sites", "reports"), 0, "shop-1 a app/ - applied 7 1s index 9 failed: bad", "depot", "!\x1b")
	clitest.WantParts(t, clitest.Run(t, "", "sites", "reports", "app/", "--site", "shop-*", "--json"), 0, `"FailedIndex": 9`, "!depot")
	clitest.WantParts(t, clitest.Run(t, "", "sites", "reports", "--site", "depot,shpo-1"), 1, `matches "shpo-1"`)
}

func TestSitesReports_OmitsAFailureThatASuccessHasFollowed(t *testing.T) {
	clitest.ServeFixed(t, http.StatusOK, nil, `[{"Site":"shop-1","Index":9,"State":"applied","FailedIndex":9,"Failure":"outage"},
		{"Site":"shop-2","Index":9,"State":"applied","FailedIndex":7,"Failure":"outage"}]`)
	clitest.WantParts(t, clitest.Run(t, "", "sites", "reports"), 0, "applied", "!outage")
}
