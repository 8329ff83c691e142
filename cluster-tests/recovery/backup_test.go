package recovery

import (
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-db/holdfast/cluster-tests/harness"
)

func TestBackup_RecoversFromAccidentalDelete(t *testing.T) {
	t.Parallel()
	c, fresh := harness.StartCluster(t, harness.ThreeSites[:1]), harness.StartCluster(t, harness.ThreeSites[:1])
	n, other, dir := c.WaitLeader(), fresh.WaitLeader(), t.TempDir()
	run := c.Expect
	vault, key := dir+"/vault", dir+"/key"
	public := run(n, true, "age1", "backup", "journal", "keygen", key)
	run(n, true, "which match the cluster", "backup", "set", "--to", dir+"/backup", "--keep", "7 days", "--wait", "1m")
	kill := harness.StartJournal(c, n, "vault", "--to", vault, "--recipient", public)
	for _, key := range []string{"app/a", "app/b", "web/c"} {
		run(n, true, "", "kv", "put", key, "good")
	}
	good, then := harness.Exported(t, c, n), time.Now().Format("2006-01-02 15:04:05.000000 -07:00")
	kill()
	run(n, true, "", "kv", "delete", "--recurse", "app/", "--reason", "cleanup")
	for query, want := range map[string]string{"1:vault,backup&wait=9s": "200 backup ", "vault&wait=10ms": "504  timeout", "typo": "404  ", "3:vault": "400  ", "backup&journaled=vault": "400  "} {
		status, _, h, _ := harness.Call(t.Context(), n, http.MethodPut, "/v1/kv/app/b?journaled="+query, []byte("later"))
		if got := fmt.Sprint(status, " ", h.Get("X-Holdfast-Journaled"), " ", h.Get("X-Holdfast-Await")); got != want {
			t.Errorf("journaled=%s: %q, want %q", query, got, want)
		}
	}
	if lag, _ := n.Metric(`holdfast_journal_lag_revisions{journal="vault"}`); lag == "" || lag == "0" {
		t.Errorf("the lag of a journal that was killed is %q", lag)
	}
	run(n, false, "would be unencrypted", "backup", "journal", "--name", "vault", "--to", vault)
	kill = harness.StartJournal(c, n, "vault", "--to", vault, "--recipient", public)

	run(n, false, "nothing was changed", "undo", "app/", "--to", then)
	run(n, false, "CONFLICT app/b", "undo", "app/", "--at", then, "--yes")
	run(n, true, "good", "kv", "get", "app/a")
	run(n, true, "later", "kv", "get", "app/b")
	run(n, false, "--identity-file", "restore", "--from", vault, "--at", then, "--yes")
	run(n, true, "1 to revert", "restore", "--from", vault, "--identity-file", key, "--at", then, "--prefix", "app/", "--yes")
	run(other, true, "restored 3 keys", "restore", "--from", dir+"/backup", "--at", then, "--yes")
	run(other, false, "no backup", "backup", "status")
	run(other, false, "needs its own location", "backup", "journal", "--name", "vault", "--to", vault, "--recipient", public)
	if harness.Exported(t, c, n) != good || harness.Exported(t, c, other) != good {
		t.Fatal("the clusters are not as the first one was")
	}

	// Simulate a mistaken restore: dump part of the journal as text, build a new journal from the
	// text, and restore that journal, which discards the cluster's history. `holdfast undo` must
	// then revert the restore by using the backup.
	text := run(n, true, "web/c", "backup", "journal", "print", vault, "--identity-file", key, "--json", "--prefix", "web/")
	text = strings.ReplaceAll(text, `,"Prefix":"web/"`, "") // The journal then speaks for all keys.
	c.Must(os.WriteFile(dir+"/text", []byte("\ufeff"+text+"\r\n"), 0o600))
	run(n, true, "1 revision", "backup", "journal", "write", dir+"/made", dir+"/text")
	run(n, true, "restored 1 key", "restore", "--from", dir+"/made", "--yes", "--allow", "mass-delete,mismatch")
	run(n, true, "from backup", "undo", "", "--all", "--at", then, "--yes")
	if harness.Exported(t, c, n) != good {
		t.Fatal("the restore is not undone")
	}

	harness.AwaitJournal(c, n, "vault")
	kill()
	segments, _ := filepath.Glob(vault + "/*.segment.age")
	c.Must(os.Truncate(segments[len(segments)-1], 20))
	run(n, false, "corrupt or incomplete", "backup", "journal", "--name", "vault", "--to", vault, "--recipient", public)
	run(n, false, "would quarantine the segment", "backup", "journal", "--repair", "--to", vault)
	run(n, false, "checksum", "backup", "journal", "verify", vault)
	run(n, true, "repaired", "backup", "journal", "--repair", "--to", vault, "--yes")
	run(n, true, "intact:", "backup", "journal", "verify", vault, "--identity-file", key)
}
