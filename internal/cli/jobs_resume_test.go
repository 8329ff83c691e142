package cli

import "testing"

func TestJobsResume_DoesNotRepeatAFinishedRepairUnchecked(t *testing.T) {
	startStrictWithACLs(t, "app/k")
	succeedLines(t, "send app/ --to here/copy/ --mode repair --yes --id repair", "send app/ --to here/more/ --id keep", "jobs resume keep")
	wantLine(t, "jobs resume repair", 1, "has finished")
}
