package deploy

import (
	"errors"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/holdfast-db/holdfast/cluster-tests/harness"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
)

// The state file is memory-mapped with room to grow, which needs address space but no memory.
func TestAgent_ReportsTooLowAddressSpaceLimit(t *testing.T) {
	t.Parallel()
	if harness.RaceDetector {
		long.LeaveTo(t, "make cluster-test") // the race detector needs far more address space
	}
	bin, err := harness.Binary()
	if err != nil {
		t.Fatal(err)
	}
	cmd := exec.CommandContext(t.Context(), "sh", "-c", `ulimit -v 4000000; exec "$0" "$@"`, bin, "agent", "--log-level", "off",
		"--node", "x1", "--site", "home", "--home", "--bootstrap-expect", "1", "--data-dir", filepath.Join(t.TempDir(), "data"),
		"--http", harness.FreePort(t), "--raft", harness.FreePort(t))
	cmd.SysProcAttr = harness.DieWithParent()
	out, err := cmd.CombinedOutput()
	if exit, ok := errors.AsType[*exec.ExitError](err); !ok || exit.ExitCode() != 1 {
		t.Errorf("ended with %v, want exit status 1", err)
	}
	cause, remedy, _ := strings.Cut(string(out), "; ")
	if !strings.Contains(cause, "64 GiB of virtual address space") || !strings.Contains(remedy, "ulimit -v") || strings.Count(string(out), "\n") != 1 {
		t.Errorf("%q: want one line with what is needed, and the limit", out)
	}
}
