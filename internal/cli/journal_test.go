package cli

import (
	"net/http"
	"net/http/httptest"
	"testing"
)

func TestBackupCommands_RejectAmbiguousInput(t *testing.T) {
	node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		http.Error(w, `{"Error":"forbidden","Hint":"ask for a token","Message":"`+r.URL.Path+`"}`, http.StatusForbidden)
	}))
	defer node.Close()
	t.Setenv("HOLDFAST_HTTP_ADDR", node.URL)
	dir := t.TempDir()
	cli(t, "", "restore", "--from", dir, "-o", "", "--yes").wantError(t, "--output is empty")
	cli(t, "", "undo", "a/", "--rev=1", "--from=").wantError(t, "--from is empty")
	cli(t, "", "journal", "--name=v", "--to", dir, "--recipient=").wantError(t, "--recipient is empty")
	cli(t, "", "journal", "write", dir, "--recipient=").wantError(t, "--recipient is empty")
	cli(t, "", "journal", "verify", "s3://bucket/a?region=&endpoint="+node.URL).wantError(t, "the region parameter is empty")
	cli(t, `{"Op":"put","KV":{"Key":"caf`+"\xe9"+`"}}`, "journal", "write", dir).wantError(t, "change 1", "UTF-8")
	// A journal's token needs the right to read changes, but not the right to list journals.
	cli(t, "", "journal", "--name=v", "--to", dir).wantError(t, "/v1/journal/changes")
}
