package cli

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/clitest"
)

func TestCompletion_QueriesTheCluster(t *testing.T) {
	defer func(usual time.Duration) { completionTimeout = usual }(completionTimeout)
	completionTimeout = time.Minute
	l := clitest.NewNode(t)
	l.Start()
	defer l.Stop()
	for _, key := range []string{"app/colour", "app/db/host", "app/größe", "app/$(date)", "app/two%20words", "other"} {
		l.Request("PUT", "/v1/kv/"+key, "x")
	}
	l.WaitMember()
	offers := func(line, want string) {
		t.Helper()
		r := clitest.Run(t, "", strings.Split("__complete "+line, " ")...)
		if got := strings.Join(strings.Fields(r.Out), " "); got != want {
			t.Errorf("%q is completed with %q, want %q; %s", line, got, want, r.Err)
		}
	}
	t.Setenv("HOLDFAST_HTTP_ADDR", "unix://"+filepath.Join(t.TempDir(), "nobody"))
	offers("kv get a", ":4")
	offers("--http-addr "+l.Config.HTTP+" kv get a", "app/ :6")
	offers("kv list --http-addr "+l.Config.HTTP+" o", "other :4")
	t.Setenv("HOLDFAST_HTTP_ADDR", l.Config.HTTP)
	offers("kv put app/", "app/colour app/db/ app/größe :6")
	offers("kv put app/colour ", ":0")
	offers("operator promote-site ", "home :4")
	offers("operator join-token --site h", "home :4")
	offers("operator remove-peer --id ", "n1 :4")
	offers("agent --log-format ", "text json :4")
}

func TestMan_PagesContainTheHelp(t *testing.T) {
	dir := t.TempDir()
	clitest.Run(t, "", "man", dir).WantOutput(t, "")
	for file, want := range map[string]string{"holdfast.1": "HOLDFAST_HTTP_ADDR", "holdfast-kv-get.1": "max-stale"} {
		if page, err := os.ReadFile(filepath.Join(dir, file)); !strings.Contains(string(page), want) {
			t.Errorf("%s lacks %s: %v\n%s", file, want, err, page)
		}
	}
}
