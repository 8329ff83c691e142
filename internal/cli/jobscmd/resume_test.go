package jobscmd

import (
	"testing"

	"github.com/holdfast-db/holdfast/internal/cli/clitest"
)

func TestJobsResume_DoesNotRepeatAFinishedRepairUnchecked(t *testing.T) {
	clitest.StartStrictWithACLs(t, "app/k")
	clitest.SucceedLines(t, "send app/ --to here/copy/ --mode repair --yes --id repair", "send app/ --to here/more/ --id keep", "jobs resume keep")
	clitest.WantLine(t, "jobs resume repair", 1, "has finished")
}
