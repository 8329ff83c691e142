package filescmd

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"testing"

	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/clitest"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/cliutil"
)

func TestExclusions_MustMatchSomething(t *testing.T) {
	clitest.StartNodeWithKeys(t, clitest.NewNode(t), "app/a", "app/secret", "k/local")
	source := os.Getenv("HOLDFAST_HTTP_ADDR")
	t.Chdir(clitest.DirWith(t, map[string]string{"c/a": "1"}))
	clitest.Succeed(t, "kv", "export", "-o", "file")
	for _, line := range []string{
		"send app/ --to here/x/ --except app/secrte",
		"send app/ --to here/w/ --except app/a,secret",
		"send app/ --file file --to here/x/ --except app/secrte",
		"compare here/app/ here/x/ --repair a-to-b --yes --except app/secrte",
		"kv pull app/ d --exclude /app/secret",
		"kv sync c k/ --exclude locl",
	} {
		clitest.WantGuarded(t, line, "matches no")
		clitest.WantNoWarning(t, line+" --allow-unmatched")
	}
	clitest.WantNoWarning(t, "kv sync c k/ --exclude local --exclude *.tmp", "send app/ --to here/k/ --except app/local --except app/a",
		"send app/ --file file --to here/y/ --except app/secret")
	clitest.StartNodeWithKeys(t, clitest.NewNode(t))
	clitest.WantLine(t, "mirror app/ --except app/secrte --from "+source, 1, "matches no")
	clitest.WantNoWarning(t, "mirror app/ --except app/secret --from "+source)
}

func TestRepair_GuardsAnUnrelatedOrTruncatedSource(t *testing.T) {
	clitest.StartNodeWithKeys(t, clitest.NewNode(t), "app/a", "app/b", "app/c", "db/x", "web/x", "dns/x")
	t.Chdir(t.TempDir())
	clitest.WantGuarded(t, "send app/ --to here/db/ --mode repair --yes", "mass-delete")
	clitest.WantGuarded(t, "compare here/web/ here/app/ --repair b-to-a --yes", "mass-delete")
	clitest.WantLine(t, "send app/ --to here/dns/ --mode repair --yes --force", 0, "deleted   dns/x")
	lines := strings.SplitAfter(clitest.Succeed(t, "kv", "export", "app/", "--format", "ndjson").Out, "\n")
	t.Chdir(clitest.DirWith(t, map[string]string{"cut": lines[0] + lines[1]}))
	clitest.WantGuarded(t, "compare cut here --prefix app/ --repair a-to-b --yes", "truncated")
	clitest.WantNoWarning(t, "send app/ --to here/db/ --mode repair --yes", "send app/ --to here/new/ --mode repair --yes")
}

func TestPrune_SaysHowToUndoIt(t *testing.T) {
	clitest.StartNodeWithKeys(t, clitest.NewNode(t), "app/a", "app/b")
	t.Chdir(clitest.DirWith(t, map[string]string{"cut.env": "a=1"}))
	_, undo, _ := strings.Cut(clitest.Succeed(t, "kv", "load", "--prune", "cut.env", "app").Err, "run holdfast ")
	clitest.WantLine(t, undo+" --yes", 0, "")
	clitest.Succeed(t, "kv", "get", "app/b")
}

func TestOutput_GuardsTheWrongPrefix(t *testing.T) {
	clitest.StartNodeWithKeys(t, clitest.NewNode(t), "app/a", "apple/a")
	t.Chdir(t.TempDir())
	clitest.WantNoWarning(t, "kv export app/ -o f", "kv export app/ -o f", "kv export -o f", "snapshot save s")
	clitest.WantGuarded(t, "kv export apple/ -o f", "mismatch")
	clitest.WantNoWarning(t, "kv export app/ -o f --force", "restore --from s --prefix app -o all --all", "restore --from s --prefix apple -o one")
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
	for _, line := range []string{"txn set", "kv sync dir ttl", "kv import large --allow-foreign"} {
		clitest.WantNoWarning(t, "kv put ttl/k 1 --ttl 1h --force", "kv put ttl/k 1 --ttl 2h")
		clitest.WantGuarded(t, line, "no longer expire")
		clitest.WantNoWarning(t, "kv put ttl/k 1 --ttl 1h --force", line+" --force")
	}
	for _, key := range []string{"a/k", "b/k", "c/k", "d/k", "e/k"} {
		l.Request("PUT", "/v1/kv/"+key+"?acquire="+session, "1")
	}
	for _, line := range []string{"txn delete", "txn tree", "kv delete --recurse --yes c/"} {
		clitest.WantGuarded(t, line, "a session holds")
	}
	clitest.WantNoWarning(t, "txn own", "kv delete --recurse --yes --force e/")
	clitest.WantGuarded(t, "txn index", "ignores its Index")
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
		"kv cp --recurse app/ %d/app/", "send app/ --to here/%d/app/", "kv import export --prefix %d/", "export app/ --once --mode repair --to here/%d/app/",
		"send app/ --file export --to here/%d/app/", "send app/ --file snapshot --to here/%d/app/",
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
		case r.URL.Query().Has("keys"):
			_, _ = io.WriteString(w, `["a"]`)
		default:
			_, _ = io.WriteString(w, `[{"Key":"a"}]`)
		}
	}))
	defer node.Close()
	t.Setenv("HOLDFAST_HTTP_ADDR", node.URL)
	t.Setenv(cliutil.StrictVariable, "1")
	clitest.WantOnStderr(t, 0, "out of date", "kv", "get", "a")
	clitest.WantOnStderr(t, 0, "out of date", "kv", "list")
	clitest.WantNoWarning(t, "kv get a --stale")
	clitest.WantOnStderr(t, 0, "shop-1", "kv", "put", "a", "1", "--await", "all")
}

func TestKVExport_GuardsTheFileOfAnotherCluster(t *testing.T) {
	t.Chdir(t.TempDir())
	clitest.NeedExtendedAttributes(t)
	clitest.StartNodeWithKeys(t, clitest.NewNode(t), "app/a")
	clitest.WantNoWarning(t, "kv export app/ -o f", "kv export app/ -o f", "kv export app/ -o g")
	clitest.StartNodeWithKeys(t, clitest.NewNode(t), "app/a")
	clitest.WantGuarded(t, "kv export app/ -o f", "but this is cluster")
	clitest.WantNoWarning(t, "kv export app/ -o f", "kv export app/ -o g --force")
}

func TestImports_GuardHeldKeys(t *testing.T) {
	l := clitest.NewNode(t)
	clitest.StartNodeWithKeys(t, l, "app/k")
	t.Chdir(t.TempDir())
	clitest.Succeed(t, "kv", "export", "-o", "f")
	session := strings.TrimSpace(clitest.Succeed(t, "session", "create").Out)
	for _, line := range []string{"kv import f", "send app/ --file f --to here/app/ --mode overwrite --yes", "send app/ --file f --to here/app/ --mode repair --yes"} {
		clitest.AcquireKeyAt(t, l.Config.HTTP, session, "app/k", "holder")
		t.Setenv(cliutil.StrictVariable, "1")
		clitest.WantOnStderr(t, 1, "a session", strings.Fields(line)...)
		clitest.WantLine(t, "kv get app/k", 0, "holder")
	}
	clitest.WantGuarded(t, "kv import f", "a session")
	clitest.WantNoWarning(t, "kv import f", "kv put app/k holder", "kv import f --force")
}

func TestOverwrite_GuardsTTLs(t *testing.T) {
	clitest.StartNodeWithKeys(t, clitest.NewNode(t))
	for line, flag := range map[string]string{"send a/ --to here/b/ --mode overwrite --yes": " --force", "kv cp --overwrite a/k b/k": " --force", "kv mv --overwrite --recurse a/ b/": " --force"} {
		for _, ttls := range [][2]string{{"", "--ttl 1h"}, {"--ttl 1h", ""}} {
			reset := []string{"kv put a/k 1 --force " + ttls[0], "kv put b/k 2 --force " + ttls[1]}
			clitest.WantNoWarning(t, reset...)
			clitest.WantGuarded(t, line, "lifetime")
			clitest.WantNoWarning(t, reset...)
			clitest.Succeed(t, strings.Fields(line+flag)...)
		}
		clitest.WantNoWarning(t, "kv put a/k 3 --ttl 1h", line)
	}
}
