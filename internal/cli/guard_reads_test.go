package cli

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/holdfast-db/holdfast/internal/cli/cliutil"
)

// failReads starts a node that accepts writes, and responds to reads with an error.
func failReads(t *testing.T, status int, code string) {
	newStubNode(t, func(w http.ResponseWriter, r *http.Request) bool {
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

func TestGuards_ReportAFailedRead(t *testing.T) {
	t.Chdir(dirWith(t, map[string]string{"set": `[{"KV":{"Verb":"set","Key":"k"}}]`}))
	failReads(t, http.StatusInternalServerError, "damaged")
	for line, flags := range map[string]string{"kv put k 1": " --force", "kv delete k": " --force", "kv delete --recurse --yes k/": " --force", "kv delete --recurse --yes --force k": " --all"} {
		t.Setenv(cliutil.StrictVariable, "")
		wantOnStderr(t, 0, "cannot check", strings.Fields(line)...)
		t.Setenv(cliutil.StrictVariable, "1")
		wantOnStderr(t, cliutil.ExitUnavailable, "cannot check", strings.Fields(line)...)
		wantNoWarning(t, line+flags)
	}
	for _, line := range []string{"txn set", "kv renew k --ttl 1h", "acl token create --read-prefix app"} {
		wantOnStderr(t, cliutil.ExitUnavailable, "cannot check", strings.Fields(line)...)
	}
}

func TestGuards_AllowWritesWithoutReadAccess(t *testing.T) {
	t.Setenv(cliutil.StrictVariable, "1")
	for status, code := range map[int]string{http.StatusForbidden: "forbidden", http.StatusMisdirectedRequest: "outside_subset"} {
		failReads(t, status, code)
		wantNoWarning(t, "kv put k 1", "kv delete k", "kv delete --recurse --yes k")
	}
}

func TestKVPut_ChecksTheLatestValue(t *testing.T) {
	newStubNode(t, func(w http.ResponseWriter, r *http.Request) bool {
		if r.URL.Query().Has("consistent") {
			fmt.Fprint(w, `[{"Key":"k","Flags":7}]`)
		}
		return r.URL.Query().Has("consistent")
	})
	t.Setenv(cliutil.StrictVariable, "1")
	wantOnStderr(t, 1, "lose the flags", "kv", "put", "k", "1")
}

func TestRestore_ReportsAFailedRead(t *testing.T) {
	startNodeWithKeys(t, newSingleNode(t), "app/a")
	t.Chdir(t.TempDir())
	succeed(t, "snapshot", "save", "s")
	failReads(t, http.StatusInternalServerError, "damaged")
	t.Setenv(cliutil.StrictVariable, "1")
	for _, flags := range []string{"--all --allow-wider", "--all --allow-foreign", "--allow-wider --allow-foreign"} {
		wantLine(t, "snapshot restore s --yes "+flags, cliutil.ExitUnavailable, "cannot check")
	}
	wantLine(t, "snapshot restore s --yes --all --allow-wider --allow-foreign", 0, "restored")
}

func TestCheckExpiringLock_ReadsTheLatestRecord(t *testing.T) {
	t.Setenv(cliutil.StrictVariable, "1")
	newStubNode(t, func(w http.ResponseWriter, r *http.Request) bool {
		if r.URL.Query().Has("consistent") {
			fmt.Fprint(w, `[{"Key":"k","Session":"s"}]`)
		}
		return r.URL.Query().Has("consistent")
	})
	wantLine(t, "kv renew k --ttl 1h", 1, "both a lock and a TTL")
}

func TestUndo_ReportsAFailedCheckOfTheJournalsCluster(t *testing.T) {
	startNodeWithKeys(t, newSingleNode(t), "app/a")
	backup := t.TempDir()
	succeed(t, "backup", "set", "--to", backup)
	succeed(t, "kv", "put", "app/a", "2", "--reason", "deploy", "--journaled", "backup", "--wait", "1m")
	succeed(t, "backup", "off", "--yes")
	failReads(t, http.StatusInternalServerError, "damaged")
	t.Setenv(cliutil.StrictVariable, "1")
	wantLine(t, "undo app/ --author reason:deploy --yes --from "+backup, cliutil.ExitUnavailable, "cannot check whether the data is from this cluster")
}

func TestMirror_ChecksATakeover(t *testing.T) {
	startNodeWithKeys(t, newSingleNode(t), "app/a", "app/b", "other/c")
	succeed(t, "mirror", "app/", "--to", "here/copy/", "--id", "m")
	succeed(t, "jobs", "end", "m", "--force", "--yes")
	t.Setenv(cliutil.StrictVariable, "1")
	const takeover = " --to here/copy/ --id m --replace --yes"
	wantLine(t, "mirror other/"+takeover, 1, "deletes 2 of the 2 keys")
	wantLine(t, "mirror app/ --except app/secrte"+takeover, 1, "--allow-unmatched")
	wantNoWarning(t, "mirror app/"+takeover)
}

func TestKVExport_AssumesACLsIfTheModeIsUnreadable(t *testing.T) {
	newStubNode(t, func(w http.ResponseWriter, r *http.Request) bool {
		if !strings.HasPrefix(r.URL.Path, "/v1/bulk/") {
			w.WriteHeader(http.StatusInternalServerError)
		}
		fmt.Fprintln(w, `[{"key":"a/1","flags":0,"value":""}]`)
		return true
	})
	t.Setenv(cliutil.StrictVariable, "1")
	wantLine(t, "kv export a/ --token t", 0, `"acl_mode":"deny"`)
}

func TestKVImport_ReportsAnExportThatIsCutAtALineEnd(t *testing.T) {
	startStrictWithKeys(t, "a/1 a/2")
	whole := succeed(t, "kv", "export", "a/", "--format=ndjson").out
	editFile(t, "whole", whole)
	editFile(t, "cut", strings.SplitAfter(whole, "\n")[0])
	for _, line := range []string{"kv import ", "send a/ --to here/b/ --file "} {
		t.Setenv(cliutil.StrictVariable, "")
		wantLine(t, line+"cut", 0, "truncated")
		t.Setenv(cliutil.StrictVariable, "1")
		wantLine(t, line+"cut", 1, "truncated")
		wantNoWarning(t, line+"whole")
	}
	wantNoWarning(t, "kv import cut --force")
}
