package cli

import (
	"path/filepath"
	"strings"
	"testing"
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
	t.Setenv("HOLDFAST_STRICT", "1")
	wantDiagnostic(t, 0, "a/held", "restore", "--from", file, "--prefix", "a/", "--yes")
	wantDiagnostic(t, lockHeld, "paused", "lock", "--try", "a/held", "--", "true")
	succeed(t, "lock", "--try", "a/other", "--", "true")
}
