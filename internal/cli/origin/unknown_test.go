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

func TestOrigin_GuardsFilesThatBeganLocally(t *testing.T) {
	clitest.StartStrictWithKeys(t, "web/f")
	t.Chdir(clitest.DirWith(t, map[string]string{"src/f": "1", "own/f": "mine", "v.yaml": "x: 1\n", "own.yaml": "hand: written\n", "noted.yaml": "# why\nx: 1\n"}))
	clitest.SucceedLines(t, "kv sync src src/", "kv load v.yaml v/", "kv render v/ -o c.yaml")
	clitest.SaveByRename(t, "src/f", "unsaved")
	clitest.SaveByRename(t, "v.yaml", "x: 1\nz: unsaved\n")
	clitest.EditFile(t, "c.yaml", "x: 2\n")
	for _, line := range []string{"kv pull src/ src", "kv pull web/ own", "kv render v/ -o v.yaml", "kv render v/ -o own.yaml", "kv render v/ -o noted.yaml", "kv export v/ -o c.yaml"} {
		t.Run(line, func(t *testing.T) {
			clitest.WantLine(t, line, 1, "--force")
			t.Setenv(cliutil.StrictVariable, "")
			clitest.WantLine(t, line, 0, "warning")
			clitest.WantNoWarning(t, line)
		})
	}
}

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

func TestWatch_RefusesAPathThatItNeverWrote(t *testing.T) {
	clitest.StartStrictWithKeys(t, "web/a web/b")
	t.Chdir(clitest.DirWith(t, map[string]string{"own/a": "mine", "extra/notes": "mine", "own.yaml": "hand: written\n"}))
	clitest.SucceedLines(t, "kv put web/a 1", "kv pull web/ d")
	clitest.EditFile(t, "d/new", "mine")
	clitest.WantLine(t, "kv pull --prune --yes web/ d", 1, "--force")
	clitest.WantLine(t, "kv pull --prune --yes --force web/ d", 0, "1 deleted")
	clitest.EditFile(t, "extra/a", "1")
	for _, line := range []string{"kv pull web/ own", "kv pull --prune --yes web/ extra", "kv render web/ -o own.yaml"} {
		clitest.WantLine(t, line+" --watch", 1, "not stored under the prefix")
	}
}
