package cli

import (
	"encoding/json"
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/command"
	"github.com/holdfast-db/holdfast/internal/cli/cliutil"
)

func TestRestorePrefix_GuardsTheLocksOfAnotherCluster(t *testing.T) {
	l, file := newSingleNode(t), filepath.Join(t.TempDir(), "a.snap")
	startNodeWithKeys(t, l, "a/k", "b/k")
	id := strings.TrimSpace(succeed(t, "session", "create", "--behavior", "delete").out)
	l.request("PUT", "/v1/kv/a/held?acquire="+id, "")
	l.request("PUT", "/v1/kv/b/"+id+"?acquire="+id, "")
	succeed(t, "snapshot", "save", file)
	startNodeWithKeys(t, newSingleNode(t), "c")
	wantDiagnostic(t, 0, "b/.lock", "restore", "--from", file, "--prefix", "b/", "--yes")
	succeed(t, "operator", "advance-revision", "--yes")
	succeed(t, "operator", "lock-pause", "end", "--yes")
	t.Setenv("HOLDFAST_STRICT", "1")
	wantDiagnostic(t, 0, "a/held", "restore", "--from", file, "--prefix", "a/", "--yes")
	wantDiagnostic(t, cliutil.ExitLockHeld, "paused", "lock", "--try", "a/held", "--", "true")
	succeed(t, "lock", "--try", "a/other", "--", "true")
}

func TestRestorePrefix_GuardsTheFencingTokensOfAnotherCluster(t *testing.T) {
	l, file := newSingleNode(t), filepath.Join(t.TempDir(), "a.snap")
	startNodeWithKeys(t, l, "plain/k")
	succeed(t, "lock", "a/job", "--", "true")
	var source struct{ Revision uint64 }
	if err := json.Unmarshal([]byte(succeed(t, "operator", "advance-revision", "--yes", "--json").out), &source); err != nil || source.Revision < command.ClockRevision(time.Now()) {
		t.Fatalf("the jump has led to revision %d: %v", source.Revision, err)
	}
	advice := fmt.Sprint("advance-revision --after-rev ", source.Revision)
	succeed(t, "snapshot", "save", file)
	startNodeWithKeys(t, newSingleNode(t), "c")
	restore := []string{"restore", "--from", file, "--prefix", "a/", "--yes"}
	wantDiagnostic(t, 0, advice, restore...)
	succeed(t, "kv", "delete", "a/job")
	t.Setenv("HOLDFAST_STRICT", "1")
	wantDiagnostic(t, 1, advice, restore...)
	succeed(t, "restore", "--from", file, "--prefix", "plain/", "--yes")
	succeed(t, "operator", "advance-revision", "--after-rev", fmt.Sprint(source.Revision), "--yes")
	succeed(t, restore...)
}
