package backup_test

import (
	"encoding/json"
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/clitest"
	"github.com/holdfast-db/holdfast/command"
)

func TestRestorePrefix_GuardsTheLocksOfAnotherCluster(t *testing.T) {
	l, file := clitest.NewNode(t), filepath.Join(t.TempDir(), "a.snap")
	clitest.StartNodeWithKeys(t, l, "a/k", "b/k")
	id := strings.TrimSpace(clitest.Succeed(t, "session", "create", "--behavior", "delete").Out)
	l.Request("PUT", "/v1/kv/a/held?acquire="+id, "")
	l.Request("PUT", "/v1/kv/b/"+id+"?acquire="+id, "")
	clitest.Succeed(t, "snapshot", "save", file)
	clitest.StartNodeWithKeys(t, clitest.NewNode(t), "c")
	clitest.WantOnStderr(t, 0, "b/.lock", "restore", "--from", file, "--prefix", "b/", "--yes", "--allow", "break-lock")
	clitest.Succeed(t, "operator", "advance-revision", "--yes")
	clitest.Succeed(t, "operator", "lock-pause", "end", "--yes")
	clitest.WantOnStderr(t, 0, "a/held", "restore", "--from", file, "--prefix", "a/", "--yes")
	clitest.WantOnStderr(t, 1, "no locks are granted", "lock", "--try", "a/held", "--", "true")
	clitest.Succeed(t, "lock", "--try", "a/other", "--", "true")
}

func TestRestorePrefix_GuardsTheFencingTokensOfAnotherCluster(t *testing.T) {
	l, file := clitest.NewNode(t), filepath.Join(t.TempDir(), "a.snap")
	clitest.StartNodeWithKeys(t, l, "plain/k")
	clitest.Succeed(t, "lock", "a/job", "--", "true")
	var source struct{ Revision uint64 }
	if err := json.Unmarshal([]byte(clitest.Succeed(t, "operator", "advance-revision", "--yes", "--json").Out), &source); err != nil || source.Revision < command.ClockRevision(time.Now()) {
		t.Fatalf("the jump has led to revision %d: %v", source.Revision, err)
	}
	advice := fmt.Sprint("advance-revision --after-rev ", source.Revision)
	clitest.Succeed(t, "snapshot", "save", file)
	clitest.StartNodeWithKeys(t, clitest.NewNode(t), "c")
	restore := []string{"restore", "--from", file, "--prefix", "a/", "--yes"}
	clitest.WantOnStderr(t, 1, advice, restore...)
	clitest.Succeed(t, "restore", "--from", file, "--prefix", "plain/", "--yes")
	clitest.Succeed(t, "operator", "advance-revision", "--after-rev", fmt.Sprint(source.Revision), "--yes")
	clitest.Succeed(t, restore...)
}
