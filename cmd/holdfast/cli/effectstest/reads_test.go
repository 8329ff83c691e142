package effectstest

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"strings"
	"testing"

	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/clitest"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
)

// failReads starts a node that accepts writes, and responds to reads with an error.
func failReads(t *testing.T, status int, code string) {
	clitest.NewStubNode(t, func(w http.ResponseWriter, r *http.Request) bool {
		if r.Method != http.MethodGet && r.URL.Path != "/v1/txn" {
			return false
		}
		w.Header().Set("X-Holdfast-Error", code)
		w.Header().Set("Content-Type", "application/json")
		w.WriteHeader(status)
		fmt.Fprintf(w, `{"error":%q,"message":"no"}`, code)
		return true
	})
}

// failPaths puts a proxy before the current node, which fails the requests under one path.
func failPaths(t *testing.T, prefix string) {
	node := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: os.Getenv("HOLDFAST_HTTP_ADDR")})
	proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !strings.HasPrefix(r.URL.Path, prefix) {
			node.ServeHTTP(w, r)
			return
		}
		w.Header().Set("X-Holdfast-Error", "damaged")
		w.WriteHeader(http.StatusInternalServerError)
	}))
	t.Cleanup(proxy.Close)
	t.Setenv("HOLDFAST_HTTP_ADDR", proxy.URL)
}

func TestGuards_AllowWritesWithoutReadAccess(t *testing.T) {
	for status, code := range map[int]string{http.StatusForbidden: "forbidden", http.StatusMisdirectedRequest: "outside_subset"} {
		failReads(t, status, code)
		clitest.WantNoWarning(t, "kv put k 1", "kv delete k", "kv delete --recurse --yes k")
	}
}

func TestRestore_ReportsAFailedRead(t *testing.T) {
	clitest.StartNodeWithKeys(t, clitest.NewNode(t), "app/a")
	t.Chdir(t.TempDir())
	clitest.Succeed(t, "snapshot", "save", "s")
	failPaths(t, "/v1/plan/")
	clitest.WantLine(t, "snapshot restore s --yes", 0, "could not check")
}

func TestUndo_ReportsAFailedCheckOfTheJournalsCluster(t *testing.T) {
	long.Skip(t)
	clitest.StartNodeWithKeys(t, clitest.NewNode(t), "app/a")
	backup := t.TempDir()
	clitest.Succeed(t, "backup", "set", "--to", backup)
	clitest.Succeed(t, "kv", "put", "app/a", "2", "--reason", "deploy", "--journaled", "backup", "--wait", "1m")
	clitest.Succeed(t, "backup", "off", "--yes", "--allow=weaken-backup")
	failPaths(t, "/v1/kv/")
	clitest.WantLine(t, "undo app/ --author reason:deploy --yes --from "+backup, 0, "could not check")
}

func TestMirror_ChecksATakeover(t *testing.T) {
	long.Skip(t)
	clitest.StartNodeWithKeys(t, clitest.NewNode(t), "app/a", "app/b", "other/c")
	clitest.Succeed(t, "copy", "mirror", "app/", "--to", "here/copy/", "--id", "m")
	clitest.Succeed(t, "copy", "jobs", "end", "m", "--force", "--yes")
	const takeover = " --to here/copy/ --id m --replace --yes"
	clitest.WantLine(t, "copy mirror other/"+takeover, 1, "mass-delete")
	clitest.WantLine(t, "copy mirror app/ --except app/a,app/b"+takeover, 1, "--allow-unmatched")
	clitest.WantNoWarning(t, "copy mirror app/"+takeover)
}

func TestKVExport_AssumesACLsIfTheModeIsUnreadable(t *testing.T) {
	clitest.NewStubNode(t, func(w http.ResponseWriter, r *http.Request) bool {
		if !strings.HasPrefix(r.URL.Path, "/v1/bulk/") {
			w.WriteHeader(http.StatusInternalServerError)
		}
		fmt.Fprintln(w, `[{"key":"a/1","flags":0,"value":""}]`)
		return true
	})
	clitest.WantLine(t, "kv export a/ --token t", 0, `"acl_mode":"deny"`)
}

func TestKVImport_ReportsAnExportThatIsCutAtALineEnd(t *testing.T) {
	clitest.StartInDirWithKeys(t, "a/1 a/2")
	whole := clitest.Succeed(t, "kv", "export", "a/", "--format=ndjson").Out
	clitest.EditFile(t, "whole", whole)
	clitest.EditFile(t, "cut", strings.SplitAfter(whole, "\n")[0])
	for _, line := range []string{"kv import ", "copy send a/ --to here/b/ --file "} {
		clitest.WantLine(t, line+"cut", 1, "truncated")
		clitest.WantNoWarning(t, line+"whole")
	}
	clitest.WantNoWarning(t, "kv import cut --allow overwrite")
}

func TestKVImport_RefillsADeletedPrefixWithoutAnEffect(t *testing.T) {
	clitest.StartInDirWithKeys(t, "a/1 a/2")
	clitest.Succeed(t, "kv", "export", "a/", "-o", "a.json")
	clitest.Succeed(t, "kv", "delete", "--recurse", "--yes", "a/")
	clitest.WantNoWarning(t, "kv import a.json")
}
