package backupcmd

import (
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/clitest"
)

func TestBackupCommands_RejectAmbiguousInput(t *testing.T) {
	node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		http.Error(w, `{"Error":"forbidden","Hint":"ask for a token","Message":"`+r.URL.Path+`"}`, http.StatusForbidden)
	}))
	defer node.Close()
	t.Setenv("HOLDFAST_HTTP_ADDR", node.URL)
	dir := t.TempDir()
	clitest.Run(t, "", "restore", "--from", dir, "-o", "", "--yes").WantError(t, "--output is empty")
	clitest.Run(t, "", "undo", "a/", "--rev=1", "--from=").WantError(t, "--from is empty")
	clitest.Run(t, "", "backup", "journal", "--name=v", "--to", dir, "--recipient=").WantError(t, "--recipient is empty")
	clitest.Run(t, "", "backup", "journal", "write", dir, "--recipient=").WantError(t, "--recipient is empty")
	clitest.Run(t, "", "backup", "journal", "verify", "s3://bucket/a?region=&endpoint="+node.URL).WantError(t, "the region parameter is empty")
	clitest.Run(t, `{"Op":"put","KV":{"Key":"caf`+"\xe9"+`"}}`, "backup", "journal", "write", dir).WantError(t, "change 1", "UTF-8")
	// A journal's token needs the right to read changes, but not the right to list journals.
	clitest.Run(t, "", "backup", "journal", "--name=v", "--to", dir).WantError(t, "/v1/journal/changes")
}
