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
	clitest.WantOnStderr(t, 0, "m/member", "migrate", "from", "--once", from, "--prefix", "once/", "--json")
	clitest.Succeed(t, "migrate", "from", "--id", "m", from)
	clitest.WantOnStderr(t, 0, "m/member", "copy", "jobs", "switch", "m", "--allow=break-lock")
	clitest.Succeed(t, "migrate", "from", "--once", from, "--prefix", "once/", "--allow-permanent")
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
		args := []string{"migrate", "from", "--once", "--yes", from, "--from-prefix", "m/", "--prefix"}
		clitest.WantOnStderr(t, 0, "m/member", append(args, fmt.Sprint(i, "/accepted/"), "--allow=lifetime")...)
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
	for _, args := range [][]string{{"copy", "jobs", "end"}, {"copy", "mirrors", "release"}} {
		id, prefix := args[2], args[2]+"/"
		clitest.Succeed(t, "migrate", "from", "--id", id, from, "--prefix", prefix)
		if id == "release" {
			_, row, _ := strings.Cut(clitest.Succeed(t, "copy", "mirrors").Out, "\n")
			id = strings.Fields(row)[0]
		}
		clitest.WantOnStderr(t, 1, "permanent", append(args, id, "--yes")...)
		clitest.WantOnStderr(t, 0, "lock-pause end", append(args, id, "--yes", "--allow=lifetime")...)
		clitest.WantOnStderr(t, 1, "no locks are granted", "lock", "--try", prefix+"job", "--", "true")
		clitest.Succeed(t, "lock", "--try", "elsewhere", "--", "true")
		clitest.Succeed(t, "operator", "lock-pause", "end", "--yes")
	}
}

func TestJobsSwitch_StopsIfFencingTokensWouldGoBack(t *testing.T) {
	long.Skip(t)
	source := clitest.NewNode(t)
	clitest.StartNodeWithKeys(t, source, "switched/a", "forced/a", "ended/a")
	clitest.SucceedLines(t, "lock switched/job -- true", "operator advance-revision --yes", "operator lock-pause end --yes")
	clitest.StartNodeWithKeys(t, clitest.NewNode(t), "a")
	for _, id := range []string{"switched", "forced", "ended"} {
		clitest.Succeed(t, "copy", "mirror", id+"/", "--id", id, "--from", "http://"+source.Config.HTTP)
	}
	advice := regexp.MustCompile(`operator advance-revision --after-rev \d+`)
	clitest.WantOnStderr(t, 0, "--after-rev", "copy", "jobs", "end", "ended", "--yes")
	if out := clitest.SucceedLines(t, "copy jobs switch forced --allow break-lock"); !advice.MatchString(out) {
		t.Errorf("a confirmed switchover gives no advice: %s", out)
	}
	r := clitest.Run(t, "", "copy", "jobs", "switch", "switched")
	if r.Status == 0 || !advice.MatchString(r.Err) {
		t.Fatalf("the switchover does not stop: %+v", r)
	}
	clitest.SucceedLines(t, advice.FindString(r.Err)+" --yes", "copy jobs switch switched")
}

func TestJobsSwitch_PausesHeldAndReservedLocks(t *testing.T) {
	long.Skip(t)
	source := clitest.NewNode(t)
	clitest.StartNodeWithKeys(t, source, "free/a", "held/a", "revoked/a", "deleted/a")
	for _, id := range []string{"held", "revoked", "deleted"} {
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
		if r := clitest.Run(t, "", "copy", "jobs", "switch", id, "--allow=break-lock"); r.Status != 0 || !strings.Contains(r.Out, note) {
			t.Errorf("%s: %+v, want %q", id, r, note)
		}
		clitest.WantOnStderr(t, lockStatus, "", "lock", "--try", id+"/k", "--", "true")
	}
	for _, id := range []string{"free", "held", "revoked", "deleted"} {
		clitest.Succeed(t, "copy", "mirror", id+"/", "--id", id, "--from", "http://"+source.Config.HTTP)
	}
	wantSwitch("free", "done", 0)
	for _, id := range []string{"held", "revoked", "deleted"} {
		clitest.WantOnStderr(t, 1, "second holder", "copy", "jobs", "switch", id)
		wantSwitch(id, "lock-pause end", 1)
	}
}

func TestKVImport_GuardsTheLockedKeysOfAListing(t *testing.T) {
	clitest.StartInDirWithACLs(t)
	clitest.EditFile(t, "held.json", `[{"Key": "m/held", "Value": "MQ==", "Session": "s"}]`)
	clitest.EditFile(t, "free.json", `[{"Key": "m/free", "Value": "MQ==", "Session": ""}]`)
	clitest.WantLine(t, "kv import held.json", 1, "lifetime:")
	clitest.WantLine(t, "copy send m/ --file held.json --to here", 1, "--allow lifetime")
	clitest.SucceedLines(t, "kv import free.json")
}

func TestUndo_GuardsTheSessionKeysOfAFormerMirror(t *testing.T) {
	long.Skip(t)
	clitest.Succeed(t, "copy", "mirror", "m/", "--id", "m", "--from", startMigration(t))
	revision := func() uint64 {
		var written display.WriteReport
		_ = json.Unmarshal([]byte(clitest.SucceedLines(t, "kv incr counter --json")), &written)
		return written.Index
	}
	mirrored := revision()
	clitest.SucceedLines(t, "copy jobs switch m --allow break-lock")
	released := revision()
	clitest.WantLine(t, fmt.Sprint("undo m/ --yes --rev ", mirrored), 1, "--allow lifetime")
	clitest.WantLine(t, fmt.Sprint("kv export m/ --rev ", mirrored), 0, "maybe_ephemeral")
	clitest.WantNoWarning(t, "kv delete m/plain", fmt.Sprint("undo m/ --yes --rev ", released))
}
