package operatorcmd

import (
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"strings"
	"testing"

	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/clitest"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/cliutil"
)

func TestRecovery_KeepsLocksPausedInStrictMode(t *testing.T) {
	foreign, _ := clitest.NewSnapshotFile(t)
	clitest.StartNodeWithKeys(t, clitest.NewNode(t), "a")
	t.Setenv(cliutil.StrictVariable, "1")
	own := filepath.Join(t.TempDir(), "own.snap")
	clitest.Succeed(t, "snapshot", "save", own)
	clitest.Succeed(t, "restore", "--from", own, "--yes")
	clitest.Succeed(t, "lock", "--try", "job", "--", "true")
	for _, args := range [][]string{
		{"operator", "advance-revision"}, {"restore", "--from", foreign, "--all", "--allow-foreign"}, {"snapshot", "restore", foreign, "--all", "--allow-foreign"},
	} {
		if r := clitest.Succeed(t, append(args, "--yes")...); strings.Contains(r.Out, "at least 30s") {
			t.Errorf("%q reports a timed pause: %+v", args, r)
		}
		if r := clitest.Run(t, "", "lock", "--try", "job", "--", "true"); r.Status != 1 {
			t.Errorf("%q: %+v", args, r)
		}
		// A rebuild shows the length of the pause, and must not shorten it.
		clitest.Succeed(t, "snapshot", "save", own, "--force")
		t.Setenv(cliutil.StrictVariable, "0")
		wantIndefinitePause(t, own)
		t.Setenv(cliutil.StrictVariable, "1")
		clitest.Succeed(t, "operator", "lock-pause", "end", "--yes")
		clitest.Succeed(t, "lock", "--try", "job", "--", "true")
	}
	wantIndefinitePause(t, foreign)
}

func wantIndefinitePause(t *testing.T, file string) {
	t.Helper()
	r := clitest.Succeed(t, "restore", "--from", file, "--data-dir", filepath.Join(t.TempDir(), "new"), "--node", "n1", "--site", "home")
	if !strings.Contains(r.Out, "locks stay paused until") {
		t.Errorf("%+v", r)
	}
}

func TestRecovery_SaysHowToContinueIfLocksCannotBePaused(t *testing.T) {
	t.Setenv(cliutil.StrictVariable, "1")
	for code, status := range map[string]int{"not_found": http.StatusNotFound, "command_level": http.StatusConflict} {
		old := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("X-Holdfast-Error", code)
			w.WriteHeader(status)
		}))
		clitest.WantOnStderr(t, 1, "protocol version 8; stop all holders of locks, and run the command with HOLDFAST_STRICT=0", "operator", "advance-revision", "--yes", "--http-addr", old.URL)
		old.Close()
	}
}
