package backupcmd

import (
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/clitest"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
)

func TestCheck_ExitStatus(t *testing.T) {
	long.Skip(t)
	dir, stop := clitest.DataDir(t)
	want := func(status int, out, errs string, args ...string) clitest.Result {
		t.Helper()
		r := clitest.Run(t, "", append([]string{"check"}, args...)...)
		if r.Status != status || !strings.Contains(r.Out, out) || !strings.Contains(r.Err, errs) {
			t.Errorf("check %q: status %d, output\n%s%s", args, r.Status, r.Out, r.Err)
		}
		return r
	}
	want(2, "", "is in use by process", dir)
	stop()
	want(0, "no problems found", "", dir)
	want(2, "", "contains no Holdfast data", t.TempDir())
	want(2, "", "needs 1 argument")
	want(2, "", "has no flag --all", dir, "--all")

	state := filepath.Join(dir, "state.db")
	b, err := os.ReadFile(state)
	if err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(state, []byte(strings.ReplaceAll(string(b), "needle", "noodle")), 0o600); err != nil {
		t.Fatal(err)
	}
	want(1, "checksum mismatch in revision 1.0", "has 1 problem; ", dir)
	var report checkReport
	if err := json.Unmarshal([]byte(want(1, "", "", dir, "--json").Out), &report); err != nil {
		t.Fatal(err)
	}
	if report.OK || report.Problems != 1 || report.Revision != 1 || len(report.Found) != 1 ||
		report.Found[0].File != "state.db" || report.Found[0].Table != "history" || report.Found[0].At != "revision 1.0" || report.Found[0].Hint == "" {
		t.Errorf("%+v", report)
	}
}
