package cli

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/holdfast-db/holdfast/internal/cli/cliutil"
	"github.com/holdfast-db/holdfast/internal/cli/display"
)

// wantDiagnostic runs a command, and checks its exit status and a part of its standard error.
func wantDiagnostic(t *testing.T, status int, text string, args ...string) {
	t.Helper()
	if r := cli(t, "", args...); r.status != status || !strings.Contains(r.err, text) {
		t.Errorf("%q: %+v, want status %d and %q", args, r, status, text)
	}
}

// startMigration starts a source in which m/member ends with its session, and then the target. It returns the
// source's address.
func startMigration(t *testing.T) string {
	l := newSingleNode(t)
	startNodeWithKeys(t, l, "m/plain")
	id := strings.TrimSpace(succeed(t, "session", "create", "--behavior", "delete", "--ttl", "1h").out)
	l.request("PUT", "/v1/kv/m/member?acquire="+id, "")
	startNodeWithKeys(t, newSingleNode(t), "a")
	return l.cfg.HTTP
}

func TestImport_NamesTheKeysThatItLeavesOut(t *testing.T) {
	from := "consul://" + startMigration(t) + "/m/"
	wantDiagnostic(t, 0, "m/member", "import", "--once", "--from", from, "--prefix", "once/", "--json")
	succeed(t, "import", "--id", "m", "--from", from)
	wantDiagnostic(t, 0, "m/member", "jobs", "switch", "m")
	succeed(t, "import", "--once", "--from", from, "--prefix", "once/", "--allow-permanent")
	succeed(t, "kv", "get", "once/member")
}

func TestImport_GuardsKeysOfUnknownSessions(t *testing.T) {
	mux := http.NewServeMux()
	mux.Handle("/", httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: startMigration(t)}))
	mux.HandleFunc("/v1/session/list", func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, "[]") }) // as without session:read
	consul := httptest.NewServer(mux)
	defer consul.Close()
	file := filepath.Join(t.TempDir(), "edge.json")
	if err := os.WriteFile(file, []byte(`[{"key":"m/member","value":"","maybe_ephemeral":true}]`), 0o600); err != nil {
		t.Fatal(err)
	}
	for i, from := range []string{"consul://" + consul.Listener.Addr().String(), file} {
		args := []string{"import", "--once", "--yes", "--from", from, "--from-prefix", "m/", "--prefix"}
		t.Setenv(cliutil.StrictVariable, "0")
		wantDiagnostic(t, 0, "m/member", append(args, fmt.Sprint(i, "/warned/"))...)
		t.Setenv(cliutil.StrictVariable, "1")
		wantDiagnostic(t, 1, "m/member", append(args, fmt.Sprint(i, "/refused/"))...)
		wantDiagnostic(t, 0, "", append(args, fmt.Sprint(i, "/allowed/"), "--allow-permanent")...)
		succeed(t, "kv", "get", fmt.Sprint(i, "/allowed/member"))
		if r := cli(t, "", "kv", "get", fmt.Sprint(i, "/refused/member")); r.status == 0 {
			t.Errorf("%s: the key was written", from)
		}
	}
}

func TestMirror_GuardsAnEndWithoutASwitchover(t *testing.T) {
	from := "consul://" + startMigration(t) + "/m/"
	succeed(t, "import", "--id", "timed", "--from", from, "--prefix", "timed/")
	wantDiagnostic(t, 0, "paused for 1h0m", "jobs", "end", "timed")
	wantDiagnostic(t, cliutil.ExitLockHeld, "", "lock", "--try", "timed/job", "--", "true")

	t.Setenv(cliutil.StrictVariable, "1")
	for _, args := range [][]string{{"jobs", "end"}, {"mirrors", "release"}} {
		id, prefix := args[1], args[1]+"/"
		succeed(t, "operator", "lock-pause", "end", "--yes")
		succeed(t, "import", "--id", id, "--from", from, "--prefix", prefix)
		if id == "release" {
			_, row, _ := strings.Cut(succeed(t, "mirrors").out, "\n")
			id = strings.Fields(row)[0]
		}
		wantDiagnostic(t, 1, "permanent", append(args, id, "--yes")...)
		wantDiagnostic(t, 0, "lock-pause end", append(args, id, "--yes", "--allow-permanent")...)
		wantDiagnostic(t, cliutil.ExitLockHeld, "", "lock", "--try", prefix+"job", "--", "true")
		succeed(t, "lock", "--try", "elsewhere", "--", "true")
		// A rebuild keeps only those pauses of keys that have no end.
		file := filepath.Join(t.TempDir(), "own.snap")
		succeed(t, "snapshot", "save", file)
		r := succeed(t, "restore", "--from", file, "--data-dir", filepath.Join(t.TempDir(), "new"), "--node", "n1", "--site", "home", "--json")
		if !strings.Contains(r.out, `"LocksWithheld": true`) {
			t.Errorf("%q: %+v", args, r)
		}
	}
}

func TestJobsSwitch_StopsIfFencingTokensWouldGoBack(t *testing.T) {
	source := newSingleNode(t)
	startNodeWithKeys(t, source, "switched/a", "forced/a", "ended/a")
	succeedLines(t, "lock switched/job -- true", "operator advance-revision --yes", "operator lock-pause end --yes")
	startNodeWithKeys(t, newSingleNode(t), "a")
	for _, id := range []string{"switched", "forced", "ended"} {
		succeed(t, "mirror", id+"/", "--id", id, "--from", "http://"+source.cfg.HTTP)
	}
	t.Setenv(cliutil.StrictVariable, "1")
	advice := regexp.MustCompile(`operator advance-revision --after-rev \d+`)
	wantDiagnostic(t, 0, "--after-rev", "jobs", "end", "ended", "--yes")
	if out := succeedLines(t, "jobs switch forced --yes"); !advice.MatchString(out) {
		t.Errorf("a confirmed switchover gives no advice: %s", out)
	}
	r := cli(t, "", "jobs", "switch", "switched")
	if r.status == 0 || !advice.MatchString(r.err) {
		t.Fatalf("the switchover does not stop: %+v", r)
	}
	succeedLines(t, advice.FindString(r.err)+" --yes", "jobs switch switched")
}

func TestJobsSwitch_PausesHeldAndReservedLocks(t *testing.T) {
	source := newSingleNode(t)
	startNodeWithKeys(t, source, "free/a", "timed/a", "held/a", "revoked/a", "deleted/a")
	for _, id := range []string{"timed", "held", "revoked", "deleted"} {
		session := strings.TrimSpace(succeed(t, "session", "create", "--ttl", "1h", "--lock-delay", "60s").out)
		source.request("PUT", "/v1/kv/"+id+"/k?acquire="+session, "")
		if id == "revoked" {
			source.request("PUT", "/v1/session/revoke/"+session, "")
		}
	}
	source.request("DELETE", "/v1/kv/deleted/k?recurse", "")
	startNodeWithKeys(t, newSingleNode(t), "a")
	wantSwitch := func(id, note string, lockStatus int) {
		t.Helper()
		if r := cli(t, "", "jobs", "switch", id, "--yes"); r.status != 0 || !strings.Contains(r.out, note) {
			t.Errorf("%s: %+v, want %q", id, r, note)
		}
		wantDiagnostic(t, lockStatus, "", "lock", "--try", id+"/k", "--", "true")
	}
	for _, id := range []string{"free", "timed", "held", "revoked", "deleted"} {
		succeed(t, "mirror", id+"/", "--id", id, "--from", "http://"+source.cfg.HTTP)
	}
	wantSwitch("timed", "paused for 1h1m", cliutil.ExitLockHeld)
	t.Setenv(cliutil.StrictVariable, "1")
	wantSwitch("free", "done", 0)
	for _, id := range []string{"held", "revoked", "deleted"} {
		wantDiagnostic(t, 1, "second holder", "jobs", "switch", id)
		wantSwitch(id, "lock-pause end", cliutil.ExitLockHeld)
	}
	// A rebuild keeps only those pauses of keys that have no end.
	file := filepath.Join(t.TempDir(), "own.snap")
	succeed(t, "snapshot", "save", file)
	r := succeed(t, "restore", "--from", file, "--data-dir", filepath.Join(t.TempDir(), "new"), "--node", "n1", "--site", "home", "--json")
	if !strings.Contains(r.out, `"LocksWithheld": true`) {
		t.Errorf("the pause ends by itself: %+v", r)
	}
}

func TestKVImport_GuardsTheLockedKeysOfAListing(t *testing.T) {
	startStrictWithACLs(t)
	editFile(t, "held.json", `[{"Key": "m/held", "Value": "MQ==", "Session": "s"}]`)
	editFile(t, "free.json", `[{"Key": "m/free", "Value": "MQ==", "Session": ""}]`)
	wantLine(t, "kv import held.json", 1, "may end with its session")
	wantLine(t, "send m/ --file held.json --to here", 1, "--allow-permanent")
	succeedLines(t, "kv import free.json")
}

func TestUndo_GuardsTheSessionKeysOfAFormerMirror(t *testing.T) {
	succeed(t, "mirror", "m/", "--id", "m", "--from", startMigration(t))
	revision := func() uint64 {
		var written display.WriteReport
		_ = json.Unmarshal([]byte(succeedLines(t, "kv incr counter --json")), &written)
		return written.Index
	}
	mirrored := revision()
	succeedLines(t, "jobs switch m")
	released := revision()
	t.Setenv(cliutil.StrictVariable, "1")
	wantLine(t, fmt.Sprint("undo m/ --yes --rev ", mirrored), 1, "--allow-permanent")
	wantLine(t, fmt.Sprint("kv export m/ --rev ", mirrored), 0, "maybe_ephemeral")
	wantNoWarning(t, "kv delete m/plain", fmt.Sprint("undo m/ --yes --rev ", released))
}
