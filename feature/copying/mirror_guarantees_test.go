package copying_test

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

	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/clitest"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/cliutil"
	"github.com/holdfast-db/holdfast/cmd/holdfast/cli/display"
	"github.com/holdfast-db/holdfast/internal/testutil/long"
)

// startMigration starts a source in which m/member ends with its session, and then the target. It returns the
// source's address.
func startMigration(t *testing.T) string {
	l := clitest.NewNode(t)
	clitest.StartNodeWithKeys(t, l, "m/plain")
	id := strings.TrimSpace(clitest.Succeed(t, "session", "create", "--behavior", "delete", "--ttl", "1h").Out)
	l.Request("PUT", "/v1/kv/m/member?acquire="+id, "")
	clitest.StartNodeWithKeys(t, clitest.NewNode(t), "a")
	return l.Config.HTTP
}

func TestImport_NamesTheKeysThatItLeavesOut(t *testing.T) {
	long.Skip(t)
	from := "consul://" + startMigration(t) + "/m/"
	clitest.WantOnStderr(t, 0, "m/member", "import", "--once", "--from", from, "--prefix", "once/", "--json")
	clitest.Succeed(t, "import", "--id", "m", "--from", from)
	clitest.WantOnStderr(t, 0, "m/member", "jobs", "switch", "m")
	clitest.Succeed(t, "import", "--once", "--from", from, "--prefix", "once/", "--allow-permanent")
	clitest.Succeed(t, "kv", "get", "once/member")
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
		clitest.WantOnStderr(t, 0, "m/member", append(args, fmt.Sprint(i, "/warned/"))...)
		t.Setenv(cliutil.StrictVariable, "1")
		clitest.WantOnStderr(t, 1, "m/member", append(args, fmt.Sprint(i, "/refused/"))...)
		clitest.WantOnStderr(t, 0, "", append(args, fmt.Sprint(i, "/allowed/"), "--allow-permanent")...)
		clitest.Succeed(t, "kv", "get", fmt.Sprint(i, "/allowed/member"))
		if r := clitest.Run(t, "", "kv", "get", fmt.Sprint(i, "/refused/member")); r.Status == 0 {
			t.Errorf("%s: the key was written", from)
		}
	}
}

func TestMirror_GuardsAnEndWithoutASwitchover(t *testing.T) {
	long.Skip(t)
	from := "consul://" + startMigration(t) + "/m/"
	clitest.Succeed(t, "import", "--id", "timed", "--from", from, "--prefix", "timed/")
	clitest.WantOnStderr(t, 0, "paused for 1h0m", "jobs", "end", "timed")
	clitest.WantOnStderr(t, 1, "no locks are granted", "lock", "--try", "timed/job", "--", "true")

	t.Setenv(cliutil.StrictVariable, "1")
	for _, args := range [][]string{{"jobs", "end"}, {"mirrors", "release"}} {
		id, prefix := args[1], args[1]+"/"
		clitest.Succeed(t, "operator", "lock-pause", "end", "--yes")
		clitest.Succeed(t, "import", "--id", id, "--from", from, "--prefix", prefix)
		if id == "release" {
			_, row, _ := strings.Cut(clitest.Succeed(t, "mirrors").Out, "\n")
			id = strings.Fields(row)[0]
		}
		clitest.WantOnStderr(t, 1, "permanent", append(args, id, "--yes")...)
		clitest.WantOnStderr(t, 0, "lock-pause end", append(args, id, "--yes", "--allow-permanent")...)
		clitest.WantOnStderr(t, 1, "no locks are granted", "lock", "--try", prefix+"job", "--", "true")
		clitest.Succeed(t, "lock", "--try", "elsewhere", "--", "true")
		// A rebuild keeps only those pauses of keys that have no end.
		file := filepath.Join(t.TempDir(), "own.snap")
		clitest.Succeed(t, "snapshot", "save", file)
		r := clitest.Succeed(t, "restore", "--from", file, "--data-dir", filepath.Join(t.TempDir(), "new"), "--node", "n1", "--site", "home", "--json")
		if !strings.Contains(r.Out, `"LocksWithheld": true`) {
			t.Errorf("%q: %+v", args, r)
		}
	}
}

func TestJobsSwitch_StopsIfFencingTokensWouldGoBack(t *testing.T) {
	long.Skip(t)
	source := clitest.NewNode(t)
	clitest.StartNodeWithKeys(t, source, "switched/a", "forced/a", "ended/a")
	clitest.SucceedLines(t, "lock switched/job -- true", "operator advance-revision --yes", "operator lock-pause end --yes")
	clitest.StartNodeWithKeys(t, clitest.NewNode(t), "a")
	for _, id := range []string{"switched", "forced", "ended"} {
		clitest.Succeed(t, "mirror", id+"/", "--id", id, "--from", "http://"+source.Config.HTTP)
	}
	t.Setenv(cliutil.StrictVariable, "1")
	advice := regexp.MustCompile(`operator advance-revision --after-rev \d+`)
	clitest.WantOnStderr(t, 0, "--after-rev", "jobs", "end", "ended", "--yes")
	if out := clitest.SucceedLines(t, "jobs switch forced --yes"); !advice.MatchString(out) {
		t.Errorf("a confirmed switchover gives no advice: %s", out)
	}
	r := clitest.Run(t, "", "jobs", "switch", "switched")
	if r.Status == 0 || !advice.MatchString(r.Err) {
		t.Fatalf("the switchover does not stop: %+v", r)
	}
	clitest.SucceedLines(t, advice.FindString(r.Err)+" --yes", "jobs switch switched")
}

func TestJobsSwitch_PausesHeldAndReservedLocks(t *testing.T) {
	long.Skip(t)
	source := clitest.NewNode(t)
	clitest.StartNodeWithKeys(t, source, "free/a", "timed/a", "held/a", "revoked/a", "deleted/a")
	for _, id := range []string{"timed", "held", "revoked", "deleted"} {
		session := strings.TrimSpace(clitest.Succeed(t, "session", "create", "--ttl", "1h", "--lock-delay", "60s").Out)
		source.Request("PUT", "/v1/lock/"+id+"/k?session="+session, "")
		if id == "revoked" {
			source.Request("PUT", "/v1/session/revoke/"+session, "")
		}
	}
	source.Request("DELETE", "/v1/kv/deleted/k?recurse", "")
	clitest.StartNodeWithKeys(t, clitest.NewNode(t), "a")
	wantSwitch := func(id, note string, lockStatus int) {
		t.Helper()
		if r := clitest.Run(t, "", "jobs", "switch", id, "--yes"); r.Status != 0 || !strings.Contains(r.Out, note) {
			t.Errorf("%s: %+v, want %q", id, r, note)
		}
		clitest.WantOnStderr(t, lockStatus, "", "lock", "--try", id+"/k", "--", "true")
	}
	for _, id := range []string{"free", "timed", "held", "revoked", "deleted"} {
		clitest.Succeed(t, "mirror", id+"/", "--id", id, "--from", "http://"+source.Config.HTTP)
	}
	wantSwitch("timed", "paused for 1h1m", 1)
	t.Setenv(cliutil.StrictVariable, "1")
	wantSwitch("free", "done", 0)
	for _, id := range []string{"held", "revoked", "deleted"} {
		clitest.WantOnStderr(t, 1, "second holder", "jobs", "switch", id)
		wantSwitch(id, "lock-pause end", 1)
	}
	// A rebuild keeps only those pauses of keys that have no end.
	file := filepath.Join(t.TempDir(), "own.snap")
	clitest.Succeed(t, "snapshot", "save", file)
	r := clitest.Succeed(t, "restore", "--from", file, "--data-dir", filepath.Join(t.TempDir(), "new"), "--node", "n1", "--site", "home", "--json")
	if !strings.Contains(r.Out, `"LocksWithheld": true`) {
		t.Errorf("the pause ends by itself: %+v", r)
	}
}

func TestKVImport_GuardsTheLockedKeysOfAListing(t *testing.T) {
	clitest.StartStrictWithACLs(t)
	clitest.EditFile(t, "held.json", `[{"Key": "m/held", "Value": "MQ==", "Session": "s"}]`)
	clitest.EditFile(t, "free.json", `[{"Key": "m/free", "Value": "MQ==", "Session": ""}]`)
	clitest.WantLine(t, "kv import held.json", 1, "lifetime:")
	clitest.WantLine(t, "send m/ --file held.json --to here", 1, "--allow lifetime")
	clitest.SucceedLines(t, "kv import free.json")
}

func TestUndo_GuardsTheSessionKeysOfAFormerMirror(t *testing.T) {
	long.Skip(t)
	clitest.Succeed(t, "mirror", "m/", "--id", "m", "--from", startMigration(t))
	revision := func() uint64 {
		var written display.WriteReport
		_ = json.Unmarshal([]byte(clitest.SucceedLines(t, "kv incr counter --json")), &written)
		return written.Index
	}
	mirrored := revision()
	clitest.SucceedLines(t, "jobs switch m")
	released := revision()
	t.Setenv(cliutil.StrictVariable, "1")
	clitest.WantLine(t, fmt.Sprint("undo m/ --yes --rev ", mirrored), 1, "--allow lifetime")
	clitest.WantLine(t, fmt.Sprint("kv export m/ --rev ", mirrored), 0, "maybe_ephemeral")
	clitest.WantNoWarning(t, "kv delete m/plain", fmt.Sprint("undo m/ --yes --rev ", released))
}
