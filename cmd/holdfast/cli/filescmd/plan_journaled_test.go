package filescmd

import (
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/clitest"
)

func TestKVSyncAndImport_DoNotDenyAWriteThatIsNotJournaled(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/v1/plan/keys" {
			_, _ = w.Write([]byte("{}"))
			return
		}
		w.Header().Set("X-Consul-Index", "1")
		w.Header().Set("Content-Type", "application/json")
		if r.URL.Path != "/v1/deploy/app/" && r.URL.Path != "/v1/bulk/" {
			io.WriteString(w, "[]")
			return
		}
		w.Header().Set("X-Holdfast-Error", "not_journaled")
		w.WriteHeader(http.StatusGatewayTimeout)
		io.WriteString(w, `{"error":"not_journaled","message":"the write is committed, but not journaled"}`)
	}))
	defer server.Close()
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "a"), []byte("1"), 0o600); err != nil {
		t.Fatal(err)
	}
	if r := clitest.Run(t, `{"key":"a"}`, "kv", "import", "--http-addr", server.URL, "--timeout", "1ms"); r.Status == 0 || !strings.Contains(r.Err, "1 more is committed") {
		t.Errorf("%+v", r)
	}
	r := clitest.Run(t, "", "kv", "sync", "--http-addr", server.URL, dir, "app/")
	if r.Status == 0 || !strings.Contains(r.Err, "all changes were applied") || !strings.Contains(r.Err, "holdfast backup journals") {
		t.Errorf("%+v", r)
	}
}
