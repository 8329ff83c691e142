package origin_test

import (
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"strings"
	"testing"

	"github.com/holdfast-db/holdfast/internal/cli/clitest"
	"github.com/holdfast-db/holdfast/internal/cli/cliutil"
)

// A copy has no attributes, like the output of an earlier release, or any file on some file systems.
func TestOrigin_UpdatesOutputWithoutAttributes(t *testing.T) {
	clitest.StartStrictWithKeys(t, "app/a app/db/gone app/same")
	node := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: strings.TrimPrefix(os.Getenv("HOLDFAST_HTTP_ADDR"), "http://")})
	noHistory := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if strings.HasPrefix(r.URL.Path, "/v1/changes/") {
			http.NotFound(w, r)
		} else {
			node.ServeHTTP(w, r)
		}
	}))
	t.Cleanup(noHistory.Close)
	lines := []string{"kv pull app/ d", "kv render app/ -o f.yaml", "kv render app/ -o f.json", "kv render app/ -o f.env"}
	clitest.SucceedLines(t, lines...)
	clitest.SucceedLines(t, "kv put app/a 2", "kv delete app/db/gone")
	original, _ := os.Getwd()
	enterCopy := func() {
		t.Chdir(t.TempDir())
		if err := os.CopyFS(".", os.DirFS(original)); err != nil {
			t.Fatal(err)
		}
	}
	enterCopy()
	clitest.WantNoWarning(t, lines...)

	t.Setenv("HOLDFAST_HTTP_ADDR", noHistory.URL)
	enterCopy()
	for _, line := range lines {
		clitest.WantLine(t, line, 0, "may have local edits")
	}
	enterCopy()
	if err := os.Remove("d/..holdfast-origin"); err != nil {
		t.Fatal(err)
	}
	clitest.SucceedLines(t, "kv sync d app/")
	clitest.SaveByRename(t, "d/a", "unsaved")
	clitest.WantLine(t, lines[0], 1, "--force")
	clitest.WantLine(t, lines[0]+" --watch", 1, "--force")
	t.Setenv(cliutil.StrictVariable, "")
	clitest.StartProcess(t, "kv", "pull", "app/", "d", "--watch").Await("warning")
	clitest.Eventually(t, "the watch writes", func() bool { return !clitest.FileEquals("d/a", []byte("unsaved")) })
}
