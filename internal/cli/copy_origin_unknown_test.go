package cli

import (
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"strings"
	"testing"

	"github.com/holdfast-db/holdfast/internal/cli/cliutil"
)

func TestOrigin_GuardsFilesThatBeganLocally(t *testing.T) {
	startStrictWithKeys(t, "web/f")
	t.Chdir(dirWith(t, map[string]string{"src/f": "1", "own/f": "mine", "v.yaml": "x: 1\n", "own.yaml": "hand: written\n", "noted.yaml": "# why\nx: 1\n"}))
	succeedLines(t, "kv sync src src/", "kv load v.yaml v/", "kv render v/ -o c.yaml")
	saveByRename(t, "src/f", "unsaved")
	saveByRename(t, "v.yaml", "x: 1\nz: unsaved\n")
	editFile(t, "c.yaml", "x: 2\n")
	for _, line := range []string{"kv pull src/ src", "kv pull web/ own", "kv render v/ -o v.yaml", "kv render v/ -o own.yaml", "kv render v/ -o noted.yaml", "kv export v/ -o c.yaml"} {
		t.Run(line, func(t *testing.T) {
			wantLine(t, line, 1, "--force")
			t.Setenv(cliutil.StrictVariable, "")
			wantLine(t, line, 0, "warning")
			wantNoWarning(t, line)
		})
	}
}

// A copy has no attributes, like the output of an earlier release, or any file on some file systems.
func TestOrigin_UpdatesOutputWithoutAttributes(t *testing.T) {
	startStrictWithKeys(t, "app/a app/db/gone app/same")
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
	succeedLines(t, lines...)
	succeedLines(t, "kv put app/a 2", "kv delete app/db/gone")
	original, _ := os.Getwd()
	enterCopy := func() {
		t.Chdir(t.TempDir())
		if err := os.CopyFS(".", os.DirFS(original)); err != nil {
			t.Fatal(err)
		}
	}
	enterCopy()
	wantNoWarning(t, lines...)

	t.Setenv("HOLDFAST_HTTP_ADDR", noHistory.URL)
	enterCopy()
	for _, line := range lines {
		wantLine(t, line, 0, "may have local edits")
	}
	enterCopy()
	if err := os.Remove("d/..holdfast-origin"); err != nil {
		t.Fatal(err)
	}
	succeedLines(t, "kv sync d app/")
	saveByRename(t, "d/a", "unsaved")
	wantLine(t, lines[0], 1, "--force")
	wantLine(t, lines[0]+" --watch", 1, "--force")
	t.Setenv(cliutil.StrictVariable, "")
	startProcess(t, "kv", "pull", "app/", "d", "--watch").await("warning")
	eventually(t, "the watch writes", func() bool { return !fileEquals("d/a", []byte("unsaved")) })
}

func TestWatch_RefusesAPathThatItNeverWrote(t *testing.T) {
	startStrictWithKeys(t, "web/a web/b")
	t.Chdir(dirWith(t, map[string]string{"own/a": "mine", "extra/notes": "mine", "own.yaml": "hand: written\n"}))
	succeedLines(t, "kv put web/a 1", "kv pull web/ d")
	editFile(t, "d/new", "mine")
	wantLine(t, "kv pull --prune --yes web/ d", 1, "--force")
	wantLine(t, "kv pull --prune --yes --force web/ d", 0, "1 deleted")
	editFile(t, "extra/a", "1")
	for _, line := range []string{"kv pull web/ own", "kv pull --prune --yes web/ extra", "kv render web/ -o own.yaml"} {
		wantLine(t, line+" --watch", 1, "not stored under the prefix")
	}
}
