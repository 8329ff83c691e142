package filescmd

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/clitest"
)

func TestExclude_RejectsOnlyListsAndWrongRoots(t *testing.T) {
	clitest.StartNodeWithKeys(t, clitest.NewNode(t), "team/app/a", "team/app/secret")
	dir := clitest.DirWith(t, map[string]string{"repo/c/a": "1", "repo/c/secret": "1", "repo/c/env/db/key": "1", "repo/c/x,y": "1"})
	t.Chdir(dir)
	for _, pattern := range []string{
		"secret,a", ".env,secret", "{secret,a}", "repo/c/secret", "./repo/c/secret", "c/secret", "../c/secret", dir + "/repo/c/secret",
		"team/app/secret", "/team/app/secret", "app/secret", "db/key",
	} {
		line := "kv sync repo/c team/app/ --exclude " + pattern
		clitest.WantLine(t, line, 1, "matches no")
		clitest.WantLine(t, line+" --allow-unmatched --dry-run", 0, "dry run")
	}
	clitest.WantLine(t, "kv pull team/app/ d --exclude app/secret", 1, `write "/secret"`)
	for _, pattern := range []string{"secret", "/secret", "env/db", "x,y", "secrets", "secrets/", "*.tmp", "build/*", "/db/key", "docs/drafts", ".git"} {
		clitest.WantNoWarning(t, "kv sync repo/c new/ --exclude "+pattern, "kv pull new/ d --exclude "+pattern)
	}
}

func TestRepair_GuardsAnUnrelatedOrTruncatedSource(t *testing.T) {
	clitest.StartNodeWithKeys(t, clitest.NewNode(t), "app/a", "app/b", "app/c", "db/x", "web/x", "dns/x")
	t.Chdir(t.TempDir())
	clitest.WantLine(t, "copy send app/ --to here/db/ --mode repair --yes", 1, "mass-delete")
	clitest.SucceedLines(t, "copy send app/ --to here/db/ --mode repair --yes --allow mass-delete")
	clitest.WantLine(t, "copy compare here/web/ here/app/ --repair b-to-a --yes", 1, "mass-delete")
	clitest.WantLine(t, "copy send app/ --to here/dns/ --mode repair --yes --allow mass-delete", 0, "deleted   dns/x")
	lines := strings.SplitAfter(clitest.Succeed(t, "kv", "export", "app/", "--format", "ndjson").Out, "\n")
	t.Chdir(clitest.DirWith(t, map[string]string{"cut": lines[0] + lines[1]}))
	clitest.WantLine(t, "copy compare cut here --prefix app/ --repair a-to-b --yes", 1, "truncated")
	clitest.WantNoWarning(t, "copy send app/ --to here/db/ --mode repair --yes", "copy send app/ --to here/new/ --mode repair --yes")
}

func TestPrune_SaysHowToUndoIt(t *testing.T) {
	clitest.StartNodeWithKeys(t, clitest.NewNode(t), "app/a", "app/b")
	t.Chdir(clitest.DirWith(t, map[string]string{"cut.env": "a=1"}))
	_, undo, _ := strings.Cut(clitest.Succeed(t, "kv", "load", "--prune", "cut.env", "app").Err, "run holdfast ")
	clitest.WantLine(t, undo+" --yes", 0, "")
	clitest.Succeed(t, "kv", "get", "app/b")
}

func TestWrites_GuardAttributesAndLocks(t *testing.T) {
	l := clitest.NewNode(t)
	clitest.StartNodeWithKeys(t, l)
	session := strings.TrimSpace(clitest.Succeed(t, "session", "create").Out)
	t.Chdir(clitest.DirWith(t, map[string]string{
		"dir/k": "1", "set": `[{"KV":{"Verb":"set","Key":"ttl/k","Value":"MQ=="}}]`, "index": `[{"KV":{"Verb":"delete","Key":"k","Index":7}}]`,
		"delete": `[{"KV":{"Verb":"delete","Key":"a/k"}}]`, "tree": `[{"KV":{"Verb":"delete-tree","Key":"b/"}}]`,
		"own":   fmt.Sprintf(`[{"KV":{"Verb":"check-session","Key":"d/k","Session":%q}},{"KV":{"Verb":"delete","Key":"d/k"}}]`, session),
		"large": strings.Repeat(`{"key":"other"}`, 11_000) + `{"key":"ttl/k"}`,
	}))
	for _, line := range []string{"txn set", "kv sync dir ttl", "kv import large --allow mismatch"} {
		clitest.WantNoWarning(t, "kv put ttl/k 1 --ttl 2h")
		clitest.WantLine(t, line, 1, "no longer expire")
		clitest.WantNoWarning(t, "kv put ttl/k 1 --ttl 1h", line+" --allow lifetime")
	}
	for _, key := range []string{"a/k", "b/k", "c/k", "d/k", "e/k"} {
		l.Request("PUT", "/v1/kv/"+key+"?acquire="+session, "1")
	}
	for _, line := range []string{"txn delete", "txn tree", "kv delete --recurse --yes c/"} {
		clitest.WantLine(t, line, 1, "a session holds")
	}
	clitest.WantNoWarning(t, "txn own", "kv delete --recurse --yes --allow break-lock e/")
	clitest.WantLine(t, "txn index", 1, "ignores its Index")
}

func TestCopies_LeaveOutKeysThatEndWithTheirSession(t *testing.T) {
	l := clitest.NewNode(t)
	clitest.StartNodeWithKeys(t, l, "app/a")
	t.Chdir(t.TempDir())
	for key, behavior := range map[string]string{"app/e/k": "delete", "app/lock": "release"} {
		l.Request("PUT", "/v1/kv/"+key+"?acquire="+strings.TrimSpace(clitest.Succeed(t, "session", "create", "--behavior", behavior).Out), "1")
	}
	clitest.Succeed(t, "kv", "export", "-o", "export")
	clitest.Succeed(t, "snapshot", "save", "snapshot")
	for i, line := range []string{
		"kv cp --recurse app/ %d/app/", "copy send app/ --to here/%d/app/", "kv import export --prefix %d/", "migrate to here/%d/app/ app/ --once --mode repair",
		"copy send app/ --file export --to here/%d/app/", "copy send app/ --file snapshot --to here/%d/app/",
	} {
		clitest.WantLine(t, fmt.Sprintf(line, i), 0, "session")
		clitest.Run(t, "", "kv", "list", fmt.Sprint(i, "/")).WantOutput(t, fmt.Sprintf("%d/app/a\n%[1]d/app/lock\n", i))
	}
	clitest.WantLine(t, "kv cp app/e/k none/k", 1, "ends with its session")
	clitest.WantLine(t, "kv cp --recurse app/e/ none/", 0, "copied 0 keys")
	l.Request("PUT", "/v1/bulk/none/", clitest.Succeed(t, "kv", "export", "app/e/").Out)
	clitest.Run(t, "", "kv", "list", "none/").WantOutput(t, "")
}

func TestKV_NamesWhatASiteLacks(t *testing.T) {
	node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("X-Holdfast-Node", "e1") // without a staleness, as after a restart in a partition
		w.Header().Set("X-Holdfast-Excluded-Sites", "shop-1")
		w.Header().Set("X-Consul-Index", "5")
		switch {
		case r.Method == http.MethodPut:
			_, _ = io.WriteString(w, "true")
		case r.URL.Query().Has("count"):
			_, _ = io.WriteString(w, `{"Keys":1}`)
		case r.URL.Query().Has("keys"):
			_, _ = io.WriteString(w, `["a"]`)
		default:
			_, _ = io.WriteString(w, `[{"Key":"a"}]`)
		}
	}))
	defer node.Close()
	t.Setenv("HOLDFAST_HTTP_ADDR", node.URL)
	clitest.WantOnStderr(t, 0, "out of date", "kv", "get", "a")
	clitest.WantOnStderr(t, 0, "out of date", "kv", "list")
	clitest.WantNoWarning(t, "kv get a --stale")
	clitest.WantOnStderr(t, 0, "shop-1", "kv", "put", "a", "1", "--await", "all")
}

func TestImports_GuardHeldKeys(t *testing.T) {
	l := clitest.NewNode(t)
	clitest.StartNodeWithKeys(t, l, "app/k")
	t.Chdir(t.TempDir())
	clitest.Succeed(t, "kv", "export", "-o", "f")
	session := strings.TrimSpace(clitest.Succeed(t, "session", "create").Out)
	for _, line := range []string{"kv import f", "copy send app/ --file f --to here/app/ --mode overwrite --yes", "copy send app/ --file f --to here/app/ --mode repair --yes"} {
		clitest.AcquireKeyAt(t, l.Config.HTTP, session, "app/k", "holder")
		clitest.WantOnStderr(t, 1, "a session", strings.Fields(line)...)
		clitest.WantLine(t, "kv get app/k", 0, "holder")
	}
	clitest.WantNoWarning(t, "kv import f --allow break-lock", "kv import f")
}

func TestOverwrite_GuardsTTLs(t *testing.T) {
	clitest.StartNodeWithKeys(t, clitest.NewNode(t))
	for _, line := range []string{"copy send a/ --to here/b/ --mode overwrite --yes", "kv cp --overwrite a/k b/k", "kv mv --overwrite --recurse a/ b/"} {
		for _, ttls := range [][2]string{{"", "--ttl 1h"}, {"--ttl 1h", ""}} {
			reset := []string{"kv put a/k 1 " + ttls[0], "kv put b/k 2 " + ttls[1]}
			clitest.WantNoWarning(t, reset...)
			clitest.WantLine(t, line, 1, "lifetime")
			clitest.WantNoWarning(t, reset...)
			clitest.Succeed(t, strings.Fields(line+" --allow lifetime")...)
		}
		clitest.WantNoWarning(t, "kv put a/k 3 --ttl 1h", line)
	}
}
