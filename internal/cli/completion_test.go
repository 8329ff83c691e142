package cli

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

func TestCompletion_QueriesTheCluster(t *testing.T) {
	defer func(usual time.Duration) { completionTimeout = usual }(completionTimeout)
	completionTimeout = time.Minute
	l := newSingleNode(t)
	l.start()
	defer l.stop()
	for _, key := range []string{"app/colour", "app/db/host", "app/größe", "app/$(date)", "app/two%20words", "other"} {
		l.request("PUT", "/v1/kv/"+key, "x")
	}
	l.waitMember()
	offers := func(line, want string) {
		t.Helper()
		r := cli(t, "", strings.Split("__complete "+line, " ")...)
		if got := strings.Join(strings.Fields(r.out), " "); got != want {
			t.Errorf("%q is completed with %q, want %q; %s", line, got, want, r.err)
		}
	}
	t.Setenv("HOLDFAST_HTTP_ADDR", "unix://"+filepath.Join(t.TempDir(), "nobody"))
	offers("kv get a", ":4")
	offers("--http-addr "+l.cfg.HTTP+" kv get a", "app/ :6")
	offers("kv list --http-addr "+l.cfg.HTTP+" o", "other :4")
	t.Setenv("HOLDFAST_HTTP_ADDR", l.cfg.HTTP)
	offers("kv put app/", "app/colour app/db/ app/größe :6")
	offers("kv put app/colour ", ":0")
	offers("operator promote-site ", "home :4")
	offers("operator join-token --site h", "home :4")
	offers("operator remove-peer --id ", "n1 :4")
	offers("agent --log-format ", "text json :4")
}

func TestMan_PagesContainTheHelp(t *testing.T) {
	dir := t.TempDir()
	cli(t, "", "man", dir).wantOutput(t, "")
	for file, want := range map[string]string{"holdfast.1": "HOLDFAST_HTTP_ADDR", "holdfast-kv-get.1": "max-stale"} {
		if page, err := os.ReadFile(filepath.Join(dir, file)); !strings.Contains(string(page), want) {
			t.Errorf("%s lacks %s: %v\n%s", file, want, err, page)
		}
	}
}
